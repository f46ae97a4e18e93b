// Tests that invalid data from an unauthenticated sender has no effect on a node other than incrementing its error counters.
using System.Net;
using System.Net.Sockets;
using Akka.Actor;
using Akka.Configuration;
using Firecloud.Client;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Wire;
using Firecloud.Tests.Wire;
using Firecloud.TestSupport.Clusters;
using Firecloud.Transport;
using Firecloud.Transport.Management;
using Firecloud.Transport.Remoting;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.Cluster;

public sealed class MalformedInputTests(ITestOutputHelper output)
{
    private const int Datagrams = 20_000;

    [Fact]
    public async Task Node_counts_and_ignores_random_truncated_and_corrupt_datagrams()
    {
        var seed = Environment.TickCount;
        output.WriteLine($"seed {seed}");
        var random = new Random(seed);
        await using var cluster = await InProcessCluster.StartAsync();
        await cluster.PutAsync(0, "k", "v");
        var validDatagrams = await CaptureAsync();
        Assert.NotEmpty(validDatagrams);
        var before = await StatisticsAsync(cluster, 0);
        using var socket = new UdpClient();
        socket.Connect(IPAddress.Loopback, cluster.Ports[0]);
        for (var i = 0; i < Datagrams; i++)
        {
            socket.Send(i % 2 == 0 ? RandomBytes(random) : Corrupt(random, validDatagrams[random.Next(validDatagrams.Count)]));
            if (i % 200 == 199)
                // Without a pause, the kernel's socket buffer overflows and most datagrams are dropped.
                await Task.Delay(1);
        }
        for (var node = 0; node < 4; node++)
        {
            Assert.Equal(ResultKind.Done, (await cluster.PutAsync(node, $"k{node}", "v")).Kind);
            Assert.Equal(ResultKind.Done, (await cluster.GetAsync(3 - node, $"k{node}")).Kind);
            await cluster.UntilAsync(node, s => s is { State: "voting", VotesReachable: 5 });
        }
        var after = await StatisticsAsync(cluster, 0);
        var counted =
            after.Malformed
            + after.WrongChecksum
            + after.UnknownSession
            - before.Malformed
            - before.WrongChecksum
            - before.UnknownSession;
        Assert.True(counted > Datagrams / 4, $"Only {counted} of {Datagrams} invalid datagrams were counted.");
        Assert.Equal(0, after.InternalErrors);
        Assert.Equal(0, cluster.Node(0).Counters.BadFrames);
    }

    [Fact]
    public async Task Node_counts_and_ignores_malformed_and_misdirected_frames()
    {
        var seed = Environment.TickCount;
        output.WriteLine($"seed {seed}");
        var random = new Random(seed);
        await using var cluster = await InProcessCluster.StartAsync();
        await cluster.PutAsync(0, "k", "v");
        var config = ConfigurationFactory.ParseString("akka.loglevel = ERROR").WithFallback(FirecloudClient.ActorSystemConfig);
        using var attacker = ActorSystem.Create("stranger", config);
        var actors = new[] { "replica", "coordinator", "master", "links" };
        var misdirected = new Dictionary<string, object>
        {
            ["replica"] = new AnnouncementBatch(1, []),
            ["coordinator"] = new Firecloud.Protocol.Messages.Heartbeat(1, 1, 1),
            ["master"] = new ReplyBatch(1, []),
            ["links"] = new StatusRequest(),
        };
        foreach (var name in actors)
        {
            var actor = Resolve(attacker, cluster.Ports[1], name);
            for (var i = 0; i < 200; i++)
                actor.Tell(new Frame(RandomBytes(random)));
            actor.Tell(new Frame(RandomMessages.Codec.Encode(misdirected[name])));
            // This frame has the ID of another cluster, so the node discards it without decoding it.
            actor.Tell(new Frame(RandomMessages.Codec.Encode(new StatusRequest(), 12345)));
        }
        await cluster.UntilAsync(1, s => s.Counters["badFrames"] >= actors.Length * 202);
        Assert.Equal(actors.Length * 202, cluster.Node(1).Counters.BadFrames);
        for (var node = 0; node < 4; node++)
        {
            await cluster.UntilAsync(node, s => s is { State: "voting", VotesReachable: 5 });
            var result = await cluster.GetAsync(node, "k");
            Assert.Equal(ResultKind.Done, result.Kind);
            Assert.Equal("v"u8.ToArray(), result.Value!);
        }
    }

    // Returns random bytes. The first byte is never a valid frame format, so that the bytes cannot form a message by chance.
    private static byte[] RandomBytes(Random random)
    {
        var bytes = new byte[random.Next(1, 1400)];
        random.NextBytes(bytes);
        if (bytes[0] is Codec.Format or Codec.FormatWithEpoch)
            bytes[0] = 0;
        return bytes;
    }

    private static byte[] Corrupt(Random random, byte[] original)
    {
        if (random.Next(2) == 0)
            return original[..random.Next(original.Length)];
        var bytes = original.ToArray();
        for (var i = random.Next(1, 5); i > 0; i--)
            bytes[random.Next(bytes.Length)] ^= (byte)(1 << random.Next(8));
        return bytes;
    }

    // Captures the datagrams that a client's transport sends when it connects to a node.
    private static async Task<List<byte[]>> CaptureAsync()
    {
        var time = TimeSpan.FromSeconds(2); // The duration allows for the startup time of the client's transport.
        using var listener = new UdpClient(new IPEndPoint(IPAddress.Loopback, 0));
        var port = ((IPEndPoint)listener.Client.LocalEndPoint!).Port;
        var captured = new List<byte[]>();
        var connect = FirecloudClient.ConnectAsync([$"127.0.0.1:{port}"], new FirecloudClientOptions { ConnectTimeout = time });
        using var stop = new CancellationTokenSource(time);
        try
        {
            while (captured.Count < 10)
                captured.Add((await listener.ReceiveAsync(stop.Token)).Buffer);
        }
        catch (OperationCanceledException)
        {
            // The timeout is expected. The test continues with the datagrams that it has received so far.
        }
        await Assert.ThrowsAsync<FirecloudRefusedException>(() => connect);
        return captured;
    }

    private static async Task<TransportStatistics> StatisticsAsync(InProcessCluster cluster, int node)
    {
        TransportStatistics? statistics = null;
        await UdpTransport.Manage(cluster.System(node), new GetStatistics(s => statistics = s));
        return statistics!;
    }

    private static IActorRef Resolve(ActorSystem system, int port, string name) =>
        ((ExtendedActorSystem)system).Provider.ResolveActorRef(
            $"akka.udp://firecloud@127.0.0.1:{port}/user/{ActorNames.Node}/{name}"
        );
}
