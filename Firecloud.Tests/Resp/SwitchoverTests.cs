using Firecloud.Actors.Node;
using Firecloud.Server.Resp.Connections;
using Firecloud.Server.Resp.Switchovers;
using Xunit;

namespace Firecloud.Tests.Resp;

/// <summary>Tests a timeout, a stop and a lost quorum in every state of the switchover, in virtual time.</summary>
public sealed class SwitchoverTests
{
    private const int TickMs = 10;
    private const int MaxStartPauseMs = 2000;

    private readonly PrimaryRole _role = new(startMs: 0, MaxStartPauseMs);
    private readonly ConnectionDrain _drain = new();

    // No client ever becomes idle or leaves, and no other member claims the role, so each state lasts until its timeout.
    private SwitchoverInput _input = new()
    {
        NoticePeriodMs = 100,
        IsWarmingUp = true,
        HasQuorum = true,
        HasLostPrimary = true,
        CanDirectClients = true,
        HasClients = true,
        HasBusyClients = true,
        HasRunningCommands = true,
        HasSentinelClients = true,
    };

    public static TheoryData<string> RoleStates => [.. Enum.GetNames<RoleState>()];

    public static TheoryData<string> DrainStates => [.. Enum.GetNames<DrainState>()];

    [Theory]
    [InlineData(nameof(RoleState.Starting), MaxStartPauseMs, nameof(RoleState.WarmingUp))]
    [InlineData(nameof(RoleState.WarmingUp), null, nameof(RoleState.WarmingUp))]
    [InlineData(nameof(RoleState.Standby), null, nameof(RoleState.Standby))]
    [InlineData(nameof(RoleState.Claiming), 500, nameof(RoleState.Primary))]
    [InlineData(nameof(RoleState.Primary), null, nameof(RoleState.Primary))]
    [InlineData(nameof(RoleState.PausingPipelines), 500, nameof(RoleState.PausingCommands))]
    [InlineData(nameof(RoleState.PausingCommands), 3000, nameof(RoleState.Delivering))]
    [InlineData(nameof(RoleState.Delivering), 50, nameof(RoleState.Released))]
    [InlineData(nameof(RoleState.Released), 500, nameof(RoleState.Settling))]
    [InlineData(nameof(RoleState.Settling), 2000, nameof(RoleState.Standby))]
    public void PrimaryRole_leaves_each_state_when_the_state_times_out(string state, int? timeoutMs, string next)
    {
        Enter(Enum.Parse<RoleState>(state));

        Assert.Equal(timeoutMs, RunUntil(() => $"{_role.State}" != state));
        Assert.Equal(next, $"{_role.State}");
    }

    [Theory, MemberData(nameof(RoleStates))]
    public void Primary_role_is_released_only_during_a_pause_and_before_a_stop_ends(string state)
    {
        Enter(Enum.Parse<RoleState>(state));
        var wasPrimary = _role.IsPrimary;
        _input = _input with { IsPreferred = false, Stop = StopRequest.MoveClients };

        RunUntil(() => !_role.IsPrimary);

        Assert.True(!wasPrimary || _role is { PausesClients: true, SplitsPipelines: true });
        Assert.NotEqual(DrainState.Closed, _drain.State);
        Assert.NotNull(RunUntil(() => _drain.State == DrainState.Closed));
        Assert.False(_role.PausesClients);
    }

    [Theory, MemberData(nameof(RoleStates))]
    public void Lost_quorum_ends_the_primary_role_and_neither_starts_nor_shortens_a_pause(string state)
    {
        Enter(Enum.Parse<RoleState>(state));
        var wasPaused = _role.PausesClients;
        _input = _input with { HasQuorum = false, IsPreferred = false };

        _role.Step(_input);

        Assert.Equal(wasPaused, _role.PausesClients);
        Assert.NotNull(RunUntil(() => _role is { PausesClients: false, IsPrimary: false }));
        Assert.Null(RunUntil(() => _role.IsPrimary || _role.PausesClients));
    }

    [Fact]
    public void Pause_is_shortest_if_the_clients_are_idle_and_the_successor_claims_immediately()
    {
        Enter(RoleState.Primary);
        _input = _input with { IsPreferred = false, HasBusyClients = false, HasRunningCommands = false, HasOtherPrimary = true };

        Assert.Equal(600, RunUntil(() => _role.State == RoleState.Standby));
    }

    [Fact]
    public void Clients_are_paused_before_the_first_step() =>
        Assert.NotNull(new Switchover(server: null!, new ConnectionDrain()).Pause);

    [Fact]
    public void Claim_is_abandoned_if_the_lost_primary_returns()
    {
        Enter(RoleState.Claiming);
        _input = _input with { HasLostPrimary = false, HasOtherPrimary = true };

        Assert.Null(RunUntil(() => _role.IsPrimary));
    }

    [Theory]
    [InlineData(nameof(DrainState.Serving), null, nameof(DrainState.Serving))]
    [InlineData(nameof(DrainState.Demoted), 2500, nameof(DrainState.Shedding))]
    [InlineData(nameof(DrainState.Shedding), null, nameof(DrainState.Shedding))]
    [InlineData(nameof(DrainState.Redirecting), 2500, nameof(DrainState.LastResponses))]
    [InlineData(nameof(DrainState.LastResponses), 1000, nameof(DrainState.Lingering))]
    [InlineData(nameof(DrainState.Lingering), 2000, nameof(DrainState.Closing))]
    [InlineData(nameof(DrainState.Closing), 1000, nameof(DrainState.ClosingSentinel))]
    [InlineData(nameof(DrainState.ClosingSentinel), 0, nameof(DrainState.Closed))]
    [InlineData(nameof(DrainState.Closed), null, nameof(DrainState.Closed))]
    public void ConnectionDrain_leaves_each_state_when_the_state_times_out(string state, int? timeoutMs, string next)
    {
        Enter(Enum.Parse<DrainState>(state));

        Assert.Equal(timeoutMs, RunUntil(() => $"{_drain.State}" != state));
        Assert.Equal(next, $"{_drain.State}");
    }

    [Theory, MemberData(nameof(DrainStates))]
    public void Stop_leaves_the_coordinator_time_to_complete_its_writes(string state)
    {
        Enter(Enum.Parse<DrainState>(state));
        _input = _input with { Stop = StopRequest.MoveClients };

        var durationMs = RunUntil(() => _drain.State == DrainState.Closed);

        Assert.InRange(durationMs!.Value, 0, (NodeDrain.TimeoutSeconds * 1000) - 1500);
    }

    [Theory, MemberData(nameof(DrainStates))]
    public void Close_request_stops_waiting_for_clients_to_move(string state)
    {
        Enter(Enum.Parse<DrainState>(state));
        _input = _input with { Stop = StopRequest.Close };

        Assert.Equal(0, RunUntil(() => _drain.State >= DrainState.Closing));
        Assert.True(_drain.RefusesClients);
    }

    [Theory, MemberData(nameof(DrainStates))]
    public void Lost_quorum_ends_a_demotion_and_closes_the_connections_of_a_stopping_node(string state)
    {
        Enter(Enum.Parse<DrainState>(state));
        _input = _input with { HasQuorum = false, IsAvoided = false };

        _drain.Step(_input);

        Assert.True(_input.Stop == StopRequest.None ? _drain.State == DrainState.Serving : _drain.State >= DrainState.Closing);
    }

    [Fact]
    public void Sentinel_connections_close_after_the_last_other_client_has_left()
    {
        Enter(DrainState.Closing);

        _input = _input with { HasClients = false };
        Assert.Equal(0, RunUntil(() => _drain.State == DrainState.ClosingSentinel));
        Assert.False(_drain.Step(_input));
        _input = _input with { HasSentinelClients = false };
        Assert.Equal(0, RunUntil(() => _drain.State == DrainState.Closed));
    }

    private void Enter(RoleState state)
    {
        _input = _input with { IsWarmingUp = state < RoleState.Standby, IsPreferred = state > RoleState.Standby };
        if (state > RoleState.Primary)
        {
            RunUntil(() => _role.IsPrimary);
            _input = _input with { IsPreferred = false };
        }
        Assert.NotNull(RunUntil(() => _role.State == state));
    }

    private void Enter(DrainState state)
    {
        _input = _input with
        {
            IsAvoided = state > DrainState.Serving,
            Stop = state >= DrainState.Redirecting ? StopRequest.MoveClients : StopRequest.None,
        };
        Assert.NotNull(RunUntil(() => _drain.State == state));
    }

    // Returns the time until the condition holds, in milliseconds, or null if it does not within a minute.
    private int? RunUntil(Func<bool> condition)
    {
        var elapsedMs = 0;
        while (!condition())
        {
            if (_role.Step(_input) || _drain.Step(_input))
                continue;
            elapsedMs += TickMs;
            _input = _input with { NowMs = _input.NowMs + TickMs };
            if (elapsedMs > 60_000)
                return null;
        }
        return elapsedMs;
    }
}
