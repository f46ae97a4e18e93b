using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Coordinators.Quorums;

/// <summary>
/// A coordinator's view of which members are reachable. The view is a routing hint, and safety does not depend on it.
/// </summary>
/// <param name="configuration">The current cluster configuration.</param>
/// <param name="self">The index of the local member.</param>
internal sealed class Reachability(Configuration configuration, int self)
{
    /// <summary>Gets the reachable members including the local member.</summary>
    public MemberSet Members { get; private set; } = configuration.Votes.AllMembers;

    /// <summary>Gets the reachable members that are not suspected of failure. Shard owners are selected from them.</summary>
    public MemberSet Responsive { get; private set; } = configuration.Votes.AllMembers;

    /// <inheritdoc cref="CoordinatorView.Installing"/>
    public MemberSet InstallingMembers { get; set; }

    /// <summary>Gets the members whose replies are worth waiting for, including those that should own no shards.</summary>
    public MemberSet Responding { get; private set; } = configuration.Votes.AllMembers;

    /// <summary>Gets a value indicating whether the local member is demoted, so that it takes no shards.</summary>
    public bool IsDemoted { get; private set; }

    /// <summary>Gets or sets the members whose disks have no space for new values.</summary>
    public MemberSet DiskFullMembers { get; set; }

    public int Votes => configuration.Votes.CountVotes(Members);

    public int VotesWithDiskSpace => configuration.Votes.CountVotes(Members - DiskFullMembers);

    /// <summary>
    /// Gets a value indicating whether the responsive members form a quorum. No call is started without a quorum, because the
    /// call could not complete and would needlessly raise the ballots that replicas have promised.
    /// </summary>
    public bool HasQuorum => configuration.Votes.IsQuorum(Responsive);

    /// <summary>Gets a value indicating whether the reachable members with free disk space form a quorum.</summary>
    public bool HasDiskSpace => configuration.Votes.IsQuorum(Members - DiskFullMembers);

    /// <summary>
    /// Gets the members that drop new values because their disks are full. The set is empty unless the members with free disk
    /// space form a quorum.
    /// </summary>
    public MemberSet DroppingValues => HasDiskSpace ? DiskFullMembers : [];

    public bool AreAllReachable => Members == configuration.Votes.AllMembers;

    /// <summary>Updates the view of the members.</summary>
    /// <inheritdoc cref="Proposer.SetReachable" path="/param"/>
    /// <returns>The members that have become reachable.</returns>
    public MemberSet Update(MemberSet members, MemberSet suspected, MemberSet ineligible)
    {
        var reconnected = members - Members;
        Members = members;
        Responding = (members - suspected) | InstallingMembers;
        Responsive = members - suspected - ineligible;
        IsDemoted = ineligible.Contains(self);
        return reconnected;
    }

    public bool IsPreferredOwner => configuration.GetPreferredOwner(Responsive) == self;

    /// <summary>
    /// Returns true if this node may reacquire a shard. The node must be both the shard's most recent and its preferred owner, a
    /// quorum must be responsive, and no member's disk may be full.
    /// </summary>
    public bool CanReclaim(Ballot highestSeen)
    {
        var wasLastOwner = !highestSeen.IsNone && highestSeen.Node == self;
        return wasLastOwner && IsPreferredOwner && HasQuorum && DiskFullMembers.IsEmpty;
    }

    /// <summary>
    /// Returns true if a request should be redirected to the shard's current or expected owner, which avoids dueling proposers. A
    /// request is redirected only to a responsive member that has a higher priority, unless this node is demoted.
    /// </summary>
    /// <param name="highestBallot">The highest known log ballot, whose holder is assumed to be the owner.</param>
    /// <param name="request">The request to route.</param>
    public bool ShouldRedirect(Ballot highestBallot, Request request)
    {
        if (IsDemoted)
            return true;
        var owner = configuration.GetOwner(highestBallot, Responsive);
        var hasRemoteOwner = owner >= 0 && owner != self;
        var mustOwn = (request.Mode & RequestMode.MustOwn) != 0;
        if (!hasRemoteOwner || mustOwn)
            return false;
        return Responsive.Contains(owner) && configuration.Rank(owner) < configuration.Rank(self);
    }
}
