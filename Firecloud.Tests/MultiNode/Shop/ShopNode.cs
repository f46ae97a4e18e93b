using System.Collections.Concurrent;
using System.Runtime.CompilerServices;
using Akka.Actor;
using Akka.Cluster.Hosting;
using Akka.Cluster.Sharding;
using Akka.Configuration;
using Akka.Event;
using Akka.Hosting;
using Akka.Management;
using Akka.Remote;
using Akka.Remote.Hosting;
using Akka.Remote.Transport;
using Firecloud.Hosting;
using Firecloud.Transport;
using Firecloud.Transport.Management;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Xunit;
using AkkaCluster = Akka.Cluster.Cluster;

namespace Firecloud.Tests.MultiNode.Shop;

/// <summary>A node of the sample shop application, with methods that inject faults into the node.</summary>
internal sealed class ShopNode(IHost host, ActorSystem system, ActorSystem storeSystem)
{
    // Retry intervals are short to keep the test fast. Timeouts are long wherever their expiration would alter the scenario.
    private static readonly string Settings = $$"""
        akka { loglevel = WARNING, stdout-loglevel = OFF, loggers = [], log-dead-letters = off, test.startup-timeout = 60s }
        akka.coordinated-shutdown { run-by-actor-system-terminate = off, run-by-clr-shutdown-hook = off }
        akka.remote { dot-netty.tcp.applied-adapters = [trttl], retry-gate-closed-for = 500ms, flush-wait-on-shutdown = 100ms }
        akka.management.cluster.bootstrap {
          contact-point-discovery { stable-margin = 100ms, interval = 200ms, required-contact-point-nr = 2 }
          contact-point.probe-interval = 200ms
        }
        akka.cluster {
          periodic-tasks-initial-delay = 100ms
          gossip-interval = 200ms
          leader-actions-interval = 100ms
          unreachable-nodes-reaper-interval = 100ms
          down-removal-margin = 100ms
          failure-detector.implementation-class = "{{typeof(ManualFailureDetector).AssemblyQualifiedName}}"
          split-brain-resolver {
            active-strategy = lease-majority
            stable-after = 500ms
            down-all-when-unstable = off
            lease-majority { lease-implementation = resolver-lease, acquire-lease-delay-for-minority = 100ms, release-after = 1h }
          }
          sharding { retry-interval = 200ms, coordinator-failure-backoff = 200ms, rebalance-interval = 1h }
        }
        akka.coordination.lease.firecloud { heartbeat-timeout = 2s, heartbeat-interval = 300ms }
        resolver-lease {
          lease-class = "{{typeof(FirecloudLease).AssemblyQualifiedName}}"
          heartbeat-timeout = 1h
          heartbeat-interval = 10s
          lease-operation-timeout = 60s
        }
        """;

    private static readonly TimeSpan LeaseRetryInterval = TimeSpan.FromMilliseconds(200);

    public ActorSystem System => system;

    public AkkaCluster Cluster { get; } = AkkaCluster.Get(system);

    public IActorRef Carts { get; } = ActorRegistry.For(system).Get<Cart>();

    /// <param name="port">The Akka.Remote port. The reachable node with the lowest one is the leader.</param>
    /// <param name="managementPort">The Akka.Management port. The node with the lowest one forms the cluster.</param>
    /// <param name="addStore">Adds a Firecloud client or an embedded node.</param>
    /// <param name="cart">Returns the entity with a given ID.</param>
    /// <param name="leasesShards">Whether each shard needs a lease.</param>
    public static async Task<ShopNode> StartAsync(
        int port,
        int managementPort,
        Func<AkkaConfigurationBuilder, AkkaConfigurationBuilder> addStore,
        Func<string, Props> cart,
        bool leasesShards
    )
    {
        var lease = new FirecloudLeaseOption();
        var builder = new HostApplicationBuilder(new HostApplicationBuilderSettings { DisableDefaults = true });
        builder.Services.AddAkka("shop", akka =>
            addStore(akka)
                .WithFirecloudPersistence(journalBuilder: j => j.AddWriteEventAdapter<CartTagger>("tagger", [typeof(ItemAdded)]))
                .WithFirecloudBootstrap("shop", TimeSpan.FromSeconds(3))
                .WithRemoting("127.0.0.1", port)
                .WithClustering()
                .WithAkkaManagement("127.0.0.1", managementPort)
                .WithShardRegion<Cart>(
                    "carts",
                    cart,
                    new ShardPerCart(),
                    new ShardOptions
                    {
                        LeaseImplementation = leasesShards ? lease : null,
                        LeaseRetryInterval = LeaseRetryInterval,
                    }
                )
                .WithSingleton<CartProjection>(
                    "projection",
                    Props.Create(() => new CartProjection()),
                    new ClusterSingletonOptions { LeaseImplementation = lease, LeaseRetryInterval = LeaseRetryInterval },
                    createProxyToo: false
                )
                .AddHocon(Settings, HoconAddMode.Prepend)
        );
        var host = builder.Build();
        await Task.Run(() => host.StartAsync());
        var system = host.Services.GetRequiredService<ActorSystem>();
        return new ShopNode(host, system, await system.Firecloud().Operations.Connection.SystemTask);
    }

    /// <summary>Drops all Akka.Remote messages between this node and its peers.</summary>
    public async Task IsolateAsync()
    {
        var transport = ((IRemoteActorRefProvider)((ExtendedActorSystem)system).Provider).Transport;
        foreach (var peer in Cluster.State.Members.Select(member => member.Address).Except([Cluster.SelfAddress]))
            await transport.ManagementCommand(new SetThrottle(peer, ThrottleTransportAdapter.Direction.Both, Blackhole.Instance));
    }

    /// <summary>
    /// Injects or clears a fault on the links from this node's Firecloud client (or embedded node) to the given ports.
    /// </summary>
    public async Task SetStoreFaultAsync(int[] ports, LinkFault? fault)
    {
        foreach (var port in ports)
            await UdpTransport.Manage(storeSystem, new SetLinkFault(new("akka.udp", "firecloud", "127.0.0.1", port), fault));
    }

    /// <summary>Makes this node's failure detector report a peer as unreachable.</summary>
    public void Suspect(ShopNode peer)
    {
        // The first heartbeat creates the detector.
        Cluster.FailureDetector.Heartbeat(peer.Cluster.SelfAddress);
        ManualFailureDetector.Suspect(system.EventStream, peer.Cluster.SelfAddress);
    }

    /// <summary>Stops the node like <c>kill -9</c>. It finishes no write, releases no lease and does not deregister.</summary>
    public async Task KillAsync()
    {
        await UdpTransport.Manage(storeSystem, new Crash());
        await IsolateAsync();
        await StopAsync();
    }

    /// <summary>Frees the node's resources without a coordinated shutdown.</summary>
    public async Task StopAsync()
    {
        if (!system.WhenTerminated.IsCompleted)
        {
            await UdpTransport.Manage(storeSystem, new Crash());
            var client = system.Firecloud();
            ((ExtendedActorSystem)system).Abort();
            // Close the client, so that a stopping shard fails to release its lease immediately instead of waiting.
            await Record.ExceptionAsync(async () => await client.DisposeAsync());
        }
        await system.WhenTerminated;
        await Task.WhenAny(storeSystem.WhenTerminated, Task.Run(storeSystem.Terminate));
        host.Dispose();
    }

    // Gives each cart its own shard, so that the carts are spread evenly and each fault affects some of them.
    private sealed class ShardPerCart : IMessageExtractor
    {
        public string? EntityId(object message) => (message as ShardingEnvelope)?.EntityId;

        public object EntityMessage(object message) => (message as ShardingEnvelope)?.Message ?? message;

        public string? ShardId(object message) => EntityId(message);

        public string ShardId(string entityId, object? messageHint = null) => entityId;
    }

    // Derives from Akka's default detector, because Akka passes the monitored address only to subclasses of that detector.
    // Suspicions are stored per event stream, which identifies the observing node.
    private sealed class ManualFailureDetector : PhiAccrualFailureDetector
    {
        private static readonly ConditionalWeakTable<EventStream, ConcurrentBag<string>> Suspected = [];

        private readonly ConcurrentBag<string> _suspected;

        public ManualFailureDetector(Config config, EventStream events)
            : base(config, events) => _suspected = Suspected.GetOrCreateValue(events);

        public override bool IsAvailable => !_suspected.Contains(Address);

        public static void Suspect(EventStream observer, Address peer) => Suspected.GetOrCreateValue(observer).Add($"{peer}");
    }
}
