using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Coordinators.Shards;

/// <summary>
/// Estimates from announcements and takeovers when other owners have written or settled the keys of a shard. All times are
/// monotonic milliseconds.
/// </summary>
internal sealed class EarlierOwners
{
    private const int MaxMarks = 8;
    private const int MarkIntervalMs = 250;

    // The time in which a node processes the announcements that have waited during its pause.
    private const int BacklogMs = 1000;

    private readonly Dictionary<int, ShardHistory> _shards = [];
    private long _ignoresActivityUntilMs;

    /// <summary>Gets the time until which another owner may have started writes.</summary>
    public long TakeoverMs { get; set; }

    /// <summary>Records that this node has taken a ballot. All lower versions were written before <see cref="TakeoverMs"/>.</summary>
    public void OnBallotAcquired(int shard, Ballot ballot) => GetShard(shard).Add(new RecordVersion(ballot, 0), TakeoverMs);

    /// <summary>Records the announcement of another owner, which has written or settled a key unless it is merely new.</summary>
    public void OnAnnouncement(Announcement announcement, long nowMs)
    {
        if (announcement.Ballot.IsNone)
            return;
        var shard = GetShard(announcement.Shard);
        shard.Add(RecordVersion.Max(announcement.Chosen, new RecordVersion(announcement.Ballot, 0)), nowMs);
        if (nowMs >= _ignoresActivityUntilMs)
            shard.ActiveMs = nowMs;
    }

    /// <summary>
    /// Records that this node has resumed from a pause that began while it was the owner. Its successor could not examine it, and
    /// has therefore stored a record for each key that it has settled.
    /// </summary>
    public void OnResumedAsOwner(long nowMs) => _ignoresActivityUntilMs = nowMs + BacklogMs;

    /// <summary>Records that the previous owner has listed the keys that it settled, so its activity hides nothing.</summary>
    public void ClearActivity()
    {
        foreach (var shard in _shards.Values)
            shard.ActiveMs = 0;
    }

    /// <summary>Records the shards that come from another cell, of whose owner nothing is known.</summary>
    public void OnConfiguration(Configuration previous, Configuration next, long nowMs)
    {
        for (var shard = 0; shard < next.Shards; shard++)
        {
            if (previous.GetRole(shard) != ShardRole.Serving && next.GetRole(shard) is ShardRole.Serving or ShardRole.Importing)
                GetShard(shard).ImportedMs = nowMs;
        }
    }

    /// <summary>Returns a time by which another owner had written the given version.</summary>
    public long GetWrittenByMs(int shard, RecordVersion version, long nowMs)
    {
        var writtenMs = nowMs;
        foreach (var mark in GetShard(shard).Marks)
        {
            if (mark.UpTo >= version)
                writtenMs = Math.Min(writtenMs, mark.Ms);
        }
        return writtenMs;
    }

    /// <summary>
    /// Returns the time until which another owner may have settled a key of the shard without storing a record, or 0. The last
    /// moments before a takeover do not count, or any load would stop all writes that the takeover itself has delayed.
    /// </summary>
    public long GetUnknownUntilMs(int shard)
    {
        var history = GetShard(shard);
        return Math.Max(history.ImportedMs, Math.Min(history.ActiveMs, TakeoverMs) - Interruptions.ThresholdMs);
    }

    private ShardHistory GetShard(int shard)
    {
        if (!_shards.TryGetValue(shard, out var history))
            _shards[shard] = history = new ShardHistory();
        return history;
    }

    // Every version up to UpTo had been written by the time Ms.
    private readonly record struct Mark(RecordVersion UpTo, long Ms, long CreatedMs);

    private sealed class ShardHistory
    {
        public List<Mark> Marks { get; } = [];

        public long ActiveMs { get; set; }

        public long ImportedMs { get; set; }

        public void Add(RecordVersion upTo, long ms)
        {
            if (Marks is [.., var last] && last.UpTo.Ballot == upTo.Ballot)
            {
                if (upTo <= last.UpTo)
                    return;
                if (ms - last.CreatedMs < MarkIntervalMs)
                {
                    Marks[^1] = last with { UpTo = upTo, Ms = ms };
                    return;
                }
            }
            if (Marks.Count == MaxMarks)
                Marks.RemoveAt(0);
            Marks.Add(new Mark(upTo, ms, CreatedMs: ms));
        }
    }
}
