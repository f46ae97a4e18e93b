using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;

namespace Firecloud.Protocol.Replicas;

/// <summary>Tracks which member a replica represents, and so which configurations it may install and vote in.</summary>
/// <param name="self">The replica's member index.</param>
/// <param name="member">The member that the replica represents at startup.</param>
/// <param name="store">The replica's store.</param>
/// <param name="rules">The protocol rules.</param>
internal sealed class ReplicaSeat(int self, Member member, IRecordStore store, Rules rules)
{
    /// <summary>Gets the member that this replica represents, even if it has since been removed.</summary>
    public Member Member { get; private set; } = member;

    /// <summary>
    /// Gets or sets a value indicating whether the replica has voted since it started. A configuration that omits its address
    /// then means that it was removed, and not that it restarted at a new address.
    /// </summary>
    public bool HasVoted { get; set; }

    /// <summary>Gets or sets the first epoch in which the replica may vote.</summary>
    public uint MinVotingEpoch { get; set; }

    public static Member GetOccupant(Configuration configuration, int slot) =>
        slot < configuration.Members.Count ? configuration.Members[slot] : Member.Vacant;

    /// <summary>Returns false if the replica's slot is vacant or was given to another member.</summary>
    public bool IsIn(Configuration configuration) => GetOccupant(configuration, self) == Member && Member != Member.Vacant;

    /// <summary>Returns true if the replica is a member, and has a complete store that was created for that member.</summary>
    public bool MayVoteIn(Configuration configuration) =>
        store.Identity.IsComplete
        && configuration.Epoch >= MinVotingEpoch
        && rules.Reconfiguration.IsStoreOf(store.Identity.JoinedInEpoch, GetOccupant(configuration, self))
        && IsIn(configuration);

    /// <summary>Returns true if a committed record may replace the installed configuration.</summary>
    public bool MayInstall(ConfigurationRecord record, Configuration installed)
    {
        if (!ConfigurationSuccessors.MayFollow(record, installed, store))
            return false;
        // A node that has never been a member, or whose address has changed, ignores configurations until one of them includes
        // it.
        var members = record.Configuration.Members;
        var mayHaveNewAddress = !HasVoted && self < members.Count && members[self].HasSameStore(Member);
        var isNewNode = store.Identity is { IsComplete: false, IsRecovering: false };
        var mustBeIncluded = isNewNode || !IsIn(installed) || mayHaveNewAddress;
        return !mustBeIncluded || record.Configuration.IsInSlot(Member, self);
    }

    /// <summary>Lets a replica that is still joining or recovering adopt its entry, which has the epoch of its joining.</summary>
    public void OnInstalled(Configuration configuration)
    {
        if (!store.Identity.IsComplete && configuration.IsInSlot(Member, self))
            Member = GetOccupant(configuration, self);
    }
}
