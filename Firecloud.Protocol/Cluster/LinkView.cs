// Tracks which members a node or client can reach. It combines the transport's link events with the members' heartbeat responses.
//
// The class performs no I/O and reads no clock. The membership actor and the client's actor supply its inputs.
namespace Firecloud.Protocol;

/// <summary>
/// The reachability of the cluster's members as seen by one node or client. In every bit mask, bit i represents member i.
/// </summary>
/// <param name="members">The number of member slots.</param>
/// <param name="self">The member index of the local node, or -1 for a client.</param>
/// <param name="patienceMs">
/// The time without a response, in milliseconds, after which a member counts as unresponsive even though its link is up.
/// </param>
internal sealed class LinkView(int members, int self, int patienceMs)
{
    private const long Nothing = long.MaxValue;

    // For each member, the send time of the oldest request that has no response yet.
    private readonly long[] _owesSinceMs = [.. Enumerable.Repeat(Nothing, members)];
    private readonly uint _self = self < 0 ? 0 : 1u << self;
    private uint _passing; // The members whose link is up.
    private uint _cut; // The members whose link is down. A member in neither mask has no known link state yet.
    private uint _answering;
    private uint _suspected;

    /// <summary>Gets a bit mask of the members that respond, including the local node.</summary>
    public uint Reachable => _answering | _self;

    /// <summary>
    /// Gets a bit mask of the reachable members that have been silent recently. Requests prefer other members, but suspected
    /// members still count towards a quorum.
    /// </summary>
    public uint Suspected => _suspected & _answering;

    /// <summary>Returns true if the member responds to requests.</summary>
    public bool Reaches(int member) => (Reachable >> member & 1) != 0;

    /// <summary>Records that the transport's link to a member is up (a new or resumed session) or down.</summary>
    /// <remarks>
    /// A working link does not make a member reachable, because the Akka association over the link may not exist yet. Only a
    /// response does.
    /// </remarks>
    public void SetPassing(int member, bool passes)
    {
        var bit = 1u << member;
        _suspected &= ~bit;
        // Earlier requests may never have been sent, so no response is expected for them.
        _owesSinceMs[member] = Nothing;
        (_passing, _cut) = passes ? (_passing | bit, _cut & ~bit) : (_passing & ~bit, _cut | bit);
        _answering &= ~_cut;
    }

    /// <summary>Records whether the transport suspects a member because no round trip has completed recently.</summary>
    public void SetSuspected(int member, bool suspected) =>
        _suspected = suspected ? _suspected | 1u << member : _suspected & ~(1u << member);

    /// <summary>
    /// Records that a member was sent a request to which it should respond immediately. The response timeout runs only while such
    /// a request is pending.
    /// </summary>
    public void Asked(int member, long nowMs) => _owesSinceMs[member] = Math.Min(_owesSinceMs[member], nowMs);

    /// <summary>Records a response from a member, which proves that the link works in both directions.</summary>
    /// <returns>
    /// False if the transport has already declared the link down, so that new messages would be dropped. The caller must send
    /// another request when the link is up again.
    /// </returns>
    public bool Answered(int member)
    {
        var bit = 1u << member;
        if ((_cut & bit) != 0)
            return false;
        _owesSinceMs[member] = Nothing;
        (_passing, _answering) = (_passing | bit, _answering | bit);
        return true;
    }

    /// <summary>
    /// Returns a bit mask of the members whose link is up but that do not respond, which indicates a stale Akka association.
    /// These members become unreachable, and the caller must reset their sessions. A member is returned again only after another
    /// timeout.
    /// </summary>
    public uint TakeDeaf(long nowMs)
    {
        var deaf = 0u;
        for (var member = 0; member < _owesSinceMs.Length; member++)
        {
            var isDeaf = (_passing >> member & 1) != 0 && _owesSinceMs[member] <= nowMs - PatienceMs(member);
            if (!isDeaf)
                continue;
            deaf |= 1u << member;
            _owesSinceMs[member] = Nothing;
        }
        _answering &= ~deaf;
        return deaf;
    }

    // The two ends of a link use different timeouts, so that they do not reconnect at the same moment again.
    private int PatienceMs(int member) => self > member ? patienceMs + patienceMs / 2 : patienceMs;
}
