using Akka.Configuration;
using Akka.Event;
using Firecloud.Actors.Runtime;
using Firecloud.Actors.Settings;
using Xunit;

namespace Firecloud.Tests.Node;

public sealed class NodeContextTests
{
    // Regression test: a node crashed on restart if its master actor read the peer references before the supervisor had set them.
    [Fact]
    public void Peers_property_blocks_until_the_peer_resolver_is_set()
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
