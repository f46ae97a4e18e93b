using System.Runtime.InteropServices;

namespace Firecloud.Protocol.Model;

/// <summary>
/// A Paxos ballot, which entitles a coordinator to assign versions in one shard. Ballots are ordered by epoch, round, node and
/// boot ID.
/// </summary>
/// <param name="Epoch">
/// The epoch of the configuration that the ballot belongs to. The epoch is 0 only in <see cref="None"/>.
/// </param>
/// <param name="Round">A number that increases with every takeover of the shard, up to <see cref="MaxRound"/>.</param>
/// <param name="Node">The member index of the coordinator that created the ballot.</param>
/// <param name="Boot">
/// A random ID that a coordinator generates at every start, so that a restarted node never reuses a ballot.
/// </param>
/// <remarks>
/// Ballots are used as in CASPaxos (Rystsov 2018), a variant of Paxos without a log. See "Replica state" in
/// docs/internals/protocol.md.
/// </remarks>
// Automatic layout avoids padding, which matters because each record contains several ballots.
[StructLayout(LayoutKind.Auto)]
internal readonly record struct Ballot(uint Epoch, ulong Round, int Node, ulong Boot) : IComparable<Ballot>
{
    /// <summary>
    /// The maximum round number of a ballot. At one million ownership changes per second, reaching it takes 146,000 years.
    /// </summary>
    public const ulong MaxRound = (1UL << 62) - 1;

    /// <summary>
    /// The maximum amount by which one client request may increase the round number of a shard's ballot. Even at one million such
    /// requests per second, a faulty client would need 142 years to exhaust the round numbers.
    /// </summary>
    public const ulong MaxRoundJump = 1024;

    /// <summary>
    /// Returns the round of a shard's first ballot. In a new cluster, it is the number of milliseconds since 2025. Rounds grow
    /// more slowly than that, so the versions and fencing tokens exceed those of a cluster whose data is gone.
    /// </summary>
    /// <param name="epoch">The current epoch. A later epoch than the first already exceeds all rounds of the first.</param>
    /// <param name="wallMs">The cluster time, in Unix milliseconds.</param>
    public static ulong GetFirstRound(uint epoch, long wallMs) =>
        epoch == Epochs.First ? (ulong)Math.Max(1, wallMs - Epochs.ClockOriginMs) : 1;

    /// <summary>Gets the empty ballot, which is lower than every real ballot.</summary>
    public static Ballot None => default;

    /// <summary>Gets a value indicating whether this ballot is <see cref="None"/>.</summary>
    public bool IsNone => Epoch == 0;

    /// <inheritdoc/>
    public int CompareTo(Ballot other)
    {
        var order = Epoch.CompareTo(other.Epoch);
        if (order != 0)
            return order;
        order = Round.CompareTo(other.Round);
        if (order != 0)
            return order;
        order = Node.CompareTo(other.Node);
        return order != 0 ? order : Boot.CompareTo(other.Boot);
    }

    /// <summary>Returns true if the left ballot is lower than the right ballot.</summary>
    public static bool operator <(Ballot left, Ballot right) => left.CompareTo(right) < 0;

    /// <summary>Returns true if the left ballot is higher than the right ballot.</summary>
    public static bool operator >(Ballot left, Ballot right) => left.CompareTo(right) > 0;

    /// <summary>Returns true if the left ballot is lower than or equal to the right ballot.</summary>
    public static bool operator <=(Ballot left, Ballot right) => left.CompareTo(right) <= 0;

    /// <summary>Returns true if the left ballot is higher than or equal to the right ballot.</summary>
    public static bool operator >=(Ballot left, Ballot right) => left.CompareTo(right) >= 0;

    /// <summary>Returns the ballot in the format epoch.round.node.boot, with the boot ID in hexadecimal.</summary>
    public override string ToString() => IsNone ? "none" : $"{Epoch}.{Round}.{Node}.{Boot:x}";
}
