using Firecloud.Actors.Node;

namespace Firecloud.Server.Resp.Switchovers;

internal enum DrainState
{
    Serving,

    /// <summary>The node is demoted, and its clients have time to follow Sentinel or redirects.</summary>
    Demoted,

    /// <summary>The node remains demoted, and has asked the clients that ignore announcements to reconnect.</summary>
    Shedding,

    /// <summary>The node is stopping, and its clients have time to follow Sentinel or redirects.</summary>
    Redirecting,

    /// <summary>New clients are refused, and each connection closes with its next response.</summary>
    LastResponses,

    /// <summary>The node waits for the clients that are busy or that follow Sentinel late.</summary>
    Lingering,

    /// <summary>All connections other than Sentinel connections are closed between two commands.</summary>
    Closing,

    /// <summary>The Sentinel connections close last, because some clients abandon other commands when Sentinel closes.</summary>
    ClosingSentinel,

    Closed,
}

/// <summary>The state machine that moves the clients of a leaving node. See "Switchover" in docs/internals/protocol.md.</summary>
/// <param name="isDevelopment">True to halve all durations, because Aspire kills a node 6 s after asking it to stop.</param>
internal sealed class ConnectionDrain(bool isDevelopment = false)
{
    // All durations are sixteenths of the node's drain timeout. The last three sixteenths are left for the coordinator.
    private const int FollowPeriodUnits = 5;
    private const int LastResponseTimeoutUnits = 2;
    private const int ServingDeadlineUnits = 11;
    private const int ClosingDeadlineUnits = 13;

    private readonly int _unitMs = NodeDrain.TimeoutSeconds * 1000 / 16 / (isDevelopment ? 2 : 1);
    private long _stopStartMs;
    private long _deadlineMs;

    public DrainState State { get; private set; }

    public bool RefusesClients => State >= DrainState.LastResponses;

    /// <summary>Gets a value indicating whether only a new service view or a stop request can change the state.</summary>
    public bool IsSteady => State is DrainState.Serving or DrainState.Shedding;

    /// <summary>Makes at most one transition, and returns true if it did.</summary>
    public bool Step(in SwitchoverInput input)
    {
        var next = GetNextState(input, isOverdue: input.NowMs >= _deadlineMs);
        if (next == State)
            return false;
        if (State < DrainState.Redirecting)
            _stopStartMs = input.NowMs;
        State = next;
        _deadlineMs = State switch
        {
            DrainState.LastResponses => input.NowMs + (LastResponseTimeoutUnits * _unitMs),
            DrainState.Lingering => _stopStartMs + (ServingDeadlineUnits * _unitMs),
            >= DrainState.Closing => _stopStartMs + (ClosingDeadlineUnits * _unitMs),
            _ => input.NowMs + (FollowPeriodUnits * _unitMs),
        };
        return true;
    }

    private DrainState GetNextState(in SwitchoverInput input, bool isOverdue)
    {
        var canMoveClients = input is { HasClients: true, HasQuorum: true, IsPreferred: false };
        return State switch
        {
            < DrainState.Closing when input.Stop == StopRequest.Close => DrainState.Closing,
            < DrainState.Redirecting when input.Stop == StopRequest.MoveClients => DrainState.Redirecting,
            DrainState.Serving when input is { IsAvoided: true, CanDirectClients: true } => DrainState.Demoted,
            DrainState.Demoted or DrainState.Shedding when !input.IsAvoided => DrainState.Serving,
            DrainState.Demoted when isOverdue => DrainState.Shedding,
            >= DrainState.Redirecting and < DrainState.Closing when !canMoveClients => DrainState.Closing,
            DrainState.Redirecting when !input.CanDirectClients || isOverdue => DrainState.LastResponses,
            DrainState.LastResponses when isOverdue => DrainState.Lingering,
            DrainState.Lingering when input is { HasBusyClients: false, HasLateFollowers: false } || isOverdue =>
                DrainState.Closing,
            DrainState.Closing when !input.HasClients || isOverdue => DrainState.ClosingSentinel,
            DrainState.ClosingSentinel when input is { HasClients: false, HasSentinelClients: false } || isOverdue =>
                DrainState.Closed,
            _ => State,
        };
    }
}
