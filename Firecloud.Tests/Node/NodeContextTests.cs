using Akka.Configuration;
using Akka.Event;
using Firecloud.Actors.Runtime;
using Firecloud.Actors.Settings;
using Xunit;

namespace Firecloud.Tests.Node;

public sealed class NodeContextTests
{
    [Fact]
    public void Peer_lookup_does_not_block_before_the_local_actors_exist()
    {
        var config = ConfigurationFactory.ParseString(
            "firecloud.node = 0\nfirecloud.members = [\"a:1\", \"b:1\"]\nfirecloud.votes = [1, 1]"
        );
        var node = new NodeContext(NodeSettings.From(config), record: null, boot: 1, NoLogger.Instance, TimeProvider.System);
        var nextEpoch = node.WithConfiguration(node.Record);
        Assert.Same(Peer.Vacant, node.Peers[0]);

        var local = Peer.Vacant with { IsCongested = () => true };
        node.Shared.LocalPeer = local;

        Assert.Same(local, node.Peers[0]);
        Assert.Same(local, nextEpoch.Peers[0]);
    }
}
