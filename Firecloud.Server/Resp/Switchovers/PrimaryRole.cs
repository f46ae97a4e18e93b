// Some clients react to the announcement of a new primary by closing their connections and resending the commands that have no
// response. No command may therefore be in progress from the release of the primary role until those clients have left.
namespace Firecloud.Server.Resp.Switchovers;

internal enum RoleState
{
    /// <summary>Clients are paused, so that they wait for the starting node instead of receiving errors.</summary>
    Starting,

    /// <summary>The node is still not ready, and does not advertise its listeners.</summary>
    WarmingUp,

    Standby,

    /// <summary>The node waits briefly for a primary that has become unreachable.</summary>
    Claiming,

    Primary,

    /// <summary>Clients are paused between their pipelines.</summary>
    PausingPipelines,

    /// <summary>Clients are paused between any two commands, and the commands in progress complete.</summary>
    PausingCommands,

    /// <summary>The clients read their last responses, which the announcement must not overtake.</summary>
    Delivering,

    /// <summary>The node has released the primary role, and waits for its successor to claim it.</summary>
    Released,

    /// <summary>The node remains paused while the clients react to the announcement.</summary>
    Settling,
}

/// <summary>Claims and releases the primary role. See "Switchover" in docs/internals/protocol.md.</summary>
/// <param name="startMs">The time at which the server starts, in milliseconds.</param>
/// <param name="maxStartPauseMs">The time for which clients may wait for a starting node, in milliseconds.</param>
internal sealed class PrimaryRole(long startMs, long maxStartPauseMs)
{
    // A primary that is unreachable for a shorter time, for example during a garbage collection, keeps its role.
    private const int FailoverDelayMs = 500;

    // The time that each step of a pause may take in addition to the measured round trips.
    private const int StepAllowanceMs = 400;

    private const int SlowCommandTimeoutMs = 3000;
    private const int DeliveryDelayMs = 50;
    private const int MaxPauseExtensionMs = 1500;

    private long _deadlineMs = startMs + maxStartPauseMs;
    private long _pauseStartMs;
    private long _stepMs;

    public RoleState State { get; private set; }

    public bool AdvertisesListeners => State >= RoleState.Standby;

    public bool IsPrimary => State is >= RoleState.Primary and <= RoleState.Delivering;

    public bool PausesClients => State is RoleState.Starting or >= RoleState.PausingPipelines;

    public bool SplitsPipelines => State >= RoleState.PausingCommands;

    /// <summary>Gets a value indicating whether only a new service view can change the state.</summary>
    public bool IsSteady => State is RoleState.Standby or RoleState.Primary;

    /// <summary>Makes at most one transition, and returns true if it did. The next input must reflect the new state.</summary>
    public bool Step(in SwitchoverInput input)
    {
        var next = GetNextState(input, isOverdue: input.NowMs >= _deadlineMs);
        if (next == State)
            return false;
        if (next == RoleState.PausingPipelines)
        {
            _pauseStartMs = input.NowMs;
            _stepMs = StepAllowanceMs + input.NoticePeriodMs;
        }
        State = next;
        _deadlineMs = input.NowMs + GetTimeoutMs(input.NowMs);
        return true;
    }

    // The loss of the quorum does not end a pause, because the other members can still announce a successor.
    private RoleState GetNextState(in SwitchoverInput input, bool isOverdue)
    {
        var mayClaim = input is { IsPreferred: true, HasOtherPrimary: false };
        var needsPause = input is { CanDirectClients: true, HasQuorum: true, HasClients: true };
        return State switch
        {
            RoleState.Starting or RoleState.WarmingUp when !input.IsWarmingUp => RoleState.Standby,
            RoleState.Starting when isOverdue => RoleState.WarmingUp,
            RoleState.Standby when mayClaim => RoleState.Claiming,
            RoleState.Claiming when !mayClaim => RoleState.Standby,
            RoleState.Claiming when !input.HasLostPrimary || isOverdue => RoleState.Primary,
            RoleState.Primary when !input.IsPreferred => needsPause ? RoleState.PausingPipelines : RoleState.Standby,
            RoleState.PausingPipelines when !input.HasBusyClients || isOverdue => RoleState.PausingCommands,
            RoleState.PausingCommands when !input.HasRunningCommands || isOverdue => RoleState.Delivering,
            RoleState.Delivering when isOverdue => RoleState.Released,
            RoleState.Released when input.HasOtherPrimary || isOverdue => RoleState.Settling,
            RoleState.Settling when isOverdue => RoleState.Standby,
            _ => State,
        };
    }

    private long GetTimeoutMs(long nowMs) =>
        State switch
        {
            RoleState.Claiming => FailoverDelayMs,
            RoleState.PausingCommands => SlowCommandTimeoutMs,
            RoleState.Delivering => DeliveryDelayMs,
            // Anything that delayed the earlier steps is likely to delay the announcement and the clients too.
            RoleState.Settling => _stepMs + Math.Min(nowMs - _pauseStartMs, MaxPauseExtensionMs),
            _ => _stepMs,
        };
}
