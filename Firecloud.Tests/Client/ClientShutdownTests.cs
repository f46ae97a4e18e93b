using System.Net;
using Akka.Actor;
using Firecloud.Client;
using Firecloud.Client.Connections;
using Firecloud.TestSupport.Clusters;
using Firecloud.Transport;
using Firecloud.Transport.Management;
using Firecloud.Transport.Remoting;
using Microsoft.Extensions.Logging;
using Xunit;

namespace Firecloud.Tests.Client;

/// <summary>Tests how a client with its own actor system closes, and what the node observes.</summary>
public sealed class ClientShutdownTests
{
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(30);

    [Fact]
    public async Task Dispose_releases_the_client_at_the_node_without_waiting_for_the_actor_system_to_terminate()
    {
        await using var cluster = await InProcessCluster.StartAsync(votes: [1]);
        using var log = new RecordingLog();
        var options = new FirecloudClientOptions { LoggerFactory = log, OperationTimeout = Timeout };
        var connection = new RemoteConnection(
            ClientSystem.ParseAddresses([cluster.GetEndpoint(0)]),
            options,
            TimeProvider.System
        );
        await using var client = new FirecloudClient(connection, options);
        // The first request still passes through Akka.Remote, and all later frames take the fast path.
        await client.PutAsync("k", "v");
        var system = (ExtendedActorSystem)await connection.SystemTask;
        var writer = await cluster
            .System(0)
            .ActorSelection("/system/endpointManager/reliableEndpointWriter*")
            .ResolveOne(Timeout);
        var mayTerminate = new TaskCompletionSource<Akka.Done>();
        CoordinatedShutdown.Get(system).AddTask(CoordinatedShutdown.PhaseBeforeServiceUnbind, "block", () => mayTerminate.Task);
        await Polling.UntilAsync(() => !FrameFastPath.For(system).HasBacklog, "Akka has sent all frames");

        await client.DisposeAsync();

        Assert.False(system.WhenTerminated.IsCompleted);
        await writer.WatchAsync().WaitAsync(Timeout);
        await Polling.UntilAsync(
            () => UdpTransport.FindPeer(cluster.System(0), system.Provider.DefaultAddress) is null,
            "the node has ended the session"
        );
        mayTerminate.SetResult(Akka.Done.Instance);
        await system.WhenTerminated.WaitAsync(Timeout);
        Assert.DoesNotContain(log.Messages, message => message.Level >= LogLevel.Warning);
    }

    [Fact]
    public async Task Close_waits_for_the_actor_system_to_terminate_when_Akka_holds_unsent_frames()
    {
        await using var cluster = await InProcessCluster.StartAsync(votes: [1]);
        var system = ClientSystem.Create(IPAddress.Loopback, ClientSystem.BuildConfig(new()), null);
        var (fastPath, node) = (FrameFastPath.For(system), ((ExtendedActorSystem)cluster.System(0)).Provider.DefaultAddress);
        system.ActorSelection(new RootActorPath(node) / "user" / "missing").Tell(new Frame(new byte[1]));
        await Polling.UntilAsync(() => fastPath.FindHandle(node) is not null, "the association is open");
        fastPath.FindHandle(node)!.Backlog.Send(ActorRefs.Nobody, new Frame(new byte[1]), null);

        Assert.False(await UdpTransport.Manage(system, new ShutDownEarly()));
        await ClientSystem.CloseAsync(system);

        Assert.True(system.WhenTerminated.IsCompleted);
    }
}
