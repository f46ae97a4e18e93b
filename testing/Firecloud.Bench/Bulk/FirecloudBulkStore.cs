using System.Diagnostics;
using System.Globalization;
using System.Net.Sockets;
using System.Text.Json.Nodes;
using System.Text.RegularExpressions;
using Firecloud.Bench.Load;
using Firecloud.Bench.Runner;
using Firecloud.Bench.Stores.Resp;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Firecloud.TestSupport.Processes;

namespace Firecloud.Bench.Bulk;

/// <summary>
/// Runs the bulk operations on one build of Firecloud. It uses only RESP and the build's own command line, because the wire
/// format differs between builds.
/// </summary>
internal sealed partial class FirecloudBulkStore(string directory, BulkOptions options, string hostDll, TimeSpan limit)
    : BulkStore(directory, options)
{
    private const int Members = ProcessCells.CellSize;
    private const int LastMember = Members - 1;
    private const int Clients = 64;
    private const int LightLoadRate = 200;
    private const int PutsPerDelete = 100;
    private const string ScrubThread = "firecloud-scrub";

    // The addresses of the initial members, followed by those of the spare nodes that can form a second cell (replica group).
    private readonly string[] _addresses = [.. FreePorts.Udp(2 * Members).Select(port => $"127.0.0.1:{port}")];
    private readonly int[] _ports = FreePorts.Tcp(2 * Members);
    private ProcessCluster? _cluster;
    private ProcessResult? _defaultSettings;

    /// <summary>
    /// Gets a value indicating whether to preload with the import command, for builds in which that is faster than pipelined
    /// writes.
    /// </summary>
    public bool LoadsByImport { get; init; }

    private ProcessCluster Cluster => _cluster!;

    private string SecretFile => Path.Combine(RunDirectory, "secret");

    public override async Task<Sample> RecoverAsync()
    {
        await StartWithoutLastMemberAsync();
        var sample = await MeasureRecoveryAsync(onStarted: null);
        if (!sample.IsPartial)
            await VerifyAsync(Options.Keys);
        return sample;
    }

    public async Task<Sample> RecoverUnderLightLoadAsync()
    {
        await StartWithoutLastMemberAsync();
        using var window = new MeasurementWindow();
        Sample sample = [];
        await RunUnderLoadAsync(window, seed: 0, async () => sample = await MeasureRecoveryAsync(window.Open), LightLoadRate);
        sample[Sample.Failures] = window.FailedCount;
        return sample;
    }

    public async Task<Sample> RecoverUnderLoadAsync()
    {
        await StartWithoutLastMemberAsync();
        using MeasurementWindow before = new(),
            during = new();
        await RunUnderLoadAsync(before, seed: 0, async () =>
        {
            await Task.Delay(Options.WarmUp);
            before.Open();
            await Task.Delay(Options.Window);
        });
        // Start measuring only after the node's process has started, because in production that startup would use another
        // machine's CPU.
        Sample sample = [];
        await RunUnderLoadAsync(during, seed: Clients, async () => sample = await MeasureRecoveryAsync(during.Open));
        (sample[Quantities.PutRateBefore], sample[Quantities.P99Before]) = Summarize(before);
        (sample[Quantities.PutRate], sample[Quantities.P99]) = Summarize(during);
        sample[Sample.Failures] = during.FailedCount;
        if (!sample.IsPartial)
            await VerifyAsync(Options.Keys);
        return sample;

        static (double Rate, double P99) Summarize(MeasurementWindow window) =>
            window.AllLatencies() is { TotalCount: > 0 } times
                ? (times.TotalCount / window.Seconds, times.GetValueAtPercentile(99) / 1000.0)
                : (0, double.NaN);
    }

    /// <summary>
    /// Measures how fast a restarted member catches up. While it is down, one new key is written for every five preloaded keys.
    /// </summary>
    public async Task<Sample> CatchUpAsync(bool deletes)
    {
        await StartWithoutLastMemberAsync();
        // Only new keys are deleted, so that the difference between the members' record counts is the exact backlog.
        var missed = Options.Keys / KeysPerAddedKey;
        foreach (var keys in Enumerable.Range(Options.Keys, missed).Chunk(missed / 4))
        {
            await CreateWriter().WriteAsync(keys.Select(CreatePut));
            await CreateWriter()
                .WriteAsync(
                    keys.Where(IsDeleted)
                        .Select(key =>
                            (byte[][])
                                [
                                    [.. "DEL"u8],
                                    Data.Key(key),
                                ]
                        )
                );
        }
        await SettleAsync(maxSeconds: 5);

        var backlogs = new List<(double Reported, double Actual)>();
        long missing = missed;
        AddServer(Cluster.Start(LastMember));
        var sample = await MeasureAsync(
            missed,
            limit,
            stop => UntilAsync(PollAsync, stop),
            () => Task.FromResult(missed - missing)
        );
        // Skip the initial reports of zero, because a member cannot know its backlog before it has compared its data with another
        // member.
        var reports = backlogs.SkipWhile(b => b.Reported == 0).DefaultIfEmpty((Reported: 0, Actual: missed));
        var sorted = reports.OrderBy(b => b.Reported / b.Actual).ToList();
        (sample[Quantities.ReportedBacklog], sample[Quantities.TrueBacklog]) = sorted[sorted.Count / 2];
        sample[Quantities.LowestBacklogRatio] = sorted[0].Reported / sorted[0].Actual;
        sample[Quantities.HighestBacklogRatio] = sorted[^1].Reported / sorted[^1].Actual;
        if (!sample.IsPartial)
            await VerifyAsync(Options.Keys + missed, IsDeleted);
        return sample;

        bool IsDeleted(int key) => deletes && key >= Options.Keys && key % PutsPerDelete == 0;

        async Task<bool> PollAsync()
        {
            if (await GetStatusAsync(LastMember) is not { Records: > 0 } member || await GetStatusAsync(0) is not { } master)
                return false;
            missing = master.Records - member.Records;
            // Ignore the last 10%, where the delay between the two status requests would distort the ratio of reported to actual
            // backlog.
            if (missing >= missed / 10)
                backlogs.Add((member.Behind, missing));
            return missing <= 0;
        }
    }

    public async Task<Sample> AddCellAsync()
    {
        await CopyLoadedDataAsync();
        await StartAsync();
        for (var node = Members; node < Cluster.Count; node++)
            AddServer(Cluster.Start(node));
        await Readiness.WaitAsync("The spares", Servers, PrepareAdditionAsync);
        await SettleAsync(maxSeconds: 5);
        var half = Options.Keys / 2;
        var sample = await MeasureAsync(half, limit, _ => RunCommandAsync(CreateCommand("cell", "add")), CountMovedAsync);
        if (sample.IsPartial)
            return sample;
        var moved = await CountMovedAsync();
        Require(Math.Abs(moved - half) < half / 10, $"The new cell stores {moved} records instead of about {half}.");
        await VerifyAsync(Options.Keys);
        return sample;

        async Task<long> CountMovedAsync() => (await CountRecordsOfCellAsync(1)).Max();
    }

    public override async Task<Sample> DeletePrefixAsync()
    {
        await CopyLoadedDataAsync();
        await StartAsync();
        var sample = await MeasureAsync(
            Options.Keys,
            limit,
            _ => RunCommandAsync(CreateCommand("delete-prefix", Prefix)),
            async () => Options.Keys - await CountKeysAsync(),
            countsAtRest: true
        );
        if (!sample.IsPartial)
            await VerifyAsync(Options.Keys, isDeleted: _ => true);
        return sample;
    }

    public async Task<Sample> ScrubAsync()
    {
        await CopyLoadedDataAsync();
        await StartAsync(Members, scrubs: true);
        var (total, scrub, clock) = (GetCpuSeconds(), GetScrubSeconds(), Stopwatch.StartNew());
        await Task.Delay(2 * Options.Window);
        return new Sample
        {
            [Quantities.Cpu] = 100 * (GetCpuSeconds() - total) / clock.Elapsed.TotalSeconds,
            [Quantities.ScrubCpu] = 100 * (GetScrubSeconds() - scrub) / clock.Elapsed.TotalSeconds,
        };

        double GetScrubSeconds() => Servers.Sum(server => server.GetThreadCpuSeconds(ScrubThread));
    }

    /// <summary>
    /// Writes new keys with a five-second TTL to an empty cluster, and tracks the highest record count and disk usage of any
    /// node.
    /// </summary>
    public async Task<Sample> ExpireAsync()
    {
        await StartAsync(Members, scrubs: true);
        // Multiplying by an odd number permutes the key numbers, so the keys are distinct and arrive in no particular order.
        var data = new Dataset(Data.Bytes, Prefix)
        {
            HasDistinctValues = true,
            Numbering = i => (i * 1_327_217_885) & int.MaxValue,
        };
        var puts = Enumerable
            .Range(0, int.MaxValue)
            .Select(key =>
                (byte[][])
                    [
                        [.. "SET"u8],
                        data.Key(key),
                        data.Value(key),
                        [.. "EX"u8],
                        [.. "5"u8],
                    ]
            );
        var (writer, sample, clock) = (CreateWriter(), new Sample(), Stopwatch.StartNew());
        var history = new List<(double Seconds, long Written, long Stored, double StoredSeconds, double Disk)>();
        using var stop = new CancellationTokenSource(Options.TtlDuration);
        var writing = writer.WriteAsync(puts, stop.Token);
        while (!await writing.EndsWithinAsync(TimeSpan.FromSeconds(1)))
        {
            RecordMemory(sample);
            var stored = (await CountRecordsOfCellAsync(0)).Max();
            var (now, written) = (clock.Elapsed.TotalSeconds, writer.Accepted);
            var storedSeconds = now - history.FindLast(point => point.Written <= written - stored).Seconds;
            var disk = Enumerable.Range(0, Members).Max(GetDiskBytes) / 1e6;
            history.Add((now, written, stored, storedSeconds, disk));
            if (history.Count % 10 == 0)
                await Console.Error.WriteLineAsync(
                    $"      {now:f0} s: {written:n0} keys written in total, {stored:n0} records still stored "
                        + $"(as many as were written in the last {storedSeconds:f0} s), {disk:n0} MB on disk"
                );
        }
        if (!writing.IsCanceled)
            await writing;
        var third = history.Count / 3;
        sample[Quantities.PutRate] = writer.Accepted / clock.Elapsed.TotalSeconds;
        sample[Sample.Failures] = writer.Failed;
        sample[Quantities.StoredRecords] = history.Max(point => point.Stored);
        sample[Quantities.StoredSeconds] = history.Max(point => point.StoredSeconds);
        sample[Quantities.FinalDisk] = history[^third..].Max(point => point.Disk);
        sample[Quantities.MiddleDisk] = history[third..^third].Max(point => point.Disk);
        return sample;
    }

    protected override async Task<Sample> RestoreBackupAsync()
    {
        await StartAsync();
        var restore = CreateCommand("restore", BackupFile);
        return await MeasureAsync(Options.Keys, limit, _ => RunCommandAsync(restore), () => CountRecordsAsync(0));
    }

    protected override Task StartAsync() => StartAsync(Members);

    protected override async Task LoadAsync()
    {
        await StartAsync();
        var keys = Enumerable.Range(0, Options.Keys);
        await (LoadsByImport ? ImportAsync(keys) : CreateWriter().WriteAsync(keys.Select(CreatePut)));
        await Readiness.WaitAsync("Loading", Servers, async () => (await CountRecordsOfCellAsync(0)).Min() >= Options.Keys);
    }

    protected override Task WriteBackupAsync() => RunCommandAsync(CreateCommand("backup", BackupFile));

    // DBSIZE is not used, because it can exceed the timeout of the client while moved shards are being erased.
    protected override async Task<long> CountKeysAsync()
    {
        var scan = await Command.RunAsync(CreateCommand("scan", Prefix, "--count"), maxDuration: Options.Limit);
        Require(scan.ExitCode == 0, scan.ToString());
        return long.Parse(scan.Output, CultureInfo.InvariantCulture);
    }

    protected override async Task<byte[]?> GetAsync(int key) => (await ExecuteAsync("GET", Data.KeyText(key))).Bytes;

    [GeneratedRegex("firecloud.cluster-id = \"[0-9a-f]+\"")]
    private static partial Regex ClusterIdSetting();

    private async Task StartWithoutLastMemberAsync()
    {
        await CopyLoadedDataAsync();
        await StartAsync(Members - 1);
    }

    private async Task<Sample> MeasureRecoveryAsync(Action? onStarted)
    {
        Directory.Delete(Path.GetDirectoryName(Cluster.GetDataDirectory(LastMember))!, recursive: true);
        AddServer(Cluster.Start(LastMember));
        return await MeasureAsync(Options.Keys, limit, UntilReadyAsync, () => CountRecordsAsync(LastMember));

        async Task UntilReadyAsync(CancellationToken stop)
        {
            await UntilAsync(async () => await GetStatusAsync(LastMember) is not null, stop);
            onStarted?.Invoke();
            await UntilAsync(async () => await GetStatusAsync(LastMember) is { IsReady: true }, stop);
            var records = await CountRecordsAsync(LastMember);
            Require(records >= Options.Keys, $"The member votes with {records} of {Options.Keys} records.");
        }
    }

    private async Task RunUnderLoadAsync(MeasurementWindow window, int seed, Func<Task> run, double rate = 0)
    {
        using var loop = new RespLoop();
        var connections = loop.Connect(Clients, _ports[..1], Data);
        var workload = new Workload
        {
            Keys = Options.Keys,
            Clients = Clients,
            Rate = rate,
        };
        ILoadGenerator load =
            rate > 0
                ? new OpenLoopGenerator(connections, workload, window, seed)
                : new ClosedLoopGenerator(connections, workload, window, seed);
        load.Start();
        try
        {
            await run();
        }
        finally
        {
            window.Close();
            await load.StopAsync();
            foreach (var connection in connections)
                await connection.DisposeAsync();
        }
    }

    // Throws if a cell cannot be added yet. If the error names a missing setting, adds that setting for the next attempt.
    private async Task<bool> PrepareAdditionAsync()
    {
        await Task.Delay(TimeSpan.FromSeconds(1));
        var result = await Command.RunAsync(CreateCommand("cell", "add", "--dry-run"));
        if (ClusterIdSetting().Match(result.ToString()) is { Success: true } setting)
        {
            for (var node = 0; node < Members; node++)
                await File.AppendAllTextAsync(Cluster.ConfigFile(node), setting.Value + '\n');
        }
        Require(result.ExitCode == 0, result.ToString());
        return true;
    }

    // A compaction may delete a file at any time. FileInfo.Exists caches the file's metadata, so reading Length cannot throw.
    private long GetDiskBytes(int node) =>
        Directory
            .EnumerateFiles(Cluster.GetDataDirectory(node), "*", SearchOption.AllDirectories)
            .Sum(path => new FileInfo(path) is { Exists: true } file ? file.Length : 0);

    private static async Task UntilAsync(Func<Task<bool>> condition, CancellationToken stop)
    {
        while (!await condition())
            await Task.Delay(PollInterval, stop);
    }

    private async Task StartAsync(int members, bool scrubs = false)
    {
        Directory.CreateDirectory(RunDirectory);
        await TestSecrets.WriteAsync(SecretFile, TestSecrets.Members);
        var defaults = new ProcessClusterOptions();
        var seeds = _addresses[..Members];
        _cluster = ProcessCluster.Create(
            defaults with
            {
                HostDll = hostDll,
                RootDirectory = RunDirectory,
                OnDisk = true,
                Addresses = _addresses,
                RespPorts = _ports,
                Settings = await CreateSettingsAsync(scrubs),
                WrapCommand = (_, command) => AddSecret(command),
                GetMembership = node =>
                    node < Members
                        ? ProcessCluster.FormatMembership(node, seeds, defaults.Votes)
                        : $"join.address = \"{_addresses[node]}\"\n  join.seeds = [\"{string.Join("\", \"", seeds)}\"]",
            }
        );
        for (var node = 0; node < members; node++)
            AddServer(Cluster.Start(node));
        foreach (var node in Enumerable.Range(0, members))
            await Readiness.WaitAsync("Firecloud", Servers, async () => await GetStatusAsync(node) is { IsReady: true });
        await SettleAsync(maxSeconds: 5);
    }

    // Disables the background scrub unless it is requested. A node begins a scrub at every startup, which would slow every
    // measurement, whereas a long-running node scrubs only part of the time.
    private async Task<string> CreateSettingsAsync(bool scrubs)
    {
        _defaultSettings ??= await Command.RunAsync(Command.Dotnet(hostDll, ["config", "0", .. _addresses[..Members]]));
        return $"{FindPath("anonymous-access")} = admin\n" + (scrubs ? "" : $"{FindPath("scrub-rate")} = 0");

        // Looks up a setting's full path, because its configuration section differs between builds.
        string FindPath(string name) =>
            _defaultSettings.Output.Split().FirstOrDefault(word => word.EndsWith('.' + name, StringComparison.Ordinal))
            ?? throw new SetupException($"{hostDll} has no setting '{name}'. Choose a later commit.");
    }

    private ProcessStartInfo CreateCommand(params string[] arguments) =>
        AddSecret(Command.Dotnet(hostDll, arguments))
            .WithEnvironment([new("FIRECLOUD_NODES", string.Join(' ', _addresses[..Members]))]);

    private ProcessStartInfo AddSecret(ProcessStartInfo command) =>
        Options.HasSecret ? command.WithEnvironment([new("FIRECLOUD_SECRET_FILE", SecretFile)]) : command;

    private async Task ImportAsync(IEnumerable<int> keys)
    {
        var path = Path.Combine(RunDirectory, "keys.jsonl");
        await File.WriteAllLinesAsync(
            path,
            keys.Select(key =>
                $$"""{"key":"{{Data.KeyText(key)}}","valueBase64":"{{Convert.ToBase64String(Data.Value(key))}}"}"""
            )
        );
        await RunCommandAsync(CreateCommand("import", path));
        File.Delete(path);
    }

    private PipelinedWriter CreateWriter() => new(_ports[0], Data.Bytes);

    private byte[][] CreatePut(int key) =>
        [
            [.. "SET"u8],
            Data.Key(key),
            Data.Value(key),
        ];

    private async Task<RespReply> ExecuteAsync(params string[] command)
    {
        var reply = await RespClient.ExecuteOnceAsync(_ports[0], command);
        return reply.IsError ? throw new InvalidOperationException($"{command[0]} failed: {reply.Text}") : reply;
    }

    private async Task<long> CountRecordsAsync(int node) => (await GetStatusAsync(node))?.Records ?? 0;

    private Task<long[]> CountRecordsOfCellAsync(int cell) =>
        Task.WhenAll(Enumerable.Range(cell * Members, Members).Select(CountRecordsAsync));

    // Returns null while the node is starting or is a spare (not yet a member).
    private async Task<Status?> GetStatusAsync(int node)
    {
        try
        {
            var reply = await RespClient.ExecuteOnceAsync(_ports[node], "FIRECLOUD.STATUS");
            if (reply.IsError)
                return null;
            var status = JsonNode.Parse(reply.Text)!;
            var counters = status["counters"]!;
            var isReady = (string?)status["state"] == "voting" && (bool)status["serving"]!;
            return new Status(isReady, (long)counters["storedKeys"]!, (long)counters["behind"]!);
        }
        catch (Exception e) when (e is SocketException or IOException)
        {
            return null;
        }
    }

    /// <param name="IsReady">True if the node votes and serves requests.</param>
    /// <param name="Records">The number of stored records, including tombstones.</param>
    /// <param name="Behind">The number of records that the node reports as missing.</param>
    private sealed record Status(bool IsReady, long Records, long Behind);
}
