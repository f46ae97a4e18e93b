// Tests how backup and restore handle collections that are stored as B-trees. The tests use no cluster.
using Firecloud.Host.Backup;
using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;
using Firecloud.Tests.Collections;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Backup;

public sealed class TreeTransferTests
{
    private static readonly SizeLimits Limits = new(100, 512);
    private static readonly Key Key = GroupHarness.Key;

    private readonly GroupHarness _store = new(Limits.MaxValueBytes);
    private readonly TreeBuilder _builder = new(Limits);

    [Theory, InlineData(1), InlineData(20), InlineData(78), InlineData(3000)]
    public void Built_tree_can_be_searched_and_edited(int count)
    {
        var restore = new TreeRestore(_store.Context, Key);
        Run(restore.CommitWithPages(BuildSet(count), _builder.Pages, 1000, 1));

        Assert.Equal(count <= 20, _store.PagePuts == 0);
        Assert.Equal(_store.PagePuts, _store.Root!.PageCount);
        Assert.Equal(100, _store.Run(CollectionEdit.Add(GetNames(count + 100)))[0].Number);
        Assert.DoesNotContain(null, _store.Read(set => set.Find(GetNames(count + 100))));
    }

    [Fact]
    public void Restore_of_a_missing_collection_writes_its_pages_at_low_priority()
    {
        HashSet<bool> marks = [];
        _store.Intercept = (key, operation) =>
        {
            if (PageKeys.Contains(key.Span))
                marks.Add(operation.IsBulk);
            return null;
        };
        Run(new TreeRestore(_store.Context, Key).CommitWithPages(BuildSet(200) with { IsBulk = true }, _builder.Pages, 1000, 1));

        Assert.True(Assert.Single(marks));
    }

    [Fact]
    public void Unregistered_restore_locks_the_key_and_uses_a_new_tree_ID_in_each_attempt()
    {
        var (restore, lockCount, attempts) = (new TreeRestore(_store.Context, Key), 0, new Dictionary<UInt128, int>());
        _store.Intercept = (key, operation) =>
        {
            lockCount += operation.Kind == OperationKind.Lock ? 1 : 0;
            var isFirstPage = PageKeys.TryParse(key.Span, out _, out var treeId, out _) && attempts.TryAdd(treeId, lockCount);
            return isFirstPage && lockCount == 1 ? OperationResult.Unknown("The put was lost.") : null;
        };
        Run(restore.CommitWithPages(BuildSet(200), _builder.Pages, 1000, 1));

        Assert.Equal([1, 2], attempts.Values);
        Assert.Equal(200, _store.Read(set => set.Select(new CollectionQuery()).Count));
    }

    [Theory, InlineData(null), InlineData(1), InlineData(2)]
    public void Restore_commits_only_if_its_registration_exists_after_it_has_locked_the_key(int? listedAttempt)
    {
        var (restore, list) = (new TreeRestore(_store.Context, Key), _store.Context.GetBackupList(Key));
        var entry = new RunningBackup(Guid.NewGuid(), 1, Attempt: 2);
        _store.Values[list] = (RunningBackup.Encode([entry]), default);
        _store.Intercept = (_, operation) =>
        {
            if (operation.Kind == OperationKind.Lock)
                _store.Values[list] = (RunningBackup.Encode(listedAttempt is { } n ? [entry with { Attempt = n }] : []), default);
            return null;
        };
        Run(restore.CommitRegistered(BuildSet(200), entry, 1000, 1));

        Assert.Equal(listedAttempt == 2 ? ResultKind.Done : ResultKind.Refused, restore.Result!.Value.Kind);
        Assert.Equal(listedAttempt == 2 ? restore.TreeId : null, _store.Root?.Id);
    }

    [Fact]
    public void Scan_stops_when_a_forged_tree_references_the_same_page_twice()
    {
        var leaf = new TreeChild
        {
            PageId = 1,
            Count = 1,
            Bytes = 2,
            PageCount = 1,
        };
        _store.Values[PageKeys.Create(Key, 1, 1)] = ([0, 0], default);
        var scan = new TreeScan(Key, 1, new TreeChild(default, new TreeNode([leaf, leaf])), 1000);
        Run(scan.Run());
        Assert.Contains("more than once", scan.Defect);
    }

    [Theory, InlineData(1), InlineData(2 << 20), InlineData(int.MaxValue)]
    public void Sorter_returns_the_last_entry_of_each_key_in_order(int maxRunBytes)
    {
        using var sorter = new EntrySorter(maxRunBytes);
        var (random, expected) = (new Random(1), new SortedDictionary<byte, int>());
        for (var size = 0; size < 10_000; size += 10)
        {
            byte[] key = [(byte)random.Next(256)];
            sorter.Add(new TreeEntry(key, new byte[expected[key[0]] = size]));
        }
        Assert.Equal(expected.ToArray(), sorter.Read().Select(e => KeyValuePair.Create(e.Key[0], e.Value.Count)).ToArray());
    }

    private static byte[][] GetNames(int count) => [.. Enumerable.Range(0, count).Select(i => Make.Bytes($"e{i}"))];

    private Operation BuildSet(int count)
    {
        foreach (var key in GetNames(count).Select(name => IndexKeys.ForName(name)).Order(HashValue.ByName))
            _builder.Add(new TreeEntry(key, default));
        _builder.CompleteIndex();
        return Operation.Put(_builder.EncodeRoot(1)) with { ValueKind = ValueKind.SetTree };
    }

    private void Run(IEnumerable<Phase> phases)
    {
        foreach (var phase in phases)
            _store.Send(phase);
    }
}
