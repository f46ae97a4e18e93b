// Compares SortedKeySet with a SortedSet while the set repeatedly grows to many blocks and shrinks to none.
using Firecloud.Protocol.Model;
using Firecloud.Storage.Records;
using Xunit;

namespace Firecloud.Tests.Storage;

public sealed class SortedKeySetTests
{
    private static readonly byte[] Alphabet = [0x00, 0x01, 0x7F, 0x80, 0xFE, 0xFF];

    private readonly SortedKeySet _set = new();
    private readonly SortedSet<Key> _model = new(Key.ByBytes);

    [Theory]
    [InlineData("random", "random")]
    [InlineData("ascending", "ascending")]
    [InlineData("ascending", "descending")]
    [InlineData("descending", "random")]
    public void Set_matches_the_model_while_blocks_split_and_merge(string addOrder, string removeOrder)
    {
        var random = new Random(addOrder.Length * 31 + removeOrder.Length);
        foreach (var keptKeys in (int[])[300, 0, 0])
        {
            var added = Enumerable.Range(0, 2000).Select(_ => CreateKey(random)).Except(_model);
            foreach (var key in Arrange(added, addOrder, random))
            {
                _set.Add(key.Span);
                _model.Add(key);
                CompareOccasionally(random);
            }
            foreach (var key in Arrange(_model, removeOrder, random).SkipLast(keptKeys))
            {
                _set.Remove(key.Span);
                _model.Remove(key);
                CompareOccasionally(random);
            }
            Compare(KeyInterval.All);
        }
    }

    [Fact]
    public void Enumerate_is_correct_when_a_bound_is_at_any_position_of_a_block()
    {
        for (var i = 0; i < 300; i++)
        {
            var key = new Key($"{i:D3}");
            _set.Add(key.Span);
            _model.Add(key);
        }
        foreach (var bound in _model.SelectMany(key => new byte[][] { key.Bytes, [.. key.Span, 0] }))
        {
            Compare(new KeyInterval(bound, null));
            Compare(new KeyInterval([], bound));
        }
    }

    private static Key CreateKey(Random random) =>
        new(random.GetItems(Alphabet, random.Next(100) == 0 ? random.Next(1000, 65_537) : random.Next(1, 7)));

    private static Key[] Arrange(IEnumerable<Key> keys, string order, Random random) =>
        order switch
        {
            "ascending" => [.. keys.Order(Key.ByBytes)],
            "descending" => [.. keys.OrderDescending(Key.ByBytes)],
            _ => [.. keys.OrderBy(_ => random.Next())],
        };

    private void CompareOccasionally(Random random)
    {
        if (random.Next(100) != 0)
            return;
        Compare(KeyInterval.All);
        Compare(new KeyInterval(CreateKey(random).Bytes, CreateKey(random).Bytes));
        Compare(KeyInterval.ForPrefix(random.GetItems(Alphabet, random.Next(1, 3))));
    }

    private void Compare(KeyInterval interval)
    {
        var expected = _model.Where(key => interval.Contains(key.Span));
        Assert.True(expected.SequenceEqual(_set.Enumerate(interval, isReverse: false)), $"forward {interval}");
        Assert.True(expected.Reverse().SequenceEqual(_set.Enumerate(interval, isReverse: true)), $"reverse {interval}");
    }
}
