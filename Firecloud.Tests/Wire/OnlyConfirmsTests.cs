using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Wire;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Wire;

public sealed class OnlyConfirmsTests
{
    [Theory]
    [InlineData(1u)]
    [InlineData(300u)]
    public void HasOnlyConfirms_is_true_only_for_an_intact_frame_that_contains_only_Confirm_requests(uint epoch)
    {
        var confirm = new ReplicaItem(ReplicaOperation.Confirm, 1, 0, new Ballot(epoch, 500, 2, 7), default, null);
        var prepare = confirm with { Operation = ReplicaOperation.Prepare, Key = Make.Key };
        Assert.True(Codec.HasOnlyConfirms(Frame(confirm, confirm)));
        Assert.False(Codec.HasOnlyConfirms(Frame(confirm, prepare)));
        Assert.False(Codec.HasOnlyConfirms(Frame(prepare, confirm)));
        Assert.False(Codec.HasOnlyConfirms(Frame(confirm).AsSpan(..^1)));
        Assert.False(Codec.HasOnlyConfirms(new Codec(4, 1).Encode(new StatusRequest())));

        byte[] Frame(params ReplicaItem[] items) => new Codec(4, 1, epoch).Encode(new ReplicaRequest(2, epoch, 7, items));
    }
}
