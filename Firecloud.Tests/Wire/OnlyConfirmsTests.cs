using Firecloud.Protocol;
using Firecloud.Protocol.Wire;
using Xunit;

namespace Firecloud.Tests.Wire;

public sealed class OnlyConfirmsTests
{
    [Theory]
    [InlineData(1u)]
    [InlineData(300u)]
    public void A_frame_with_anything_but_Confirms_may_need_the_disk(uint epoch)
    {
        var confirm = new ReplicaItem(ReplicaAsk.Confirm, 1, 0, new Ballot(epoch, 500, 2, 7), default, null);
        var lookup = confirm with { Ask = ReplicaAsk.Lookup, Key = Make.Key };
        Assert.True(Codec.HasOnlyConfirms(Frame(confirm, confirm)));
        Assert.False(Codec.HasOnlyConfirms(Frame(confirm, lookup)));
        Assert.False(Codec.HasOnlyConfirms(Frame(lookup, confirm)));
        Assert.False(Codec.HasOnlyConfirms(Frame(confirm).AsSpan(..^1)));
        Assert.False(Codec.HasOnlyConfirms(new Codec(4, 1).Encode(new StatusRequest())));

        byte[] Frame(params ReplicaItem[] items) => new Codec(4, 1, epoch).Encode(new ReplicaRequest(2, epoch, 7, items));
    }
}
