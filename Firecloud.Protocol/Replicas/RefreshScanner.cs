using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Replicas;

/// <summary>
/// Finds the expired values, overdue locks and leftover tombstones of a replica, and reports them to the shard owners. See
/// "Keeping up with the writers" in docs/internals/protocol.md.
/// </summary>
/// <remarks>
/// Each <see cref="RefreshScan"/> has its own position and one batch in flight, so blocked work cannot delay the other scans.
/// </remarks>
/// <param name="store">The replica's record store.</param>
/// <param name="initial">The configuration at startup.</param>
/// <param name="self">The replica's member index.</param>
/// <param name="limits">The limits of the replica.</param>
/// <param name="send">Sends a request to the coordinator of a member.</param>
internal sealed class RefreshScanner(
    IRecordStore store,
    Configuration initial,
    int self,
    ReplicaLimits limits,
    Action<int, RefreshRequest> send
)
{
    /// <summary>
    /// The time in milliseconds that the scanner waits after a value expires before reporting it. The wait gives a client request
    /// the chance to delete the value first.
    /// </summary>
    public const int GraceMs = 1000;

    /// <summary>The limit on the total key size per batch, which ensures that a batch fits into one message.</summary>
    public const int MaxKeyBytes = 96 << 10;

    /// <summary>
    /// The limit on the total value size per batch, because the shard owner must read the values from a quorum.
    /// </summary>
    public const int MaxValueBytes = 1 << 20;

    /// <summary>The delay after a scan has reached its end, or after a batch that has changed nothing.</summary>
    public const int RestMs = 200;

    /// <summary>The time after which a scan continues without a response.</summary>
    public const int ResponseTimeoutMs = 3000;

    private const int MaxSkippedRows = 2048;

    private readonly Scan[] _scans =
    [
        new(RefreshScan.NewlyDue),
        new(RefreshScan.StillDue),
        new(RefreshScan.Sealed),
        new(RefreshScan.Tombstones),
        new(RefreshScan.TooOld),
    ];
    private Configuration _configuration = initial;
    private MemberSet _usable;
    private MemberSet _owners;
    private int _owner;
    private bool _hasSealedShards;
    private ulong _lastId;
    private long _nowMs;
    private long _wallMs;

    /// <summary>
    /// Gets or sets the keys that anti-entropy could not copy in the current epoch, and that their shard owners must rewrite. See
    /// <see cref="AntiEntropy.TooOldKeys"/>.
    /// </summary>
    public Queue<(Key Key, long ValueBytes)> TooOldKeys { get; set; } = [];

    /// <inheritdoc cref="ReplicaView.Demoted"/>
    public MemberSet Demoted { get; set; }

    /// <summary>Returns how long the oldest expired value or overdue lock has been waiting, excluding the grace period.</summary>
    public static long GetLagMs(IRecordStore store, long wallMs) =>
        store.GetDueKeys(wallMs - GraceMs, 1) is [var oldest] ? wallMs - GraceMs - oldest.At : 0;

    /// <summary>Continues the scans whose delay or response timeout has elapsed.</summary>
    /// <param name="configuration">The installed configuration.</param>
    /// <param name="usable">The members that are reachable and voting.</param>
    /// <param name="nowMs">The current time of a monotonic clock, in milliseconds.</param>
    /// <param name="wallMs">The cluster time, in Unix milliseconds. It only selects candidates.</param>
    public void OnTick(Configuration configuration, MemberSet usable, long nowMs, long wallMs)
    {
        var mayHaveNewOwners = configuration.Epoch != _configuration.Epoch || usable != _usable || usable - Demoted != _owners;
        var hasClockGoneBack = wallMs < _wallMs - GraceMs;
        if (mayHaveNewOwners || hasClockGoneBack)
            Restart(configuration, usable);
        _nowMs = nowMs;
        _wallMs = wallMs;
        foreach (var scan in _scans)
        {
            if (scan.Kind == RefreshScan.TooOld && TooOldKeys.Count == 0)
                continue;
            if (nowMs >= scan.NextMs && configuration.Votes.IsQuorum(usable))
                SendBatch(scan);
        }
    }

    /// <summary>Handles the completion of a batch, and sends the next batch either immediately or after a delay.</summary>
    public void OnResponse(RefreshResponse response)
    {
        if (Array.Find(_scans, s => s.Id == response.Id && s.Awaited.Contains(response.From)) is not { } scan)
            return;
        scan.Awaited = scan.Awaited.Without(response.From);
        scan.MayContinue |= response.HasWritten;
        // The NewlyDue scan needs no delay to avoid a busy loop, because it visits each key only once. Its batches go to the
        // local coordinator, so they may exceed the maximum size of a network message.
        if (scan.Kind == RefreshScan.NewlyDue)
        {
            scan.MayContinue = true;
            scan.BatchFactor = response.BatchFactor;
        }
        if (scan is { Awaited.IsEmpty: true, HasMore: true, MayContinue: true })
            SendBatch(scan);
        else if (scan.Awaited.IsEmpty)
            Rest(scan);
    }

    // Restarts the scans, because keys that they have passed may have a new owner, or may be due again after a clock change.
    private void Restart(Configuration configuration, MemberSet usable)
    {
        _configuration = configuration;
        _usable = usable;
        _owners = usable - Demoted;
        _owner = configuration.GetPreferredOwner(_owners);
        _hasSealedShards = _owner == self && configuration.Placement.IsExporting;
        foreach (var scan in _scans.Where(scan => scan.Kind != RefreshScan.Tombstones))
        {
            scan.Position = null;
            scan.Awaited = MemberSet.Empty;
            scan.NextMs = long.MinValue;
        }
    }

    private void SendBatch(Scan scan)
    {
        var keys = scan.Kind == RefreshScan.TooOld ? TakeTooOld(scan) : ReadBatch(scan);
        _lastId++;
        scan.Id = _lastId;
        scan.Awaited = MemberSet.Empty;
        scan.MayContinue = false;
        scan.NextMs = _nowMs + ResponseTimeoutMs;
        if (keys.Count > 0)
            Send(_owner, [.. keys]);
        else if (scan is { HasMore: true, Kind: RefreshScan.NewlyDue })
            Send(self, []); // An empty batch yields to queued requests, and its response resumes the scan.
        else
            Rest(scan);

        void Send(int owner, Key[] owned)
        {
            scan.Awaited = scan.Awaited.With(owner);
            RefreshRequest request = scan.Kind switch
            {
                RefreshScan.TooOld => new(self, owned, []),
                RefreshScan.Tombstones => new(self, [], owned),
                _ => new(self, [], []) { Expired = owned },
            };
            send(owner, request with { Scan = scan.Kind, Id = scan.Id, HasMore = scan.HasMore });
        }
    }

    private void Rest(Scan scan)
    {
        scan.NextMs = scan is { Kind: RefreshScan.TooOld, MayContinue: true } ? _nowMs : _nowMs + RestMs;
        if (scan.HasMore || scan.Kind is RefreshScan.NewlyDue or RefreshScan.Sealed)
            return;
        scan.Position = null;
        if (scan.Kind != RefreshScan.Tombstones)
            return;
        store.Tombstones.Mark();
        scan.NextMs = _nowMs + limits.TombstonePurgeDelayMs + GraceMs;
    }

    private bool IsFull(Scan scan, int keys, long keyBytes, long valueBytes) =>
        keys >= scan.BatchFactor * limits.KeysPerRefresh
        || keyBytes >= scan.BatchFactor * MaxKeyBytes
        || valueBytes >= scan.BatchFactor * MaxValueBytes;

    private List<Key> TakeTooOld(Scan scan)
    {
        var keys = new List<Key>();
        var keyBytes = 0L;
        var valueBytes = 0L;
        while (!IsFull(scan, keys.Count, keyBytes, valueBytes) && TooOldKeys.TryDequeue(out var next))
        {
            keys.Add(next.Key);
            keyBytes += next.Key.Length;
            valueBytes += next.ValueBytes;
        }
        scan.HasMore = TooOldKeys.Count > 0;
        return keys;
    }

    private List<Key> ReadBatch(Scan scan)
    {
        var keys = new List<Key>();
        var keyBytes = 0L;
        var valueBytes = 0L;
        var skipped = 0;
        foreach (var (at, key, isReported) in scan.Kind == RefreshScan.Tombstones ? ReadTombstones(scan) : ReadDue(scan))
        {
            scan.HasMore = IsFull(scan, keys.Count, keyBytes, valueBytes) || skipped >= MaxSkippedRows;
            if (scan.HasMore)
                return keys;
            scan.Position = (at, key);
            if (!isReported)
            {
                skipped++;
                continue;
            }
            keys.Add(key);
            keyBytes += key.Length;
            valueBytes += store.GetMetadata(key.Shard(_configuration.Shards), key).ValueBytes;
        }
        scan.HasMore = false;
        return keys;
    }

    private IEnumerable<(long At, Key Key, bool IsReported)> ReadDue(Scan scan)
    {
        var hasShardsToScan = scan.Kind switch
        {
            RefreshScan.NewlyDue => _owner == self,
            RefreshScan.Sealed => _hasSealedShards,
            _ => true,
        };
        if (!hasShardsToScan)
            yield break;
        var untilMs = _wallMs - GraceMs;
        // The StillDue scan stays behind the NewlyDue scan, so that the two do not report the same backlog.
        if (scan.Kind == RefreshScan.StillDue)
            untilMs = (_scans[0] is { HasMore: true, Position: { } first } ? first.At : untilMs) - (2 * RestMs);
        while (store.GetDueKeys(untilMs, limits.KeysPerRefresh + 1, scan.Position) is { Count: > 0 } page)
        {
            foreach (var (at, key) in page)
                yield return (at, key, IsReported(scan.Kind, at, key));
        }
    }

    private bool IsReported(RefreshScan scan, long dueAt, Key key)
    {
        var shard = key.Shard(_configuration.Shards);
        var isOwn = _owner == self;
        if (scan == RefreshScan.Sealed)
            return isOwn && _configuration.GetRole(shard) == ShardRole.Exporting;
        if (!_configuration.Placement.Serves(key, shard))
            return false;
        var isLongOverdue = scan == RefreshScan.StillDue && dueAt <= _wallMs - limits.RemoteReportDelayMs;
        return isOwn || isLongOverdue;
    }

    private IEnumerable<(long At, Key Key, bool IsReported)> ReadTombstones(Scan scan)
    {
        if (!(_configuration.Votes.AllMembers - _usable).IsEmpty || _configuration.Placement.IsSuspended)
            yield break;
        var after = scan.Position?.Key;
        for (var shard = after?.Shard(_configuration.Shards) ?? 0; shard < _configuration.Shards; shard++, after = null)
        {
            if (!store.Tombstones.HasMarked(shard) || _configuration.GetRole(shard) != ShardRole.Serving)
                continue;
            while (store.GetTombstones(shard, after, limits.KeysPerRefresh + 1) is { Count: > 0 } page)
            {
                foreach (var (key, version) in page)
                    yield return (0, key, store.Tombstones.IsMarked(shard, version));
                after = page[^1].Key;
            }
        }
    }

    private sealed class Scan(RefreshScan kind)
    {
        public RefreshScan Kind => kind;

        // The due time and key of the last record that the scan examined. The time is 0 for a tombstone.
        public (long At, Key Key)? Position { get; set; }

        public bool HasMore { get; set; }

        public long NextMs { get; set; } = long.MinValue;

        public int BatchFactor { get; set; } = 1;

        public ulong Id { get; set; }

        // The owners that have not completed their parts of the current batch.
        public MemberSet Awaited { get; set; }

        public bool MayContinue { get; set; }
    }
}
