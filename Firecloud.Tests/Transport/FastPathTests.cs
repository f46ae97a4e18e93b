// Tests the self-check of the fast path, the fallback to Akka.Remote, and the fast-path setting.
using System.Reflection;
using System.Text.Json;
using Akka.Actor;
using Akka.Remote;
using Akka.TestKit.Xunit2;
using Firecloud.Client;
using Firecloud.Client.Connections;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;
using Firecloud.Transport;
using Firecloud.Transport.Remoting;
using Firecloud.Transport.Settings;
using Xunit;

namespace Firecloud.Tests.Transport;

public sealed class FastPathTests
{
    private const string FastPathOff = "\nakka.remote.firecloud-udp.advanced.fast-path = off\n";
    private const string FastPathOn = "\nakka.remote.firecloud-udp.advanced.fast-path = on\n";

    // The test reads the Akka version ranges from the NuGet lock files, because `dotnet pack` writes the same ranges into the
    // packages.
    [Theory]
    [InlineData("Firecloud.Transport")]
    [InlineData("Firecloud.Client")]
    [InlineData("Firecloud.Actors")]
    [InlineData("integrations/Firecloud.Extensions")]
    [InlineData("integrations/Firecloud.Akka.Hosting")]
    [InlineData("integrations/Firecloud.Akka.Node")]
    [InlineData("integrations/Firecloud.Testing")]
    [InlineData("Firecloud.Server")]
    public void Akka_dependency_range_allows_only_patch_releases_of_the_tested_version(string project)
    {
        var tested = Version.Parse(typeof(RemoteSettings).Assembly.GetCustomAttribute<AssemblyFileVersionAttribute>()!.Version);
        var expected = $"[{tested.ToString(3)}, {tested.Major}.{tested.Minor + 1}.0)";
        using var lockFile = JsonDocument.Parse(File.ReadAllText(Path.Combine(Command.Root, project, "packages.lock.json")));
        var ranges = lockFile
            .RootElement.GetProperty("dependencies")
            .EnumerateObject()
            .SelectMany(framework => framework.Value.EnumerateObject())
            .Where(package => package.Name.Split('.')[0] == "Akka" && package.Value.TryGetProperty("requested", out _))
            .ToDictionary(package => package.Name, package => package.Value.GetProperty("requested").GetString());
        Assert.Contains("Akka.Remote", ranges.Keys);
        Assert.All(ranges, range => Assert.Equal(expected, range.Value));
    }

    [Fact]
    public async Task Fast_path_self_check_passes_with_the_referenced_Akka_version()
    {
        await using var node = UdpSystem.Start(hocon: FrameFastPathTests.FrameSerializerHocon);
        var system = (ExtendedActorSystem)node.System;
        Assert.Null(new FastPathCheck(system, new AkkaCodec(system)).FindMismatch());
        Assert.True(FrameFastPath.For(system).IsEnabled);
    }

    [Fact]
    public async Task Fast_path_self_check_detects_changes_to_the_Akka_codec()
    {
        await using var node = UdpSystem.Start(hocon: FrameFastPathTests.FrameSerializerHocon);
        var system = (ExtendedActorSystem)node.System;
        var real = new ChangedCodec(new AkkaCodec(system));
        var other = FrameFastPathTests.GetRecorder(node);
        (ChangedCodec Codec, string Expected)[] changes =
        [
            // Simulates an Akka release that appends an unknown protobuf field to each encoded message.
            (real with { Encoded = bytes => [.. bytes, 3 << 3, 1] }, "cannot read"),
            (real with { Sender = _ => other }, "cannot read"),
            (real with { Message = message => new Frame(((Frame)message).Bytes) }, "without calling FrameSerializer"),
            (real with { Decoded = decoded => decoded with { Recipient = other } }, "misreads"),
            (real with { Decoded = decoded => decoded with { Sender = null } }, "misreads"),
            (real with { Decoded = decoded => decoded with { Message = new Frame(new byte[1]) } }, "misreads"),
            (real with { Decoded = decoded => decoded with { IsSequenced = true } }, "misreads"),
            (real with { Control = _ => [.. FrameEnvelope.Write("a"u8, [], "b"u8)] }, "control message"),
        ];
        Assert.All(changes, change =>
            Assert.Contains(change.Expected, new FastPathCheck(system, change.Codec).FindMismatch(), StringComparison.Ordinal)
        );
    }

    [Fact]
    public async Task Fast_path_self_check_fails_when_the_Frame_serialization_binding_is_missing()
    {
        await using var node = UdpSystem.Start();
        Assert.Contains("serialization-bindings", FastPathCheck.Run((ExtendedActorSystem)node.System), StringComparison.Ordinal);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Transport_falls_back_to_Akka_with_one_warning_when_the_fast_path_self_check_fails(bool throws)
    {
        const string Logger = "\nakka.loggers = [\"Akka.TestKit.TestEventListener, Akka.TestKit\"]\n";
        await using var node = UdpSystem.Start(hocon: FrameFastPathTests.FrameSerializerHocon + Logger);
        using var kit = new TestKit(node.System);
        FrameFastPath.For(node.System).SelfCheck = _ => throws ? throw new MissingMethodException("injected") : "injected";
        await kit
            .EventFilter.Warning(pattern: new("^F117 .*injected.*fast-path = off"))
            .ExpectOneAsync(UdpSystem.Timeout, () => AssertAkkaCarriesFramesAsync(node));
    }

    [Fact]
    public async Task Transport_sends_frames_through_Akka_Remote_when_the_fast_path_is_disabled()
    {
        await using var node = UdpSystem.Start(hocon: FrameFastPathTests.FrameSerializerHocon + FastPathOff);
        var checks = 0;
        FrameFastPath.For(node.System).SelfCheck = _ => $"check {++checks}";
        await AssertAkkaCarriesFramesAsync(node);
        Assert.Equal(0, checks);
    }

    // Akka's mailboxes are unbounded. Without a limit on queued bytes, a node would encode all of its large responses at once and
    // hold them in memory.
    [Fact]
    public async Task Transport_limits_the_bytes_queued_in_Akka_when_the_fast_path_is_off()
    {
        await using var node = UdpSystem.Start(hocon: FrameFastPathTests.FrameSerializerHocon + FastPathOff);
        await using var peer = UdpSystem.Start(hocon: FrameFastPathTests.FrameSerializerHocon);
        await node.PingBothDirections(peer);
        var (fastPath, akka) = (
            FrameFastPath.For(node.System),
            new FrameFastPathTests.RecordingActorRef(peer.System, "recorder")
        );
        var recorder = fastPath.Wrap(akka);
        recorder.Tell(new Frame(new byte[600_000]), ActorRefs.NoSender);
        Assert.True(fastPath.HasCapacity(peer.Address));
        recorder.Tell(new Frame(new byte[600_000]), ActorRefs.NoSender);
        Assert.False(fastPath.HasCapacity(peer.Address));
        foreach (var (message, _) in akka.Messages)
            node.SelectActor(peer, "recorder").Tell(message);
        await Polling.UntilAsync(() => peer.Received.Count == 2, "both frames");
        Assert.True(fastPath.HasCapacity(peer.Address));
    }

    [Fact]
    public void AkkaBacklog_counts_only_the_bytes_of_frames_that_are_not_yet_serialized()
    {
        var backlog = new AkkaBacklog();
        Frame[] frames = [new(new byte[100]), new(new byte[20]), new(new byte[3])];
        foreach (var frame in frames)
            backlog.Send(ActorRefs.Nobody, frame, null);

        frames[0].Serialize();

        Assert.Equal(23, backlog.Bytes);
    }

    [Fact]
    public void AkkaBacklog_becomes_empty_only_when_its_last_frame_has_been_written()
    {
        var (backlog, first, last) = (new AkkaBacklog(), new Frame("first"u8.ToArray()), new Frame("last"u8.ToArray()));
        backlog.Send(ActorRefs.Nobody, first, null);
        backlog.Send(ActorRefs.Nobody, last, null);
        backlog.OnWritten("an earlier frame with the word last"u8);
        Assert.Equal((false, 9), (backlog.IsEmpty, backlog.Bytes));
        var serializer = new Thread(() => last.Serialize());
        serializer.Start();
        serializer.Join();
        backlog.OnWritten("heartbeat"u8);
        Assert.Equal((false, 0), (backlog.IsEmpty, backlog.Bytes));
        backlog.OnWritten("[last]"u8);
        Assert.True(backlog.IsEmpty);
    }

    [Fact]
    public async Task Nodes_and_clients_interoperate_when_their_fast_path_settings_differ()
    {
        await using var cluster = await InProcessCluster.StartAsync([1, 1, 1], FastPathOff);
        var nodes = Enumerable.Range(0, 3).Select(cluster.GetEndpoint).ToArray();
        var options = new FirecloudClientOptions
        {
            ConnectTimeout = UdpSystem.Timeout,
            OperationTimeout = UdpSystem.Timeout,
            QuorumGrace = UdpSystem.Timeout,
        };
        await using var slow = await FirecloudClient.ConnectAsync(nodes, options with { FastPath = false });
        await using var fast = await FirecloudClient.ConnectAsync(nodes, options);
        await AssertTransfersAsync(slow, fast, "before");

        await cluster.CrashAsync(1);
        cluster.StartNode(1, FastPathOn);
        foreach (var node in cluster.RunningNodes)
            await cluster.UntilAsync(node, Settling.AllVote);
        Assert.Equal(
            [false, true, false],
            cluster.RunningNodes.Select(node => FrameFastPath.For(cluster.System(node)).IsEnabled)
        );

        await cluster.PartitionAsync([0], [1]);
        await cluster.UntilAsync(0, s => s.Members[1].Route == $"via {nodes[2]}");
        await cluster.UntilAsync(1, s => s.Members[0].Route == $"via {nodes[2]}");
        var relayed = (await UdpTransport.GetStatisticsAsync(cluster.System(2)))!.Relayed;
        await AssertTransfersAsync(slow, fast, "slow");
        await AssertTransfersAsync(fast, slow, "fast");
        Assert.True((await UdpTransport.GetStatisticsAsync(cluster.System(2)))!.Relayed > relayed);

        // Heal the partition and crash node 2. Every quorum then consists of node 0, which has the fast path disabled, and node
        // 1, which has it enabled.
        await cluster.PartitionAsync([0], [1], heal: true);
        await cluster.UntilAsync(0, s => s.Members[1].Route == "direct");
        await cluster.UntilAsync(1, s => s.Members[0].Route == "direct");
        await cluster.CrashAsync(2);
        await AssertTransfersAsync(fast, slow, "after");
        Assert.True((await slow.GetAsync("before-1000000"))!.Value.Span.SequenceEqual(CreateValue(1_000_000)));
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void FastPath_client_option_is_passed_to_the_transport_settings(bool fastPath)
    {
        var config = ClientSystem.BuildConfig(new FirecloudClientOptions { FastPath = fastPath });
        Assert.Equal(fastPath, new UdpSettings(config).FastPath);
    }

    private static async Task AssertTransfersAsync(FirecloudClient writer, FirecloudClient reader, string prefix)
    {
        foreach (var size in (int[])[1, 1_000, 100_000, 1_000_000])
        {
            await writer.PutAsync($"{prefix}-{size}", CreateValue(size));
            var entry = (await reader.GetAsync($"{prefix}-{size}"))!;
            Assert.True(entry.Value.Span.SequenceEqual(CreateValue(size)), $"{size} bytes");
        }
    }

    private static byte[] CreateValue(int size)
    {
        var value = new byte[size];
        new Random(size).NextBytes(value);
        return value;
    }

    // Checks that frames go through Akka.Remote in both directions, using two fake actor references that record their messages.
    // The outbound fake stands in for Akka, so it must receive the frame that the node sends. The inbound fake is reachable only
    // through the fast path, so it must receive nothing.
    private static async Task AssertAkkaCarriesFramesAsync(UdpSystem node)
    {
        await using var peer = UdpSystem.Start(hocon: FrameFastPathTests.FrameSerializerHocon);
        var fastPath = FrameFastPath.For(node.System);
        var (inbound, outbound) = (
            new FrameFastPathTests.RecordingActorRef(node.System, "recorder"),
            new FrameFastPathTests.RecordingActorRef(peer.System, "x")
        );
        fastPath.Register(inbound);
        await node.PingBothDirections(peer);

        fastPath.Wrap(outbound).Tell(new Frame((byte[])[1]), ActorRefs.NoSender);
        Assert.Equal([1], Assert.IsType<Frame>(Assert.Single(outbound.Messages).Message).Bytes.ToArray());

        FrameFastPath.For(peer.System).Wrap(inbound).Tell(new Frame((byte[])[2]), ActorRefs.NoSender);
        await Polling.UntilAsync(() => !node.Received.IsEmpty || !inbound.Messages.IsEmpty, "the frame");
        Assert.Empty(inbound.Messages);
        Assert.Equal([2], Assert.IsType<Frame>(Assert.Single(node.Received)).Bytes.ToArray());
    }

    /// <summary>Simulates an Akka.Remote release whose codec differs from the real one.</summary>
    private sealed record ChangedCodec(IAkkaCodec Real) : IAkkaCodec
    {
        public Func<IActorRef?, IActorRef?> Sender { get; init; } = sender => sender;
        public Func<object, object> Message { get; init; } = message => message;
        public Func<byte[], byte[]> Encoded { get; init; } = bytes => bytes;
        public Func<byte[], byte[]> Control { get; init; } = bytes => bytes;
        public Func<DecodedMessage, DecodedMessage> Decoded { get; init; } = decoded => decoded;

        public byte[] Encode(IActorRef recipient, IActorRef? sender, object message) =>
            Encoded(Real.Encode(recipient, Sender(sender), Message(message)));

        public IReadOnlyList<byte[]> EncodeControlMessages() => [.. Real.EncodeControlMessages().Select(Control)];

        public DecodedMessage Decode(ReadOnlySpan<byte> bytes) => Decoded(Real.Decode(bytes));
    }
}
