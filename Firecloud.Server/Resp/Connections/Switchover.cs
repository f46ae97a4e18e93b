using Akka.Event;
using Firecloud.Actors.Runtime;
using Firecloud.Common.Timing;
using Firecloud.Protocol.Messages;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Switchovers;

namespace Firecloud.Server.Resp.Connections;

/// <summary>
/// Runs <see cref="PrimaryRole"/> and <see cref="ConnectionDrain"/>, and applies their states to the node and its connections.
/// </summary>
/// <param name="server">The local server.</param>
/// <param name="drain">The state machine that closes the connections.</param>
internal sealed class Switchover(RespServer server, ConnectionDrain drain)
{
    private static readonly TimeSpan PollInterval = TimeSpan.FromMilliseconds(10);

    private readonly TaskCompletionSource _stopRequested = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly TaskCompletionSource _closed = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private volatile ClientPause? _pause = new(); // The listeners accept clients before RunAsync is called.
    private volatile StopRequest _stop;
    private RedisListeners _advertised = RedisListeners.None;

    /// <summary>Gets the pause that is in progress, or null.</summary>
    public ClientPause? Pause => _pause;

    /// <summary>Gets a value indicating whether the Redis listener is closing its connections and accepts no new ones.</summary>
    public bool IsClosing => drain.RefusesClients;

    private static long NowMs => TimeProvider.System.MonotonicMs();

    private IEnumerable<RespConnection> DataConnections => server.Clients.Connections.Where(client => !client.Session.IsSentinel);

    /// <summary>Runs both state machines until the server stops, with the node's <see cref="ServiceView"/> as input.</summary>
    public async Task RunAsync(RedisListeners listeners, CancellationToken stopping)
    {
        var role = new PrimaryRole(NowMs, server.Context.Settings.OutageGraceMs);
        try
        {
            while (!stopping.IsCancellationRequested)
            {
                Apply(role, listeners);
                var view = server.Context.Node.Service;
                var noticePeriod =
                    role.State == RoleState.Primary && !view.IsPreferred
                        ? await server.Context.Node.Drain.GetNoticePeriodAsync()
                        : TimeSpan.Zero;
                var input = Observe(view, listeners) with { NoticePeriodMs = (long)noticePeriod.TotalMilliseconds };
                var hasRoleChanged = role.Step(input);
                var hasDrainChanged = StepDrain(input);
                if (!hasRoleChanged && !hasDrainChanged)
                    await GetNextChange(view, role).WaitAsync(stopping).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            }
        }
        finally
        {
            SetPause(isPaused: false, splitsPipelines: false);
            server.Context.Node.Advertise(RedisListeners.None);
            _closed.TrySetResult();
        }
    }

    /// <summary>Waits until each connection has delivered its responses and has closed, or until the drain times out.</summary>
    public Task StopAsync(StopRequest request)
    {
        _stop = request;
        _stopRequested.TrySetResult();
        return _closed.Task;
    }

    // The connections raise no event when their state changes, so they are polled.
    private Task GetNextChange(ServiceView view, PrimaryRole role) =>
        role.IsSteady && drain.IsSteady ? Task.WhenAny(view.Replaced, _stopRequested.Task) : Task.Delay(PollInterval);

    internal SwitchoverInput Observe(ServiceView view, RedisListeners listeners)
    {
        var hasSentinel = server.SentinelAddress is not null;
        var clients = DataConnections.Where(client => client.User is not null).ToList();
        return new SwitchoverInput
        {
            NowMs = NowMs,
            Stop = _stop,
            IsWarmingUp = server.Context.Node.IsWarmingUp,
            HasQuorum = view.Outage is null,
            IsPreferred = view.IsPreferred,
            HasOtherPrimary = view.PrimaryAddress is { } primary && primary != listeners.Server,
            HasLostPrimary = view.HasLostPrimary,
            IsAvoided = view is { IsLeaving: true, IsTarget: false },
            CanDirectClients = hasSentinel || clients.Exists(client => client.Session.IsCluster),
            HasClients = clients.Count > 0,
            HasBusyClients = clients.Exists(client => client.IsBusy),
            HasRunningCommands = clients.Exists(client => client is { IsBusy: true, IsDelayedByClient: false }),
            HasLateFollowers =
                hasSentinel && clients.Exists(client => client.Session.IsBlocked || StackExchangeRules.AppliesTo(client.Session)),
            HasSentinelClients = server.Clients.Connections.Any(client => client is { Session.IsSentinel: true, User: not null }),
        };
    }

    private void Apply(PrimaryRole role, RedisListeners listeners)
    {
        SetPause(role.PausesClients, role.SplitsPipelines);
        var advertised = role.AdvertisesListeners ? listeners with { IsPrimary = role.IsPrimary } : RedisListeners.None;
        if (advertised == _advertised)
            return;
        _advertised = advertised;
        server.Context.Node.Advertise(advertised);
        if (role.IsPrimary)
            server.Context.Log.Info("F333 This node is the primary, to which Sentinel and /ownerz direct Redis clients.");
    }

    private void SetPause(bool isPaused, bool splitsPipelines)
    {
        if (!isPaused)
        {
            Interlocked.Exchange(ref _pause, null)?.End();
            return;
        }
        if (_pause?.SplitsPipelines == splitsPipelines)
            return;
        _pause ??= new ClientPause();
        _pause.SplitsPipelines = splitsPipelines;
        // A connection marks itself as busy and then checks for a pause. With this barrier, it needs no fence of its own.
        Interlocked.MemoryBarrierProcessWide();
    }

    private bool StepDrain(in SwitchoverInput input)
    {
        var hasChanged = drain.Step(input);
        switch (drain.State)
        {
            case DrainState.Shedding or DrainState.LastResponses when hasChanged:
                // Redis Cluster clients are skipped, because they follow redirects instead.
                foreach (
                    var client in DataConnections.Where(each =>
                        !each.Session.IsCluster && !StackExchangeRules.AppliesTo(each.Session)
                    )
                )
                    client.DrainAfterNextResponse();
                break;
            case DrainState.Closing or DrainState.ClosingSentinel:
                foreach (var client in drain.State == DrainState.Closing ? DataConnections : server.Clients.Connections)
                    client.Drain();
                break;
            case DrainState.Closed:
                _closed.TrySetResult();
                break;
        }
        return hasChanged;
    }
}
