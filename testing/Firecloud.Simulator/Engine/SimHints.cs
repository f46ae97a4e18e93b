using Firecloud.Protocol.Coordinators;
using Firecloud.Protocol.Coordinators.Quorums;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Simulator.Options;

namespace Firecloud.Simulator.Engine;

/// <summary>
/// Generates random load and health signals for one node's coordinator. Safety must hold for any values, so the signals need not
/// match the simulated cluster. They return to normal when fault injection ends.
/// </summary>
internal sealed class SimHints(Simulation simulation)
{
    private readonly SimRandom _random = simulation.Random;
    private readonly Contention _contention = new();
    private readonly LargeValueSizes _largeValues = new();
    private LinkDelays _links = LinkDelays.None;
    private int _timeoutMultiplier = 1;
    private bool _isPageCollectorBehind;

    /// <summary>Returns a tick with the load signals that were drawn last.</summary>
    public CoordinatorTick CreateTick(long nowMs) =>
        new()
        {
            NowMs = nowMs,
            Links = _links,
            TimeoutMultiplier = _timeoutMultiplier,
            IsPageCollectorBehind = _isPageCollectorBehind,
        };

    /// <summary>
    /// Returns limits that enable the pacing of large requests and treat the first simulated key as a cache entry.
    /// </summary>
    public CoordinatorLimits Apply(CoordinatorLimits limits) =>
        limits with
        {
            Gateway = limits.Gateway with { Pacer = new LargeRequestPacer(_contention), LargeValues = _largeValues },
            Proposer = limits.Proposer with { Caches = new CacheKeys([simulation.Keys[0].Bytes], []) },
        };

    /// <summary>
    /// Draws new random load signals for a node's coordinator, and returns the membership view with random health signals added.
    /// </summary>
    public CoordinatorView Draw(SimNode node, CoordinatorView view)
    {
        var coordinator = node.Coordinator!;
        var members = node.Configuration.Votes.AllMembers;
        _timeoutMultiplier = IsUnusual() ? 4 : 1;
        var congested = IsUnusual() ? members.Without(node.Slot) : DrawOtherMember();
        var lagging = DrawOtherMember();
        long[] delaysMs = [.. MemberSet.All.Select(member => lagging.Contains(member) ? 1000 : 0)];
        _links = new LinkDelays(congested, delaysMs);
        _isPageCollectorBehind = IsUnusual();
        _largeValues.Set(
            simulation.Keys[^1],
            IsUnusual() ? LargeRequestPacer.MinBytes : 0,
            _largeValues.Get(simulation.Keys[^1])
        );
        _contention.OnReport(IsUnusual() ? [ulong.MaxValue] : [], node.ClockMs);
        var isCacheFull = IsUnusual();
        foreach (var member in members)
            coordinator.TryHandle(new CacheSpace(member, FreeBytes: 0, isCacheFull));
        return view with { WarmingUp = DrawOtherMember(), Installing = DrawOtherMember() };

        MemberSet DrawOtherMember() => IsUnusual() ? MemberSet.Of(_random.Pick<int>([.. members])).Without(node.Slot) : [];
    }

    private bool IsUnusual() => !simulation.IsHealed && _random.OneIn(4);
}
