// Tests the effect of the general read-modify-write operation, Update, on a record.
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Data;
using Xunit;
using Record = Firecloud.Protocol.Model.Record;

namespace Firecloud.Tests.Protocol.Model;

public class UpdateTests
{
    private static readonly Record Absent = Record.None;
    private static readonly Record Tombstone = Make.BlindWriteRecord(Make.Version(1, 2), null);
    private static readonly Record RecordA = Make.BlindWriteRecord(Make.Version(1, 1), "a");

    [Theory]
    [InlineData(UpdateCondition.None, true, true)]
    [InlineData(UpdateCondition.Absent, true, false)]
    [InlineData(UpdateCondition.Present, false, true)]
    [InlineData(UpdateCondition.ValueEquals, false, true)]
    [InlineData(UpdateCondition.VersionEquals, false, true)]
    internal void Update_writes_only_if_its_condition_holds(UpdateCondition condition, bool ifAbsent, bool ifPresent)
    {
        var operation = Set("b", new Update { If = condition, Change = UpdateChange.Set }) with
        {
            Expected = condition == UpdateCondition.ValueEquals ? Make.Bytes("a") : null,
            ExpectedVersion = condition == UpdateCondition.VersionEquals ? RecordA.Version : RecordVersion.None,
        };
        foreach (var record in new[] { Absent, Tombstone, RecordA })
        {
            var decision = operation.Decide(record);
            Assert.Equal(record == RecordA ? ifPresent : ifAbsent, decision.Writes);
            Assert.Equal(decision.Writes ? Outcome.Applied : Outcome.NotMatched, decision.Outcome);
            Assert.Equal(decision.Writes ? "b" : null, Make.Text(decision.Value));
        }
        if (condition == UpdateCondition.ValueEquals)
            Assert.False((operation with { Expected = [] }).Decide(Absent).Writes);
        if (condition != UpdateCondition.VersionEquals)
            return;
        Assert.False((operation with { ExpectedVersion = Make.Version(9, 9) }).Decide(RecordA).Writes);
        Assert.True((operation with { ExpectedVersion = RecordVersion.None }).Decide(Tombstone).Writes);
    }

    [Theory]
    [InlineData(null, "xy", "xy")]
    [InlineData("", "", "")]
    [InlineData("a", "xy", "axy")]
    public void Append_adds_to_the_end_of_the_value_and_returns_the_new_length(string? value, string part, string result)
    {
        var decision = Set(part, new Update { Change = UpdateChange.Append }).Decide(CreateRecord(value));
        Assert.Equal((result, result.Length), (Make.Text(decision.Value), (int)decision.Number));
    }

    [Theory]
    [InlineData(null, 2, "x", "\0\0x")]
    [InlineData("abc", 0, "x", "xbc")]
    [InlineData("abc", 2, "xy", "abxy")]
    [InlineData("abc", 5, "x", "abc\0\0x")]
    public void SetRange_overwrites_a_range_and_pads_with_zeros(string? value, int offset, string part, string result)
    {
        var decision = Set(part, new Update { Change = UpdateChange.SetRange, Offset = offset }).Decide(CreateRecord(value));
        Assert.Equal((result, result.Length), (Make.Text(decision.Value), (int)decision.Number));
    }

    [Fact]
    public void Update_returns_TooLarge_before_allocating_a_value_over_the_size_limit()
    {
        var abc = CreateRecord("abc");
        Assert.Equal(5, Set("xy", new Update { Change = UpdateChange.Append }).Decide(abc, 5).Number);
        AssertFails(Outcome.TooLarge, Set("xyz", new Update { Change = UpdateChange.Append }).Decide(abc, 5));
        AssertFails(Outcome.TooLarge, Set("x", new Update { Change = UpdateChange.SetRange, Offset = 5 }).Decide(abc, 5));
        AssertFails(
            Outcome.TooLarge,
            Set("x", new Update { Change = UpdateChange.SetRange, Offset = int.MaxValue }).Decide(abc, 5)
        );
        AssertFails(Outcome.TooLarge, Set("sixsix", new Update { Change = UpdateChange.Set }).Decide(abc, 5));
        // The condition is evaluated before the size limit.
        AssertFails(
            Outcome.NotMatched,
            Set("xyz", new Update { If = UpdateCondition.Absent, Change = UpdateChange.Append }).Decide(abc, 5)
        );
    }

    [Fact]
    public void Keep_and_Delete_updates_return_NotMatched_when_the_key_is_absent()
    {
        foreach (var record in new[] { Absent, Tombstone })
        {
            AssertFails(Outcome.NotMatched, Operation.FromUpdate(new Update { Change = UpdateChange.Keep }).Decide(record));
            AssertFails(Outcome.NotMatched, Operation.FromUpdate(new Update { Change = UpdateChange.Delete }).Decide(record));
        }
        Assert.Equal("a", Make.Text(Operation.FromUpdate(new Update { Change = UpdateChange.Keep }).Decide(RecordA).Value));
        Assert.True(
            Operation.FromUpdate(new Update { Change = UpdateChange.Delete }).Decide(RecordA)
                is { Writes: true, Value: null, ExpiresAt: 0 }
        );
        Assert.True(
            Operation.FromUpdate(new Update { Change = UpdateChange.Delete })
                is { DeletesKey: true, RequiresDiskSpace: false, IsBlind: false }
        );
        Assert.True(
            Operation.FromUpdate(new Update { Change = UpdateChange.Keep })
                is { DeletesKey: false, RequiresDiskSpace: true, IsBlind: false }
        );
    }

    [Theory]
    [InlineData(ExpiryRule.Keep, 0, 0)]
    [InlineData(ExpiryRule.Keep, 70, 70)]
    [InlineData(ExpiryRule.None, 70, 0)]
    [InlineData(ExpiryRule.At, 0, 99)]
    [InlineData(ExpiryRule.At, 70, 99)]
    internal void Update_changes_the_expiration_according_to_its_ExpiryRule(ExpiryRule rule, long before, long after)
    {
        foreach (var change in new[] { UpdateChange.Keep, UpdateChange.Set, UpdateChange.Append, UpdateChange.SetRange })
        {
            var value = change == UpdateChange.Keep ? null : Make.Bytes("b");
            var operation = Operation.FromUpdate(
                new Update { Change = change, Expiry = rule },
                value,
                rule == ExpiryRule.At ? 99 : 0
            );
            Assert.Null(operation.Update!.Validate(operation));
            Assert.Equal(after, operation.Decide(CreateRecord("a", before)).ExpiresAt);
        }
    }

    // These conditions implement the NX, XX, GT and LT options of the Redis EXPIRE command. A value without an expiration is
    // treated as having an infinite time to live.
    [Theory]
    [InlineData(ExpiryConditions.Unset, true, false, false, false)]
    [InlineData(ExpiryConditions.Set, false, true, true, true)]
    [InlineData(ExpiryConditions.Later, false, true, false, false)]
    [InlineData(ExpiryConditions.Earlier, true, false, false, true)]
    [InlineData(ExpiryConditions.Set | ExpiryConditions.Earlier, false, false, false, true)]
    internal void Update_evaluates_expiration_conditions_against_the_current_expiration(
        ExpiryConditions conditions,
        bool never,
        bool before,
        bool same,
        bool later
    )
    {
        var operation = Operation.FromUpdate(
            new Update
            {
                Change = UpdateChange.Keep,
                Expiry = ExpiryRule.At,
                ExpiryIf = conditions,
            },
            expiresAt: 50
        );
        bool[] writes = [.. new long[] { 0, 49, 50, 51 }.Select(at => operation.Decide(CreateRecord("a", at)).Writes)];
        Assert.Equal([never, before, same, later], writes);
    }

    [Fact]
    public void Update_that_clears_the_expiration_returns_NotMatched_if_none_is_set()
    {
        var operation = Operation.FromUpdate(
            new Update
            {
                Change = UpdateChange.Keep,
                Expiry = ExpiryRule.None,
                ExpiryIf = ExpiryConditions.Set,
            }
        );
        AssertFails(Outcome.NotMatched, operation.Decide(RecordA));
        Assert.Equal(0, operation.Decide(CreateRecord("a", 50)).ExpiresAt);
    }

    [Theory]
    [InlineData(null, "1.5", "1.5")]
    [InlineData("10.50", "0.1", "10.6")]
    [InlineData("5.0e3", "2.0e2", "5200")]
    [InlineData("0.1", "0.2", "0.3")]
    [InlineData("3", "-3.0", "0")]
    [InlineData("-0.0", "0", "0")]
    [InlineData("+1", "-2", "-1")]
    [InlineData(".5", "1.", "1.5")]
    [InlineData("1", "0.00000000000000001", "1.00000000000000001")]
    [InlineData("1", "0.000000000000000001", "1")]
    [InlineData("-1e-30", "0", "0")]
    [InlineData("9999999999999999999999999999", "0", "9999999999999999999999999999")]
    [InlineData("1e28", "-1e28", "0")]
    public void AddDecimal_formats_the_sum_without_an_exponent_or_trailing_zeros(string? value, string addend, string sum) =>
        Assert.Equal(sum, Make.Text(Add(addend).Decide(CreateRecord(value)).Value));

    [Theory]
    [InlineData("", "1")]
    [InlineData("a", "1")]
    [InlineData(" 1", "1")]
    [InlineData("1 ", "1")]
    [InlineData("1\0", "1")]
    [InlineData("1,000", "1")]
    [InlineData("0x10", "1")]
    [InlineData("nan", "1")]
    [InlineData("inf", "1")]
    [InlineData("1e29", "1")]
    [InlineData("1e28", "1e28")]
    [InlineData("1", "1e4000")]
    [InlineData("1", "x")]
    public void AddDecimal_fails_for_non_numeric_or_out_of_range_values(string value, string addend) =>
        AssertFails(Outcome.NotANumber, Add(addend).Decide(CreateRecord(value)));

    [Fact]
    public void Validation_error_of_an_update_identifies_the_inconsistent_argument()
    {
        (Operation Operation, string Part)[] invalidCases =
        [
            (Operation.FromUpdate(new Update { Change = UpdateChange.Set }), "Set requires a value"),
            (Operation.FromUpdate(new Update { Change = UpdateChange.Keep }, [1]), "Keep does not accept a value"),
            (Set("a", new Update { If = UpdateCondition.ValueEquals, Change = UpdateChange.Set }), "ValueEquals"),
            (Set("a", new Update { Change = UpdateChange.SetRange, Offset = -1 }), "offset is -1"),
            (Set("", new Update { Change = UpdateChange.SetRange }), "at least one byte"),
            (Set("a", new Update { Change = UpdateChange.Set, Expiry = ExpiryRule.At }), "expiration time is 0"),
            (Set("a", new Update { Change = UpdateChange.Set, ExpiryIf = (ExpiryConditions)16 }), "conditions 16"),
        ];
        foreach (var (operation, part) in invalidCases)
            Assert.Contains(part, operation.Update!.Validate(operation), StringComparison.Ordinal);
    }

    private static Operation Set(string value, Update update) => Operation.FromUpdate(update, Make.Bytes(value));

    private static Operation Add(string addend) => Set(addend, new Update { Change = UpdateChange.AddDecimal });

    private static Record CreateRecord(string? value, long expiresAt = 0) =>
        Record.ForBlindWrite(
            Make.Version(1, 1),
            Make.Id(900),
            Decision.Write(value is null ? null : Make.Bytes(value), expiresAt, false)
        );

    private static void AssertFails(Outcome outcome, Decision decision) =>
        Assert.True(!decision.Writes && decision.Outcome == outcome, $"{decision}");
}
