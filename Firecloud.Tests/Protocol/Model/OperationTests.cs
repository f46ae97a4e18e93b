// Tests the effect of each operation on a record. Together, the tests form the sequential specification of a single key.
using Firecloud.Common.Primitives;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Data;
using Xunit;
using Record = Firecloud.Protocol.Model.Record;

namespace Firecloud.Tests.Protocol.Model;

public class OperationTests
{
    private static readonly Record Absent = Record.None;
    private static readonly Record Tombstone = Make.BlindWriteRecord(Make.Version(1, 2), null);
    private static readonly Record RecordA = Make.BlindWriteRecord(Make.Version(1, 1), "a");

    [Fact]
    public void Put_writes_regardless_of_the_current_record()
    {
        foreach (var record in new[] { Absent, Tombstone, RecordA })
        {
            AssertWrites(Make.Put("b").Decide(record), "b");
            Assert.True(Operation.Put(Make.Bytes("b"), true).Decide(record) is { Writes: true, KeepsPrevious: true });
        }
        Assert.Equal(99, (Make.Put("b") with { ExpiresAt = 99 }).Decide(RecordA).ExpiresAt);
        Assert.True(Make.Put("b").IsBlind);
        Assert.False(Operation.Put([], returnsOld: true).IsBlind);
    }

    [Fact]
    public void Delete_of_an_absent_key_writes_a_tombstone_unless_the_previous_value_is_requested()
    {
        foreach (var record in new[] { Absent, Tombstone, RecordA })
            AssertWrites(Operation.Delete().Decide(record), null);
        AssertWrites(Operation.Delete(returnsOld: true).Decide(RecordA), null);
        AssertFails(Outcome.NotMatched, Operation.Delete(returnsOld: true).Decide(Absent));
        AssertFails(Outcome.NotMatched, Operation.Delete(returnsOld: true).Decide(Tombstone));
        Assert.True(Operation.Delete().IsBlind && Operation.Delete().DeletesKey);
        Assert.False(Operation.Delete(returnsOld: true).IsBlind);
    }

    [Fact]
    public void CompareAndSet_by_value_writes_only_if_the_bytes_are_equal()
    {
        AssertWrites(Operation.CompareAndSet(Make.Bytes("a"), Make.Bytes("b")).Decide(RecordA), "b");
        AssertWrites(Operation.CompareAndSet(Make.Bytes("a"), null).Decide(RecordA), null);
        AssertWrites(Operation.CompareAndSet((byte[]?)null, Make.Bytes("b")).Decide(Absent), "b");
        AssertWrites(Operation.CompareAndSet((byte[]?)null, Make.Bytes("b")).Decide(Tombstone), "b");
        AssertFails(Outcome.NotMatched, Operation.CompareAndSet(Make.Bytes("x"), Make.Bytes("b")).Decide(RecordA));
        AssertFails(Outcome.NotMatched, Operation.CompareAndSet((byte[]?)null, Make.Bytes("b")).Decide(RecordA));
        AssertFails(Outcome.NotMatched, Operation.CompareAndSet(Make.Bytes("a"), Make.Bytes("b")).Decide(Tombstone));
        // An empty value is distinct from an absent key.
        AssertFails(Outcome.NotMatched, Operation.CompareAndSet([], Make.Bytes("b")).Decide(Absent));
        AssertWrites(Operation.CompareAndSet([], Make.Bytes("b")).Decide(Make.BlindWriteRecord(Make.Version(1, 1), "")), "b");
    }

    [Fact]
    public void CompareAndSet_matches_the_original_version_of_a_value_that_was_rewritten_internally()
    {
        var rewritten = RecordA.WithVersion(Make.Version(9, 9));
        AssertWrites(Operation.CompareAndSet(Make.Version(1, 1), Make.Bytes("b")).Decide(RecordA), "b");
        AssertWrites(Operation.CompareAndSet(Make.Version(1, 1), Make.Bytes("b")).Decide(rewritten), "b");
        AssertWrites(Operation.CompareAndSet(RecordVersion.None, Make.Bytes("b")).Decide(Absent), "b");
        AssertWrites(Operation.CompareAndSet(RecordVersion.None, Make.Bytes("b")).Decide(Tombstone), "b");
        AssertFails(Outcome.NotMatched, Operation.CompareAndSet(Make.Version(9, 9), Make.Bytes("b")).Decide(rewritten));
        AssertFails(Outcome.NotMatched, Operation.CompareAndSet(Make.Version(1, 2), Make.Bytes("b")).Decide(Tombstone));
        AssertFails(Outcome.NotMatched, Operation.CompareAndSet(RecordVersion.None, Make.Bytes("b")).Decide(RecordA));
    }

    [Theory]
    [InlineData(null, 5, 5)]
    [InlineData("7", 5, 12)]
    [InlineData("-7", 5, -2)]
    [InlineData("+7", 0, 7)]
    [InlineData("9223372036854775806", 1, long.MaxValue)]
    [InlineData("-9223372036854775807", -1, long.MinValue)]
    [InlineData("9223372036854775807", long.MinValue, -1)]
    public void Increment_adds_the_delta_to_a_value_stored_as_a_decimal_string(string? value, long delta, long sum)
    {
        var decision = Operation
            .Increment(delta)
            .Decide(value is null ? Absent : Make.BlindWriteRecord(Make.Version(1, 1), value));
        AssertWrites(decision, sum.ToString(System.Globalization.CultureInfo.InvariantCulture));
        Assert.Equal(sum, decision.Number);
    }

    [Theory]
    [InlineData("9223372036854775807", 1)]
    [InlineData("-9223372036854775808", -1)]
    [InlineData("1", long.MaxValue)]
    [InlineData("-9223372036854775808", long.MinValue)]
    public void Increment_fails_when_the_sum_overflows(string value, long delta) =>
        AssertFails(Outcome.NotANumber, Operation.Increment(delta).Decide(Make.BlindWriteRecord(Make.Version(1, 1), value)));

    [Theory]
    [InlineData("")]
    [InlineData("a")]
    [InlineData("1.5")]
    [InlineData("1e3")]
    [InlineData(" 1")]
    [InlineData("1 ")]
    [InlineData("1,000")]
    [InlineData("9223372036854775808")]
    [InlineData("0x10")]
    [InlineData("5\0")]
    [InlineData("-5\0\0")]
    public void Increment_fails_when_the_value_is_not_an_integer(string value) =>
        AssertFails(Outcome.NotANumber, Operation.Increment(1).Decide(Make.BlindWriteRecord(Make.Version(1, 1), value)));

    [Fact]
    public void Increment_keeps_the_expiry()
    {
        var record = Record.ForBlindWrite(Make.Version(1, 1), Make.Id(1), Decision.Write(Make.Bytes("1"), 1234, false));
        Assert.Equal(1234, Operation.Increment(1).Decide(record).ExpiresAt);
    }

    [Theory]
    [InlineData(false, false, 50, 0)]
    [InlineData(true, false, 1050, 0)]
    [InlineData(true, true, 1050, 50)]
    public void Increment_sets_its_expiry_only_when_the_key_has_none(bool isRelative, bool isLease, long expiresAt, long leaseMs)
    {
        var increment = Operation.Increment(1) with { ExpiresAt = 50, ExpiresFromNow = isRelative, IsLease = isLease };
        var (expiring, leased) = (CreateCounter(1234, 0), CreateCounter(1234, 77));
        foreach (var record in new[] { Absent, Tombstone, CreateCounter(0, 0), expiring.AsExpired, leased.AsExpired })
            Assert.Equal((expiresAt, leaseMs), GetExpiry(record));
        Assert.Equal((1234, 0), GetExpiry(expiring));
        Assert.Equal((1077, 77), GetExpiry(leased));
        AssertFails(Outcome.NotANumber, increment.Decide(RecordA));

        (long, long) GetExpiry(Record record)
        {
            var decision = increment.Decide(record, wallMs: 1000);
            return (decision.ExpiresAt, decision.LeaseMs);
        }

        static Record CreateCounter(long time, long lease) =>
            Record.ForBlindWrite(
                Make.Version(1, 1),
                Make.Id(1),
                Decision.Write(Make.Bytes("1"), time, false) with
                {
                    LeaseMs = lease,
                }
            );
    }

    [Fact]
    public void Operation_Decide_throws_when_the_operation_is_a_read()
    {
        Assert.Throws<InvariantViolationException>(() => Operation.Get.Decide(RecordA));
        Assert.True(Operation.Get.IsGet);
        Assert.False(Operation.Get.IsBlind || Operation.Get.DeletesKey || Operation.Increment(1).DeletesKey);
    }

    private static void AssertWrites(Decision decision, string? value)
    {
        Assert.True(decision.Writes);
        Assert.Equal((Outcome.Applied, value), (decision.Outcome, Make.Text(decision.Value)));
    }

    private static void AssertFails(Outcome outcome, Decision decision)
    {
        Assert.False(decision.Writes || decision.KeepsPrevious);
        Assert.Equal(outcome, decision.Outcome);
    }
}
