using Akka.Actor;
using Firecloud.Actors.Replica;
using Firecloud.Actors.Runtime;
using Firecloud.Actors.Services;
using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Protocol.Safety;
using Firecloud.Protocol.Space;
using Firecloud.Protocol.Transactions;
using Firecloud.Tests.Collections;
using Firecloud.TestSupport.Data;
using Xunit;
using Xunit.Abstractions;
using Record = Firecloud.Protocol.Model.Record;

namespace Firecloud.Tests.Actors;

/// <summary>
/// Tests the garbage collection of B-tree pages in virtual time. The store starts with one deep B-tree and no garbage.
/// </summary>
public sealed class PageCollectorConversationTests : ConversationTestKit
{
    private static readonly Key Key = GroupHarness.Key;
    private static readonly Key Backups = TransactionKeys.ForBackupList(0, shards: 1);

    private readonly Queue<(object Message, IActorRef Sender)> _messages = new();
    private readonly GroupHarness _tree = new(maxValueBytes: 512);
    private readonly TreeRoot _root;
    private NodeContext _node = null!;
    private long _headroomBytes = long.MaxValue;
    private bool _isBehind;
    private ulong _sequence;
    private int _queries;
    private int _requests;

    public PageCollectorConversationTests(ITestOutputHelper output)
        : base(output)
    {
        var others = ActorOfAsTestActorRef<Recorder>(Props.Create(() => new Recorder(_messages)));
        Start<PageCollectorActor>(Master, node =>
        {
            _node = node;
            return Props.Create(() => new PageCollectorActor(node, others, others));
        });
        _tree.Run(CollectionOperation.EditList(list => list.Insert(0, Enumerable.Repeat(new byte[100], 600))));
        _root = _tree.Root!;
        foreach (var (key, (value, kind)) in _tree.Values)
            Write(key, value, kind);
    }

    [Fact]
    public void Collector_does_nothing_for_a_tree_without_garbage()
    {
        Run(seconds: 100);

        Assert.Equal((0, 0), (_queries, _requests));
    }

    [Fact]
    public void Collector_scans_a_tree_with_few_garbage_pages_only_when_the_tree_is_idle()
    {
        AddGarbage(Key, 300);
        for (var i = 0; i < 5; i++)
        {
            Run(seconds: 20);
            Write(Key, _root.Encode(), ValueKind.List);
        }
        Assert.Equal(0, _requests);

        Run(seconds: 65);

        AssertOnlyTreeRemains();
    }

    [Theory, InlineData(false), InlineData(true)]
    public void Collector_deletes_all_garbage_at_once_and_cancels_backups_when_space_is_short(bool hasBackup)
    {
        AddGarbage(Key, 300);
        if (hasBackup)
            Write(Backups, [1]);
        Run(seconds: 5);
        Assert.Equal(0, _requests);

        SetHeadroom(100_000);
        Run(seconds: 6);

        AssertOnlyTreeRemains();
        Assert.Null(Store.Get(0, Backups).Record.Value);
    }

    [Fact]
    public void Collector_keeps_the_pages_of_a_restore_when_space_is_short()
    {
        AddGarbage(Key, 300);
        Write(Backups, RunningBackup.Encode([new RunningBackup(Guid.Empty, 1) { IsRestore = true }]));
        SetHeadroom(0);

        Run(seconds: 10);

        Assert.Equal(0, _requests);
    }

    [Theory, InlineData(400, false), InlineData(PageCollector.MaxListedPages + 1, true)]
    public void Collector_deletes_many_garbage_pages_without_delay_and_reports_when_it_falls_behind(int pages, bool isBehind)
    {
        AddGarbage(Key, pages);

        Run(seconds: 2);
        Assert.Equal((pages, isBehind), (Store.Pages.Garbage, _isBehind));
        Run(seconds: 5);

        AssertOnlyTreeRemains();
        Assert.False(_isBehind);
    }

    [Fact]
    public void Collector_deletes_thousands_of_small_trees_per_second()
    {
        for (var i = 0; i < 5000; i++)
            AddGarbage(new Key($"{i}"), 1);

        Run(seconds: 31);
        Assert.Equal((3 * 4096, true), (_requests, _isBehind));
        Run(seconds: 5);

        AssertOnlyTreeRemains();
    }

    [Fact]
    public void Collector_reports_a_backlog_while_a_backup_prevents_the_deletion_of_many_pages()
    {
        AddGarbage(Key, 140_000);
        Write(Backups, [1]);

        Run(seconds: 2);
        Assert.Equal((0, true), (_requests, _isBehind));
        Write(Backups, null);
        Run(seconds: 12);

        AssertOnlyTreeRemains();
        Assert.False(_isBehind);
    }

    [Theory, InlineData(true), InlineData(false)]
    public void Collector_reports_how_long_a_backup_or_a_suspended_cell_has_postponed_its_work(bool isBackup)
    {
        var active = Membership;
        AddGarbage(Key, 40_000);
        if (isBackup)
            Write(Backups, [1]);
        else
            Install(new(active.Configuration.WithPlacement(active.Configuration.Placement with { AwaitsRestore = true })));

        Run(seconds: 100);
        Assert.Equal((0, false), (_requests, _isBehind));
        Assert.InRange(_node.Counters.GarbagePostponedMs, 95_000, 100_000);
        Write(Backups, null);
        Install(active);
        Run(seconds: 6);

        AssertOnlyTreeRemains();
        Assert.Equal(0, _node.Counters.GarbagePostponedMs);
    }

    [Theory, InlineData("missing"), InlineData("invalid"), InlineData("shared")]
    public void Collector_keeps_a_corrupt_tree_without_spinning_until_its_key_is_replaced(string defect)
    {
        var top = _root.GetPages().First();
        if (defect == "shared")
            Write(Key, new TreeRoot(_root.Id, [new(default, new TreeNode([top, top]))]).Encode(), ValueKind.List);
        else
            Write(PageKeys.Create(Key, _root.Id, top.PageId), defect == "missing" ? null : [1]);
        AddGarbage(Key, 2000);

        Run(seconds: 25);
        Assert.InRange(_requests, 3, 4);
        Assert.NotEqual(0, _node.Counters.GarbagePostponedMs);
        Write(Key, [1]);
        Run(seconds: 10);

        Assert.Empty(GetStoredPages());
    }

    [Fact]
    public void Collector_stops_reporting_postponed_work_when_the_backup_ends()
    {
        AddGarbage(new Key("deleted"), 1);
        Write(Backups, [1]);
        Run(seconds: 35);
        Assert.NotEqual(0, _node.Counters.GarbagePostponedMs);

        Write(Backups, null);
        Run(seconds: 2);

        Assert.Equal(0, _node.Counters.GarbagePostponedMs);
    }

    [Theory, InlineData(0, true), InlineData(2, true), InlineData(0, false), InlineData(1, false), InlineData(2, false)]
    public void Collector_deletes_nothing_after_a_read_fails_or_reveals_a_running_backup(int index, bool findsBackup)
    {
        var (collector, reads) = (new PageCollector(Key, 1, Rules.Protocol), 0);
        var result = findsBackup ? OperationResult.Applied with { Value = [1] } : FailureResults.Cancelled;

        foreach (var phase in collector.Run())
        {
            if (phase == PageCollector.Listing)
                collector.List(Store);
            else
                phase.Results = [reads++ == index ? result : OperationResult.Applied];
        }

        Assert.Equal((false, 0), (collector.IsComplete, collector.DeletedPages));
    }

    private void AssertOnlyTreeRemains() =>
        Assert.Equal(_tree.Values.Keys.Where(key => PageKeys.Contains(key.Span)).Order(Key.ByBytes), GetStoredPages());

    private IEnumerable<Key> GetStoredPages() =>
        Store.GetRange(PageKeys.Interval, false, int.MaxValue).Where(page => !page.Stored.Record.IsTombstone).Select(p => p.Key);

    private void AddGarbage(Key key, int pages)
    {
        for (var id = 0u; id < pages; id++)
            Write(PageKeys.Create(key, _root.Id - (id % 2), id), [1]);
    }

    private void Write(Key key, byte[]? value, ValueKind kind = ValueKind.String)
    {
        var version = Make.Version(1, ++_sequence);
        Store.StoreRecord(
            0,
            key,
            new(
                new Record
                {
                    Version = version,
                    Modified = version,
                    Value = value,
                    ValueKind = kind,
                },
                false
            )
        );
    }

    private void SetHeadroom(long bytes) => _headroomBytes = bytes;

    private void Run(int seconds)
    {
        for (var step = 0; step < 10 * seconds; step++)
        {
            var disk = new DiskSpaceStatus { HeadroomBytes = _headroomBytes };
            SendLocal(new StoreSpaceChanged(SpaceReport.None with { Disk = disk, GarbagePages = Store.Pages.Garbage }));
            Time.Advance(TimeSpan.FromMilliseconds(100));
            while (_messages.TryDequeue(out var next))
                Handle(next.Message, next.Sender);
        }
    }

    private void Handle(object message, IActorRef sender)
    {
        switch (message)
        {
            case StoreQuery query:
                _queries++;
                query.Run(Store, new BulkStepPacer(() => 0), sender);
                break;
            case CollectorBacklogChanged backlog:
                Assert.NotEqual(_isBehind, backlog.IsBehind);
                _isBehind = backlog.IsBehind;
                break;
            default:
                Assert.IsType<List<PendingRequest>>(message).ForEach(Execute);
                break;
        }
    }

    private void Execute(PendingRequest request)
    {
        _requests++;
        if (!request.Operation.IsRead)
            Write(request.Key, null);
        var record = Store.Get(0, request.Key).Record;
        request.Complete(OperationResult.Applied with { Value = record.Value, ValueKind = record.ValueKind });
    }

    private sealed class Recorder(Queue<(object, IActorRef)> messages) : UntypedActor
    {
        protected override void OnReceive(object message) => messages.Enqueue((message, Sender));
    }
}
