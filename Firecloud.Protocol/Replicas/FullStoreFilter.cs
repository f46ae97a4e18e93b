using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Replicas;

/// <summary>
/// Drops the operations for which a full store has no space, which is equivalent to message loss. Values are left to the members
/// with more space if those form a quorum. Otherwise they are stored, because the shard owners then limit them.
/// </summary>
/// <param name="store">The replica's record store.</param>
/// <param name="space">The space of that store.</param>
/// <param name="view">The replica's view of its cluster.</param>
/// <param name="votes">The votes of the members.</param>
/// <param name="self">The replica's member index.</param>
internal sealed class FullStoreFilter(IRecordStore store, DiskSpaceStatus space, ReplicaView view, Votes votes, int self)
{
    // An exhausted store accepts values up to this size, which include the commit slot of a delete.
    private const int MaxSmallValueBytes = 64;

    public ReplicaRequest Apply(ReplicaRequest request)
    {
        var othersFormQuorum = votes.IsQuorum(GetMembersWithMoreSpace());
        return request with { Items = [.. request.Items.Where(item => HasSpaceFor(item, othersFormQuorum))] };
    }

    // A new owner must rewrite the log slots before it serves a read or a delete.
    private static bool IsEssential(Key key, Record record) =>
        (record.Value?.Length ?? 0) + (record.Previous?.Length ?? 0) <= MaxSmallValueBytes
        || LogSlots.Contains(key)
        || key == ConfigurationRecord.Key;

    private MemberSet GetMembersWithMoreSpace()
    {
        var members = view.Usable.Without(self);
        foreach (var member in view.DiskFull)
        {
            if (!space.Budget.IsSpent || view.Budgets[member].IsSpent)
                members = members.Without(member);
        }
        return members;
    }

    private bool HasSpaceFor(in ReplicaItem item, bool othersFormQuorum)
    {
        if (WritesNothing(item))
            return true;
        if (space.Budget.IsReadOnly)
            return false;
        if (item.Operation is not (ReplicaOperation.Accept or ReplicaOperation.Repair))
            return true;
        if (othersFormQuorum && AddsData(item))
            return false;
        return !space.IsExhausted || IsEssential(item.Key, item.Record!);
    }

    private bool WritesNothing(in ReplicaItem item) =>
        item.Operation is ReplicaOperation.Confirm or ReplicaOperation.Prepare
            ? item.Ballot <= store.GetPromised(item.Shard)
            : item.Operation == ReplicaOperation.Read;

    // Purging needs every member. While one is down, the tombstones of keys that this store lacks would accumulate.
    private bool AddsData(in ReplicaItem item)
    {
        if (item.Record!.Value is not null)
            return true;
        return view.Usable != votes.AllMembers && !store.GetMetadata(item.Shard, item.Key).Exists;
    }
}
