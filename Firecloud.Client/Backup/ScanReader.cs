// Reads all keys by requesting successive pages from every member. If the pages do not establish the current value of a key,
// that key is read with an ordinary get.
//
// Memory use is bounded by two pages per member plus the values of one batch of keys.
//
// A member that does not respond is excluded as long as the remaining members form a quorum. If they do not, the excluded members
// are retried.
//
// All pages of a Scan belong to one epoch. If the membership changes, the remaining keys are read from the new members, which is
// correct because each key is read independently.
//
// The members of one cell store all keys only as long as the cluster has no map. Otherwise, RangeScanReader reads the remaining
// keys.
using System.Diagnostics;
using System.Runtime.CompilerServices;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Wire;
using Firecloud.Transport.Timing;

namespace Firecloud.Client.Backup;

/// <summary>Reads all keys of a running cluster. Each key has the value that it had at some point during the scan.</summary>
/// <param name="client">A client that is connected to the cluster.</param>
/// <param name="cluster">The cluster configuration at the start of the scan.</param>
/// <param name="withValues">True to read values; false if only keys and versions are needed.</param>
internal sealed class ScanReader(FirecloudClient client, ClusterView cluster, bool withValues)
{
    private const int BatchSize = 256;
    private static readonly TimeSpan RequestTimeout = TimeSpan.FromSeconds(2);
    private static readonly TimeSpan RetryDelay = TimeSpan.FromMilliseconds(200);

    private readonly Lock _gate = new();
    private readonly Task<(ScanResponse? Page, string? Error)>?[] _pageRequests = new Task<(ScanResponse?, string?)>?[
        Votes.MaxMembers
    ];
    private readonly string?[] _memberErrors = new string?[Votes.MaxMembers];
    private Configuration _configuration = cluster.Configuration;
    private Scan _scan = new(cluster.Configuration);
    private RangeScanReader? _ranges;
    private bool _readsSlots;
    private ulong _nonce;
    private int _valueSource = -1;
    private Ballot _highestReadBallot;

    /// <summary>Gets the time for which the scan retries when no quorum is available.</summary>
    public TimeSpan QuorumTimeout { get; init; } = TimeSpan.FromSeconds(30);

    /// <summary>Gets the cluster ID, or 0 until the first page has been received.</summary>
    public ulong ClusterId { get; private set; }

    /// <summary>Gets the completed fraction of the scan, from 0 to 1.</summary>
    public double Fraction => Math.Max(_scan.Progress, _ranges?.Fraction ?? 0);

    /// <summary>
    /// Gets the number of keys that had to be read individually, because the members' scan responses were not sufficient to
    /// determine the current value.
    /// </summary>
    public long SeparateGetCount { get; private set; }

    /// <summary>
    /// Gets the highest ballot that the scan has observed. When the scan is complete, this ballot is at least as high as the
    /// ballot of every returned record and of every write that completed before the scan.
    /// </summary>
    public Ballot HighestBallot => _scan.Promised >= _highestReadBallot ? _scan.Promised : _highestReadBallot;

    /// <summary>Enumerates all existing keys in key order. Call this method only once.</summary>
    /// <exception cref="FirecloudException">No quorum of members responded in time.</exception>
    public IAsyncEnumerable<BackupRecord> ReadAsync(CancellationToken cancellationToken)
    {
        AddAllMembers();
        return ReadUntilAsync(end: null, cancellationToken);
    }

    /// <summary>
    /// Enumerates all commit slots in a new scan, after <see cref="ReadAsync"/> has completed. The scan starts with the members
    /// that responded to the first one, so that it does not wait for the others again.
    /// </summary>
    /// <exception cref="FirecloudException">No quorum of members responded in time.</exception>
    public IAsyncEnumerable<BackupRecord> ReadSlotsAsync(CancellationToken cancellationToken)
    {
        var members = _scan.Members;
        (_highestReadBallot, _readsSlots) = (HighestBallot, true);
        _scan = new Scan(_configuration, from: GetPosition(TransactionKeys.Slots.Start));
        Array.Clear(_pageRequests);
        for (var member = 0; member < _configuration.Members.Count; member++)
        {
            if (members.Contains(member))
                _scan.AddMember(member);
        }
        return ReadUntilAsync(GetPosition(TransactionKeys.Slots.End!), cancellationToken);

        ScanPosition GetPosition(byte[] key) => ScanPosition.ForKey(new Key(key), ScanOrder.Key, _configuration.Shards);
    }

    private async IAsyncEnumerable<BackupRecord> ReadUntilAsync(
        ScanPosition? end,
        [EnumeratorCancellation] CancellationToken cancellationToken
    )
    {
        using var stop = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        var sinceLastPage = Stopwatch.StartNew();
        try
        {
            while (!_scan.IsDone && !(_scan.Position >= end))
            {
                if (_configuration.Placement is { } placement)
                {
                    await foreach (var record in ReadRangesAsync(placement.Map, cancellationToken).ConfigureAwait(false))
                        yield return record;
                    yield break;
                }
                cancellationToken.ThrowIfCancellationRequested();
                var keys = _scan.TakeKeys(BatchSize);
                var reads = ResolveKeys(keys, stop.Token);
                // Request the next pages first, so that they arrive while the gets of this batch are in flight.
                RequestPages(stop.Token);
                foreach (var read in reads)
                {
                    if (await read.ConfigureAwait(false) is not { } record)
                        continue;
                    OnBallot(record.Version.Ballot);
                    yield return record;
                }
                if (await CollectPagesAsync(keys.Count < BatchSize, cancellationToken).ConfigureAwait(false))
                    sinceLastPage.Restart();
                if (!_scan.HasQuorum)
                    await WaitForQuorumAsync(sinceLastPage, cancellationToken).ConfigureAwait(false);
            }
        }
        finally
        {
            await stop.CancelAsync().ConfigureAwait(false);
        }
    }

    private async IAsyncEnumerable<BackupRecord> ReadRangesAsync(
        ClusterMap map,
        [EnumeratorCancellation] CancellationToken cancellationToken
    )
    {
        lock (_gate)
            ClusterId = map.ClusterId;
        _ranges ??= new RangeScanReader(client, QuorumTimeout);
        var interval = _readsSlots ? TransactionKeys.Slots : KeyInterval.All;
        var rest = _scan.Position.Key is { } last ? interval.After(last.Span, isReverse: false) : interval;
        await foreach (var record in _ranges.ReadAsync(rest, withValues, _readsSlots, cancellationToken).ConfigureAwait(false))
        {
            if (_readsSlots && !TransactionKeys.IsSlot(record.Key))
                continue;
            OnBallot(record.Version.Ballot);
            yield return record;
        }
        // The cells report no rounds, so the first ballot of the next epoch serves as the upper bound.
        OnBallot(new Ballot(_ranges.HighestEpoch + 1, 0, 0, 0));
    }

    private void OnBallot(Ballot ballot)
    {
        if (ballot > _highestReadBallot)
            _highestReadBallot = ballot;
    }

    private void AddAllMembers()
    {
        for (var member = 0; member < _configuration.Members.Count; member++)
        {
            if (!_scan.Members.Contains(member) && _configuration.Members[member] != Member.Vacant)
                _scan.AddMember(member);
        }
    }

    // Returns one task per key, in key order. The task is a separate get unless the scan responses show the current value. A
    // value can be missing because only one member sends values; the other members send only versions.
    private List<Task<BackupRecord?>> ResolveKeys(IReadOnlyList<ScannedKey> keys, CancellationToken stop)
    {
        var reads = new List<Task<BackupRecord?>>(keys.Count);
        var missingValueCount = 0;
        var nowMs = client.Time.UnixMs();
        foreach (var key in keys)
        {
            // Skip reserved keys, because they hold cluster metadata, locks and commit slots rather than user data.
            if (_readsSlots ? !TransactionKeys.IsSlot(key.Key.Span) : ReservedKeys.Contains(key.Key))
                continue;
            // Do not trust the local clock to decide that a lease has expired. Read the key again, so that the shard owner
            // decides. An expired key must not be backed up, because a restore would restart its lease.
            var isFinal = key.IsDecided && (key.LeaseMs == 0 || key.ExpiresAt > nowMs);
            if (isFinal && (key.Value is not null || !withValues))
            {
                reads.Add(Task.FromResult<BackupRecord?>(BackupRecord.From(key)));
                continue;
            }
            missingValueCount += isFinal ? 1 : 0;
            SeparateGetCount++;
            reads.Add(GetAsync(key, stop));
        }
        // Values are fetched from only one member. If that member lacks the latest value of many keys, switch to another member.
        if (missingValueCount > BatchSize / 2)
            _valueSource = -1 - _valueSource;
        return reads;
    }

    private void RequestPages(CancellationToken stop)
    {
        if (withValues && (_valueSource < 0 || !_scan.Members.Contains(_valueSource)))
            _valueSource = SelectNextValueSource();
        for (var member = 0; member < _configuration.Members.Count; member++)
        {
            if (_pageRequests[member] is not null || !_scan.NeedsPage(member))
                continue;
            _pageRequests[member] = RequestPageAsync(
                member,
                new ScanRequest(
                    _configuration.Epoch,
                    ++_nonce,
                    _scan.GetNextPosition(member),
                    withValues && member == _valueSource
                ),
                stop
            );
        }
    }

    // Selects, in round-robin order, the one member whose scan responses include values as well as versions. The master is the
    // last choice, because it already has the highest load.
    private int SelectNextValueSource()
    {
        var last = _valueSource < 0 ? -1 - _valueSource : _valueSource;
        var count = _configuration.Members.Count;
        return Enumerable
            .Range(1, count)
            .Select(step => (last + step) % count)
            .Where(m => _scan.Members.Contains(m))
            .OrderBy(m => m == _configuration.Votes.Master)
            .FirstOrDefault(-1);
    }

    /// <returns>True if at least one page was added to the scan.</returns>
    private async Task<bool> CollectPagesAsync(bool wait, CancellationToken cancellationToken)
    {
        var inFlight = _pageRequests.OfType<Task>().ToArray();
        if (wait && inFlight.Length > 0)
            await Task.WhenAny(inFlight).WaitAsync(cancellationToken).ConfigureAwait(false);
        var added = false;
        for (var member = 0; member < _pageRequests.Length; member++)
        {
            if (_pageRequests[member] is not { IsCompleted: true } task)
                continue;
            _pageRequests[member] = null;
            var (page, error) = await task.ConfigureAwait(false);
            if (page is not null && page.From == member && _scan.AddPage(page))
            {
                added = true;
                continue;
            }
            _memberErrors[member] = error
                ?? $"{_configuration.Members[member]} sent an invalid page. Check that the node runs a compatible version.";
            _scan.RemoveMember(member);
        }
        return added;
    }

    private async Task WaitForQuorumAsync(Stopwatch sinceLastPage, CancellationToken cancellationToken)
    {
        var votes = _configuration.Votes;
        if (sinceLastPage.Elapsed > QuorumTimeout)
        {
            var missing = Enumerable.Range(0, votes.Members).Where(m => !_scan.Members.Contains(m)).Select(m => _memberErrors[m]);
            throw new FirecloudRefusedException(
                $"The scan has no quorum: the responding members have {votes.CountVotes(_scan.Members)} of the {votes.Quorum} required votes. {string.Join(" ", missing)}"
            );
        }
        await Task.Delay(RetryDelay, cancellationToken).ConfigureAwait(false);
        await RefreshConfigurationAsync(cancellationToken).ConfigureAwait(false);
        AddAllMembers();
    }

    private async Task RefreshConfigurationAsync(CancellationToken cancellationToken)
    {
        try
        {
            var latest = (await ClusterView.FetchAsync(client, cancellationToken).ConfigureAwait(false)).Configuration;
            if (latest.Epoch <= _configuration.Epoch)
                return;
            (_configuration, _scan) = (latest, _scan.ContinueIn(latest));
            // Discard the pending requests, because their responses belong to the previous epoch.
            Array.Clear(_pageRequests);
        }
        catch (FirecloudException)
        {
            // No node responded. The caller retries until the quorum timeout expires.
        }
    }

    private async Task<(ScanResponse? Page, string? Error)> RequestPageAsync(
        int member,
        ScanRequest request,
        CancellationToken stop
    )
    {
        try
        {
            var configuration = _configuration;
            var node = configuration.Members[member].ToString();
            var frame = await client
                .Nodes.RequestFrameAsync(node, ActorNames.Scans, request, RequestTimeout, stop)
                .ConfigureAwait(false);
            var codec = new Codec(configuration.Members.Count, configuration.Shards) { AllowsForeignBallots = true };
            var response = codec.Decode(frame.Bytes.Span);
            if (response is AdminReply { Done: false } refusal)
                return (null, refusal.Message);
            var error = ValidateClusterId(node, Codec.PeekClusterId(frame.Bytes.Span));
            return (error is null && response is ScanResponse page && page.Nonce == request.Nonce ? page : null, error);
        }
        catch (Exception e) when (e is FirecloudException or MalformedBytesException or OperationCanceledException)
        {
            return (null, e.Message);
        }
    }

    private string? ValidateClusterId(string node, ulong cluster)
    {
        lock (_gate)
        {
            if (ClusterId == 0)
                ClusterId = cluster;
            return cluster == ClusterId && cluster != 0
                ? null
                : $"{node} belongs to another cluster. Its cluster ID is {cluster:x}, but the scan started on cluster {ClusterId:x}.";
        }
    }

    private async Task<BackupRecord?> GetAsync(ScannedKey key, CancellationToken stop)
    {
        var (clock, storeKey) = (Stopwatch.StartNew(), new StoreKey(key.Key.Bytes) { AllowsLock = _readsSlots });
        while (true)
        {
            var result = await client
                .RunAsync(storeKey, Operation.Get with { ReturnsExpiry = true }, RequestTimeout, stop)
                .ConfigureAwait(false);
            if (result.Kind == ResultKind.Done)
            {
                return result.Value is null ? null : BackupRecord.From(key.Key, result);
            }
            stop.ThrowIfCancellationRequested();
            if (clock.Elapsed > QuorumTimeout)
                throw new FirecloudRefusedException(
                    $"The key {PutPipeline.FormatKey(key.Key.Bytes)} could not be read: {result.Message}"
                );
            await Task.Delay(RetryDelay, stop).ConfigureAwait(false);
        }
    }
}
