// Tests the frame fast path, which bypasses the mailboxes of Akka.Remote, and its interoperation with the regular Akka.Remote
// path.
using System.Collections.Concurrent;
using Akka.Actor;
using Firecloud.Transport;
using Firecloud.Transport.Remoting;
using Xunit;

namespace Firecloud.Tests.Transport;

public sealed class FrameWaysTests
{
    internal const string Frames = """
        akka.actor {
          serializers.firecloud = "Firecloud.Transport.FrameSerializer, Firecloud.Transport"
          serialization-bindings {
            "Firecloud.Transport.Frame, Firecloud.Transport" = firecloud
          }
        }
        """;

    [Fact]
    public async Task A_frame_that_Akka_has_written_reaches_an_opened_actor_without_Akka()
    {
        await using var a = UdpSystem.Start(hocon: Frames);
        await using var b = UdpSystem.Start(hocon: Frames);
        var door = new Ghost(b.System, "door");
        FrameWays.Of(b.System).Open(door);
        await a.TalkWith(b);
        var remote = ((ExtendedActorSystem)a.System).Provider.ResolveActorRef($"{b.Address}/user/door");
        remote.Tell(new Frame((byte[])[1, 2, 3]), RecorderOf(a));
        await UdpSystem.Until(() => !door.Told.IsEmpty, "the frame");
        var (message, sender) = door.Told.Single();
        Assert.Equal([1, 2, 3], ((Frame)message).Bytes.ToArray());
        sender.Tell(new Frame((byte[])[4]), ActorRefs.NoSender);
        await UdpSystem.Until(() => !a.Received.IsEmpty, "the response");
        Assert.Equal([4], Assert.IsType<Frame>(a.Received.Single()).Bytes.ToArray());

        // After the actor is unregistered, its frames go through Akka.Remote, which cannot resolve the fake actor.
        FrameWays.Of(b.System).Close(door);
        await a.TalkWith(b);
        remote.Tell(new Frame((byte[])[5]), ActorRefs.NoSender);
        await a.TalkWith(b);
        Assert.Single(door.Told);
    }

    [Fact]
    public async Task Once_Akka_has_an_association_frames_are_sent_without_it_and_Akka_reads_them()
    {
        await using var a = UdpSystem.Start(hocon: Frames);
        await using var b = UdpSystem.Start(hocon: Frames);
        await a.TalkWith(b);
        var akka = new Ghost(b.System, "recorder");
        var recorder = new FrameRef(FrameWays.Of(a.System), akka);
        for (var i = 0; i < 100; i++)
            recorder.Tell(new Frame((byte[])[(byte)i]), i % 2 == 0 ? RecorderOf(a) : ActorRefs.NoSender);
        recorder.Tell("no frame", ActorRefs.NoSender);
        await UdpSystem.Until(() => b.Received.Count == 100, "the frames");
        Assert.Equal(Enumerable.Range(0, 100), b.Received.Select(m => (int)((Frame)m).Bytes.Span[0]));
        Assert.Equal(["no frame"], akka.Told.Select(t => t.Message));
    }

    [Fact]
    public async Task A_frame_does_not_overtake_one_that_Akka_still_has()
    {
        await using var a = UdpSystem.Start(hocon: Frames);
        await using var b = UdpSystem.Start(hocon: Frames);
        var akka = new Ghost(b.System, "recorder");
        var recorder = new FrameRef(FrameWays.Of(a.System), akka);
        recorder.Tell(new Frame((byte[])[1]), ActorRefs.NoSender);
        await a.TalkWith(b);
        recorder.Tell(new Frame((byte[])[2]), ActorRefs.NoSender);
        Assert.Equal(2, akka.Told.Count);
        // Frames for other actors do not bypass Akka either, because they could use up the send capacity that Akka is waiting
        // for.
        var other = new Ghost(b.System, "other");
        new FrameRef(FrameWays.Of(a.System), other).Tell(new Frame((byte[])[9]), ActorRefs.NoSender);
        Assert.Single(other.Told);
        a.At(b, "other").Tell(other.Told.Single().Message);
        foreach (var (message, _) in akka.Told)
            a.At(b, "recorder").Tell(message);
        await UdpSystem.Until(() => b.Received.Count == 2, "the frames that were queued in Akka");
        recorder.Tell(new Frame((byte[])[3]), ActorRefs.NoSender);
        await UdpSystem.Until(() => b.Received.Count == 3, "the frame");
        Assert.Equal(2, akka.Told.Count);
        Assert.Equal([1, 2, 3], b.Received.Select(m => ((Frame)m).Bytes.Span[0]));
    }

    [Fact]
    public async Task Frames_go_on_when_the_other_side_has_started_anew()
    {
        await using var a = UdpSystem.Start(hocon: Frames);
        var before = UdpSystem.Start(hocon: Frames);
        await a.TalkWith(before);
        var port = before.Address.Port!.Value;
        var recorder = FrameWays
            .Of(a.System)
            .To(((ExtendedActorSystem)a.System).Provider.ResolveActorRef($"{before.Address}/user/recorder"));
        await before.Crash();
        // This frame is either lost or delivered to the restarted peer.
        recorder.Tell(new Frame((byte[])[1]), ActorRefs.NoSender);
        await using var after = UdpSystem.Start(port, Frames);
        await a.TalkWith(after);
        recorder.Tell(new Frame((byte[])[2]), ActorRefs.NoSender);
        await UdpSystem.Until(() => after.Received.Any(m => ((Frame)m).Bytes.Span[0] == 2), "the frame");
    }

    [Theory]
    [InlineData(0, 0)]
    [InlineData(1, 40)]
    [InlineData(127, 127)]
    [InlineData(128, 128)]
    [InlineData(300_000, 200)]
    public void What_is_written_is_read_back(int frameBytes, int senderBytes)
    {
        var (to, from, frame) = (new byte[60], new byte[senderBytes], new byte[frameBytes]);
        to.AsSpan().Fill(1);
        from.AsSpan().Fill(2);
        frame.AsSpan().Fill(3);
        var message = FrameEnvelope.Write(to, from, frame).ToArray();
        Assert.True(FrameEnvelope.TryRead(message, out var read));
        Assert.True(read.To.SequenceEqual(to) && read.From.SequenceEqual(from) && read.Frame.SequenceEqual(frame));
        Assert.False(FrameEnvelope.TryRead([.. message, 0], out _));
        for (var cut = 0; cut < Math.Min(message.Length, 500); cut++)
            Assert.False(FrameEnvelope.TryRead(message.AsSpan(0, cut), out _));
    }

    // Fast-path frames must use the association on which Akka sends actor messages, because Akka reads only that association.
    // Acknowledgements can appear on any association, so they do not identify it.
    [Fact]
    public void Only_a_message_for_an_actor_shows_where_Akka_sends_them()
    {
        var message = FrameEnvelope.Write("akka.udp://s@h:1/user/x"u8, [], new byte[20]).ToArray();
        Assert.True(FrameEnvelope.IsForActor(message));
        byte[] acknowledgement = [1 << 3 | 2, 9, 1 << 3 | 1, 0, 0, 0, 0, 0, 0, 0, 0];
        Assert.False(FrameEnvelope.IsForActor([1 << 3 | 2, 11, .. acknowledgement]));
        Assert.True(FrameEnvelope.IsForActor([1 << 3 | 2, (byte)(message.Length - 2 + 11), .. acknowledgement, .. message[2..]]));
        // The input is a control message of the Akka association.
        Assert.False(FrameEnvelope.IsForActor([2 << 3 | 2, 2, 1 << 3, 1]));
        Assert.False(FrameEnvelope.IsForActor([]));
    }

    // A message with a modified byte may still parse as a frame, but the parser must never read past the end of the message.
    [Fact]
    public void Whatever_comes_is_read_or_left_to_Akka()
    {
        var message = FrameEnvelope.Write("akka.udp://s@h:1/user/x"u8, "akka.udp://s@h:2/user/y"u8, new byte[20]).ToArray();
        var read = 0;
        for (var at = 0; at < message.Length; at++)
        {
            for (var value = 0; value < 256; value++)
            {
                var changed = (byte[])message.Clone();
                changed[at] = (byte)value;
                if (FrameEnvelope.TryRead(changed, out var envelope))
                    read += envelope.Frame.Length == 20 ? 1 : 0;
            }
        }
        // The bytes of the two actor paths and of the frame may have any value.
        Assert.InRange(read, 256 * 60, 256 * 75);
    }

    internal static IActorRef RecorderOf(UdpSystem system) =>
        ((ExtendedActorSystem)system.System).Provider.ResolveActorRef($"{system.Address}/user/recorder");

    /// <summary>
    /// A fake actor reference that records its messages. Akka cannot resolve its path to this object, so a remote message arrives
    /// here only through the fast path.
    /// </summary>
    internal sealed class Ghost(ActorSystem system, string name) : ActorRefBase
    {
        public ConcurrentQueue<(object Message, IActorRef Sender)> Told { get; } = new();

        public override ActorPath Path { get; } =
            new RootActorPath(((ExtendedActorSystem)system).Provider.DefaultAddress) / "user" / name;

        protected override void TellInternal(object message, IActorRef sender) => Told.Enqueue((message, sender));
    }
}
