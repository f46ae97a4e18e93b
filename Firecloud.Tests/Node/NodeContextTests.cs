using Akka.Configuration;
using Akka.Event;
using Firecloud.Actors.Settings;
using Firecloud.Actors.Shared;
using Xunit;

namespace Firecloud.Tests.Node;

public sealed class NodeContextTests
{
    // Regression test. A node that restarted during a membership change crashed if its master actor ran before the supervisor had
    // set the references to its peers.
    [Fact]
    public void Peers_are_complete_for_an_actor_that_runs_before_the_supervisor_has_set_them()
    {
        var config = ConfigurationFactory.ParseString(
            "firecloud.node = 0\nfirecloud.members = [\"a:1\", \"b:1\"]\nfirecloud.votes = [1, 1]"
        );
        var node = new NodeContext(NodeSettings.From(config), record: null, boot: 1, NoLogger.Instance, TimeProvider.System);
        var nextEpoch = node.WithConfiguration(node.Record);
        var peersSeen = -1;
        var actor = new Thread(() => peersSeen = node.Peers.Count);
        actor.Start();
        while ((actor.ThreadState & (ThreadState.WaitSleepJoin | ThreadState.Stopped)) == 0)
            Thread.Yield();

        node.SetPeerResolver(configuration => [.. configuration.Members.Select(_ => Peer.Vacant)]);

        actor.Join();
        Assert.Equal((2, 2), (peersSeen, nextEpoch.Peers.Count));
    }
}
