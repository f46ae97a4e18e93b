using Akka.Actor;
using Firecloud.Actors.Coordinator;
using Firecloud.Protocol.Messages;
using Xunit;

namespace Firecloud.Tests.Cluster;

public class ReplyQueueTests
{
    [Fact]
    public void ReplyQueue_delays_replies_to_a_congested_gateway_without_blocking_other_gateways()
    {
        var congested = new HashSet<Address>();
        var sent = new List<(IActorRef To, int From)>();
        var replies = new ReplyQueue(to => !congested.Contains(to.Path.Address), (to, batch) => sent.Add((to, batch.From)));
        var (slow, quick) = (new StubActorRef("slow"), new StubActorRef("quick"));

        replies.Send(slow, Batch(1));
        congested.Add(slow.Path.Address);
        replies.Send(slow, Batch(2));
        replies.Send(quick, Batch(3));
        replies.SendQueued();
        Assert.Equal([(slow, 1), (quick, 3)], sent);
        Assert.False(replies.IsEmpty);

        congested.Clear();
        // The gateway is no longer congested, but batch 2 is still queued. Batch 4 must not overtake batch 2.
        replies.Send(slow, Batch(4));
        replies.SendQueued();
        Assert.Equal([(slow, 1), (quick, 3), (slow, 2), (slow, 4)], sent);
        Assert.True(replies.IsEmpty);
    }

    [Fact]
    public void ReplyQueue_drops_the_oldest_replies_of_the_client_that_holds_the_most_memory()
    {
        const int ValueBytes = 100_000;
        var hasCapacity = false;
        var sent = new List<(string To, int From)>();
        var replies = new ReplyQueue(_ => hasCapacity, (to, batch) => sent.Add((to.Path.Address.Host!, batch.From)))
        {
            IsMember = address => address.Host == "member",
            MaxClientBytes = 9 * ValueBytes / 2,
        };
        var shared = new byte[ValueBytes];
        for (var i = 0; i < 10; i++)
        {
            Send("greedy", i, new byte[ValueBytes]);
            Send("member", i, new byte[ValueBytes]);
            Send("modest", i, shared);
        }

        hasCapacity = true;
        replies.SendQueued();

        Assert.Equal([7, 8, 9], sent.Where(reply => reply.To == "greedy").Select(reply => reply.From));
        Assert.Equal(23, sent.Count);

        void Send(string to, int number, byte[] value)
        {
            var reply = new Reply
            {
                Id = default,
                Attempt = 1,
                Status = ReplyStatus.Done,
                Value = value,
            };
            replies.Send(new StubActorRef(to), new ReplyBatch(number, [reply]));
        }
    }

    private static ReplyBatch Batch(int from) => new(from, []);

    private sealed class StubActorRef(string host) : ActorRefBase
    {
        public override ActorPath Path { get; } = new RootActorPath(new Address("akka", "s", host, 1)) / "gateway";

        protected override void TellInternal(object message, IActorRef? sender) { }
    }
}
