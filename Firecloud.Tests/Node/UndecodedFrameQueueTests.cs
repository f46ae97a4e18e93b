using System.Runtime.CompilerServices;
using Akka.Actor;
using Firecloud.Actors.Access;
using Firecloud.Actors.Coordinator;
using Firecloud.Actors.Settings;
using Firecloud.Protocol.Fairness;
using Firecloud.Transport.Remoting;
using Xunit;

namespace Firecloud.Tests.Node;

public class UndecodedFrameQueueTests
{
    private const int FrameBytes = 1000;

    private readonly UndecodedFrameQueue _queue = new(maxBytesPerFlush: 3 * FrameBytes);

    [Fact]
    public void Queue_defers_frames_that_exceed_the_byte_limit_until_the_next_flush()
    {
        var client = new Client("a", 1);
        Assert.Equal([true, true, true, false, false], Enumerable.Range(0, 5).Select(i => Offer(client, i)));
        Assert.Empty(Drain());
        _queue.OnFlush();
        Assert.Equal(["a1:3", "a1:4"], Drain());
        Assert.True(_queue.IsEmpty);
        Assert.True(Offer(client, 5));
    }

    [Fact]
    public void Queue_dequeues_round_robin_by_principal_and_then_by_client()
    {
        for (var i = 0; i < 6; i++)
            Offer(new Client("a", 1), i); // The first three frames are processed immediately, and the rest are queued.
        for (var i = 0; i < 3; i++)
            Offer(new Client("a", 2), i);
        for (var i = 0; i < 3; i++)
            Offer(new Client("b", 1), i);
        var order = new List<string>();
        while (!_queue.IsEmpty)
        {
            _queue.OnFlush();
            order.AddRange(Drain());
        }
        Assert.Equal(["a1:3", "b1:0", "a2:0", "b1:1", "a1:4", "b1:2", "a2:1", "a1:5", "a2:2"], order);
    }

    [Fact]
    public void Queued_frame_remains_in_its_backlog_until_it_is_decoded()
    {
        var client = new Client("a", 1);
        for (var i = 0; i < 3; i++)
            Offer(client, i);
        var backlog = new StrongBox<long>();
        var frame = new Frame(new byte[FrameBytes]);
        frame.AddToBacklog(backlog, FrameBytes);
        Assert.False(_queue.AdmitOrEnqueue(frame, client, client.Caller));
        frame.Release();
        Assert.Equal(FrameBytes, backlog.Value);
        _queue.OnFlush();
        Assert.True(_queue.TryDequeue(out var next));
        next.Frame.Release();
        Assert.Equal(0, backlog.Value);
    }

    private bool Offer(Client client, int number) =>
        _queue.AdmitOrEnqueue(new Frame((byte[])[(byte)number, .. new byte[FrameBytes - 1]]), client, client.Caller);

    private IEnumerable<string> Drain()
    {
        while (_queue.TryDequeue(out var next))
            yield return $"{next.Caller.Requester.Principal}{next.Sender.Path.Address.Port}:{next.Frame.Bytes.Span[0]}";
    }

    private sealed class Client(string principal, int port) : MinimalActorRef
    {
        public Caller Caller => new(AccessPolicy.Member, new Requester(Path.Address, principal, IsTrusted: false));

        // Each client claims a different host name, which must not affect its share of the queue.
        public override ActorPath Path { get; } =
            new RootActorPath(new Address("akka.udp", "client", $"{principal}-{port}", port)) / "user" / "client";

        public override IActorRefProvider Provider => throw new NotSupportedException();
    }
}
