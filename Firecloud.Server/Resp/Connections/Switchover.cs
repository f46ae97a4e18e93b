using System.Diagnostics;
using Akka.Event;
using Firecloud.Actors.Runtime;
using Firecloud.Protocol.Messages;

namespace Firecloud.Server.Resp.Connections;

/// <summary>
/// Claims and releases the role of the primary, and moves the clients of a leaving node to another node. See "Switchover" in
/// docs/internals/protocol.md.
/// </summary>
/// <param name="server">The local server.</param>
internal sealed class Switchover(RespServer server)
{
    private static readonly TimeSpan PollInterval = TimeSpan.FromMilliseconds(10);

    // A primary that is unreachable for a shorter time, for example during a garbage collection, keeps its role.
    private static readonly TimeSpan FailoverDelay = TimeSpan.FromMilliseconds(500);

    // The time that each step of a pause may take in addition to the measured round trips.
    private static readonly TimeSpan StepAllowance = TimeSpan.FromMilliseconds(400);

    private static readonly TimeSpan SlowCommandTimeout = TimeSpan.FromSeconds(3);
    private static readonly TimeSpan MaxPauseExtension = TimeSpan.FromSeconds(1.5);

    // The time for which a leaving node lets its clients follow Sentinel or redirects before it closes their connections.
    private static readonly TimeSpan FollowPeriod = TimeSpan.FromSeconds(2.5);
    private static readonly TimeSpan LastResponseTimeout = TimeSpan.FromSeconds(1);

    // The deadlines of a stop are measured from its start, and leave the coordinator one second of NodeDrain's timeout.
    private static readonly TimeSpan ServingDeadline = TimeSpan.FromSeconds(5.5);
    private static readonly TimeSpan ClosingDeadline = TimeSpan.FromSeconds(6.5);

    private readonly Stopwatch _stopTime = new();
    private volatile ClientPause? _pause;
    private volatile bool _isClosing;

    /// <summary>Gets the pause that is in progress, or null.</summary>
    public ClientPause? Pause => _pause;

    /// <summary>Gets a value indicating whether the Redis listener is closing its connections and accepts no new ones.</summary>
    public bool IsClosing => _isClosing;

    private ServiceView View => server.Node.Service;

    private IEnumerable<RespConnection> DataClients => server.Connections.Where(client => !client.Session.IsSentinel);

    private bool CanDirectClients => server.SentinelAddress is not null || DataClients.Any(client => client.Session.IsCluster);

    /// <summary>Advertises the listeners once the node is ready, and then follows the view until the server stops.</summary>
    public async Task RunAsync(RedisListeners listeners, CancellationToken stopping)
    {
        try
        {
            await WaitForWarmUpAsync(stopping);
            server.Node.Advertise(listeners);
            while (true)
            {
                await ClaimAsync(listeners, stopping);
                await WaitForViewAsync(view => !view.IsPreferred, stopping);
                await ReleaseAsync(listeners, stopping);
            }
        }
        catch (OperationCanceledException)
        {
            server.Node.Advertise(RedisListeners.None);
        }
    }

    /// <summary>Gives the clients of a stopping node time to leave, if another member can serve them.</summary>
    public async Task MoveClientsAsync()
    {
        _stopTime.Start();
        var hasSentinel = server.SentinelAddress is not null;
        if (CanDirectClients)
            await PollAsync(IsFinished, FollowPeriod);
        _isClosing = true;
        DrainAfterNextResponse();
        await PollAsync(IsFinished, LastResponseTimeout);
        await PollAsync(() => IsFinished() || !DataClients.Any(NeedsTime), ServingDeadline - _stopTime.Elapsed);

        bool NeedsTime(RespConnection client) =>
            client.IsBusy || (hasSentinel && (client.Session.IsBlocked || client.Session.IsStackExchange));

        bool IsFinished() => !View.IsOtherPreferred || !DataClients.Any();
    }

    /// <summary>Makes the clients that ignore announcements reconnect, if this node remains demoted.</summary>
    public async Task ShedClientsAsync(CancellationToken stopping)
    {
        await Task.Delay(FollowPeriod, stopping);
        await WaitForViewAsync(view => !view.IsLeaving || !view.IsTarget, stopping);
        if (View.IsLeaving)
            DrainAfterNextResponse();
    }

    /// <summary>Refuses new clients, and waits until each connection has delivered its responses and has closed.</summary>
    public async Task CloseConnectionsAsync()
    {
        _stopTime.Start();
        _isClosing = true;
        // Some clients abandon the commands of their other connections when they lose their Sentinel.
        await DrainAsync(DataClients);
        await DrainAsync(server.Connections);
    }

    private static async Task PollAsync(Func<bool> isDone, TimeSpan timeout)
    {
        var startedAt = Stopwatch.GetTimestamp();
        while (!isDone() && Stopwatch.GetElapsedTime(startedAt) < timeout)
            await Task.Delay(PollInterval);
    }

    // StackExchange.Redis would fail the commands behind that response, so ReportedRole moves it instead. Redirects move
    // the clients of the Redis Cluster listener.
    private void DrainAfterNextResponse()
    {
        foreach (var client in DataClients.Where(client => client.Session is { IsStackExchange: false, IsCluster: false }))
            client.DrainAfterNextResponse();
    }

    private async Task DrainAsync(IEnumerable<RespConnection> clients)
    {
        while (clients.Any() && _stopTime.Elapsed < ClosingDeadline)
        {
            foreach (var client in clients)
                client.Drain();
            await Task.Delay(PollInterval);
        }
    }

    // A client that reconnects to a starting node waits for it to reach the other members, instead of receiving errors.
    private async Task WaitForWarmUpAsync(CancellationToken stopping)
    {
        _pause = new ClientPause();
        await PollAsync(() => !server.Node.IsWarmingUp, TimeSpan.FromMilliseconds(server.Settings.OutageGraceMs));
        EndPause();
        while (server.Node.IsWarmingUp)
            await Task.Delay(PollInterval, stopping);
    }

    private async Task WaitForViewAsync(Func<ServiceView, bool> condition, CancellationToken stopping)
    {
        for (var view = View; !condition(view); view = View)
            await view.Replaced.WaitAsync(stopping);
    }

    private async Task ClaimAsync(RedisListeners listeners, CancellationToken stopping)
    {
        do
        {
            await WaitForViewAsync(MayClaim, stopping);
            await PollAsync(() => !View.HasLostPrimary, FailoverDelay);
        } while (!MayClaim(View));
        server.Node.Advertise(listeners with { IsPrimary = true });
        server.Log.Info("F333 This node is the primary, to which Sentinel and /ownerz direct Redis clients.");

        static bool MayClaim(ServiceView view) => view is { IsPreferred: true, PrimaryAddress: null };
    }

    // Some clients react to an announcement by closing their connections and resending the commands that have no response. No
    // command may therefore be in progress from the release until those clients have left.
    private async Task ReleaseAsync(RedisListeners listeners, CancellationToken stopping)
    {
        if (!CanDirectClients || View.Outage is not null || !DataClients.Any())
        {
            server.Node.Advertise(listeners);
            return;
        }
        var stepTimeout = StepAllowance + await server.Node.Drain.GetNoticePeriodAsync();
        _pause = new ClientPause();
        try
        {
            var startedAt = Stopwatch.GetTimestamp();
            await WaitWhileAnyAsync(client => client.IsBusy, stepTimeout);
            _pause.SplitsPipelines = true;
            await WaitWhileAnyAsync(client => client is { IsBusy: true, IsDelayedByClient: false }, SlowCommandTimeout);
            server.Node.Advertise(listeners);
            await PollAsync(() => View.PrimaryAddress is { } primary && primary != listeners.Server, stepTimeout);
            // Whatever has delayed these steps is likely to delay the announcement and the clients too.
            var elapsed = Stopwatch.GetElapsedTime(startedAt);
            await Task.Delay(stepTimeout + (elapsed < MaxPauseExtension ? elapsed : MaxPauseExtension), stopping);
        }
        finally
        {
            EndPause();
        }
    }

    private void EndPause() => Interlocked.Exchange(ref _pause, null)!.End();

    private Task WaitWhileAnyAsync(Func<RespConnection, bool> isBusy, TimeSpan timeout)
    {
        // A connection marks itself as busy and then checks for a pause. This barrier saves it a fence in each batch.
        Interlocked.MemoryBarrierProcessWide();
        return PollAsync(() => !DataClients.Any(isBusy), timeout);
    }
}
