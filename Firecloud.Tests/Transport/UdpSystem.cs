using System.Collections.Concurrent;
using Akka.Actor;
using Akka.Configuration;
using Firecloud.TestSupport.Clusters;
using Firecloud.Transport;
using Firecloud.Transport.Management;
using Xunit;

namespace Firecloud.Tests.Transport;

/// <summary>
/// An actor system on the UDP transport for tests, with an ephemeral port, no shutdown hooks and minimal logging. Disposing
/// crashes the transport first, so that tests do not wait for a graceful shutdown.
/// </summary>
internal sealed class UdpSystem : IAsyncDisposable
{
    /// <summary>
    /// HOCON that restores the short default timeout for declaring a peer unreachable. Use it in tests that wait for a peer to
    /// become unreachable.
    /// </summary>
    public const string FailureDetection = "\nakka.remote.firecloud-udp.advanced.unreachable-after = 350 ms\n";

    private const string BaseHocon = """
        akka {
          loglevel = WARNING
          stdout-loglevel = OFF
          loggers = []
          logger-startup-timeout = 60 s
          log-dead-letters = off
          log-dead-letters-during-shutdown = off
          actor.provider = remote
          # Akka's default scheduler occasionally hangs at startup.
          scheduler.implementation = "Firecloud.Common.Timing.SleepingScheduler, Firecloud.Common"
          coordinated-shutdown {
            run-by-clr-shutdown-hook = off
            run-by-actor-system-terminate = off
            terminate-actor-system = off
            exit-clr = off
          }
          remote {
            enabled-transports = ["akka.remote.firecloud-udp"]
            startup-timeout = 60 s
            # The transport drops messages to an unreachable peer, so a peer must not become unreachable because of CPU load.
            firecloud-udp.advanced.unreachable-after = 60 s
            retry-gate-closed-for = 200 ms
            handshake-timeout = 5 s
            backoff-interval = 10 ms
            use-passive-connections = on
            quarantine-after-silence = 3650 d
            initial-system-message-delivery-timeout = 3650 d
            transport-failure-detector.heartbeat-interval = 5 s
            transport-failure-detector.acceptable-heartbeat-pause = 3650 d
            watch-failure-detector.acceptable-heartbeat-pause = 3650 d
          }
        }
        """;

    /// <summary>The max time to wait for an event. It is generous because tests run in parallel on a busy machine.</summary>
    public static readonly TimeSpan Timeout = Polling.Timeout;

    private UdpSystem(ActorSystem system)
    {
        System = system;
        Address = ((ExtendedActorSystem)system).Provider.DefaultAddress;
        System.ActorOf(Props.Create(() => new Recorder(Received)), "recorder");
        System.ActorOf(Props.Create(() => new Echo()), "echo");
    }

    public ActorSystem System { get; }

    public Address Address { get; }

    public ConcurrentQueue<object> Received { get; } = new();

    public static UdpSystem Start(int port = 0, string hocon = "", string name = "test") =>
        new(
            ActorSystem.Create(
                name,
                ConfigurationFactory
                    .ParseString($"{hocon}\nakka.remote.firecloud-udp.port = {port}")
                    .WithFallback(ConfigurationFactory.ParseString(BaseHocon))
                    .WithFallback(UdpTransport.DefaultConfig())
            )
        );

    /// <summary>
    /// Returns a selection for an actor of another system. The selection has no actor UID, so it remains valid when that system
    /// restarts.
    /// </summary>
    public ActorSelection SelectActor(UdpSystem other, string actor) => System.ActorSelection($"{other.Address}/user/{actor}");

    /// <summary>Collects the events of the given types that this system publishes from now on.</summary>
    public ConcurrentQueue<object> Subscribe(params Type[] types)
    {
        var events = new ConcurrentQueue<object>();
        var recorder = System.ActorOf(Props.Create(() => new Recorder(events)));
        foreach (var type in types)
            System.EventStream.Subscribe(recorder, type);
        return events;
    }

    public Task Manage(object command) => UdpTransport.Manage(System, command);

    public Task SetFault(UdpSystem other, LinkFault? fault) => Manage(new SetLinkFault(other.Address, fault));

    public async Task<TransportStatistics> Statistics() => (await UdpTransport.GetStatisticsAsync(System))!;

    public async Task<PeerStatistics> GetPeerStatistics(UdpSystem other) =>
        (await Statistics()).Peers.Single(p => other.Address.Equals(p.Peer));

    /// <summary>Repeats a request to the peer's echo actor until a response arrives, and returns the elapsed time.</summary>
    public Task<TimeSpan> AskUntilResponse(UdpSystem other, TimeSpan? limit = null) =>
        AskUntilResponse(SelectActor(other, "echo"), "hi", limit);

    /// <summary>Repeats a request until a response arrives, and returns the elapsed time.</summary>
    /// <remarks>A request stays pending when it is retried, so a late response to any attempt also ends the wait.</remarks>
    public static async Task<TimeSpan> AskUntilResponse(ICanTell target, object request, TimeSpan? limit = null)
    {
        var watch = global::System.Diagnostics.Stopwatch.StartNew();
        using var done = new CancellationTokenSource();
        var requests = new List<Task>();
        while (!requests.Exists(pending => pending.IsCompletedSuccessfully) && watch.Elapsed < (limit ?? Timeout))
        {
            requests.Add(target.Ask<object>(request, Timeout, done.Token));
            await Task.WhenAny([.. requests.Where(pending => !pending.IsFaulted), Task.Delay(150, done.Token)]);
        }
        await done.CancelAsync();
        Assert.True(requests.Exists(pending => pending.IsCompletedSuccessfully), $"no response within {limit ?? Timeout}");
        return watch.Elapsed;
    }

    /// <summary>Waits until each of the two systems has received a response from the other.</summary>
    public async Task PingBothDirections(UdpSystem other)
    {
        await AskUntilResponse(other);
        await other.AskUntilResponse(this);
    }

    public async Task Crash()
    {
        await Manage(new Crash());
        await System.Terminate();
    }

    public async ValueTask DisposeAsync()
    {
        if (!System.WhenTerminated.IsCompleted)
            await Crash();
    }

    private sealed class Recorder : UntypedActor
    {
        private readonly ConcurrentQueue<object> _to;

        public Recorder(ConcurrentQueue<object> to) => _to = to;

        protected override void OnReceive(object message) => _to.Enqueue(message);
    }

    private sealed class Echo : UntypedActor
    {
        protected override void OnReceive(object message) => Sender.Tell(message);
    }
}
