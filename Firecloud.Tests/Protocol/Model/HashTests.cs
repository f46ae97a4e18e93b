// Tests Redis-style hash values and their field updates, as well as bit updates and value digests.
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Data;
using Xunit;
using Record = Firecloud.Protocol.Model.Record;

namespace Firecloud.Tests.Protocol.Model;

public class HashTests
{
    private static readonly Record StringRecord = Make.BlindWriteRecord(Make.Version(1, 1), "text");

    [Theory]
    [InlineData("b=2 a=1", "a=1 b=2")]
    [InlineData("a=1 b=2 a=3", "a=3 b=2")]
    [InlineData("a=", "a=")]
    public void HashValue_encodes_fields_in_sorted_order_without_duplicates(string input, string expected) =>
        Assert.Equal(expected, Format(Hash(input)));

    [Fact]
    public void IsWellFormed_returns_true_only_for_a_well_formed_encoding()
    {
        var hash = Hash("a=1 b=2");
        Assert.True(HashValue.IsWellFormed(hash));
        Assert.All(Enumerable.Range(0, hash.Length), length =>
            Assert.Equal(length == Hash("a=1").Length, HashValue.IsWellFormed(hash.AsSpan(0, length)))
        );
        byte[] withDuplicateField = [.. hash, .. Hash("a=1")];
        Assert.False(HashValue.IsWellFormed(withDuplicateField));
        Assert.False(HashValue.IsWellFormed([.. hash, .. hash.AsSpan(hash.Length - 10)]));
        Assert.False(HashValue.IsWellFormed([255, 255, 255, 255]));
        Assert.False(HashValue.IsWellFormed(Make.Bytes("text")));
    }

    [Theory]
    [InlineData(UpdateChange.HashSet, null, "b=2 a=1", "a=1 b=2", 2)]
    [InlineData(UpdateChange.HashSet, "b=2 d=4", "a=1 b=3 c=5 e=6", "a=1 b=3 c=5 d=4 e=6", 3)]
    [InlineData(UpdateChange.HashSetAbsent, "b=2", "a=1", "a=1 b=2", 1)]
    [InlineData(UpdateChange.HashRemove, "a=1 b=2 c=3", "c= x= a=", "b=2", 2)]
    [InlineData(UpdateChange.HashAdd, "a=1 b=2", "b=40", "a=1 b=42", 42)]
    [InlineData(UpdateChange.HashAdd, null, "b=-4", "b=-4", -4)]
    [InlineData(UpdateChange.HashAddDecimal, "b=2", "b=0.5", "b=2.5", 0)]
    internal void Hash_update_merges_the_given_fields_into_the_stored_hash(
        UpdateChange change,
        string? before,
        string fields,
        string after,
        long number
    )
    {
        var decision = CreateUpdate(change, fields).Decide(CreateRecord(before));
        Assert.Equal((true, after, number), (decision.Writes, Format(decision.Value), decision.Number));
    }

    [Theory]
    [InlineData(UpdateChange.HashSetAbsent, "b=2", "b=1", Outcome.NotMatched)]
    [InlineData(UpdateChange.HashRemove, "b=2", "a=", Outcome.NotMatched)]
    [InlineData(UpdateChange.HashRemove, null, "a=", Outcome.NotMatched)]
    [InlineData(UpdateChange.HashAdd, "b=x", "b=1", Outcome.NotANumber)]
    [InlineData(UpdateChange.HashAdd, "b=9223372036854775807", "b=1", Outcome.NotANumber)]
    [InlineData(UpdateChange.HashAddDecimal, "b=x", "b=1", Outcome.NotANumber)]
    internal void Failed_hash_update_writes_nothing(UpdateChange change, string? before, string fields, Outcome outcome)
    {
        var decision = CreateUpdate(change, fields).Decide(CreateRecord(before));
        Assert.Equal((false, outcome), (decision.Writes, decision.Outcome));
    }

    [Fact]
    public void HashRemove_of_the_last_field_deletes_the_value_and_its_expiration()
    {
        var record = new Record
        {
            Version = Make.Version(1, 1),
            Value = Hash("a=1"),
            ValueKind = ValueKind.Hash,
            ExpiresAt = 99,
        };
        Assert.True(
            CreateUpdate(UpdateChange.HashRemove, "a=").Decide(record) is { Writes: true, Value: null, ExpiresAt: 0, Number: 1 }
        );
        Assert.Equal(99, CreateUpdate(UpdateChange.HashSet, "b=2").Decide(record).ExpiresAt);
    }

    [Fact]
    public void Setting_a_hash_field_returns_NeedsTree_if_the_hash_would_exceed_the_size_limit()
    {
        var record = CreateRecord("a=1");
        Assert.Equal(
            Outcome.NeedsTree,
            CreateUpdate(UpdateChange.HashSet, "b=2").Decide(record, Hash("a=1 b=2").Length - 1).Outcome
        );
        Assert.True(CreateUpdate(UpdateChange.HashSet, "b=2").Decide(record, Hash("a=1 b=2").Length).Writes);
    }

    [Fact]
    public void Hash_updates_fail_on_strings_and_string_updates_fail_on_hashes()
    {
        Assert.Equal(Outcome.NotANumber, CreateUpdate(UpdateChange.HashSet, "a=1").Decide(StringRecord).Outcome);
        Assert.All(
            [
                Operation.FromUpdate(new Update { Change = UpdateChange.Append }, [1]),
                Operation.FromUpdate(new Update { Change = UpdateChange.SetRange }, [1]),
                Operation.FromUpdate(new Update { Change = UpdateChange.SetBit }, [1]),
                Operation.FromUpdate(new Update { Change = UpdateChange.AddDecimal }, "1"u8.ToArray()),
                Operation.FromUpdate(new Update { Change = UpdateChange.Set, RequiresString = true }, [1]),
                Operation.FromUpdate(new Update { Change = UpdateChange.Delete, RequiresString = true }),
                Operation.Increment(1),
            ],
            operation =>
            {
                Assert.Equal(
                    (false, Outcome.NotANumber),
                    (operation.Decide(CreateRecord("a=1")).Writes, operation.Decide(CreateRecord("a=1")).Outcome)
                );
                Assert.Null(operation.ValidationError);
            }
        );
        Assert.True(Operation.FromUpdate(new Update { Change = UpdateChange.Set }, [1]).Decide(CreateRecord("a=1")).Writes);
    }

    [Theory]
    [InlineData(null, 9, 1, "0040", 0)]
    [InlineData("FF", 0, 0, "7F", 1)]
    [InlineData("FF", 7, 1, "FF", 1)]
    [InlineData("FF", 15, 0, "FF00", 0)]
    public void SetBit_changes_one_bit_and_returns_the_previous_bit(
        string? value,
        int offset,
        byte bit,
        string result,
        long before
    )
    {
        var record = new Record { Value = value is null ? null : Convert.FromHexString(value) };
        var operation = Operation.FromUpdate(new Update { Change = UpdateChange.SetBit, Offset = offset }, [bit]);
        var decision = operation.Decide(record);
        Assert.Equal((result, before), (Convert.ToHexString(decision.Value!), decision.Number));
        Assert.Equal(Outcome.TooLarge, operation.Decide(Record.None, offset / 8).Outcome);
    }

    [Theory]
    [InlineData(UpdateCondition.ValueDiffers, "text", true, false, true)]
    [InlineData(UpdateCondition.DigestEquals, "text", false, true, false)]
    [InlineData(UpdateCondition.DigestDiffers, "text", true, false, true)]
    internal void Conditional_update_applies_only_if_its_value_or_digest_comparison_holds(
        UpdateCondition condition,
        string expected,
        bool ifAbsent,
        bool ifEqual,
        bool ifOther
    )
    {
        var value = Make.Bytes(expected);
        var operation = Operation.FromUpdate(new Update { If = condition, Change = UpdateChange.Set }, [1]) with
        {
            Expected = condition == UpdateCondition.ValueDiffers ? value : Update.ComputeDigest(value),
        };
        Assert.Null(operation.ValidationError);
        Assert.Equal(
            (ifAbsent, ifEqual, ifOther),
            (
                operation.Decide(Record.None).Writes,
                operation.Decide(StringRecord).Writes,
                operation.Decide(Make.BlindWriteRecord(Make.Version(1, 1), "other")).Writes
            )
        );
    }

    [Fact]
    public void Digest_matches_the_example_in_the_Redis_documentation() =>
        // The expected value comes from the example at redis.io/commands/digest.
        Assert.Equal("B6ACB9D84A38FF74", Convert.ToHexString(Update.ComputeDigest(Make.Bytes("Hello world"))!));

    [Fact]
    public void Update_with_inconsistent_arguments_has_a_validation_error()
    {
        Assert.All(
            [
                Operation.FromUpdate(new Update { Change = UpdateChange.HashSet }, Make.Bytes("text")),
                CreateUpdate(UpdateChange.HashSetAbsent, "a=1 b=2"),
                CreateUpdate(UpdateChange.HashAdd, "a=x"),
                CreateUpdate(UpdateChange.HashAdd, "a=1 b=2"),
                CreateUpdate(UpdateChange.HashAddDecimal, "a=x"),
                Operation.FromUpdate(new Update { Change = UpdateChange.SetBit }, [2]),
                Operation.FromUpdate(new Update { If = UpdateCondition.ValueDiffers, Change = UpdateChange.Delete }),
                Operation.FromUpdate(new Update { If = UpdateCondition.DigestEquals, Change = UpdateChange.Delete }) with
                {
                    Expected = [1],
                },
            ],
            operation => Assert.NotNull(operation.ValidationError)
        );
    }

    private static Operation CreateUpdate(UpdateChange change, string fields) =>
        Operation.FromUpdate(new Update { Change = change }, Hash(fields));

    private static Record CreateRecord(string? fields) =>
        fields is null
            ? Record.None
            : new Record
            {
                Version = Make.Version(1, 1),
                Value = Hash(fields),
                ValueKind = ValueKind.Hash,
            };

    private static byte[] Hash(string fields) =>
        HashValue.Encode(fields.Split(' ').Select(f => f.Split('=')).Select(f => (Make.Bytes(f[0]), Make.Bytes(f[1]))));

    private static string Format(byte[]? hash)
    {
        var pairs = new List<string>();
        for (var fields = new HashFields(hash); fields.MoveNext(); )
            pairs.Add($"{Make.Text(fields.Name.ToArray())}={Make.Text(fields.Value.ToArray())}");
        return string.Join(' ', pairs);
    }
}
