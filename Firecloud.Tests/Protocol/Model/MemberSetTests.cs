using Firecloud.Protocol.Model;
using Xunit;

namespace Firecloud.Tests.Protocol.Model;

public class MemberSetTests
{
    [Fact]
    public void Default_value_is_the_empty_set()
    {
        var set = default(MemberSet);
        Assert.Equal((true, 0, "{}"), (set.IsEmpty, set.Count, set.ToString()));
        Assert.True(set == MemberSet.Empty);
        Assert.False(set.GetEnumerator().MoveNext());
    }

    [Fact]
    public void Members_are_enumerated_once_each_in_ascending_order()
    {
        MemberSet set = [31, 2, 0, 7, 2];
        Assert.Equal([0, 2, 7, 31], set.ToList());
        Assert.Equal((false, 4, "{0, 2, 7, 31}"), (set.IsEmpty, set.Count, set.ToString()));
    }

    [Fact]
    public void With_and_Without_change_only_the_given_member()
    {
        var set = MemberSet.Of(1, 3);
        Assert.Equal(MemberSet.Of(1, 2, 3), set.With(2));
        Assert.Equal(MemberSet.Of(1), set.Without(3));
        Assert.Equal((set, set), (set.With(1), set.Without(2)));
        Assert.Equal([1, 3], Enumerable.Range(0, 32).Where(set.Contains));
    }

    [Theory]
    [InlineData(-1)]
    [InlineData(32)]
    public void MemberSet_never_contains_an_out_of_range_index(int index)
    {
        Assert.Equal((false, false), (MemberSet.All.Contains(index), MemberSet.Of(index).Contains(index)));
        Assert.True(MemberSet.Empty.With(index).IsEmpty);
        Assert.Equal(MemberSet.All, MemberSet.All.Without(index));
    }

    [Fact]
    public void MemberSet_operators_return_the_same_results_as_the_LINQ_set_operations()
    {
        var sets = MemberSet.Of(0, 1, 7, 31).GetSubsets().ToList();
        foreach (var left in sets)
        {
            foreach (var right in sets)
            {
                Assert.Equal(left.Union(right).Order(), (left | right).ToList());
                Assert.Equal(left.Intersect(right), (left & right).ToList());
                Assert.Equal(left.Except(right), (left - right).ToList());
                var isSame = left.SequenceEqual(right);
                Assert.Equal((isSame, !isSame, isSame), (left == right, left != right, left.Equals((object)right)));
            }
        }
    }

    [Fact]
    public void GetSubsets_returns_every_subset_once()
    {
        Assert.Equal("{} {1} {4} {1, 4}", string.Join(' ', MemberSet.Of(1, 4).GetSubsets()));
        Assert.True(Assert.Single(MemberSet.Empty.GetSubsets()).IsEmpty);
        Assert.Equal(256, MemberSet.FirstN(8).GetSubsets().Distinct().Count());
    }

    [Theory]
    [InlineData(0)]
    [InlineData(3)]
    [InlineData(32)]
    public void FirstN_contains_the_lowest_indexes(int count) =>
        Assert.Equal(Enumerable.Range(0, count), MemberSet.FirstN(count).ToList());

    [Fact]
    public void FromBits_maps_each_bit_to_the_member_with_that_index() =>
        Assert.Equal(MemberSet.Of(0, 2, 3), MemberSet.FromBits(0b1101));

    [Fact]
    public void Set_operations_and_enumeration_do_not_allocate()
    {
        SumMembers(1);
        var before = GC.GetAllocatedBytesForCurrentThread();
        var sum = SumMembers(1);
        Assert.Equal((0L, 8), (GC.GetAllocatedBytesForCurrentThread() - before, sum));

        static int SumMembers(int first)
        {
            var sum = 0;
            foreach (var member in (MemberSet.Of(first, 2) | MemberSet.Of(first).With(7)) - MemberSet.Of(first + 1))
                sum += member;
            return sum;
        }
    }
}
