// Runs a Scan by requesting successive pages from every member. Keys whose value the pages do not determine are read with an
// ordinary get.
//
// Memory use is bounded by two pages per member plus the values of MaxConcurrentGets keys.
//
// A member that does not respond is excluded as long as the remaining members form a quorum. If they do not, the excluded members
// are retried.
//
// All pages of a Scan belong to one epoch. If the membership changes, the remaining keys are read from the new members, which is
// correct because each key is read independently.
using System.Diagnostics;
using System.Runtime.CompilerServices;
using Firecloud.Protocol;
using Firecloud.Protocol.Wire;
using Firecloud.Transport.Timing;

namespace Firecloud.Client.Backup;

/// <summary>Reads all keys of a running cluster. Each key has the value that it had at some point during the scan.</summary>
/// <param name="client">A client that is connected to the cluster.</param>
/// <param name="cluster">The cluster configuration at the start of the scan.</param>
/// <param name="withValues">True to read values; false if only keys and versions are needed.</param>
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

    /// <summary>Gets the time for which the scan retries when no quorum is available.</summary>
    public TimeSpan Patience { get; init; } = TimeSpan.FromSeconds(30);

    /// <summary>Gets the cluster ID, or 0 until the first page has been received.</summary>
    public ulong ClusterId { get; private set; }

    /// <summary>Gets the completed fraction of the scan, from 0 to 1.</summary>
    public double Fraction => _scan.Fraction;

    /// <summary>Gets the number of keys that required a separate get, because the pages did not determine their value.</summary>
    public long Got { get; private set; }

    /// <summary>
    /// Gets the highest ballot that the scan has observed. After the scan, this ballot is an upper bound for every version that
    /// the scan returned and for every write that completed before the scan started.
    /// </summary>
    public Ballot Highest => _scan.Promised >= _highestGot ? _scan.Promised : _highestGot;

    /// <summary>Enumerates all existing keys in no particular order. Call this method only once.</summary>
    /// <exception cref="FirecloudException">No quorum of members responded in time.</exception>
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

    // Returns the records that the pages fully determine, and starts a get for each remaining key. Only one member sends values,
    // and the other members send only versions.
    private List<BackupRecord> Sort(IReadOnlyList<ScannedKey> keys, CancellationToken stop)
    {
        var records = new List<BackupRecord>(keys.Count);
        var without = 0;
        var nowMs = client.Time.UnixMs();
        foreach (var key in keys)
        {
            // Skip reserved keys, because they hold cluster metadata rather than user data.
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
        // Switch to another member for values if the current member lacks many of the latest values.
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

    // Selects the member that sends values, in round-robin order. The master is the last choice, because it already has the
    // highest load from voting.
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

    /// <returns>True if at least one page was added to the scan.</returns>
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
            _silent[member] = why ?? $"{_configuration.Members[member]} sent an invalid page. Check that the node runs a compatible version.";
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
                $"The scan has no quorum: the responding members have {votes.Of(_scan.Members)} of the {votes.Quorum} required votes. {string.Join(" ", missing)}"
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
            // Discard the pending requests, because their responses belong to the previous epoch.
            Array.Clear(_asked);
        }
        catch (FirecloudException)
        {
            // No node responded. The caller retries until the quorum timeout expires.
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
