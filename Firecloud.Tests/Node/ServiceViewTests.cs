using Firecloud.Actors.Runtime;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Health;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Xunit;

namespace Firecloud.Tests.Node;

/// <summary>Tests the view of member 1 in a cluster whose master is the primary.</summary>
public sealed class ServiceViewTests
{
    private static readonly MemberSet All = [0, 1, 2, 3];
    private static readonly Configuration Members = new(
        [.. All.Select(member => new Member($"n{member}", 1))],
        new Votes([2, 1, 1, 1]),
        shards: 4
    );
    private static readonly MembershipViewChanged Healthy = new(All, [], All, NodeState.Voting, 1, [], 1, [], null, 1)
    {
        Limits = new SizeLimits(1, 1),
    };

    private readonly RedisListeners[] _listeners =
    [
        .. All.Select(member => new RedisListeners($"n{member}", "") { IsPrimary = member == 0 }),
    ];
    private ServiceView _view = new();

    public ServiceViewTests() => Update(Healthy);

    [Fact]
    public void Stopping_primary_is_named_until_it_releases_the_role()
    {
        var stopping = Healthy with { Problems = Healthy.Problems.With(0, HealthProblem.Shutdown) };
        Assert.True(Update(stopping) is { TargetAddress: "n0", IsPreferred: true });
        _listeners[0] = _listeners[0] with { IsPrimary = false };
        Assert.True(Update(stopping) is { TargetAddress: "n1", PrimaryAddress: null, HasLostPrimary: false });
    }

    [Fact]
    public void Suspected_primary_keeps_the_role_but_receives_no_new_connections() =>
        Assert.True(Update(Healthy with { Suspected = [0] }) is { PrimaryAddress: "n0", TargetAddress: "n1" });

    [Fact]
    public void Primary_keeps_the_role_while_it_installs_an_epoch() =>
        Assert.Equal("n0", Update(Healthy with { Reachable = [1], Installing = [0, 2, 3] }).PrimaryAddress);

    [Fact]
    public void Member_that_is_not_ready_for_clients_is_not_named()
    {
        _listeners[0] = RedisListeners.None;
        Assert.True(Update(Healthy) is { TargetAddress: "n1", ReplicaAddresses: ["n2", "n3"] });
    }

    [Fact]
    public void Successor_remains_the_primary_when_its_predecessor_resumes_with_a_claim()
    {
        var partitioned = Healthy with { Reachable = [1, 2, 3] };
        Assert.True(Update(partitioned).HasLostPrimary);
        _listeners[1] = _listeners[1] with { IsPrimary = true };
        Update(partitioned);
        Assert.True(Update(Healthy) is { PrimaryAddress: "n1", IsPreferred: false });
    }

    private ServiceView Update(MembershipViewChanged view) => _view = _view.Update(Members, self: 1, view, _listeners, nowMs: 0);
}
