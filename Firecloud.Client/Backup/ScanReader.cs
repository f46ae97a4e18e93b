// ScanReader.cs - drives a Scan: asks every member for page after page, and gets what the pages leave open.
//
// MEMORY   two pages per member, and MaxGets values.
// FAILURE  a member that does not answer is left out while the others are a quorum, and asked again when they are not.
// CHANGES  pages are of one epoch. When the members change, the rest is read from the new ones: each key is read by itself.
using System.Diagnostics;
using System.Runtime.CompilerServices;
using Firecloud.Protocol;
using Firecloud.Protocol.Wire;
using Firecloud.Transport.Timing;

namespace Firecloud.Client.Backup;

/// <summary>Reads every key of a running cluster, each as it was at some moment meanwhile.</summary>
/// <param name="client">A client of the cluster.</param>
/// <param name="cluster">The cluster.</param>
/// <param name="withValues">False: versions are enough.</param>
internal sealed class ScanReader(FirecloudClient client, ClusterView cluster, bool withValues)
{
    private const int Batch = 256;
    private const int MaxGets = 64;
    private static readonly TimeSpan AnswerTime = TimeSpan.FromSeconds(2);
    private static readonly TimeSpan Pause = TimeSpan.FromMilliseconds(200);

    private readonly Lock _gate = new();
    private readonly Task<(ScanAnswer? Page, string? Why)>?[] _asked = new Task<(ScanAnswer?, string?)>?[Votes.MaxMembers];
    private readonly string?[] _silent = new string?[Votes.MaxMembers];
    private Configuration _configuration = cluster.Configuration;
    private Scan _scan = new(cluster.Configuration);
    private readonly List<Task<BackupRecord?>> _gets = [];
    private ulong _nonce;
    private int _valuesFrom = -1;
    private Ballot _highestGot;

    /// <summary>How long it waits for a quorum that is lost.</summary>
    public TimeSpan Patience { get; init; } = TimeSpan.FromSeconds(30);

    /// <summary>The cluster's id; 0 before the first page came.</summary>
    public ulong ClusterId { get; private set; }

    /// <summary>The part that is done, from 0 to 1.</summary>
    public double Fraction => _scan.Fraction;

    /// <summary>Keys that the pages left open.</summary>
    public long Got { get; private set; }

    /// <summary>
    /// At the end: no version of a write that was done before the scan began, or that it found, has a higher ballot.
    /// </summary>
    public Ballot Highest => _scan.Promised >= _highestGot ? _scan.Promised : _highestGot;

    /// <summary>Every key that is there, in no particular order. To be called once.</summary>
    /// <exception cref="FirecloudException">Too few members answer.</exception>
    public async IAsyncEnumerable<BackupRecord> ReadAsync([EnumeratorCancellation] CancellationToken cancellationToken)
    {
        using var stop = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        var lastPage = Stopwatch.StartNew();
        JoinAll();
        try
        {
            while (!_scan.IsDone)
            {
                cancellationToken.ThrowIfCancellationRequested();
                var keys = _scan.Take(Batch);
                foreach (var record in Sort(keys, stop.Token))
                    yield return record;
                while (_gets.Count >= MaxGets || (_gets.Count > 0 && _gets[0].IsCompleted))
                {
                    if (await NextGetAsync().ConfigureAwait(false) is { } record)
                        yield return record;
                }
                AskAll(stop.Token);
                if (await TakePagesAsync(keys.Count < Batch, cancellationToken).ConfigureAwait(false))
                    lastPage.Restart();
                if (!_scan.HasQuorum)
                    await WaitForQuorumAsync(lastPage, cancellationToken).ConfigureAwait(false);
            }
            while (_gets.Count > 0)
            {
                if (await NextGetAsync().ConfigureAwait(false) is { } record)
                    yield return record;
            }
        }
        finally
        {
            await stop.CancelAsync().ConfigureAwait(false);
        }
    }

    private void JoinAll()
    {
        for (var member = 0; member < _configuration.Members.Count; member++)
        {
            if ((_scan.Members >> member & 1) == 0 && _configuration.Members[member] != Member.Nobody)
                _scan.Join(member);
        }
    }

    // Values travel from one member; the others only say which versions they hold.
    private List<BackupRecord> Sort(IReadOnlyList<ScannedKey> keys, CancellationToken stop)
    {
        var records = new List<BackupRecord>(keys.Count);
        var without = 0;
        var nowMs = client.Time.UnixMs();
        foreach (var key in keys)
        {
            // Firecloud's own keys belong to the cluster, not to its data.
            if (ReservedKeys.Contains(key.Key))
                continue;
            // If a key's lease appears to have expired by the local clock, read the key again from the shard's owner, which
            // decides whether it has expired. An expired key must not enter the backup, because a restore restarts every lease
            // and would revive the key.
            var isFinal = key.IsDecided && (key.LeaseMs == 0 || key.ExpiresAt > nowMs);
            if (isFinal && (key.Value is not null || !withValues))
            {
                records.Add(BackupRecord.Of(key));
                continue;
            }
            without += isFinal ? 1 : 0;
            Got++;
            _gets.Add(GetAsync(key, stop));
        }
        // It lags behind: another one has more of what is asked for.
        if (without > Batch / 2)
            _valuesFrom = -1 - _valuesFrom;
        return records;
    }

    private void AskAll(CancellationToken stop)
    {
        if (withValues && (_valuesFrom < 0 || (_scan.Members >> _valuesFrom & 1) == 0))
            _valuesFrom = NextWithValues();
        for (var member = 0; member < _configuration.Members.Count; member++)
        {
            if (_asked[member] is not null || !_scan.Wants(member))
                continue;
            _asked[member] = PageAsync(
                member,
                new ScanQuestion(_configuration.Epoch, ++_nonce, _scan.Next(member), withValues && member == _valuesFrom),
                stop
            );
        }
    }

    // Round robin, the master last: it has the votes' work already.
    private int NextWithValues()
    {
        var last = _valuesFrom < 0 ? -1 - _valuesFrom : _valuesFrom;
        var count = _configuration.Members.Count;
        return Enumerable
            .Range(1, count)
            .Select(step => (last + step) % count)
            .Where(m => (_scan.Members >> m & 1) != 0)
            .OrderBy(m => m == _configuration.Votes.Master)
            .FirstOrDefault(-1);
    }

    /// <returns>True when a page was added.</returns>
    private async Task<bool> TakePagesAsync(bool wait, CancellationToken cancellationToken)
    {
        var underWay = _asked.OfType<Task>().ToArray();
        if (wait && underWay.Length > 0)
            await Task.WhenAny(underWay).WaitAsync(cancellationToken).ConfigureAwait(false);
        var added = false;
        for (var member = 0; member < _asked.Length; member++)
        {
            if (_asked[member] is not { IsCompleted: true } task)
                continue;
            _asked[member] = null;
            var (page, why) = await task.ConfigureAwait(false);
            if (page is not null && page.From == member && _scan.Add(page))
            {
                added = true;
                continue;
            }
            _silent[member] = why ?? $"{_configuration.Members[member]} sent a page that can't be; is it of another version?";
            _scan.Leave(member);
        }
        return added;
    }

    private async Task WaitForQuorumAsync(Stopwatch lastPage, CancellationToken cancellationToken)
    {
        var votes = _configuration.Votes;
        if (lastPage.Elapsed > Patience)
        {
            var missing = Enumerable.Range(0, votes.Members).Where(m => (_scan.Members >> m & 1) == 0).Select(m => _silent[m]);
            throw new FirecloudException(
                $"Members with {votes.Of(_scan.Members)} of {votes.Quorum} votes needed can be read. {string.Join(" ", missing)}"
            );
        }
        await Task.Delay(Pause, cancellationToken).ConfigureAwait(false);
        await FollowAsync(cancellationToken).ConfigureAwait(false);
        JoinAll();
    }

    private async Task FollowAsync(CancellationToken cancellationToken)
    {
        try
        {
            var now = (await ClusterView.AskAsync(client, cancellationToken).ConfigureAwait(false)).Configuration;
            if (now.Epoch <= _configuration.Epoch)
                return;
            (_highestGot, _configuration) = (Highest, now);
            _scan = new Scan(now, from: _scan.At);
            Array.Clear(_asked); // whatever they answer is of the epoch before
        }
        catch (FirecloudException)
        {
            // Nobody answers now; it goes on for as long as its patience lasts.
        }
    }

    private async Task<(ScanAnswer? Page, string? Why)> PageAsync(int member, ScanQuestion question, CancellationToken stop)
    {
        try
        {
            var configuration = _configuration;
            var node = configuration.Members[member].ToString();
            var frame = await client
                .Nodes.AskFrameAsync(node, ActorNames.Scans, question, AnswerTime, stop)
                .ConfigureAwait(false);
            var answer = new Codec(configuration.Members.Count, configuration.Shards).Decode(frame.Bytes.Span);
            if (answer is AdminReply { Done: false } no)
                return (null, no.Message);
            var why = IsOfCluster(node, Codec.ClusterOf(frame.Bytes.Span));
            return (why is null && answer is ScanAnswer page && page.Nonce == question.Nonce ? page : null, why);
        }
        catch (Exception e) when (e is FirecloudException or MalformedBytesException or OperationCanceledException)
        {
            return (null, e.Message);
        }
    }

    private string? IsOfCluster(string node, ulong cluster)
    {
        lock (_gate)
        {
            if (ClusterId == 0)
                ClusterId = cluster;
            return cluster == ClusterId && cluster != 0
                ? null
                : $"{node} belongs to another cluster ({cluster:x}, not {ClusterId:x}).";
        }
    }

    private async Task<BackupRecord?> NextGetAsync()
    {
        var done = await Task.WhenAny(_gets).ConfigureAwait(false);
        _gets.Remove(done);
        var record = await done.ConfigureAwait(false);
        if (record is not null && record.Version.Ballot > _highestGot)
            _highestGot = record.Version.Ballot;
        return record;
    }

    private async Task<BackupRecord?> GetAsync(ScannedKey key, CancellationToken stop)
    {
        var clock = Stopwatch.StartNew();
        while (true)
        {
            var got = await client
                .RunAsync(key.Key.Bytes, Operation.Get with { ReturnsExpiry = true }, AnswerTime, stop)
                .ConfigureAwait(false);
            if (got.Kind == ResultKind.Done)
            {
                return got.Value is null ? null : BackupRecord.Of(key.Key, got);
            }
            stop.ThrowIfCancellationRequested();
            if (clock.Elapsed > Patience)
                throw new FirecloudException($"A key could not be read: {got.Message}");
            await Task.Delay(Pause, stop).ConfigureAwait(false);
        }
    }
}
