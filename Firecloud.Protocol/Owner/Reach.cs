namespace Firecloud.Protocol;

/// <summary>Whom a coordinator reaches, as its driver says. It steers who is asked; safety never rests on it.</summary>
/// <param name="configuration">The members.</param>
/// <param name="self">The own number.</param>
internal sealed class Reach(Configuration configuration, int self)
{
    /// <summary>Members that can be reached, self included. Bit i is member i.</summary>
    public uint Members { get; private set; } = configuration.Votes.AllMembers;

    /// <summary>Of them, those that are not suspected. Steers who owns what.</summary>
    public uint Responsive { get; private set; } = configuration.Votes.AllMembers;

    /// <summary>Members whose disk has no room for new values.</summary>
    public uint Full { get; set; }

    public int Votes => configuration.Votes.Of(Members);

    public int VotesWithRoom => configuration.Votes.Of(Members & ~Full);

    /// <summary>
    /// Members with a quorum of votes can be reached and are not suspected. Else nothing is begun: it would only raise promises.
    /// </summary>
    public bool HasQuorum => configuration.Votes.IsQuorum(Responsive);

    /// <summary>Members with a quorum of votes can take new values.</summary>
    public bool HasRoom => configuration.Votes.IsQuorum(Members & ~Full);

    public bool IsEverybody => Members == configuration.Votes.AllMembers;

    /// <summary>The driver's view has changed.</summary>
    /// <param name="members">Who can be reached.</param>
    /// <param name="suspected">See <see cref="Coordinator.SetReachable"/>.</param>
    /// <returns>Members that could not be reached before.</returns>
    public uint Set(uint members, uint suspected)
    {
        var back = members & ~Members;
        (Members, Responsive) = (members, members & (~suspected | 1u << self));
        return back;
    }

    /// <summary>This node holds the shard, or will be asked to.</summary>
    public bool IsMine(ShardOwner owner) => owner.Holds || configuration.Preferred(owner.Shard, Responsive) == self;

    /// <summary>
    /// For all it knows this node was the shard's last owner, and it would be the next; and a ballot can be promised.
    /// </summary>
    public bool MayReclaim(ShardOwner owner) =>
        !owner.HighestSeen.IsNone && owner.HighestSeen.Node == self && IsMine(owner) && HasQuorum && Full == 0;

    /// <summary>
    /// A more preferred member in reach holds the shard, or will, where no ballot is known: no duel with it (section 5).
    /// </summary>
    /// <param name="owner">This node's owner of the shard.</param>
    /// <param name="request">What is asked.</param>
    /// <param name="named">A ballot that it names; a higher one than was seen here tells who holds the shard.</param>
    public bool ShouldAskHolder(ShardOwner owner, Request request, Ballot named = default)
    {
        var highest = named > owner.HighestSeen ? named : owner.HighestSeen;
        var holder = configuration.Holder(owner.Shard, highest, Responsive);
        return holder >= 0
            && holder != self
            && (request.Mode & RequestMode.MustOwn) == 0
            && (Responsive >> holder & 1) != 0
            && configuration.Rank(owner.Shard, holder) < configuration.Rank(owner.Shard, self);
    }
}
