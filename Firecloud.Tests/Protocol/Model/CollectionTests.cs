// Tests the edits of sets and sorted sets at the shard owner. The integration tests compare their results with those of Redis.
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Data;
using Xunit;
using Record = Firecloud.Protocol.Model.Record;

namespace Firecloud.Tests.Protocol.Model;

public class CollectionTests
{
    private static readonly byte[][] Names = [.. "a b c d e f".Split(' ').Select(Make.Bytes)];
    private static readonly Operation AddToSet = CollectionEdit.Add(Names);
    private static readonly Operation AddScores = CollectionEdit.Add(
        Names.Select((name, i) => (name, -i / 2.0)),
        ScoreOptions.None
    );

    [Fact]
    public void Adding_a_member_copies_a_large_collection_only_once()
    {
        var names = Enumerable.Range(0, 5000).Select(i => BitConverter.GetBytes(i)).ToList();
        var (before, operand) = (CollectionValue.EncodeSet(names.SkipLast(1)), CollectionEdit.Add(names.TakeLast(1)).Value!);
        var allocatedBefore = GC.GetAllocatedBytesForCurrentThread();
        CollectionEdit.Apply(
            Operation.FromUpdate(new Update { Change = UpdateChange.EditCollection }, operand),
            before,
            out var after,
            out _,
            out _
        );
        Assert.InRange(GC.GetAllocatedBytesForCurrentThread() - allocatedBefore, 0, before.Length * 3 / 2);
        Assert.Equal(CollectionValue.EncodeSet(names), after);
    }

    [Fact]
    public void Retry_of_a_pop_returns_the_same_members_or_none_and_removes_no_others()
    {
        var owner = new OwnerHarness().BecomeOwner();
        owner.Run(1, AddToSet);
        var popped = owner.Run(2, CreatePop(seed: 7, count: 2)).Value;
        owner.Retry(2, CreatePop(seed: 7, count: 2));
        owner.DeliverAll();
        Assert.Equal(popped, owner.ReplyTo(2)!.Value);
        owner.Run(3, CollectionEdit.Add([Make.Bytes("g")]));
        owner.Retry(2, CreatePop(seed: 7, count: 2));
        owner.DeliverAll();
        Assert.True(owner.ReplyTo(2) is { Outcome: Outcome.Applied, ValueKnown: false, Number: 2 });
        Assert.Equal(2, HashValue.CountFields(popped));
        Assert.Equal("abcdefg", string.Concat((Format(popped) + Format(owner.Run(4, Operation.Get).Value)).Order()));
    }

    [Fact]
    public void Retry_of_an_increment_returns_the_original_score_after_a_later_write()
    {
        var owner = new OwnerHarness().BecomeOwner();
        var increment = CollectionEdit.Add([(Names[0], -1.5)], ScoreOptions.Increment);
        owner.Run(1, increment);
        owner.Run(2, increment);
        owner.Retry(1, increment);
        owner.DeliverAll();
        Assert.Equal(-1.5, BitConverter.Int64BitsToDouble(owner.ReplyTo(1)!.Number));
        Assert.Equal(-3, CollectionValue.Decode(owner.Run(3, Operation.Get).Value).Single().Score);
    }

    [Fact]
    public void Pop_depends_only_on_its_seed_and_selects_each_member_equally_often()
    {
        var set = CreateRecord(AddToSet);
        Assert.Equal(CreatePop(1, 3).Decide(set).Removed, CreatePop(1, 3).Decide(set).Removed);
        var counts = Enumerable.Range(0, 3000).SelectMany(seed => Format(CreatePop(seed, 2).Decide(set).Removed)).CountBy(c => c);
        Assert.All(counts, count => Assert.InRange(count.Value, 900, 1100));
    }

    [Fact]
    public void Edit_writes_nothing_when_the_result_is_too_large() =>
        Assert.Equal(Decision.NoChange(Outcome.NeedsTree), AddScores.Decide(Record.None, maxValueBytes: (6 * 17) - 1));

    [Theory]
    [InlineData(ValueKind.Set, "00")]
    [InlineData(ValueKind.SortedSet, "")]
    [InlineData(ValueKind.SortedSet, "00000000000000")]
    [InlineData(ValueKind.SortedSet, "000000000000F87F")]
    [InlineData(ValueKind.SortedSet, "00000000000000000000000000000000")]
    internal void Put_is_invalid_when_a_field_does_not_match_the_type(ValueKind kind, string field) =>
        Assert.NotNull(
            (Operation.Put(HashValue.Encode([([1], Convert.FromHexString(field))])) with { ValueKind = kind }).ValidationError
        );

    [Fact]
    public void Forged_edit_is_rejected_or_leaves_a_valid_collection()
    {
        var (random, applied) = (new Random(1), 0);
        Record[] records = [Record.None, CreateRecord(AddToSet), CreateRecord(AddScores)];
        Operation[] edits =
        [
            AddToSet,
            AddScores,
            CollectionEdit.Add(
                [(Names[0], double.PositiveInfinity), (Names[0], double.NegativeInfinity)],
                ScoreOptions.Increment
            ),
            CollectionEdit.Remove(ValueKind.SortedSet, Names[..2]),
            CollectionEdit.Remove(ValueKind.SortedSet, new CollectionQuery { First = long.MinValue, Last = long.MaxValue }),
            CreatePop(long.MaxValue, 3),
        ];
        for (var i = 0; i < 20_000; i++)
        {
            var edit = edits[i % edits.Length];
            var operand = edit.Value![..(i % 5 == 0 ? random.Next(edit.Value!.Length) : ^0)];
            for (var changes = random.Next(3); changes > 0 && operand.Length > 0; changes--)
                operand[random.Next(operand.Length)] = (byte)random.Next(i % 7 < 3 ? 5 : 256);
            var forged = edit with { Value = operand };
            if (forged.ValidationError is not null)
                continue;
            foreach (
                var decision in records.Select(record => forged.Decide(record)).Where(decision => decision.Value is not null)
            )
            {
                Assert.True(ValueKinds.IsWellFormed(decision.ValueKind, decision.Value), Convert.ToHexString(operand));
                applied++;
            }
        }
        Assert.InRange(applied, 1000, int.MaxValue);
    }

    private static Operation CreatePop(long seed, int count) =>
        CollectionEdit.Remove(
            ValueKind.Set,
            new CollectionQuery { Order = CollectionOrder.Shuffled, Seed = seed }.Take(0, count)
        ) with
        {
            ReturnsOld = true,
        };

    private static Record CreateRecord(Operation add) => Record.None.Apply(Make.Version(1, 1), default, add.Decide(Record.None));

    private static string Format(byte[]? value) =>
        string.Concat(CollectionValue.Decode(value).Select(member => Make.Text([.. member.Name])));
}
