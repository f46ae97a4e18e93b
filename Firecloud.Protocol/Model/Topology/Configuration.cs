namespace Firecloud.Protocol.Model;

/// <summary>A member of the replica group, identified by its address.</summary>
/// <param name="Host">
/// The host name or IP address, which must be spelled identically on every node. An IPv6 address is enclosed in brackets.
/// </param>
/// <param name="Port">The UDP port, from 1 to 65535.</param>
internal sealed record Member(string Host, int Port)
{
    /// <summary>The placeholder for a vacant member slot.</summary>
    internal static readonly Member Vacant = new("", 0);

    /// <summary>
    /// Gets the epoch in which the member joined. The epoch distinguishes the member from a previous occupant of its slot with
    /// the same address, whose store must no longer vote.
    /// </summary>
    internal uint JoinedInEpoch { get; init; } = Configuration.FirstEpoch;

    /// <summary>Returns the address in the format host:port.</summary>
    public override string ToString() => $"{Host}:{Port}";

    /// <summary>Returns the address as host-port, without the brackets and colons of an IPv6 address.</summary>
    internal string ToFileName() => $"{Host.Trim('[', ']').Replace(':', '_')}-{Port}";

    /// <summary>Returns true if both members have the same host and port, regardless of when they joined.</summary>
    internal bool HasSameAddress(Member other) => Host == other.Host && Port == other.Port;

    /// <summary>
    /// Returns true if this member is the same node, with the same store, as the given member of a previous configuration. The
    /// address may have changed.
    /// </summary>
    internal bool HasSameStore(Member previous) =>
        this != Vacant && previous != Vacant && JoinedInEpoch == previous.JoinedInEpoch;
}

/// <summary>
/// An immutable cluster configuration, which consists of the members, their votes, the shard count and the epoch.
/// </summary>
/// <remarks>See "Voting" and "Reconfiguration" in docs/internals/protocol.md.</remarks>
internal sealed class Configuration
{
    /// <summary>The epoch of a cluster's first configuration.</summary>
    public const uint FirstEpoch = Epochs.First;

    /// <summary>Creates and validates a configuration.</summary>
    /// <param name="members">
    /// The members, in the same order on every node. A member's position in the list is its member index.
    /// </param>
    /// <param name="votes">The votes, with one entry per member.</param>
    /// <param name="shards">The number of shards, from 1 to 16384. The number is fixed for the lifetime of the cluster.</param>
    /// <param name="epoch">The epoch of the configuration, starting at <see cref="FirstEpoch"/>.</param>
    /// <exception cref="ArgumentException">
    /// The member and vote counts differ, two members have the same address, or the shard count is out of range.
    /// </exception>
    public Configuration(IReadOnlyList<Member> members, Votes votes, int shards, uint epoch = FirstEpoch)
    {
        if (members.Count != votes.Members)
        {
            throw new ArgumentException(
                $"The configuration has {members.Count} members but {votes.Members} vote counts. Specify one vote count per member."
            );
        }
        for (var i = 0; i < members.Count; i++)
        {
            for (var j = 0; j < i; j++)
            {
                if (members[i].HasSameAddress(members[j]) && members[i] != Member.Vacant && members[j] != Member.Vacant)
                    throw new ArgumentException(
                        $"Two members have the address {members[i]}. Each member needs a unique address."
                    );
            }
        }
        if (shards is < 1 or > HashSlots.Count)
            throw new ArgumentException($"The shard count is {shards}, but it must be between 1 and {HashSlots.Count}.");
        Members = members;
        Votes = votes;
        Shards = shards;
        Epoch = epoch;
    }

    /// <summary>Gets the members by member index. The slot of a removed member contains <see cref="Member.Vacant"/>.</summary>
    public IReadOnlyList<Member> Members { get; }

    /// <summary>Gets the votes of the members.</summary>
    public Votes Votes { get; }

    /// <summary>Gets the number of shards that keys are hashed to.</summary>
    public int Shards { get; }

    /// <summary>Gets the epoch, which increases when the members or votes change, or a range is deleted.</summary>
    public uint Epoch { get; }

    /// <summary>
    /// Gets the number of the cell that these members form, and its cluster map. The default is cell 0 serving all shards.
    /// </summary>
    public Placement Placement => StoredPlacement ?? (field ??= new Placement(0, ClusterMap.Create(0, 0, this)));

    /// <summary>Gets the placement to serialize, or null for the default, in which these members serve all shards.</summary>
    public Placement? StoredPlacement { get; private init; }

    /// <summary>Gets the deleted ranges that a replica may not have erased yet. One is added only with a new epoch.</summary>
    public DeletedRanges DeletedRanges { get; private init; } = DeletedRanges.None;

    /// <summary>
    /// Returns the cluster ID from the cluster map, or falls back to <paramref name="ownId"/> if the map has none.
    /// </summary>
    public ulong GetClusterId(ulong ownId) => StoredPlacement?.Map.ClusterId is > 0 and var id ? id : ownId;

    /// <summary>Returns the role of this configuration's cell for a shard.</summary>
    public ShardRole GetRole(int shard) => Placement.GetRole(shard);

    /// <summary>Returns the shards that only other cells store.</summary>
    public ShardSet GetShardsNotStored() =>
        ShardSet.Of([.. Enumerable.Range(0, Shards).Where(shard => !Placement.Stores(shard))]);

    /// <summary>Returns a copy with the given placement. See <c>MapChange</c> for when this needs a new epoch.</summary>
    /// <param name="placement">The placement, or null for the default.</param>
    public Configuration WithPlacement(Placement? placement) =>
        new(Members, Votes, Shards, Epoch) { StoredPlacement = placement, DeletedRanges = DeletedRanges };

    public Configuration WithDeletedRanges(DeletedRanges ranges) =>
        new(Members, Votes, Shards, Epoch) { StoredPlacement = StoredPlacement, DeletedRanges = ranges };

    /// <summary>Returns a member's rank in the preference order for owning shards. Rank 0 is the most preferred.</summary>
    /// <param name="member">The member index.</param>
    /// <remarks>
    /// The master is always preferred, because its extra vote lets it reach a quorum with a response from just one other member.
    /// All shards have the same order, because a commit log needs one owner for all of them.
    /// </remarks>
    public int Rank(int member) => member == Votes.Master ? 0 : member + 1;

    /// <summary>Returns the member slots that have the same store as in an earlier configuration.</summary>
    public MemberSet GetUnchangedMembers(Configuration previous)
    {
        var slots = Enumerable.Range(0, Math.Min(previous.Members.Count, Members.Count));
        return [.. slots.Where(slot => Members[slot].HasSameStore(previous.Members[slot]))];
    }

    /// <summary>Returns the index of the most preferred owner among the candidates, or -1 if there are no candidates.</summary>
    public int GetPreferredOwner(MemberSet candidates)
    {
        var best = -1;
        for (var i = 0; i < Members.Count; i++)
        {
            if (candidates.Contains(i) && (best < 0 || Rank(i) < Rank(best)))
                best = i;
        }
        return best;
    }

    /// <summary>
    /// Returns the index of the shard's owner, which is the member that created the given ballot. If the ballot is not from the
    /// current epoch, returns the most preferred candidate instead.
    /// </summary>
    /// <param name="highest">The highest ballot that has been seen for the shard.</param>
    /// <param name="candidates">The candidates for the next owner.</param>
    internal int GetOwner(Ballot highest, MemberSet candidates) =>
        // Ignore round 0, which has no owner. It occurs, for example, in records that were copied from another cell.
        highest.Epoch == Epoch
        && highest.Round > 0
            ? highest.Node
            : GetPreferredOwner(candidates);

    /// <summary>
    /// Returns true if the given slot is occupied by a member with the given address, regardless of when that member joined.
    /// </summary>
    internal bool IsInSlot(Member member, int slot) => slot < Members.Count && Members[slot].HasSameAddress(member);

    /// <summary>Creates a configuration for another epoch of the same cluster.</summary>
    /// <param name="members">The members, indexed by slot. At most 8 slots are allowed.</param>
    /// <param name="votes">The number of votes of each slot.</param>
    /// <param name="epoch">The epoch of the new configuration.</param>
    internal Configuration With(IReadOnlyList<Member> members, IReadOnlyList<int> votes, uint epoch)
    {
        var next = Create(members, votes, Shards, epoch);
        return next.WithPlacement(StoredPlacement?.WithMembersOf(next)).WithDeletedRanges(DeletedRanges);
    }

    /// <summary>Creates a configuration that may contain vacant slots.</summary>
    /// <exception cref="ArgumentException">The members, votes or shard count are invalid, or a vacant slot has votes.</exception>
    internal static Configuration Create(IReadOnlyList<Member> members, IReadOnlyList<int> votes, int shards, uint epoch)
    {
        var occupiedSlots = MemberSet.Empty;
        for (var i = 0; i < members.Count; i++)
        {
            if (members[i] != Member.Vacant)
                occupiedSlots = occupiedSlots.With(i);
            else if (i < votes.Count && votes[i] != 0)
                throw new ArgumentException(
                    $"Member slot {i} is vacant but has {votes[i]} votes. A vacant slot must have no votes."
                );
        }
        return new Configuration(members, new Votes(votes, occupiedSlots), shards, epoch);
    }

    /// <summary>Returns a description such as "epoch 3: a:1=2, b:1=1, vacant".</summary>
    public override string ToString() =>
        $"epoch {Epoch}: " + string.Join(", ", Members.Select((m, i) => m == Member.Vacant ? "vacant" : $"{m}={Votes[i]}"));
}
