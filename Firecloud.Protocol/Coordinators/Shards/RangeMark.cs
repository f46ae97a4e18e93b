using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Coordinators.Shards;

/// <summary>The latest write of a key that a mark has noted.</summary>
/// <param name="State">The state of the key, which shows when the write is decided.</param>
/// <param name="Version">The version of the written record.</param>
/// <param name="Lock">The replicated lock in the record, or null.</param>
/// <param name="Entry">The key's new value, or null if it has none.</param>
internal sealed record NotedWrite(KeyState State, RecordVersion Version, TransactionLock? Lock, RangeEntry? Entry)
{
    private const int OverheadBytes = 256;

    public long SizeInBytes => OverheadBytes + State.Key.Length + (Entry?.Value?.Length ?? 0);
}

/// <summary>An owner's record of the writes into some intervals that a reader has not received yet.</summary>
/// <param name="id">The ID of the mark, which no other owner or ballot assigns.</param>
/// <param name="opened">The request that has opened the mark.</param>
internal sealed class RangeMark(RecordVersion id, MarkRequest opened)
{
    private const int OverheadBytes = 512;

    private readonly MarkRequest _opened = opened;
    private readonly Dictionary<Key, NotedWrite> _writes = [];
    private long _bytes = OverheadBytes + opened.Intervals.Sum(each => 2L * (each.Start.Length + (each.End?.Length ?? 0)));

    public RecordVersion Id => id;

    public RangeTransaction? Transaction => _opened.Transaction;

    /// <summary>Gets or sets the latest request. Only its intervals are checked and held.</summary>
    public MarkRequest Request { get; set; } = opened;

    /// <summary>Gets or sets the attempt of that request that waits for its response, or null.</summary>
    public PendingOperation? Waiting { get; set; }

    /// <summary>Gets or sets the response to that request, which a retry receives again, or null.</summary>
    public (MarkStatus Status, byte[] Value)? Response { get; set; }

    /// <summary>Gets or sets the monotonic time at which that request arrived, in milliseconds.</summary>
    public long RequestedMs { get; set; }

    /// <summary>Gets or sets a value indicating whether the gateway has been notified that the request is waiting.</summary>
    public bool HasReportedWait { get; set; }

    public long SizeInBytes => _bytes + (Response?.Value.Length ?? 0);

    /// <summary>Gets the noted writes within the intervals of the latest request.</summary>
    public IEnumerable<NotedWrite> Writes => _writes.Values.Where(write => Covers(write.State.Key));

    /// <summary>Gets the number of noted keys that the reader's transaction has locked.</summary>
    public int OwnLockCount => _writes.Values.Count(write => write.Lock is { } held && IsOwnLock(held.Id));

    /// <summary>Returns true if the key is within the intervals of the latest request.</summary>
    public bool Covers(Key key) => KeyInterval.AnyContains(Request.Intervals, key);

    public bool Overlaps(IReadOnlyList<KeyInterval> others) =>
        Request.Intervals.Any(own => others.Any(other => own.Intersect(other) is not null));

    public bool IsOwnLock(TransactionId lockId) => Transaction?.Locks.Contains(lockId) == true;

    /// <summary>Notes a record if its key is within the intervals of the mark.</summary>
    /// <returns>True if the record was noted.</returns>
    public bool TryNote(KeyState state, Record record)
    {
        if (!KeyInterval.AnyContains(_opened.Intervals, state.Key))
            return false;
        var value = _opened.WithValues ? record.Value : null;
        RangeEntry? entry = record.Value is null
            ? null
            : new(state.Key, record.VisibleVersion, record.ValueKind, value, record.ExpiresAt, record.LeaseMs);
        var write = new NotedWrite(state, record.Version, record.Lock, entry);
        _bytes += write.SizeInBytes - (_writes.GetValueOrDefault(state.Key)?.SizeInBytes ?? 0);
        _writes[state.Key] = write;
        return true;
    }

    public void Remove(NotedWrite write)
    {
        _writes.Remove(write.State.Key);
        _bytes -= write.SizeInBytes;
    }
}
