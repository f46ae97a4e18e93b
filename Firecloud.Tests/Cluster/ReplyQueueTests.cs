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
        var replies = new ReplyQueue(a => !congested.Contains(a), (to, batch) => sent.Add((to, batch.From)));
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

    private static ReplyBatch Batch(int from) => new(from, []);

    private sealed class StubActorRef(string host) : ActorRefBase
    {
        public override ActorPath Path { get; } = new RootActorPath(new Address("akka", "s", host, 1)) / "gateway";

        protected override void TellInternal(object message, IActorRef? sender) { }
    }
}
