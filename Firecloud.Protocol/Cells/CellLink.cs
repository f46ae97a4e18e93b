using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Cells;

/// <summary>The state of one cell's members in one configuration. Only <see cref="CellLinks"/> changes the state.</summary>
internal sealed class CellLink(Configuration configuration, CellRoute route, WarmingUpMembers warmingUp)
{
    private const int UnresponsiveAfterMs = 3000;

    private readonly string?[] _faults = new string?[configuration.Members.Count];
    private IReadOnlyList<Member> _responsive = [];
    private MemberSet _faulty;
    private MemberSet _voting;

    /// <summary>Gets or sets the number of the cell. The number of the home cell is known only from its map.</summary>
    public int Cell { get; set; }

    public Configuration Configuration => configuration;

    public IReadOnlyList<Member> Members => configuration.Members;

    public CellRoute Route => route;

    public WarmingUpMembers WarmingUp => warmingUp;

    public ReachabilityView View { get; } = new(configuration.Members.Count, -1, UnresponsiveAfterMs);

    /// <summary>Gets or sets the members that have confirmed their cluster and their cell in the current session.</summary>
    public MemberSet Verified { get; set; }

    public MemberSet Reachable => View.Reachable & Verified;

    public MemberSet Serving => Reachable & _voting;

    // If no voting member is reachable, another member forwards the request or returns the reason for refusing it.
    public MemberSet Usable => Serving.IsEmpty ? Reachable : Serving;

    public MemberSet Responsive => (Usable - View.Suspected).IsEmpty ? Usable : Usable - View.Suspected;

    public MemberSet Faulty => _faulty & View.Reachable;

    // A minority with a fault may only lag behind its cell.
    public string? Fault => configuration.Votes.IsQuorum(Faulty) ? _faults[Faulty.First()] : null;

    /// <summary>Gets or sets the state that the gateway and the host have last received.</summary>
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
        return _responsive.SequenceEqual(current) ? _responsive : _responsive = current;
    }

    public void OnHeartbeatResponse(int member, bool isVerified, bool canVote, string? fault = null)
    {
        View.OnResponseReceived(member);
        Verified = isVerified ? Verified.With(member) : Verified.Without(member);
        _voting = canVote ? _voting.With(member) : _voting.Without(member);
        (_faults[member], _faulty) = (fault, fault is null ? _faulty.Without(member) : _faulty.With(member));
    }
}
