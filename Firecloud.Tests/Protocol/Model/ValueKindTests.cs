using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Wire;
using Firecloud.TestSupport.Data;
using Xunit;
using Record = Firecloud.Protocol.Model.Record;

namespace Firecloud.Tests.Protocol.Model;

/// <summary>Tests that a hash and a string are distinguished even if they have the same bytes.</summary>
public class ValueKindTests
{
    private static readonly byte[] Bytes = HashValue.Encode([([1], [2])]);
    private static readonly Operation PutHash = Operation.Put(Bytes) with { ValueKind = ValueKind.Hash };
    private static readonly Record Hash = Write(PutHash);
    private static readonly Record Text = Write(Operation.Put(Bytes));

    [Theory]
    [InlineData(UpdateCondition.ValueEquals, true)]
    [InlineData(UpdateCondition.ValueDiffers, false)]
    [InlineData(UpdateCondition.DigestEquals, true)]
    [InlineData(UpdateCondition.DigestDiffers, false)]
    internal void Condition_distinguishes_a_hash_from_a_string_with_the_same_bytes(UpdateCondition condition, bool matchesString)
    {
        var delete = Operation.FromUpdate(new Update { If = condition, Change = UpdateChange.Delete }) with
        {
            Expected = condition >= UpdateCondition.DigestEquals ? Update.ComputeDigest(Bytes) : Bytes,
        };
        Assert.Equal((matchesString, !matchesString), (delete.Decide(Text).Writes, delete.Decide(Hash).Writes));
    }

    [Fact]
    public void CompareAndSet_does_not_match_a_hash()
    {
        var release = LockOperations.Release(Bytes);
        Assert.Equal((true, false), (release.Decide(Text).Writes, release.Decide(Hash).Writes));
    }

    [Fact]
    public void Record_digest_covers_the_type() => Assert.NotEqual(Text.ComputeDigest(Make.Key), Hash.ComputeDigest(Make.Key));

    [Fact]
    public void Record_keeps_its_type_when_the_value_is_not_replaced()
    {
        var next = Make.Version(1, 2);
        var keep = Operation.FromUpdate(new Update { Change = UpdateChange.Keep });
        Assert.False(Hash.IsBlindPut(out _));
        Assert.Equal(ValueKind.Hash, Hash.WithVersion(next).ValueKind);
        Assert.Equal(ValueKind.Hash, Hash.Apply(next, default, keep.Decide(Hash)).ValueKind);
        Assert.Equal(ValueKind.Hash, Hash.Apply(next, default, Decision.NoChange(Outcome.NotMatched)).ValueKind);
        var replaced = Hash.Apply(next, default, Operation.Put(Bytes, returnsOld: true).Decide(Hash)).WithVersion(next);
        Assert.Equal((ValueKind.String, ValueKind.Hash), (replaced.ValueKind, replaced.PreviousKind));
    }

    [Fact]
    public void Request_is_rejected_individually_when_its_value_does_not_match_its_type()
    {
        Operation[] invalid =
        [
            PutHash with
            {
                Value = [],
            },
            PutHash with
            {
                Value = [255, 255, 255, 255],
            },
            PutHash with
            {
                Value = [.. Bytes, .. Bytes],
            },
            PutHash with
            {
                ValueKind = ValueKind.List,
            },
            Operation.Delete() with
            {
                ValueKind = ValueKind.Hash,
            },
            Operation.FromUpdate(new Update { Change = UpdateChange.Append }, Bytes) with
            {
                ValueKind = ValueKind.Hash,
            },
        ];
        var codec = new Codec(memberCount: 4, shardCount: 1);
        var batch = new RequestBatch(1, 1, [.. invalid.Append(PutHash).Select(o => Make.Request(1, o))]);
        var requests = ((RequestBatch)codec.Decode(codec.Encode(batch))).Requests;
        Assert.All(invalid, operation => Assert.NotNull(operation.ValidationError));
        Assert.All(requests.SkipLast(1), request => Assert.NotNull(request.ValidationError));
        Assert.Null(requests[^1].ValidationError);
    }

    [Theory, InlineData(6, "C1"), InlineData(7, "E100"), InlineData(8, "E101"), InlineData(255, "E1F8")]
    public void Flags_byte_can_carry_every_type_number(byte number, string hex)
    {
        var writer = new ByteWriter(0, 0);
        ValueKindBits.WriteWithFlags(writer, (ValueKind)number, flags: 1);
        Assert.Equal(hex, Convert.ToHexString(writer.ToArray()));
    }

    private static Record Write(Operation put) => Record.ForBlindWrite(Make.Version(1, 1), default, put.Decide(Record.None));
}
