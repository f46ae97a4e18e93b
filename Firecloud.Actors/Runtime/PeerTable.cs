using System.Collections;
using Akka.Actor;
using Firecloud.Actors.Access;
using Firecloud.Protocol.Coordinators.Quorums;
using Firecloud.Protocol.Model;
using Firecloud.Transport.Remoting;

namespace Firecloud.Actors.Runtime;

/// <summary>Holds the references to the actors of one cluster member.</summary>
/// <param name="Replica">The member's replica actor.</param>
/// <param name="Coordinator">The member's coordinator actor.</param>
/// <param name="Membership">The member's membership actor, which exchanges heartbeats.</param>
/// <param name="Master">The member's master actor, which carries out membership changes.</param>
/// <param name="Watch">The member's watch actor, which notifies clients of changed keys.</param>
internal sealed record Peer(IActorRef Replica, IActorRef Coordinator, IActorRef Membership, IActorRef Master, IActorRef Watch)
{
    /// <summary>Gets the member's range actor, which reads ranges of keys for clients.</summary>
    public IActorRef Ranges { get; init; } = ActorRefs.Nobody;

    /// <summary>Gets the member's pub/sub actor, which exchanges published messages with other members.</summary>
    public IActorRef PubSub { get; init; } = ActorRefs.Nobody;

    /// <summary>Gets a function that returns <see cref="FrameRef.IsCongested"/> for the member.</summary>
    public Func<bool> IsCongested { get; init; } = () => Replica is FrameRef { IsCongested: true };

    /// <summary>Gets a function that returns <see cref="FrameRef.IsSendingLargeFrame"/> for the member.</summary>
    public Func<bool> IsSendingLargeFrame { get; init; } = () => Replica is FrameRef { IsSendingLargeFrame: true };

    /// <summary>The placeholder for an unused position in the member list.</summary>
    public static readonly Peer Vacant = new(
        ActorRefs.Nobody,
        ActorRefs.Nobody,
        ActorRefs.Nobody,
        ActorRefs.Nobody,
        ActorRefs.Nobody
    );
}

/// <summary>The actors of each member in one epoch, by member index. The entry for this node holds local references.</summary>
internal sealed class PeerTable(Configuration configuration, int self, SharedNodeState shared) : IReadOnlyList<Peer>
{
    private readonly HashSet<(string Host, int Port)> _cellAddresses =
    [
        .. configuration.Placement.Map.LiveCells.SelectMany(cell => cell.Members).Select(member => (member.Host, member.Port)),
    ];

    public int Count => configuration.Members.Count;

    /// <summary>Gets the actors of all other members, skipping unused positions in the member list.</summary>
    public IReadOnlyList<Peer> Others => field ??= [.. Remote.Where((peer, member) => member != self && peer != Peer.Vacant)];

    private Peer[] Remote => field ??= [.. configuration.Members.Select(shared.ResolvePeer)];

    public Peer this[int member] => member == self ? shared.LocalPeer : Remote[member];

    /// <summary>
    /// Returns true if the address belongs to another member of the cluster. This does not authenticate a sender, for which
    /// <see cref="Caller.Identify"/> must be used.
    /// </summary>
    public bool IsMemberAddress(Address address) => Others.Any(p => p.Coordinator.Path.Address == address);

    /// <summary>
    /// Returns true if the cluster map lists the address as a member of any cell. This does not authenticate a sender.
    /// </summary>
    public bool IsCellAddress(Address address) =>
        configuration.Placement.HasOtherCells
        && address.HasGlobalScope
        && _cellAddresses.Contains((address.Host!, address.Port!.Value));

    /// <summary>Returns the state of the transport's send queues to the members.</summary>
    public LinkDelays GetLinkDelays()
    {
        var congested = MemberSet.Empty;
        var delaysMs = new long[Votes.MaxMembers];
        for (var member = 0; member < Count; member++)
        {
            if (this[member].IsCongested())
                congested = congested.With(member);
            delaysMs[member] = (this[member].Replica as FrameRef)?.ForegroundDelayMs ?? 0;
        }
        return new LinkDelays(congested, delaysMs);
    }

    public IEnumerator<Peer> GetEnumerator() => Enumerable.Range(0, Count).Select(member => this[member]).GetEnumerator();

    IEnumerator IEnumerable.GetEnumerator() => GetEnumerator();
}
