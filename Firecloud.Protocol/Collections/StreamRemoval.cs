namespace Firecloud.Protocol.Collections;

/// <summary>Determines how the removal of stream entries treats the consumer groups that still need them.</summary>
internal enum ReferencePolicy
{
    /// <summary>The entries are removed, but remain pending.</summary>
    Keep,

    /// <summary>The entries are removed, and are no longer pending in any group.</summary>
    Delete,

    /// <summary>Only the entries that every group has received and acknowledged are removed.</summary>
    RequireAcknowledged,
}

/// <summary>The result of removing one stream entry. The values are the codes that Redis returns.</summary>
internal enum RemovalResult
{
    NotFound = -1,
    Removed = 1,
    StillReferenced = 2,
}

/// <summary>Removes the entries of a stream according to a <see cref="ReferencePolicy"/>.</summary>
internal sealed class StreamRemoval(StreamTree stream, ReferencePolicy policy)
{
    // Bounds the work of each XADD on a stream whose consumers have stopped acknowledging.
    private const int MaxSkippedPerGroup = 1000;

    /// <summary>Removes entries, and returns a result for each ID.</summary>
    public RemovalResult[] Remove(StreamId[] ids)
    {
        var referenced = policy == ReferencePolicy.RequireAcknowledged ? FindReferenced(ids) : [];
        if (policy == ReferencePolicy.Delete)
        {
            foreach (var group in stream.GetGroups())
                group.Acknowledge(ids);
        }
        var removed = stream.Remove(ids.Except(referenced));
        return Array.ConvertAll(ids, id => referenced.Contains(id) ? RemovalResult.StillReferenced
            : removed.Remove(id) ? RemovalResult.Removed
            : RemovalResult.NotFound);
    }

    /// <summary>Acknowledges and removes entries that are pending in a group, and returns a result for each ID.</summary>
    public RemovalResult[] AcknowledgeAndRemove(ConsumerGroup group, StreamId[] ids)
    {
        var pending = Array.ConvertAll(group.FindPending(ids), entry => entry.Id);
        group.Acknowledge(pending);
        var results = pending.Zip(Remove(pending)).ToDictionary();
        // As in Redis, a pending entry that had already been deleted counts as removed.
        return Array.ConvertAll(ids, id => !results.Remove(id, out var result) ? RemovalResult.NotFound
            : result == RemovalResult.StillReferenced ? result
            : RemovalResult.Removed);
    }

    /// <summary>Removes the oldest entries that the policy allows, and returns their number.</summary>
    /// <param name="count">The maximum number of entries to remove, from 1 to <paramref name="end"/>.</param>
    /// <param name="end">The position of the first entry that must remain.</param>
    public long Trim(long count, long end)
    {
        if (policy == ReferencePolicy.RequireAcknowledged)
            return TrimAcknowledged(count, end);
        if (policy == ReferencePolicy.Delete)
        {
            foreach (var group in stream.GetGroups())
            {
                var pending = FindPendingAmongFirst(group, count);
                stream.Tree.CheckRemoval(pending.Length);
                group.Acknowledge(pending);
            }
        }
        stream.RemoveRange(0, count);
        return count;
    }

    private HashSet<StreamId> FindReferenced(StreamId[] ids)
    {
        HashSet<StreamId> referenced = [];
        foreach (var group in stream.GetGroups())
        {
            referenced.UnionWith(ids.Where(id => id.Value > group.State.LastId.Value));
            referenced.UnionWith(group.FindPending(ids).Select(entry => entry.Id));
        }
        return referenced;
    }

    private long TrimAcknowledged(long count, long end)
    {
        var groups = stream.GetGroups();
        foreach (var group in groups)
            end = Math.Min(end, GetTrimEnd(group));
        // The search widens in steps, because most pending entries are recent and need not be read.
        var searched = Math.Min(count, end);
        var pending = FindPendingPositions(groups, searched);
        while (searched - pending.Length < count && searched < end)
        {
            searched = Math.Min(2 * searched, end);
            pending = FindPendingPositions(groups, searched);
        }
        stream.Tree.CheckRemoval(Math.Min(count, pending.Length));
        var removed = 0L;
        var start = 0L;
        foreach (var stop in pending.Append(searched))
        {
            var length = Math.Min(stop - start, count - removed);
            if (length > 0)
            {
                stream.RemoveRange(start - removed, length);
                removed += length;
            }
            start = stop + 1;
        }
        return removed;
    }

    // Returns the position at which trimming stops because of a group.
    private long GetTrimEnd(ConsumerGroup group)
    {
        var end = stream.Length - stream.CountAfter(group.State.LastId);
        if (group.CountPending() <= MaxSkippedPerGroup)
            return end;
        var pending = group.GetPending(null, stream.FirstEntryId, StreamId.Max, MaxSkippedPerGroup + 1);
        return pending.Length > MaxSkippedPerGroup ? Math.Min(end, stream.CountBefore(pending[^1].Id)) : end;
    }

    // Returns the ascending positions of those among the oldest entries that are pending in any group.
    private long[] FindPendingPositions(ConsumerGroup[] groups, long count)
    {
        HashSet<StreamId> ids = [];
        foreach (var group in count == 0 ? [] : groups)
            ids.UnionWith(FindPendingAmongFirst(group, count));
        return [.. stream.Tree.GetPositions(ids.Select(StreamEntry.GetKey)).Where(position => position < count).Order()];
    }

    private StreamId[] FindPendingAmongFirst(ConsumerGroup group, long count)
    {
        var pending = group.GetPending(null, stream.FirstEntryId, stream.GetIdAt(count - 1), long.MaxValue);
        return [.. stream.Find(pending.Select(entry => entry.Id)).Keys];
    }
}
