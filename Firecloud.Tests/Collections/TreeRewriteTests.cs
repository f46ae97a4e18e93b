using System.Text;
using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Model;
using Xunit;

namespace Firecloud.Tests.Collections;

/// <summary>Tests the copies and range removals whose pages the commit rewrites in rounds.</summary>
public sealed class TreeRewriteTests
{
    private const int Count = 3000;
    private const int ValueBytes = 512; // Pages have 128 bytes, and a command may create 512 KiB of them in memory.

    private static readonly Key Source = GroupHarness.Key;
    private static readonly Key Target = new("target");

    private readonly GroupHarness _store = new(ValueBytes);

    public TreeRewriteTests()
    {
        foreach (var chunk in Enumerable.Range(0, Count).Chunk(1000))
            _store.Run(Add(chunk));
        Assert.InRange(_store.Root!.Indexes[0].Bytes, _store.Context.Limits.MaxTreeWriteBytes / 2, long.MaxValue);
        _store.PagePuts = 0;
    }

    [Fact]
    public void Copy_has_its_own_pages_and_the_edits_before_and_after_it()
    {
        Run([(Source, Add([Count])), .. Copy(), (Target, Add([Count + 1])), (Source, Operation.Delete())]);

        var root = TreeRoot.Decode(ValueKind.SortedSetTree, _store.Values[Target].Value!);
        Assert.Equal(root.PageCount, _store.PagePuts);
        foreach (var page in _store.Values.Keys.Where(key => IsPageOf(key, Source)).ToArray())
            _store.Values.Remove(page);
        AssertMembers(Target, Enumerable.Range(0, Count + 2));
    }

    [Fact]
    public void Copy_restarts_if_a_page_of_its_source_has_been_collected()
    {
        var (gets, hasLockedSource) = (0, false);
        _store.Intercept = (key, operation) =>
        {
            hasLockedSource |= key == Source && operation.Kind == OperationKind.Lock;
            return IsPageOf(key, Source) && ++gets == 500 ? OperationResult.Applied : null;
        };

        Run(Copy());

        Assert.True(hasLockedSource);
        AssertMembers(Target, Enumerable.Range(0, Count));
    }

    [Fact]
    public void Copy_of_a_corrupt_tree_is_refused_and_leaves_its_target_unchanged()
    {
        _store.Values.Remove(PageKeys.Create(Source, _store.Root!.Id, _store.Root.GetPages().First().PageId));

        var result = _store.RunCommands(Copy())[0];

        Assert.Matches("'k' found a corrupt collection", result.Message);
        Assert.False(_store.Values.ContainsKey(Target));
    }

    [Fact]
    public void Copy_above_the_limit_is_refused_before_it_reads_a_page()
    {
        var root = _store.Root!;
        var huge = Array.ConvertAll(root.Indexes, index => index with { Node = null, Bytes = 1 << 30, PageCount = 1 << 20 });
        _store.Values[Source] = ((root with { Indexes = huge }).Encode(), ValueKind.SortedSetTree);
        _store.PageGets = 0;

        var result = _store.RunCommands(Copy())[0];

        Assert.Matches("would copy or rewrite about 2147483648 bytes of pages, but the limit is 8388608", result.Message);
        Assert.Equal(0, _store.PageGets + _store.PagePuts);
    }

    [Fact]
    public void Slow_rewrite_renews_its_lock_and_stops_when_the_lock_is_lost()
    {
        var (locks, putsAtLoss) = (0, 0);
        _store.Intercept = (key, operation) =>
        {
            _store.NowMs += IsPageOf(key, Target) && _store.PagePuts % 3 == 0 ? 1 : 0;
            locks += key == Target && operation.Kind == OperationKind.Lock ? 1 : 0;
            if (operation.Kind != OperationKind.Check || _store.PagePuts == 0 || putsAtLoss > 0)
                return null;
            putsAtLoss = _store.PagePuts;
            return OperationResult.Applied with { Outcome = Outcome.NotMatched };
        };

        Run(Copy());

        Assert.InRange(putsAtLoss, 1, _store.Root!.PageCount / 2);
        Assert.Equal((2, putsAtLoss + _store.Root.PageCount), (locks, _store.PagePuts));
    }

    [Theory, InlineData(false), InlineData(true)]
    public void Range_removal_updates_both_indexes_without_holding_their_pages(bool isDescending)
    {
        var query = new CollectionQuery { Order = isDescending ? CollectionOrder.Descending : CollectionOrder.Ascending };
        var (id, pageCount, heldBytes) = (_store.Root!.Id, _store.Root.PageCount, 0L);
        _store.OnEvaluation = group => heldBytes = Math.Max(heldBytes, group.Workspace.WrittenBytes);

        _store.Run(CollectionEdit.Remove(ValueKind.SortedSet, query.Take(10, 1000)), Operation.Get);

        Assert.InRange(heldBytes, 1, (1000 * HashedName.MemoryBytes) + 10_000);
        Assert.InRange(_store.PagePuts, 500, pageCount / 2);
        Assert.Equal(id, _store.Root.Id);
        AssertMembers(Source, Enumerable.Range(0, Count).Except(Enumerable.Range(isDescending ? Count - 1010 : 10, 1000)));
    }

    [Fact]
    public void Trimmed_members_are_absent_for_the_rest_of_the_transaction()
    {
        var (isFound, count, scanned) = (true, 0L, new List<double>());
        var read = CollectionOperation.Read(ValueKind.SortedSet, set =>
        {
            isFound = set.Find(GetName(6)) is not null;
            count = set.Count;
            scanned = Scan(set);
        });
        int[] expected = [5, .. Enumerable.Range(1000, Count - 1000)];

        Run([(Source, Trim(500)), (Source, Trim(500)), (Source, Add([5])), (Source, read), .. Copy()]);

        Assert.Equal((false, expected.Length), (isFound, count));
        Assert.Equal(expected, scanned.Select(score => (int)score).Order());
        AssertMembers(Source, expected);
        AssertMembers(Target, expected);
    }

    private static bool IsPageOf(Key key, Key collection) =>
        PageKeys.TryParse(key.Span, out var owner, out _, out _) && owner == collection;

    // The padding keeps consecutive numbers from sharing a page of the index by name.
    private static byte[] GetName(int number) => Encoding.ASCII.GetBytes($"{number}".PadRight(80, 'x'));

    private static Operation Add(IEnumerable<int> numbers) =>
        CollectionEdit.Add(numbers.Select(number => (GetName(number), (double)number)), ScoreOptions.None);

    private static Operation Trim(int count) => CollectionEdit.Remove(ValueKind.SortedSet, new CollectionQuery().Take(0, count));

    private static List<double> Scan(Collection set)
    {
        List<double> scores = [];
        var cursor = 0UL;
        do scores.AddRange(set.Scan(cursor, 1500, out cursor).Select(member => member.Score));
        while (cursor != 0);
        return scores;
    }

    // The harness replaces the put by the copy that the read has created.
    private (Key, Operation)[] Copy()
    {
        var put = CollectionOperation.Replace(ValueKind.SortedSet, default);
        var read = CollectionOperation.Read(null, set =>
            _store.Replacements[put] = CollectionOperation.Copy((TreeCollection)set)
        );
        return [(Source, read), (Target, put)];
    }

    private void Run((Key, Operation)[] operations)
    {
        var result = _store.RunCommands(operations)[0];
        Assert.True(result.Kind == ResultKind.Done, result.Message);
    }

    private void AssertMembers(Key key, IEnumerable<int> expected)
    {
        (List<double> ByScore, List<double> ByName) found = ([], []);
        var read = CollectionOperation.Read(ValueKind.SortedSet, set =>
            found = ([.. set.Select(new()).Select(member => member.Score)], Scan(set))
        );
        Run([(key, read)]);
        Assert.Equal(expected, found.ByScore.Select(score => (int)score));
        Assert.Equal(found.ByScore, found.ByName.Order());
    }
}
