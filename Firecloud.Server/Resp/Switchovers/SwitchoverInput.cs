namespace Firecloud.Server.Resp.Switchovers;

/// <summary>Specifies how the Redis server has been asked to stop.</summary>
internal enum StopRequest
{
    None,

    /// <summary>The clients get time to move to another member.</summary>
    MoveClients,

    /// <summary>The connections are closed between two commands.</summary>
    Close,
}

/// <summary>
/// The state of a node and its connections, from which <see cref="PrimaryRole"/> and <see cref="ConnectionDrain"/> decide their
/// next step. Only clients that have logged in count, because the others are never paused and cannot write.
/// </summary>
internal readonly record struct SwitchoverInput
{
    /// <summary>Gets the time of a monotonic clock, in milliseconds.</summary>
    public long NowMs { get; init; }

    /// <summary>Gets how long the most distant member or client takes to react to this node, in milliseconds.</summary>
    public long NoticePeriodMs { get; init; }

    public StopRequest Stop { get; init; }

    public bool IsWarmingUp { get; init; }

    public bool HasQuorum { get; init; }

    /// <summary>Gets a value indicating whether this node is the best candidate for the primary role.</summary>
    public bool IsPreferred { get; init; }

    /// <summary>Gets a value indicating whether another reachable member has claimed the primary role.</summary>
    public bool HasOtherPrimary { get; init; }

    /// <summary>Gets a value indicating whether the primary has become unreachable and has no successor yet.</summary>
    public bool HasLostPrimary { get; init; }

    /// <summary>Gets a value indicating whether this node is stopping or demoted, and new connections go elsewhere.</summary>
    public bool IsAvoided { get; init; }

    /// <summary>Gets a value indicating whether Sentinel or redirects can direct clients to another member.</summary>
    public bool CanDirectClients { get; init; }

    /// <summary>Gets a value indicating whether a client is connected to a listener other than Sentinel.</summary>
    public bool HasClients { get; init; }

    /// <summary>Gets a value indicating whether a client has a command in progress or is in the middle of a pipeline.</summary>
    public bool HasBusyClients { get; init; }

    /// <summary>Gets a value indicating whether a client waits for this node to complete a command.</summary>
    public bool HasRunningCommands { get; init; }

    /// <summary>Gets a value indicating whether a client is still likely to switch nodes through Sentinel.</summary>
    public bool HasLateFollowers { get; init; }

    public bool HasSentinelClients { get; init; }
}
