using Akka.Actor;
using Firecloud.Actors.Coordinator;
using Firecloud.Protocol;
using Xunit;

namespace Firecloud.Tests.Cluster;

public class WaitingRepliesTests
{
    [Fact]
    public void Replies_wait_for_their_own_gateway_only_and_go_in_their_order()
    {
        var full = new HashSet<Address>();
        var sent = new List<(IActorRef To, int From)>();
        var replies = new WaitingReplies(a => !full.Contains(a), (to, batch) => sent.Add((to, batch.From)));
        var (slow, quick) = (new Nowhere("slow"), new Nowhere("quick"));

        replies.Send(slow, Batch(1));
        full.Add(slow.Path.Address);
        replies.Send(slow, Batch(2));
        replies.Send(quick, Batch(3));
        replies.SendWaiting();
        Assert.Equal([(slow, 1), (quick, 3)], sent);
        Assert.False(replies.IsEmpty);

        full.Clear();
        // This batch must be queued behind batch 2, although the gateway has capacity again.
        replies.Send(slow, Batch(4));
        replies.SendWaiting();
        Assert.Equal([(slow, 1), (quick, 3), (slow, 2), (slow, 4)], sent);
        Assert.True(replies.IsEmpty);
    }

    private static ReplyBatch Batch(int from) => new(from, []);

    private sealed class Nowhere(string host) : ActorRefBase
    {
        public override ActorPath Path { get; } = new RootActorPath(new Address("akka", "s", host, 1)) / "gateway";

        protected override void TellInternal(object message, IActorRef? sender) { }
    }
}
