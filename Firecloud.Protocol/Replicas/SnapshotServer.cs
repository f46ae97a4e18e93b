using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Replicas;

/// <summary>Keeps the snapshots of one replica and serves them to backups. See docs/internals/backups.md.</summary>
/// <param name="store">The replica's record store.</param>
/// <param name="maxSliceBytes">The approximate maximum size of the records that one step reads, in bytes.</param>
internal sealed class SnapshotServer(IRecordStore store, int maxSliceBytes) : IBulkTask
{
    /// <summary>The longest time for which one request can pause a replica, in milliseconds.</summary>
    public const int MaxPauseMs = 2000;

    /// <summary>How long a snapshot is kept after the last Resume request renewed it, in milliseconds.</summary>
    public const int LifetimeMs = 120_000;

    /// <summary>The maximum number of snapshots that a replica keeps at once.</summary>
    public const int MaxSnapshots = 16;

    // A throttled replica responds with fewer slices after this time, so that the request does not time out.
    private const int MaxReadMs = 250;

    // An upper bound for the encoded size of a transaction's lock.
    private const int LockBytes = 128;

    private readonly Dictionary<ulong, (IStoreSnapshot Records, DeletedRanges Deleted, long ExpiresAtMs)> _snapshots = [];
    private readonly HashSet<ulong> _pauses = [];
    private readonly List<PendingRead> _reads = [];
    private long _nowMs;

    /// <summary>Gets a value indicating whether the replica must hold back its output.</summary>
    public bool IsPaused => _pauses.Count > 0;

    public bool HasWork => _reads.Count > 0;

    // A response carries several slices, so that the round trip does not limit a backup. The transport drops a message that is
    // more than 2 MiB larger than the largest record.
    private int MaxResponseBytes => Math.Min(5 * maxSliceBytes, 3 << 19);

    /// <summary>Returns the number of bytes that a record counts towards the limit of a response.</summary>
    public static int SizeOf(Key key, Record record) =>
        Batching.SizeOf(key, record) + record.PackedDedupList.Length + (record.Lock is null ? 0 : LockBytes);

    /// <summary>Executes a request, or queues it if it is a read.</summary>
    /// <param name="request">The request.</param>
    /// <param name="state">
    /// The response to a Probe or a Pause. Its IsDone is false if the replica may not take a snapshot.
    /// </param>
    /// <param name="nowMs">The current time of a monotonic clock, in milliseconds.</param>
    /// <param name="respond">Sends the response.</param>
    public void Handle(SnapshotRequest request, SnapshotResponse state, long nowMs, Action<SnapshotResponse> respond)
    {
        var exists = _snapshots.TryGetValue(request.Id, out var snapshot);
        var canCreate = state.IsDone && !exists && _snapshots.Count < MaxSnapshots;
        switch (request.Step)
        {
            case SnapshotStep.Probe when canCreate:
                respond(state);
                break;
            case SnapshotStep.Pause when canCreate:
                _snapshots[request.Id] = (
                    store.CreateSnapshot(),
                    state.Configuration!.DeletedRanges,
                    nowMs + Math.Min(request.Limit, MaxPauseMs)
                );
                _pauses.Add(request.Id);
                respond(state);
                break;
            case SnapshotStep.Resume when exists:
                _snapshots[request.Id] = snapshot with { ExpiresAtMs = nowMs + LifetimeMs };
                _pauses.Remove(request.Id);
                respond(new(IsDone: true));
                break;
            case SnapshotStep.Read or SnapshotStep.Hash when exists:
                _reads.RemoveAll(read => read.Request.Id == request.Id); // The backup has abandoned any earlier read.
                var maxBytes = request.Limit > 0 ? Math.Min(request.Limit, MaxResponseBytes) : MaxResponseBytes;
                _reads.Add(new PendingRead(request, respond) { DueMs = nowMs + MaxReadMs, MaxBytes = maxBytes });
                break;
            case SnapshotStep.Release when exists:
                Discard(request.Id);
                respond(new(IsDone: true));
                break;
            default:
                respond(new(IsDone: false));
                break;
        }
    }

    /// <summary>Reads one slice for the backup whose turn it is, and responds when enough slices have been read.</summary>
    public void Step()
    {
        var read = _reads[0];
        _reads.RemoveAt(0);
        var (snapshot, deleted, _) = _snapshots[read.Request.Id];
        if (snapshot.IsDisposed)
        {
            read.Respond(new(IsDone: false));
            return;
        }
        var last = ReadSlice(snapshot, deleted, read);
        var mayContinue = read.Bytes < read.MaxBytes && _nowMs < read.DueMs;
        if (mayContinue && last is { } key && read.Unread.After(key.Span, isReverse: false) is { } unread)
        {
            read.Unread = unread;
            _reads.Add(read);
            return;
        }
        var response = new SnapshotResponse(IsDone: true) { Last = last };
        var isHash = read.Request.Step == SnapshotStep.Hash;
        read.Respond(
            isHash ? response with { Hash = SliceHash.Compute(read.Records) } : response with { Records = read.Records }
        );
    }

    /// <summary>Discards the snapshots that were not resumed or renewed in time.</summary>
    public void OnTick(long nowMs)
    {
        _nowMs = nowMs;
        foreach (var (expiring, snapshot) in _snapshots)
        {
            if (nowMs >= snapshot.ExpiresAtMs)
                Discard(expiring);
        }
    }

    /// <summary>Ends all pauses, and discards their snapshots.</summary>
    public void AbortPauses()
    {
        foreach (var id in _pauses)
            Discard(id);
    }

    // Returns the last key of the slice, or null if the slice ends the interval.
    private Key? ReadSlice(IStoreSnapshot snapshot, DeletedRanges deleted, PendingRead read)
    {
        var count = 0;
        var endBytes = Math.Min(read.Bytes + maxSliceBytes, read.MaxBytes);
        foreach (var (key, stored) in snapshot.GetRange(read.Unread, RangeSliceServer.MaxEntries))
        {
            if (stored.Record.Exists && !deleted.Covers(key, stored.Record.Version))
                read.Records.Add(new KeyedRecord(key, stored));
            read.Bytes += SizeOf(key, stored.Record);
            count++;
            if (count == RangeSliceServer.MaxEntries || read.Bytes >= endBytes)
                return key;
        }
        return null;
    }

    private void Discard(ulong id)
    {
        _snapshots.Remove(id, out var snapshot);
        snapshot.Records.Dispose();
        _pauses.Remove(id);
        _reads.RemoveAll(read => read.Request.Id == id);
    }

    private sealed class PendingRead(SnapshotRequest request, Action<SnapshotResponse> respond)
    {
        public SnapshotRequest Request => request;

        public Action<SnapshotResponse> Respond => respond;

        public long DueMs { get; init; }

        public int MaxBytes { get; init; }

        public KeyInterval Unread { get; set; } = request.Interval;

        public List<KeyedRecord> Records { get; } = [];

        public int Bytes { get; set; }
    }
}
