using Akka.Actor;
using Firecloud.Actors.Coordinator;
using Firecloud.Transport;
using Xunit;

namespace Firecloud.Tests.Node;

public class ClientTurnsTests
{
    private const int Length = 100;

    private readonly ClientTurns _turns = new(mostAtOnce: 3 * Length, mostWaiting: 40 * Length);

    [Fact]
    public void A_client_has_a_little_looked_at_before_all_else_is()
    {
        var client = new Client("a", 1);
        Assert.Equal([true, true, true, false, false], Enumerable.Range(0, 5).Select(i => Come(client, i)));
        Assert.Empty(Taken());
        _turns.OnFlush();
        Assert.Equal(["a1:3", "a1:4"], Taken());
        Assert.True(_turns.IsEmpty);
        Assert.True(Come(client, 5));
    }

    [Fact]
    public void Machines_take_turns_and_so_do_the_clients_of_each()
    {
        for (var i = 0; i < 6; i++)
            Come(new Client("a", 1), i); // The first three frames are processed immediately, and the rest are queued.
        for (var i = 0; i < 3; i++)
            Come(new Client("a", 2), i);
        for (var i = 0; i < 3; i++)
            Come(new Client("b", 1), i);
        var order = new List<string>();
        while (!_turns.IsEmpty)
        {
            _turns.OnFlush();
            order.AddRange(Taken());
        }
        Assert.Equal(["a1:3", "b1:0", "a2:0", "b1:1", "a1:4", "b1:2", "a2:1", "a1:5", "a2:2"], order);
    }

    [Fact]
    public void A_machine_that_fills_the_queue_loses_its_own_frames_only()
    {
        for (var i = 0; i < 100; i++)
            Come(new Client("a", i % 7), i);
        Assert.False(Come(new Client("b", 1), 0));
        var order = new List<string>();
        while (!_turns.IsEmpty)
        {
            _turns.OnFlush();
            order.AddRange(Taken());
        }
        Assert.Equal(41, order.Count);
        Assert.Equal("b1:0", order[1]);
    }

    [Fact]
    public void A_frame_of_any_length_is_looked_at()
    {
        Come(new Client("a", 1), 0, 1000 * Length);
        Assert.False(Come(new Client("a", 1), 1, 1000 * Length));
        _turns.OnFlush();
        Assert.Empty(Taken()); // The second frame was dropped because it exceeds the capacity of the queue.
        Assert.True(Come(new Client("a", 1), 2));
    }

    private bool Come(IActorRef client, int number, int length = Length) =>
        _turns.IsNow(new Frame((byte[])[(byte)number, .. new byte[length - 1]]), client);

    private IEnumerable<string> Taken()
    {
        while (_turns.TryNext(out var frame, out var sender))
            yield return $"{sender.Path.Address.Host}{sender.Path.Address.Port}:{frame.Bytes.Span[0]}";
    }

    private sealed class Client(string host, int port) : MinimalActorRef
    {
        public override ActorPath Path { get; } =
            new RootActorPath(new Address("akka.udp", "client", host, port)) / "user" / "client";

        public override IActorRefProvider Provider => throw new NotSupportedException();
    }
}
