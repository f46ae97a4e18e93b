// A node's wall clock can step at any time, but its monotonic clock cannot. The cluster time is therefore kept as an offset from
// the local monotonic clock, and only a majority of the members' wall clocks can change that offset. See "Cluster time" in
// docs/internals/protocol.md.
//
// The class performs no I/O and reads no clock. MembershipTracker supplies its inputs.
using Firecloud.Protocol.Health;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;

namespace Firecloud.Protocol.Cluster;

/// <summary>
/// Derives the time on which most members agree. Only one thread may update the clock, and any thread may read it.
/// </summary>
/// <param name="maxSkewMs">The largest difference from the cluster time at which the local wall clock is used as it is.</param>
/// <param name="rules">The protocol's safety rules.</param>
internal sealed class ClusterClock(long maxSkewMs, Rules rules)
{
    private const long MaxWallMs = 253_402_300_799_999; // The end of the year 9999.

    private readonly ClockOffset?[] _offsets = new ClockOffset?[Votes.MaxMembers];
    private volatile ClockOffset? _cluster; // The value is null while only the local clock counts.
    private bool _hasHadMajority;

    /// <summary>Records the wall-clock time that a member read between the sending of a heartbeat and its response.</summary>
    /// <param name="member">The index of the member.</param>
    /// <param name="wallMs">The member's wall-clock time, in Unix milliseconds.</param>
    /// <param name="sentMs">The local monotonic time at which the heartbeat was sent.</param>
    /// <param name="receivedMs">The local monotonic time at which the response arrived.</param>
    public void OnSample(int member, long wallMs, long sentMs, long receivedMs)
    {
        var minMs = Math.Clamp(wallMs, 0, MaxWallMs) - receivedMs;
        _offsets[member] = new ClockOffset(minMs, minMs + Math.Clamp(receivedMs - sentMs, 0, MaxWallMs));
    }

    /// <summary>Moves the cluster time as far as a majority of the members' clocks requires, and no further.</summary>
    /// <param name="members">All members.</param>
    /// <param name="reachable">The members whose samples are current, including the local member.</param>
    public void Update(MemberSet members, MemberSet reachable)
    {
        var majority = rules.Expiration.GetClockMajority(members.Count);
        if (majority == 1)
        {
            _cluster = null;
            _hasHadMajority = false;
            return;
        }
        var current = GetOffsets(members & reachable);
        if (current.Length >= majority)
        {
            var agreed = GetBounds(current, majority);
            _cluster = _hasHadMajority ? new ClockOffset(Clamp(_cluster!.MinMs, agreed), Clamp(_cluster.MaxMs, agreed)) : agreed;
            _hasHadMajority = true;
        }
        else if (!_hasHadMajority && GetOffsets(members) is { Length: > 0 } known)
        {
            _cluster = rules.Expiration.GetOffsetWithoutMajority(GetBounds(known, known.Length));
        }
    }

    /// <summary>Returns the cluster time.</summary>
    /// <param name="nowMs">The time of the local monotonic clock, in milliseconds.</param>
    /// <param name="wallMs">The time of the local wall clock, in Unix milliseconds.</param>
    public ClusterTime Read(long nowMs, long wallMs) =>
        _cluster is { } offset
            ? new ClusterTime(PreferLocal(nowMs + offset.MinMs, wallMs), PreferLocal(nowMs + offset.MaxMs, wallMs))
            : new ClusterTime(wallMs, wallMs);

    /// <summary>Returns how far the local wall clock may be ahead of the cluster time, or behind it if negative.</summary>
    /// <inheritdoc cref="Read" path="/param"/>
    public long GetSkewMs(long nowMs, long wallMs) =>
        _cluster is { } offset ? long.MaxMagnitude(wallMs - nowMs - offset.MinMs, wallMs - nowMs - offset.MaxMs) : 0;

    // Returns the narrowest bounds such that the given number of clocks is certainly past the lower bound, and the same number
    // has certainly not passed the upper bound.
    private static ClockOffset GetBounds(ClockOffset[] offsets, int count) =>
        new(
            offsets.Select(offset => offset.MinMs).OrderDescending().ElementAt(count - 1),
            offsets.Select(offset => offset.MaxMs).Order().ElementAt(count - 1)
        );

    private static long Clamp(long offsetMs, ClockOffset bounds) => Math.Clamp(offsetMs, bounds.MinMs, bounds.MaxMs);

    private ClockOffset[] GetOffsets(MemberSet members) => [.. members.Select(member => _offsets[member]).OfType<ClockOffset>()];

    // A synchronized wall clock is more precise than a bound that includes the round-trip time.
    private long PreferLocal(long clusterMs, long wallMs) => Math.Abs(clusterMs - wallMs) <= maxSkewMs ? wallMs : clusterMs;
}
