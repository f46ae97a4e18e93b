using Firecloud.Client.Bulk;
using Firecloud.Host.Backup;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Wire;
using Firecloud.Tests.Client;
using Xunit;

namespace Firecloud.Tests.Backup;

public sealed class RestorePacingTests
{
    [Fact]
    public async Task Restore_of_a_missing_key_reaches_the_node_as_bulk_work()
    {
        await using var node = new ScriptedNode();
        var loader = new RecordLoader(node.Client, new ProgressStep("restore", null), default) { OnKept = _ => { } };
        BackupRecord[] records = [new([1], [2], default, 0)];
        var restore = loader.WriteAsync(records.ToAsyncEnumerable());
        var sent = await node.RespondAsync(ScriptedNode.Applied());
        await restore;

        var frame = Codec.AnyCluster.Encode(
            new RequestBatch(1, 1, [new Request(default, new Key("key"), sent, 1, default, default, default)])
        );
        var received = Assert.Single(((RequestBatch)Codec.AnyCluster.Decode(frame)).Requests).Operation;
        Assert.True(received is { IsBulk: true, Update: { If: UpdateCondition.Absent, ReturnsNew: false } }, $"{received}");
    }
}
