using Firecloud.Protocol.Safety;
using Firecloud.Protocol.Wire;
using Xunit;

namespace Firecloud.Tests.Wire;

public sealed class MessageTableTests
{
    // Rows are found by the exact type of a message, so an instance of a derived type would have no encoding.
    [Fact]
    public void Every_message_kind_has_a_row_with_a_sealed_type() =>
        Assert.All(Enum.GetValues<MessageKind>(), kind => Assert.True(MessageTable.Find(kind)?.Type.IsSealed));

    [Theory]
    [InlineData((byte)MessageKind.ReplicaRequest, false)]
    [InlineData((byte)MessageKind.RegisterIncarnationAck, false)]
    [InlineData((byte)MessageKind.Requests, true)]
    [InlineData((byte)MessageKind.Announcements, true)]
    public void Epoch_filter_passes_a_message_of_another_epoch_only_if_its_kind_is_unscoped(byte kind, bool crossesEpochs)
    {
        var rules = Rules.Protocol.Reconfiguration;
        Assert.True(rules.MayProcess((MessageKind)kind, senderEpoch: 2, localEpoch: 2));
        Assert.Equal(crossesEpochs, rules.MayProcess((MessageKind)kind, senderEpoch: 1, localEpoch: 2));
        Assert.Equal(crossesEpochs, rules.MayProcess((MessageKind)kind, senderEpoch: 3, localEpoch: 2));
    }
}
