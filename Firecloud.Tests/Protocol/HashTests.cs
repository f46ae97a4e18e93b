// Tests Redis-style hash values and their field updates, as well as bit updates and value digests.
using Firecloud.Protocol;
using Xunit;
using Record = Firecloud.Protocol.Record;

namespace Firecloud.Tests.Protocol;

public class HashTests
{
    private static readonly Record Text = Make.Written(Make.Version(1, 1), "text");

    [Theory]
    [InlineData("b=2 a=1", "a=1 b=2")]
    [InlineData("a=1 b=2 a=3", "a=3 b=2")]
    [InlineData("a=", "a=")]
    public void Fields_are_sorted_and_the_last_of_a_name_counts(string given, string kept) =>
        Assert.Equal(kept, Shown(Hash(given)));

    [Fact]
    public void Only_what_is_whole_and_sorted_is_a_hash()
    {
        var hash = Hash("a=1 b=2");
        Assert.True(HashValue.IsHash(hash));
        Assert.All(Enumerable.Range(0, hash.Length), length =>
            Assert.Equal(length == Hash("a=1").Length, HashValue.IsHash(hash.AsSpan(0, length)))
        );
        byte[] again = [.. hash, .. Hash("a=1").AsSpan(HashValue.Mark.Length)];
        Assert.False(HashValue.IsHash(again));
        Assert.False(HashValue.IsHash([.. hash, .. hash.AsSpan(hash.Length - 10)]));
        Assert.False(HashValue.IsHash([.. HashValue.Mark, 255, 255, 255, 255]));
        Assert.False(HashValue.IsHash(Make.Bytes("text")));
    }

    [Theory]
    [InlineData(UpdateChange.HashSet, null, "b=2 a=1", "a=1 b=2", 2)]
    [InlineData(UpdateChange.HashSet, "b=2 d=4", "a=1 b=3 c=5 e=6", "a=1 b=3 c=5 d=4 e=6", 3)]
    [InlineData(UpdateChange.HashSetAbsent, "b=2", "a=1", "a=1 b=2", 1)]
    [InlineData(UpdateChange.HashRemove, "a=1 b=2 c=3", "c= x= a=", "b=2", 2)]
    [InlineData(UpdateChange.HashAdd, "a=1 b=2", "b=40", "a=1 b=42", 42)]
    [InlineData(UpdateChange.HashAdd, null, "b=-4", "b=-4", -4)]
    [InlineData(UpdateChange.HashAddDecimal, "b=2", "b=0.5", "b=2.5", 0)]
    public void A_change_merges_fields(UpdateChange change, string? before, string fields, string after, long number)
    {
        var decision = Change(change, fields).Decide(Held(before));
        Assert.Equal((true, after, number), (decision.Writes, Shown(decision.Value), decision.Number));
    }

    [Theory]
    [InlineData(UpdateChange.HashSetAbsent, "b=2", "b=1", Outcome.NotMatched)]
    [InlineData(UpdateChange.HashRemove, "b=2", "a=", Outcome.NotMatched)]
    [InlineData(UpdateChange.HashRemove, null, "a=", Outcome.NotMatched)]
    [InlineData(UpdateChange.HashAdd, "b=x", "b=1", Outcome.NotANumber)]
    [InlineData(UpdateChange.HashAdd, "b=9223372036854775807", "b=1", Outcome.NotANumber)]
    [InlineData(UpdateChange.HashAddDecimal, "b=x", "b=1", Outcome.NotANumber)]
    public void A_change_that_is_not_done_writes_nothing(UpdateChange change, string? before, string fields, Outcome outcome)
    {
        var decision = Change(change, fields).Decide(Held(before));
        Assert.Equal((false, outcome), (decision.Writes, decision.Outcome));
    }

    [Fact]
    public void With_the_last_field_the_value_goes_and_its_expiry()
    {
        var held = new Record
        {
            Version = Make.Version(1, 1),
            Value = Hash("a=1"),
            ExpiresAt = 99,
        };
        Assert.True(Change(UpdateChange.HashRemove, "a=").Decide(held) is { Writes: true, Value: null, ExpiresAt: 0, Number: 1 });
        Assert.Equal(99, Change(UpdateChange.HashSet, "b=2").Decide(held).ExpiresAt);
    }

    [Fact]
    public void A_hash_that_would_be_too_long_is_refused()
    {
        var held = Held("a=1");
        Assert.Equal(Outcome.TooLarge, Change(UpdateChange.HashSet, "b=2").Decide(held, Hash("a=1 b=2").Length - 1).Outcome);
        Assert.True(Change(UpdateChange.HashSet, "b=2").Decide(held, Hash("a=1 b=2").Length).Writes);
    }

    [Fact]
    public void Strings_take_no_fields_and_hashes_are_not_changed_in_part()
    {
        Assert.Equal(Outcome.NotANumber, Change(UpdateChange.HashSet, "a=1").Decide(Text).Outcome);
        Assert.All(
            [
                Operation.Of(new Update { Change = UpdateChange.Append }, [1]),
                Operation.Of(new Update { Change = UpdateChange.SetRange }, [1]),
                Operation.Of(new Update { Change = UpdateChange.SetBit }, [1]),
                Operation.Of(new Update { Change = UpdateChange.AddDecimal }, "1"u8.ToArray()),
                Operation.Of(new Update { Change = UpdateChange.Set, SparesHashes = true }, [1]),
                Operation.Of(new Update { Change = UpdateChange.Delete, SparesHashes = true }),
                Operation.Increment(1),
            ],
            operation =>
            {
                Assert.Equal(
                    (false, Outcome.NotANumber),
                    (operation.Decide(Held("a=1")).Writes, operation.Decide(Held("a=1")).Outcome)
                );
                Assert.Null(operation.Wrong);
            }
        );
        Assert.True(Operation.Of(new Update { Change = UpdateChange.Set }, [1]).Decide(Held("a=1")).Writes);
    }

    [Theory]
    [InlineData(null, 9, 1, "0040", 0)]
    [InlineData("FF", 0, 0, "7F", 1)]
    [InlineData("FF", 7, 1, "FF", 1)]
    [InlineData("FF", 15, 0, "FF00", 0)]
    public void SetBit_changes_one_bit_and_tells_what_it_was(string? value, int offset, byte bit, string result, long before)
    {
        var record = new Record { Value = value is null ? null : Convert.FromHexString(value) };
        var operation = Operation.Of(new Update { Change = UpdateChange.SetBit, Offset = offset }, [bit]);
        var decision = operation.Decide(record);
        Assert.Equal((result, before), (Convert.ToHexString(decision.Value!), decision.Number));
        Assert.Equal(Outcome.TooLarge, operation.Decide(Record.None, offset / 8).Outcome);
    }

    [Theory]
    [InlineData(UpdateCondition.ValueDiffers, "text", true, false, true)]
    [InlineData(UpdateCondition.DigestEquals, "text", false, true, false)]
    [InlineData(UpdateCondition.DigestDiffers, "text", true, false, true)]
    public void Comparisons_hold_of(UpdateCondition condition, string expected, bool ifAbsent, bool ifEqual, bool ifOther)
    {
        var value = Make.Bytes(expected);
        var operation = Operation.Of(new Update { If = condition, Change = UpdateChange.Set }, [1]) with
        {
            Expected = condition == UpdateCondition.ValueDiffers ? value : Update.DigestOf(value),
        };
        Assert.Null(operation.Wrong);
        Assert.Equal(
            (ifAbsent, ifEqual, ifOther),
            (
                operation.Decide(Record.None).Writes,
                operation.Decide(Text).Writes,
                operation.Decide(Make.Written(Make.Version(1, 1), "other")).Writes
            )
        );
    }

    [Fact]
    public void A_digest_is_what_Redis_says_it_is() =>
        // The expected value comes from the example at redis.io/commands/digest.
        Assert.Equal("B6ACB9D84A38FF74", Convert.ToHexString(Update.DigestOf(Make.Bytes("Hello world"))!));

    [Fact]
    public void What_does_not_fit_together_is_wrong()
    {
        Assert.All(
            [
                Operation.Of(new Update { Change = UpdateChange.HashSet }, Make.Bytes("text")),
                Change(UpdateChange.HashSetAbsent, "a=1 b=2"),
                Change(UpdateChange.HashAdd, "a=x"),
                Change(UpdateChange.HashAdd, "a=1 b=2"),
                Change(UpdateChange.HashAddDecimal, "a=x"),
                Operation.Of(new Update { Change = UpdateChange.SetBit }, [2]),
                Operation.Of(new Update { If = UpdateCondition.ValueDiffers, Change = UpdateChange.Delete }),
                Operation.Of(new Update { If = UpdateCondition.DigestEquals, Change = UpdateChange.Delete }) with
                {
                    Expected = [1],
                },
            ],
            operation => Assert.NotNull(operation.Wrong)
        );
    }

    private static Operation Change(UpdateChange change, string fields) =>
        Operation.Of(new Update { Change = change }, Hash(fields));

    private static Record Held(string? fields) =>
        fields is null ? Record.None : new Record { Version = Make.Version(1, 1), Value = Hash(fields) };

    private static byte[] Hash(string fields) =>
        HashValue.Of(fields.Split(' ').Select(f => f.Split('=')).Select(f => (Make.Bytes(f[0]), Make.Bytes(f[1]))));

    private static string Shown(byte[]? hash)
    {
        var shown = new List<string>();
        for (var fields = new HashFields(hash); fields.Next(); )
            shown.Add($"{Make.Text(fields.Name.ToArray())}={Make.Text(fields.Value.ToArray())}");
        return string.Join(' ', shown);
    }
}
