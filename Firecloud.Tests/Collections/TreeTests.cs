using System.Text;
using Firecloud.Client.Calls;
using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Model;
using Xunit;

namespace Firecloud.Tests.Collections;

public sealed class TreeTests
{
    private const int SmallValueBytes = 512;

    [Theory, InlineData(1), InlineData(2), InlineData(3)]
    [Trait("Category", "Extended")]
    public void B_tree_list_behaves_like_an_array(int seed)
    {
        var (random, store, model, maxHeight) = (new Random(seed), new GroupHarness(SmallValueBytes), new List<string>(), 0);
        for (var step = 0; step < 400; step++)
        {
            var (at, value) = (random.Next(model.Count + 1), $"{random.Next(100)}");
            var count = Math.Min(model.Count - at, random.Next(step % 50 == 0 ? 2000 : 20));
            string[] added = [.. Enumerable.Range(0, random.Next(40)).Select(_ => CreateName(random, 100))];
            store.Run(
                CollectionOperation.EditList(list => list.RemoveRange(at, count).Insert(at, added.Select(Bytes))),
                CollectionOperation.EditList(list => list.RemoveAt(list.Search(Bytes(value), step % 2 == 0).Order()))
            );
            model.RemoveRange(at, count);
            model.InsertRange(at, added);
            model.RemoveAll(each => each == value);
            Assert.Equal(string.Join(' ', model), store.Read(list => string.Join(' ', list.Select(new()).Select(GetName))));
            maxHeight = Math.Max(maxHeight, store.Root?.Indexes[0].Height ?? 0);
        }
        Assert.InRange(maxHeight, 3, 6);
    }

    [Theory, InlineData(1), InlineData(5), InlineData(1000)]
    [Trait("Category", "Extended")]
    public void Sorted_set_behaves_the_same_as_a_B_tree_and_as_a_single_value(int scoreCount)
    {
        var (random, store) = (
            new Random(scoreCount),
            new GroupHarness(SmallValueBytes, new ClockCache<PageAddress, TreeNode>(20_000))
        );
        byte[]? flat = null;
        for (var step = 0; step < 500; step++)
        {
            var edit = CreateEdit(random, scoreCount);
            var outcome = CollectionEdit.Apply(edit, flat, out var after, out var number, out _);
            flat = outcome == Outcome.Applied ? after : flat;
            var result = store.Run(edit)[0];
            Assert.Equal((outcome, number), (result.Outcome, result.Number));
            var (model, query) = (new FlatCollection(ValueKind.SortedSet, flat), CreateQuery(random, scoreCount));
            Assert.Equal(Describe(model, query), store.Read(tree => Describe(tree, query)));
        }
        Assert.InRange(store.Root!.Indexes[1].Height, 3, 8);
        List<string> scanned = [];
        var next = 0UL;
        do
        {
            var cursor = next;
            scanned.AddRange(store.Read(tree => tree.Scan(cursor, 7, out next)).Select(GetName));
        } while (next != 0);
        Assert.Equal(CollectionValue.Decode(flat).Select(GetName), scanned.Order(StringComparer.Ordinal));
    }

    [Fact]
    public void Command_group_fetches_the_pages_for_all_commands_in_one_round_trip_per_B_tree_level()
    {
        var store = CreateSet(100_000, 1 << 20);
        store.Rounds = 0;
        var results = store.Run(
            Enumerable
                .Range(0, 64)
                .Select(i => CollectionOperation.Read(ValueKind.Set, set => Assert.NotNull(set.Find(Bytes($"{i * 1500}")))))
        );
        Assert.All(results, result => Assert.Equal(Outcome.Applied, result.Outcome));
        Assert.Equal(2 + store.Root!.Indexes[0].Height, store.Rounds);
    }

    [Fact]
    public void Long_queue_writes_few_B_tree_pages_per_element()
    {
        var store = new GroupHarness(1 << 20);
        store.Run(Push(100_000, 40));
        store.PagePuts = 0;
        for (var i = 0; i < 100; i++)
            store.Run(
                Enumerable
                    .Range(0, 40)
                    .Select(j => j % 2 == 0 ? Push(1, 40) : CollectionOperation.EditList(l => l.RemoveRange(0, 1)))
            );
        Assert.InRange(store.PagePuts, 1, 200);
    }

    [Fact]
    public void Appends_keep_the_root_of_a_list_small_and_rarely_write_pages()
    {
        var store = new GroupHarness(1 << 20);
        var appendsWithPages = 0;
        for (var i = 0; i < 1000; i++)
        {
            store.PagePuts = 0;
            store.Run(Push(1, 40));
            appendsWithPages += store.PagePuts > 0 ? 1 : 0;
            Assert.InRange(store.Root!.InlineBytes, 1, 7000);
        }
        Assert.InRange(appendsWithPages, 1, 1000 / 30);
    }

    [Fact]
    public void Tree_shrinks_when_scattered_elements_are_removed()
    {
        var store = CreateSet(10_000, SmallValueBytes);
        foreach (var chunk in Enumerable.Range(0, 10_000).Where(i => i % 100 != 0).OrderBy(i => i % 7).Chunk(50))
            store.Run(CollectionEdit.Remove(ValueKind.Set, chunk.Select(i => Bytes($"{i}"))));
        Assert.Equal(100, store.Root!.Count);
        Assert.InRange(store.Root.PageCount, 0, 35);
    }

    [Theory, InlineData(false), InlineData(true)]
    [Trait("Category", "Extended")]
    public void Removal_above_the_element_limit_is_refused_early_unless_few_members_remain(bool isDescending)
    {
        var store = new GroupHarness(SmallValueBytes);
        foreach (var chunk in Enumerable.Range(0, 17_000).Chunk(1000))
            store.Run(CollectionEdit.Add(chunk.Select(i => (Bytes($"{i}"), (double)i)), ScoreOptions.None));
        var order = isDescending ? CollectionOrder.Descending : CollectionOrder.Ascending;
        var (query, id) = (new CollectionQuery { MinScore = 1, Order = order }, store.Root!.Id);
        store.PageGets = 0;
        Assert.Matches("'k' would remove 8193 elements, but the limit is 8192", Remove(8193).Message);
        Assert.Equal(16_996, Remove(16_996).Number);
        Assert.InRange(store.PageGets, 1, 50);
        Assert.Equal(id, store.Root.Id);
        Assert.Equal(
            ["0", "1", isDescending ? "16998" : "2", "16999"],
            store.Read(tree => tree.Select(new()).Select(member => GetName(tree.Find([.. member.Name])!.Value)).ToArray())
        );

        OperationResult Remove(int count) => store.Run(CollectionEdit.Remove(ValueKind.SortedSet, query.Take(2, count)))[0];
    }

    [Fact]
    public void Command_succeeds_when_its_changed_collections_together_exceed_the_commit_size_limit()
    {
        var store = new GroupHarness(1 << 20);
        (Key, Operation)[] pushes = [.. Enumerable.Range(0, 500).Select(i => (new Key($"{i}"), (Operation)Push(10, 1000)))];
        Assert.Equal(Outcome.Applied, store.RunCommands(pushes)[0].Outcome);
    }

    [Theory, InlineData(1, 513, "limit is 512"), InlineData(2000, 500, "limit is 524288")]
    public void Command_that_exceeds_a_limit_is_refused_without_affecting_the_rest_of_its_group(
        int count,
        int bytes,
        string message
    )
    {
        var store = new GroupHarness(SmallValueBytes);
        var results = store.Run(Push(1, 1), Push(count, bytes), Push(1, SmallValueBytes));
        Assert.Equal([ResultKind.Done, ResultKind.Refused, ResultKind.Done], results.Select(result => result.Kind));
        Assert.Matches($"'k'.*{message}.*Nothing was written", results[1].Message);
        Assert.Equal(2, store.Root!.Count);
    }

    [Theory, InlineData(1, true), InlineData(2, false)]
    public void Missing_B_tree_page_restarts_a_read_once_and_then_counts_as_corruption(int absences, bool succeeds)
    {
        var store = CreateSet(1000, SmallValueBytes);
        store.Intercept = (key, _) => PageKeys.Contains(key.Span) && absences-- > 0 ? OperationResult.Applied : null;
        var result = store.Run(CollectionOperation.Read(ValueKind.Set, set => Assert.NotNull(set.Find(Bytes("1")))))[0];
        Assert.Equal(succeeds ? RefusalCode.None : RefusalCode.BadRequest, result.Reason);
    }

    [Fact]
    public void Large_write_locks_its_key_with_a_longer_timeout_before_it_stores_B_tree_pages()
    {
        var (store, timeoutMs) = (new GroupHarness(1 << 20), 0);
        store.Intercept = (key, operation) =>
        {
            timeoutMs = operation.Step?.Lock?.TimeoutMs ?? timeoutMs;
            Assert.True(timeoutMs > 1000 || !PageKeys.Contains(key.Span));
            return null;
        };
        store.Run(Push(12, 1 << 20));
        Assert.Equal(store.PagePuts, store.Root!.PageCount);
    }

    [Fact]
    public void Adding_consecutive_integers_to_a_set_writes_few_B_tree_pages()
    {
        var store = CreateSet(100_000, 1 << 20);
        store.PagePuts = 0;
        store.Run(CollectionEdit.Add(Enumerable.Range(100_000, 2000).Select(i => Bytes($"{i}"))));
        Assert.InRange(store.PagePuts, 1, 20);
    }

    [Fact]
    public void B_tree_page_write_is_retried_after_an_unknown_outcome()
    {
        var (store, failures) = (new GroupHarness(SmallValueBytes), 5);
        store.Intercept = (key, _) => PageKeys.Contains(key.Span) && failures-- > 0 ? OperationResult.Unknown("lost") : null;
        store.Run(Push(100, 10));
        Assert.Equal(100, store.Read(list => list.Select(new()).Count));
    }

    [Fact, Trait("Category", "Extended")]
    public void Corrupt_B_tree_pages_cause_refusals_instead_of_exceptions()
    {
        var (random, store, refusals) = (new Random(1), new GroupHarness(SmallValueBytes), 0);
        store.Run(CollectionEdit.Add(Enumerable.Range(0, 100).Select(i => (Bytes($"{i}"), i % 5.0)), ScoreOptions.None));
        var (original, pages) = (store.Values.ToList(), store.Values.Keys.Where(key => PageKeys.Contains(key.Span)).ToArray());
        for (var step = 0; step < 2000; step++)
        {
            original.ForEach(pair => store.Values[pair.Key] = ([.. pair.Value.Value!], pair.Value.Kind));
            var page = store.Values[pages[random.Next(pages.Length)]].Value!;
            page[random.Next(page.Length)] = (byte)random.Next(256);
            var query = CreateQuery(random, 5);
            var read = CollectionOperation.Read(null, tree =>
                tree.Scan((ulong)step << 37, 1 + Describe(tree, query).Length % 9, out _)
            );
            refusals += store.Run(CreateEdit(random, 5), read).Count(result => result.Kind == ResultKind.Refused);
        }
        Assert.InRange(refusals, 100, 3000);
    }

    [Fact]
    public void Command_times_out_even_while_it_processes_already_fetched_B_tree_pages()
    {
        var store = CreateSet(5000, 1 << 20);
        var read = CollectionOperation.Read(null, set =>
        {
            set.GetAt([0]);
            store.NowMs += 6000;
            set.GetAt(new long[10_000]);
        });
        Assert.StartsWith("The command on the key 'k' did not complete", store.Run(read)[0].Message, StringComparison.Ordinal);
    }

    [Fact]
    public void Decode_rejects_a_B_tree_page_that_is_overfull_or_embeds_a_child_node()
    {
        var leaf = new TreeChild(default, new TreeNode(new byte[2], 1));
        TreeNode[] nodes =
        [
            new(new byte[10_000], 5000),
            new([.. Enumerable.Repeat(leaf with { Node = null }, 2000)]),
            new([leaf]),
        ];
        Assert.All(nodes, node => Assert.Throws<MalformedBytesException>(() => TreeNode.Decode(node.Encode(), node.Height)));
    }

    private static GroupHarness CreateSet(int count, int maxValueBytes)
    {
        var store = new GroupHarness(maxValueBytes);
        store.Run(CollectionEdit.Add(Enumerable.Range(0, count).Select(i => Bytes($"{i}"))));
        return store;
    }

    private static CollectionOperation Push(int count, int bytes) =>
        CollectionOperation.EditList(list => list.Insert(list.Count, Enumerable.Repeat(new byte[bytes], count)));

    private static Operation CreateEdit(Random random, int scoreCount)
    {
        byte[][] names = [.. Enumerable.Range(0, 1 + random.Next(30)).Select(_ => Bytes(CreateName(random, 1500)))];
        return random.Next(5) switch
        {
            0 => CollectionEdit.Remove(ValueKind.SortedSet, names),
            1 => CollectionEdit.Remove(ValueKind.SortedSet, CreateQuery(random, scoreCount)),
            _ => CollectionEdit.Add([.. names.Select(name => (name, random.Next(scoreCount) - 2.0))], ScoreOptions.CountsUpdates),
        };
    }

    private static CollectionQuery CreateQuery(Random random, int scoreCount)
    {
        CollectionQuery filter = random.Next(3) switch
        {
            0 => new() { MinScore = random.Next(scoreCount) - 2, MaxScore = random.Next(scoreCount) - 2 },
            1 => new() { MinName = Bytes($"{random.Next(60)}"), EndName = Bytes($"{random.Next(100)}") },
            _ => new(),
        };
        var order = random.Next(2) == 0 ? CollectionOrder.Ascending : CollectionOrder.Descending;
        return filter.Take(random.Next(30), random.Next(20)) with { Order = order };
    }

    private static string Describe(Collection collection, CollectionQuery query) =>
        $"{collection.Count} {collection.CountOf(query)} "
        + string.Join(
            ' ',
            collection
                .Select(query)
                .Select(m => (GetName(m), m.Score, collection.GetRank(m), collection.Find([.. m.Name])?.Score))
        );

    // A few element names share a prefix that is longer than a B-tree page.
    private static string CreateName(Random random, int count) =>
        $"{random.Next(count)}".PadLeft(random.Next(40) == 0 ? 200 : 0, 'x');

    private static string GetName(CollectionMember member) => Encoding.ASCII.GetString(member.Name);

    private static byte[] Bytes(string text) => Encoding.ASCII.GetBytes(text);
}
