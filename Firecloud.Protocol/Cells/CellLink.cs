using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Cells;

/// <summary>Tracks the reachability of one cell's members. Only <see cref="CellLinks"/> changes this state.</summary>
internal sealed class CellLink(Configuration configuration, CellRoute route, WarmingUpMembers warmingUp)
{
    private const int UnresponsiveAfterMs = 3000;

    private readonly string?[] _faults = new string?[configuration.Members.Count];
    private IReadOnlyList<Member> _responsive = [];
    private MemberSet _faulty;
    private MemberSet _voting;

    /// <summary>
    /// Gets or sets the cell's number. A client learns the number of its seed nodes' cell from the cluster map.
    /// </summary>
    public int Cell { get; set; }

    public Configuration Configuration => configuration;

    public IReadOnlyList<Member> Members => configuration.Members;

    public CellRoute Route => route;

    public WarmingUpMembers WarmingUp => warmingUp;

    public ReachabilityView View { get; } = new(configuration.Members.Count, -1, UnresponsiveAfterMs);

    /// <summary>
    /// Gets or sets the members that have reported the expected cluster ID and cell number in their current transport session.
    /// </summary>
    public MemberSet Verified { get; set; }

    /// <summary>Gets or sets the Redis Cluster addresses that a member has reported last, starting with the primary's.</summary>
    public IReadOnlyList<string> RedisClusterAddresses { get; set; } = [];

    public MemberSet Reachable => View.Reachable & Verified;

    public MemberSet Serving => Reachable & _voting;

    // Falls back to non-voting members if no voting member is reachable. They can forward a request or explain its refusal.
    public MemberSet Usable => Serving.IsEmpty ? Reachable : Serving;

    public MemberSet Responsive => (Usable - View.Suspected).IsEmpty ? Usable : Usable - View.Suspected;

    public MemberSet Faulty => _faulty & View.Reachable;

    // A cluster map mismatch is reported only if it affects a quorum of the members, because a minority may simply be out of
    // date.
    public string? Fault => configuration.Votes.IsQuorum(Faulty) ? _faults[Faulty.First()] : null;

    /// <summary>Gets or sets the reachability that was last reported to the gateway, which is used to detect changes.</summary>
    public (
        MemberSet Reachable,
        MemberSet Usable,
        MemberSet Suspected,
        MemberSet WarmingUp,
        string? Fault
    )? Published { get; set; }

    public IReadOnlyList<Member> GetResponsive()
    {
        Member[] current = [.. Responsive.Select(member => Members[member])];
        if (!_responsive.SequenceEqual(current))
            _responsive = current;
        return _responsive;
    }

    public void OnHeartbeatResponse(int member, bool isVerified, bool canVote, string? fault = null)
    {
        View.OnResponseReceived(member);
        Verified = isVerified ? Verified.With(member) : Verified.Without(member);
        _voting = canVote ? _voting.With(member) : _voting.Without(member);
        _faults[member] = fault;
        _faulty = fault is null ? _faulty.Without(member) : _faulty.With(member);
    }
}
