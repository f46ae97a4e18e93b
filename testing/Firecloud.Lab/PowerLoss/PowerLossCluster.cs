// The cluster first runs past the intended crash point. A position in the file operation journal is then chosen as the moment of
// the crash, and the files and the acknowledged writes are rolled back to it. A crash can therefore hit even a very short time
// window, and one process can simulate any number of crashes.
using Firecloud.Client;
using Firecloud.Common.Files;
using Firecloud.Host.Backup;
using Firecloud.Storage;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Lab.PowerLoss;

/// <summary>Four real nodes that repeatedly crash together, and restart with the files that the crash has left.</summary>
internal sealed class PowerLossCluster
{
    private const int MaxRoundsPerLoss = 20;
    private const int MaxLoadsPerRound = 12;

    // The smallest write buffer makes flushes, compactions and recycled logs frequent.
    private const string Settings = """
        firecloud.shards = 16
        firecloud.advanced.storage { write-buffer = 1 MiB, reserve = 3 MiB, compaction-rate = 0 }
        akka.loglevel = OFF
        """;

    private readonly string _directory;
    private readonly string _ignoredSyncs;
    private readonly Random _random;
    private readonly Action<string> _count;
    private readonly InProcessCluster _nodes;
    private readonly SimulatedDisk _disk;
    private readonly PowerLossWorkload _workload;

    // The only member that may lose its store. The other members form a quorum.
    private readonly int _victim;

    // The file journal positions at which, in this round, the nodes started, each store was open, and all members could vote.
    private int _started;
    private int[] _opened = [];
    private int _ready;
    private bool _isBootstrapped;
    private CrashPoint? _previous;

    public PowerLossCluster(string directory, string ignoredSyncs, Random random, Action<string> count)
    {
        (_directory, _ignoredSyncs, _random, _count) = (directory, ignoredSyncs, random, count);
        _nodes = InProcessCluster.CreateStopped(directory, Settings);
        _disk = new SimulatedDisk(random, count);
        _workload = new PowerLossWorkload(Path.Combine(directory, "backups"));
        _victim = random.Next(_nodes.Count);
    }

    /// <summary>
    /// Gets the probability that a crash only kills the processes, which postpones the power loss to a later round.
    /// </summary>
    public double KillRate { get; init; }

    private IEnumerable<int> Members => Enumerable.Range(0, _nodes.Count);

    /// <summary>Restarts and checks the cluster, and cuts the power at a crash point.</summary>
    /// <returns>The last file operation before the power loss.</returns>
    public async Task<FileOperation> LosePowerAsync(CrashPoint point)
    {
        for (var round = 0; round < MaxRoundsPerLoss; round++)
        {
            var operations = await RunRoundAsync(point);
            // Choose the operation type first, so that the crash is as likely to follow a rare rename as any of the many writes.
            var groups = FindPositions(point, operations)
                .GroupBy(position => (operations[position - 1].Kind, GetFileType(operations[position - 1])))
                .ToList();
            var crash = groups.Count == 0 ? operations.Count : Choose(Choose(groups).ToList());
            operations[..crash].ForEach(_disk.Apply);
            _workload.OnCrash(crash, _count);
            _isBootstrapped |= crash >= _ready;
            _disk.ManifestsWithHoles = _isBootstrapped ? $"/node-{_victim}/*" : "";
            // After a kill, the nodes restart with unsynced data, which the next power loss can still discard.
            var isKill =
                groups.Count == 0
                || (point is not (CrashPoint.DirectoryCreation or CrashPoint.Bootstrap) && _random.NextDouble() < KillRate);
            if (!isKill)
                _disk.LosePower();
            _disk.CopyTo(_directory);
            _previous = isKill ? null : point;
            _count(_previous?.ToString() ?? "Kill");
            if (!isKill)
                return operations[crash - 1];
        }
        throw new InvalidOperationException($"The crash point {point} did not occur in {MaxRoundsPerLoss} rounds.");
    }

    /// <summary>Restarts and checks the cluster after its last power loss.</summary>
    public Task CheckAsync() => RunRoundAsync(CrashPoint.LogWrite);

    private static string GetFileType(FileOperation operation) =>
        Path.HasExtension(operation.Path) && !operation.Matches("*/LOG.old.*")
            ? Path.GetExtension(operation.Path)
            : string.Concat(Path.GetFileName(operation.Path).Where(char.IsLetter));

    private T Choose<T>(List<T> items) => items[_random.Next(items.Count)];

    private async Task<List<FileOperation>> RunRoundAsync(CrashPoint point)
    {
        _workload.CheckBackups();
        using var journal = new FileJournal(_directory, _ignoredSyncs);
        DamageVictim(point);
        await using var shutdown = _nodes;
        _started = FileJournal.Position;
        _opened = await Task.WhenAll(Members.Select(node => Task.Run(() => Start(node))));
        CheckStores(journal);
        foreach (var node in Members)
            await _nodes.UntilAsync(node, status => CheckStores(journal) && status.Members.All(m => m.Reachable && m.Voting));
        _ready = FileJournal.Position;
        var options = new FirecloudClientOptions { OperationTimeout = TimeSpan.FromSeconds(30) };
        await using var client = FirecloudClient.For(_nodes.System(_random.Next(_nodes.Count)), options);
        await CheckKeysAsync(client, journal);
        await RunLoadAsync(point, client, journal);
        CheckStores(journal);
        return journal.Read();
    }

    private int Start(int node)
    {
        try
        {
            _nodes.StartNode(node);
        }
        catch (StoreRefusedException e)
        {
            Assert.Fail($"Node {node} failed to start: {e.Message}");
        }
        return FileJournal.Position;
    }

    private void DamageVictim(CrashPoint point)
    {
        var store = _nodes.GetDataDirectory(_victim);
        if (point == CrashPoint.Recovery && Directory.Exists(store))
        {
            _nodes.Wipe(_victim);
            DurableFiles.SyncDirectory(Path.GetDirectoryName(store)!);
        }
        // Mark the store as corrupt, unless an interrupted recovery has already left a store that must be replaced.
        if (point == CrashPoint.StoreReplacement && _previous != CrashPoint.Recovery && Directory.Exists(store))
            StoreDirectory.MarkCorrupt(store, "The test has marked the store.");
    }

    // Checks that no node has lost its store unexpectedly. Reading keys would not reveal that, because other members restore
    // them.
    private bool CheckStores(FileJournal journal)
    {
        foreach (var node in Members.Where(node => node != _victim || !_isBootstrapped))
        {
            foreach (var path in StoreDirectory.GetMovedAside(_nodes.GetDataDirectory(node)))
                Assert.Fail($"Node {node} has lost its store: {File.ReadAllText($"{path}/{StoreDirectory.ReasonFileName}")}");
            var marker = $"/node-{node}/store/{SyncMarker.TemporaryFileName}";
            Assert.False(_isBootstrapped && journal.Read().Exists(o => o.Path == marker), $"Node {node} has lost its store.");
        }
        return true;
    }

    // On a busy machine, the members can suspect each other and refuse a read.
    private async Task CheckKeysAsync(FirecloudClient client, FileJournal journal, int retries = 30)
    {
        try
        {
            await _workload.CheckKeysAsync(client, _nodes.UntilReplicasAgreeAsync);
        }
        catch (FirecloudRefusedException) when (retries > 0)
        {
            await Task.Delay(200);
            CheckStores(journal);
            await CheckKeysAsync(client, journal, retries - 1);
        }
    }

    private async Task RunLoadAsync(CrashPoint point, FirecloudClient client, FileJournal journal)
    {
        if (point == CrashPoint.FailedStoreSync)
            FileJournal.FailSyncs(Choose(["*.log", "*.log", "*.sst", "*.blob", "*/store", $"*/node-{_victim}/*/MANIFEST-*"]));
        if (point == CrashPoint.FailedBackupSync)
            FileJournal.FailSyncs(Choose(["*.partial", "*/backups"]));
        for (var i = 0; i < MaxLoadsPerRound && !HasOccurred(); i++)
            await LoadAsync();
        // Let the background work finish, so that the crash can also be placed in its last steps.
        if (point is CrashPoint.Flush or CrashPoint.BlobFile or CrashPoint.RecycledLog or CrashPoint.Compaction)
            await LoadAsync();

        bool HasOccurred() => FindPositions(point, journal.Read()).Any();

        async Task LoadAsync()
        {
            // After a failed sync, writes may wait for a quorum until their deadline.
            using var stop = new CancellationTokenSource(point == CrashPoint.FailedStoreSync ? 300 : Timeout.Infinite);
            var writes = _workload.WriteAsync(client, _random, stop.Token);
            try
            {
                if (point is CrashPoint.Backup or CrashPoint.BackupReport or CrashPoint.FailedBackupSync)
                {
                    await _workload.BackUpAsync(client, prunes: _random.Next(3) != 0);
                    Assert.False(point == CrashPoint.FailedBackupSync, "A backup was reported although its sync has failed.");
                }
            }
            catch (Exception e)
                when (e is FirecloudRefusedException || (e is BackupFileException && point == CrashPoint.FailedBackupSync))
            {
                _count("FailedBackup");
            }
            await writes;
        }
    }

    // Returns the candidate crash positions: those that directly follow a file operation belonging to the given crash point.
    private IEnumerable<int> FindPositions(CrashPoint point, List<FileOperation> operations)
    {
        var end = operations.Count;
        var renamed = operations.FindAll(o => o.Kind == FileOperationKind.Rename);
        return point switch
        {
            CrashPoint.DirectoryCreation => Find(_started, _ready, o => o.Kind == FileOperationKind.CreateDirectory),
            CrashPoint.StoreCreation => Members
                .Where(node => WhileOpening(node, "*/000001.dbtmp").Any())
                .SelectMany(node =>
                    WhileOpening(node, "*").TakeWhile(position => !operations[position - 1].Matches("*/CURRENT"))
                ),
            CrashPoint.Bootstrap => _random.Next(2) == 0
                ? Find(_opened.Max(), _ready, _ => true)
                : Find(_started, _ready, _ => true).Except(FindPositions(CrashPoint.StoreCreation, operations)),
            CrashPoint.LogWrite => Find(_ready, end, o => o.Matches("*.log") && _workload.HasWrites),
            // RocksDB flushes the replayed batches to a table file.
            CrashPoint.LogReplay => Members
                .Where(node => WhileOpening(node, "*.sst").Any())
                .SelectMany(node => WhileOpening(node, "*")),
            // RocksDB has one thread pool for flushes and one for compactions.
            CrashPoint.Flush => Find(_ready, end, o => o.Thread == "rocksdb:high"),
            CrashPoint.Compaction => Find(_ready, end, o => o.Thread == "rocksdb:low"),
            CrashPoint.BlobFile => Find(_ready, end, o => o.Matches("*.blob") && o.Kind != FileOperationKind.Delete),
            CrashPoint.RecycledLog => Find(_ready, end, o => o.Matches("*.log") && renamed.Exists(r => r.Path == o.Path)),
            CrashPoint.LogOverwrite => renamed.Where(o => o.Matches("*.log")).SelectMany(FindOverwrites),
            // Recognize recovery by its write size, because only batches copied from other members are this large.
            CrashPoint.Recovery => Find(_opened[_victim], _ready, o =>
                o.Matches($"/node-{_victim}/*.log") && o.Data.Length > 8192
            ),
            CrashPoint.StoreReplacement => renamed.Exists(o => o.Matches("*/store.*")) ? WhileOpening(_victim, "*") : [],
            CrashPoint.Backup => Find(_ready, end, o => o.Matches("/backups*")),
            CrashPoint.BackupReport => _workload.BackupReports,
            _ => operations.Exists(o => o.Kind == FileOperationKind.FailedSync) ? [end] : [],
        };

        IEnumerable<int> FindOverwrites(FileOperation rename)
        {
            var oldPath = rename.OldPath;
            var oldLength = operations.FindLast(o => o.Path == oldPath && o.Kind == FileOperationKind.Write)?.End;
            return Find(_ready, end, o =>
                o.Path == rename.Path && o.Data.Length > SimulatedDisk.SectorBytes && o.End < oldLength
            );
        }

        IEnumerable<int> WhileOpening(int node, string pattern) =>
            Find(_started, _opened[node], o =>
                o.Matches($"/node-{node}{pattern}") && !o.Thread.StartsWith("rocksdb:", StringComparison.Ordinal)
            );

        IEnumerable<int> Find(int from, int to, Func<FileOperation, bool> matches) =>
            Enumerable.Range(from + 1, to - from).Where(position => matches(operations[position - 1]));
    }
}
