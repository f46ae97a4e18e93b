using Akka;
using Akka.Actor;
using Akka.Event;
using Firecloud.Actors.Runtime;
using Firecloud.Transport;

namespace Firecloud.Actors.Node;

/// <summary>
/// Drains a node during the coordinated shutdown of its actor system, so that a planned stop fails no request. See "Planned
/// stop" in docs/internals/protocol.md.
/// </summary>
/// <param name="system">The node's actor system.</param>
/// <param name="supervisor">The node's supervisor.</param>
/// <param name="coordinator">The node's coordinator.</param>
internal sealed class NodeDrain(ActorSystem system, IActorRef supervisor, IActorRef coordinator)
{
    /// <summary>The shutdown phase in which the node is drained.</summary>
    public const string Phase = CoordinatedShutdown.PhaseServiceRequestsDone;

    /// <summary>The deadline of the drain in seconds, which is below the time that Docker allows a container to stop.</summary>
    public const int TimeoutSeconds = 8;

    private static readonly TimeSpan PollInterval = TimeSpan.FromMilliseconds(10);
    private static readonly TimeSpan MinNoticePeriod = TimeSpan.FromMilliseconds(100);
    private static readonly TimeSpan MaxNoticePeriod = TimeSpan.FromMilliseconds(750);

    /// <summary>Gets or sets a function that completes the commands in progress at the node's servers and stops them.</summary>
    public Func<Task>? StopServers { get; set; }

    public void Register() => CoordinatedShutdown.Get(system).AddTask(Phase, "firecloud-drain", RunAsync);

    private async Task<Done> RunAsync()
    {
        if (NodeActor.IsFatal(CoordinatedShutdown.Get(system).ShutdownReason))
            return Done.Instance;
        using var deadline = new CancellationTokenSource(TimeSpan.FromSeconds(TimeoutSeconds));
        try
        {
            await DrainAsync(deadline.Token).WaitAsync(deadline.Token).ConfigureAwait(false);
        }
        catch (OperationCanceledException)
        {
            Logging
                .GetLogger(system, typeof(FirecloudNode))
                .Warning("F221 The node stops although some requests have not completed within {Seconds} s.", TimeoutSeconds);
        }
        return Done.Instance;
    }

    private async Task DrainAsync(CancellationToken deadline)
    {
        supervisor.Tell(new AnnounceShutdown(), ActorRefs.NoSender);
        var noticePeriod = await GetNoticePeriodAsync().ConfigureAwait(false);
        // Let the other members learn of the shutdown first, because reconnecting clients ask them which node to use.
        await Task.Delay(noticePeriod, deadline).ConfigureAwait(false);
        await (StopServers?.Invoke() ?? Task.CompletedTask).ConfigureAwait(false);
        while (!await coordinator.Ask<bool>(new StopServing(), deadline).ConfigureAwait(false))
            await Task.Delay(PollInterval, deadline).ConfigureAwait(false);
        // Keep refusing the requests that gateways sent before they received the coordinator's last announcement.
        await Task.Delay(noticePeriod, deadline).ConfigureAwait(false);
    }

    /// <summary>Returns the time in which the most distant member or client reacts to a message from this node.</summary>
    public async Task<TimeSpan> GetNoticePeriodAsync()
    {
        var transport = await UdpTransport.GetStatisticsAsync(system).ConfigureAwait(false);
        var roundTripMicros = transport?.Peers.Select(peer => peer.RoundTripMicros).DefaultIfEmpty().Max() ?? 0;
        var period = MinNoticePeriod + (2 * TimeSpan.FromMicroseconds(roundTripMicros));
        return period < MaxNoticePeriod ? period : MaxNoticePeriod;
    }
}
