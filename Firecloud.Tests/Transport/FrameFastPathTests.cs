// Tests the frame fast path, which bypasses the mailboxes of Akka.Remote, and its interoperation with the regular Akka.Remote
// path.
using System.Collections.Concurrent;
using Akka.Actor;
using Firecloud.TestSupport.Clusters;
using Firecloud.Transport;
using Firecloud.Transport.Management;
using Firecloud.Transport.Remoting;
using Xunit;

namespace Firecloud.Tests.Transport;

public sealed class FrameFastPathTests
{
    internal const string FrameSerializerHocon = """
        akka.actor {
          serializers.firecloud = "Firecloud.Transport.FrameSerializer, Firecloud.Transport"
          serialization-bindings {
            "Firecloud.Transport.Remoting.Frame, Firecloud.Transport" = firecloud
          }
        }
        """;

    [Fact]
    public async Task Fast_path_delivers_an_Akka_encoded_frame_to_the_registered_actor()
    {
        await using var a = UdpSystem.Start(hocon: FrameSerializerHocon);
        await using var b = UdpSystem.Start(hocon: FrameSerializerHocon);
        var target = new RecordingActorRef(b.System, "door");
        FrameFastPath.For(b.System).Register(target);
        await a.PingBothDirections(b);
        var remote = ((ExtendedActorSystem)a.System).Provider.ResolveActorRef($"{b.Address}/user/door");
        remote.Tell(new Frame((byte[])[1, 2, 3]), GetRecorder(a));
        await Polling.UntilAsync(() => !target.Messages.IsEmpty, "the frame");
        var (message, sender) = target.Messages.Single();
        Assert.Equal([1, 2, 3], ((Frame)message).Bytes.ToArray());
        sender.Tell(new Frame((byte[])[4]), ActorRefs.NoSender);
        await Polling.UntilAsync(() => !a.Received.IsEmpty, "the response");
        Assert.Equal([4], Assert.IsType<Frame>(a.Received.Single()).Bytes.ToArray());

        // After the fake actor is unregistered from the fast path, frames for it go through Akka.Remote. Akka cannot resolve the
        // fake actor, so the next frame is not delivered.
        FrameFastPath.For(b.System).Unregister(target);
        await a.PingBothDirections(b);
        remote.Tell(new Frame((byte[])[5]), ActorRefs.NoSender);
        await a.PingBothDirections(b);
        Assert.Single(target.Messages);
    }

    [Fact]
    public async Task Fast_path_sends_frames_that_Akka_can_decode_once_an_association_exists()
    {
        await using var a = UdpSystem.Start(hocon: FrameSerializerHocon);
        await using var b = UdpSystem.Start(hocon: FrameSerializerHocon);
        await a.PingBothDirections(b);
        var akka = new RecordingActorRef(b.System, "recorder");
        var recorder = new FrameRef(FrameFastPath.For(a.System), akka);
        for (var i = 0; i < 100; i++)
            recorder.Tell(new Frame((byte[])[(byte)i]), i % 2 == 0 ? GetRecorder(a) : ActorRefs.NoSender);
        recorder.Tell("no frame", ActorRefs.NoSender);
        await Polling.UntilAsync(() => b.Received.Count == 100, "the frames");
        Assert.Equal(Enumerable.Range(0, 100), b.Received.Select(m => (int)((Frame)m).Bytes.Span[0]));
        Assert.Equal(["no frame"], akka.Messages.Select(t => t.Message));
    }

    [Fact]
    public async Task Fast_path_does_not_overtake_frames_that_are_still_queued_in_Akka()
    {
        await using var a = UdpSystem.Start(hocon: FrameSerializerHocon);
        await using var b = UdpSystem.Start(hocon: FrameSerializerHocon);
        var akka = new RecordingActorRef(b.System, "recorder");
        var recorder = new FrameRef(FrameFastPath.For(a.System), akka);
        recorder.Tell(new Frame((byte[])[1]), ActorRefs.NoSender);
        await a.PingBothDirections(b);
        recorder.Tell(new Frame((byte[])[2]), ActorRefs.NoSender);
        Assert.Equal(2, akka.Messages.Count);
        // While frames are queued in Akka, a frame for a different actor must also go through Akka. Otherwise it could use up the
        // send capacity that the queued frames are waiting for.
        var other = new RecordingActorRef(b.System, "other");
        new FrameRef(FrameFastPath.For(a.System), other).Tell(new Frame((byte[])[9]), ActorRefs.NoSender);
        Assert.Single(other.Messages);
        a.SelectActor(b, "other").Tell(other.Messages.Single().Message);
        foreach (var (message, _) in akka.Messages)
            a.SelectActor(b, "recorder").Tell(message);
        await Polling.UntilAsync(() => b.Received.Count == 2, "the frames that were queued in Akka");
        recorder.Tell(new Frame((byte[])[3]), ActorRefs.NoSender);
        await Polling.UntilAsync(() => b.Received.Count == 3, "the frame");
        Assert.Equal(2, akka.Messages.Count);
        Assert.Equal([1, 2, 3], b.Received.Select(m => ((Frame)m).Bytes.Span[0]));
    }

    [Theory, InlineData(true), InlineData(false)]
    public async Task Large_frame_is_overtaken_only_if_its_sender_allows_it(bool mayBeOvertaken)
    {
        const int LargeBytes = 3 << 20;
        await using var a = UdpSystem.Start(hocon: FrameSerializerHocon);
        await using var b = UdpSystem.Start(hocon: FrameSerializerHocon);
        await a.PingBothDirections(b);
        var recorder = new FrameRef(FrameFastPath.For(a.System), new RecordingActorRef(b.System, "recorder"));
        await a.SetFault(b, LinkFault.Partition);
        Assert.False(recorder.IsSendingLargeFrame);

        recorder.Tell(new Frame(new byte[LargeBytes]) { MayBeOvertaken = mayBeOvertaken }, ActorRefs.NoSender);
        recorder.Tell(new Frame(new byte[1]), ActorRefs.NoSender);
        Assert.Equal(mayBeOvertaken, recorder.IsSendingLargeFrame);
        await a.SetFault(b, null);

        await Polling.UntilAsync(() => b.Received.Count == 2, "the frames");
        int[] expected = mayBeOvertaken ? [1, LargeBytes] : [LargeBytes, 1];
        Assert.Equal(expected, b.Received.Select(m => ((Frame)m).Bytes.Length));
    }

    [Fact]
    public async Task Fast_path_resumes_delivery_after_the_peer_restarts()
    {
        await using var a = UdpSystem.Start(hocon: FrameSerializerHocon);
        var before = UdpSystem.Start(hocon: FrameSerializerHocon);
        await a.PingBothDirections(before);
        var port = before.Address.Port!.Value;
        var recorder = FrameFastPath
            .For(a.System)
            .Wrap(((ExtendedActorSystem)a.System).Provider.ResolveActorRef($"{before.Address}/user/recorder"));
        await before.Crash();
        // This frame is either lost or delivered to the restarted peer.
        recorder.Tell(new Frame((byte[])[1]), ActorRefs.NoSender);
        await using var after = UdpSystem.Start(port, FrameSerializerHocon);
        await a.PingBothDirections(after);
        recorder.Tell(new Frame((byte[])[2]), ActorRefs.NoSender);
        await Polling.UntilAsync(() => after.Received.Any(m => ((Frame)m).Bytes.Span[0] == 2), "the frame");
    }

    [Theory]
    [InlineData(0, 0)]
    [InlineData(1, 40)]
    [InlineData(127, 127)]
    [InlineData(128, 128)]
    [InlineData(300_000, 200)]
    public void FrameEnvelope_round_trips_and_rejects_truncated_or_extended_input(int frameBytes, int senderBytes)
    {
        var (to, from, frame) = (new byte[60], new byte[senderBytes], new byte[frameBytes]);
        to.AsSpan().Fill(1);
        from.AsSpan().Fill(2);
        frame.AsSpan().Fill(3);
        var message = FrameEnvelope.Write(to, from, frame).ToArray();
        Assert.True(FrameEnvelope.TryRead(message, out var read));
        Assert.True(read.To.SequenceEqual(to) && read.From.SequenceEqual(from) && read.Frame.SequenceEqual(frame));
        Assert.False(FrameEnvelope.TryRead([.. message, 0], out _));
        for (var length = 0; length < Math.Min(message.Length, 500); length++)
            Assert.False(FrameEnvelope.TryRead(message.AsSpan(0, length), out _));
    }

    // Akka reads actor messages from only one association, so the fast path must send on that one. The fast path identifies it by
    // the actor messages that Akka writes to it. Acknowledgements must be ignored, because Akka can write them to any
    // association.
    [Fact]
    public void FrameEnvelope_distinguishes_actor_messages_from_acknowledgements_and_control_messages()
    {
        var message = FrameEnvelope.Write("akka.udp://s@h:1/user/x"u8, [], new byte[20]).ToArray();
        Assert.True(FrameEnvelope.IsForActor(message));
        byte[] acknowledgement = [1 << 3 | 2, 9, 1 << 3 | 1, 0, 0, 0, 0, 0, 0, 0, 0];
        Assert.False(FrameEnvelope.IsForActor([1 << 3 | 2, 11, .. acknowledgement]));
        Assert.True(FrameEnvelope.IsForActor([1 << 3 | 2, (byte)(message.Length - 2 + 11), .. acknowledgement, .. message[2..]]));
        // An Akka control message is not an actor message.
        Assert.False(FrameEnvelope.IsForActor([2 << 3 | 2, 2, 1 << 3, 1]));
        Assert.False(FrameEnvelope.IsForActor([]));
    }

    // A message with a modified byte may still parse as a frame, but the parser must never read past the end of the message.
    [Fact]
    public void FrameEnvelope_parses_or_rejects_every_single_byte_mutation_without_throwing()
    {
        var message = FrameEnvelope.Write("akka.udp://s@h:1/user/x"u8, "akka.udp://s@h:2/user/y"u8, new byte[20]).ToArray();
        var read = 0;
        for (var offset = 0; offset < message.Length; offset++)
        {
            for (var value = 0; value < 256; value++)
            {
                var changed = (byte[])message.Clone();
                changed[offset] = (byte)value;
                if (FrameEnvelope.TryRead(changed, out var envelope))
                    read += envelope.Frame.Length == 20 ? 1 : 0;
            }
        }
        // Parsing still succeeds when the modified byte is inside an actor path or the frame, because those bytes may have any
        // value.
        Assert.InRange(read, 256 * 60, 256 * 75);
    }

    [Theory]
    [InlineData(FrameSerializer.SerializerId, false)]
    [InlineData(FrameSerializer.SerializerId, true)]
    [InlineData(1, false)]
    public void MessageGuard_makes_the_same_decision_for_a_message_before_and_after_decoding(int serializer, bool allowsForeign)
    {
        var permissions = new MessagePermissions(["/user/x"], [serializer], []) { AllowsForeignSenders = allowsForeign };
        var guard = new MessageGuard(permissions, new Address("akka.udp", "s", "h", 2));
        var withSender = FrameEnvelope.Write("akka.udp://s@h:1/user/x"u8, "akka.udp://s@h:2/user/y"u8, [1]).ToArray();
        var withoutSender = FrameEnvelope.Write("akka.udp://s@h:1/user/x"u8, [], [1]).ToArray();
        // Insert a sender field with an empty path before the 9-byte sequence number, and adjust the two enclosing lengths.
        byte[] withEmptySender = [.. withoutSender[..^9], 4 << 3 | 2, 2, 1 << 3 | 2, 0, .. withoutSender[^9..]];
        withEmptySender[1] += 4;
        withEmptySender[3] += 4;
        foreach (var message in (byte[][])[withSender, withoutSender, withEmptySender])
        {
            Assert.True(FrameEnvelope.TryRead(message, out _));
            for (var offset = 0; offset < message.Length; offset++)
            {
                var changed = (byte[])message.Clone();
                for (var value = 0; value < 256; value++)
                {
                    changed[offset] = (byte)value;
                    if (FrameEnvelope.TryRead(changed, out var envelope))
                        Assert.Equal(guard.Check(changed), guard.Check(envelope));
                }
            }
        }
    }

    internal static IActorRef GetRecorder(UdpSystem system) =>
        ((ExtendedActorSystem)system.System).Provider.ResolveActorRef($"{system.Address}/user/recorder");

    /// <summary>
    /// A fake actor reference that records its messages. Akka cannot resolve its path to this object, so a remote message arrives
    /// here only through the fast path.
    /// </summary>
    internal sealed class RecordingActorRef(ActorSystem system, string name) : ActorRefBase
    {
        public ConcurrentQueue<(object Message, IActorRef Sender)> Messages { get; } = new();

        public override ActorPath Path { get; } =
            new RootActorPath(((ExtendedActorSystem)system).Provider.DefaultAddress) / "user" / name;

        protected override void TellInternal(object message, IActorRef sender) => Messages.Enqueue((message, sender));
    }
}
