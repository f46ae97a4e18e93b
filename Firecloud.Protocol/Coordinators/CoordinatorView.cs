using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Coordinators;

/// <summary>
/// A coordinator's view of the reachability and health of the members. The view is only a hint; safety does not depend on it.
/// </summary>
/// <param name="Usable">The reachable members that can vote, including the local member if it can vote.</param>
/// <param name="Suspected">The members that have recently stopped responding. Their votes still count.</param>
/// <param name="Demoted">The members that must give up their shards, which can include the local member.</param>
/// <param name="WarmingUp">The remote members that have just started. Requests are routed to other members if possible.</param>
/// <param name="Installing">The members that responded in the previous epoch and have not confirmed the current one.</param>
/// <param name="DiskFull">The members whose disks have no space for new values.</param>
/// <param name="Budgets">The reserve budgets, indexed by member.</param>
internal readonly record struct CoordinatorView(
    MemberSet Usable,
    MemberSet Suspected,
    MemberSet Demoted,
    MemberSet WarmingUp,
    MemberSet Installing,
    MemberSet DiskFull,
    IReadOnlyList<ReserveBudget> Budgets
);
