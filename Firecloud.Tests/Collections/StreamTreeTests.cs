using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Commands.Streams;
using Xunit;

namespace Firecloud.Tests.Collections;

public sealed class StreamTreeTests
{
    private static readonly byte[] Group = [1];
    private static readonly byte[] BusyConsumer = [2];
    private static readonly byte[] OtherConsumer = [255];

    // Each of these operations has a small result in the stream of CreateStream.
    private static readonly Action<ConsumerGroup>[] Operations =
    [
        group => Append(group.Stream),
        group => group.Stream.GetRange(new(5, 0), StreamId.Max, 2, isDescending: true),
        group => group.Stream.Remove([new(7, 0)]),
        group => group.GetPending(OtherConsumer, default, StreamId.Max, long.MaxValue),
        group => group.DeliverPending(OtherConsumer, default, long.MaxValue, 0),
        group => group.DeliverNew(OtherConsumer, 2, needsAck: true, 0),
        group => group.Acknowledge([new(9, 0)]),
        group => group.GetConsumers(),
        group => group.GetPendingBounds(),
        group => new StreamCounter(group.Stream).GetLag(group.State),
        group => new StreamClaim(OtherConsumer, 0).ClaimNext(group, new(5, 0), 4, 0),
        group => group.RemoveConsumer(OtherConsumer),
        group => new StreamRemoval(group.Stream, ReferencePolicy.Delete).AcknowledgeAndRemove(group, [new(11, 0)]),
        group => new StreamRemoval(group.Stream, ReferencePolicy.Delete).Trim(1, group.Stream.Length),
        group => group.Stream.RemoveRange(0, group.Stream.Length / 2),
        group => group.Destroy(),
    ];

    [Fact]
    public void Append_reads_only_the_path_to_the_last_leaf_although_interior_pages_are_half_full()
    {
        var store = new GroupHarness(4096);
        var entries = Enumerable
            .Range(1, 400)
            .Select(i =>
                StreamEntry.Create(
                    new(1, (ulong)i),
                    [
                        [],
                        new byte[900],
                    ]
                )
            );
        // The new entries replace an equal number of old ones, because a growing stream keeps its last leaf in the root.
        var replaced = Enumerable.Range(1, 400).Select(i => StreamEntry.Create(new(0, (ulong)i), [Array.Empty<byte>(), [1]]));
        store.Run(replaced.Select(entry => StreamOperations.CreateEdit(stream => stream.Append(entry))));
        store.Run(
            entries
                .Select(entry => StreamOperations.CreateEdit(stream => stream.Append(entry)))
                .Prepend(StreamOperations.CreateEdit(stream => stream.RemoveRange(0, 400)))
        );
        store.PageGets = 0;
        store.Run(StreamOperations.CreateEdit(Append));
        Assert.InRange(store.PageGets, 3, 6);
    }

    [Fact]
    public void Prefetch_does_not_repeat_all_edits_of_a_group_for_each_page_at_the_start_of_a_stream()
    {
        const int Edits = 400;
        var store = CreateStream(2 * Edits, 4096);
        var runs = 0;
        store.Run(Enumerable.Range(0, Edits).Select(_ => StreamOperations.CreateEdit(Trim)));
        Assert.InRange(runs, Edits, 4 * Edits);

        void Trim(StreamTree stream)
        {
            runs++;
            stream.RemoveRange(0, 1);
        }
    }

    [Fact]
    public void Trim_of_acknowledged_entries_skips_at_most_1000_pending_entries()
    {
        var store = CreateStream(1100, 4096);
        Run(store, group => group.Acknowledge([new(5, 0), new(1002, 0), new(1004, 0)]));
        StreamId[] remaining = [];

        Run(store, group =>
        {
            new StreamRemoval(group.Stream, ReferencePolicy.RequireAcknowledged).Trim(1100, 1100);
            remaining = [.. group.Stream.Find([new(5, 0), new(1001, 0), new(1002, 0), new(1004, 0)]).Keys];
        });

        Assert.Equal([new(1001, 0), new(1004, 0)], remaining);
    }

    [Fact, Trait("Category", "Extended")]
    public void Operation_with_a_small_result_reads_few_pages_of_a_stream_with_many_pending_entries()
    {
        var store = CreateStream(8000, 4096);
        Assert.InRange(store.Root!.PageCount, 500, 2000);
        Assert.All(Operations, operation =>
        {
            store.PageGets = 0;
            Assert.Equal(ResultKind.Done, Run(store, operation).Kind);
            Assert.InRange(store.PageGets, 0, 20);
        });
        Assert.Equal(1, store.Root.StateCount);
    }

    [Fact, Trait("Category", "Extended")]
    public void Corrupt_stream_pages_cause_refusals_instead_of_exceptions()
    {
        var random = new Random(1);
        var store = CreateStream(20, 512);
        var original = store.Values.ToList();
        var pages = store.Values.Keys.Where(key => PageKeys.Contains(key.Span)).ToArray();
        var refusals = 0;
        for (var step = 0; step < 1000; step++)
        {
            original.ForEach(pair => store.Values[pair.Key] = ([.. pair.Value.Value!], pair.Value.Kind));
            foreach (var page in random.GetItems(pages, 3).Select(key => store.Values[key].Value!))
                page[random.Next(page.Length)] = (byte)random.Next(step % 2 == 0 ? 8 : 256);
            refusals += random.GetItems(Operations, 4).Count(operation => Run(store, operation).Kind == ResultKind.Refused);
        }
        Assert.InRange(refusals, 100, 3500);
    }

    private static void Append(StreamTree stream) =>
        stream.Append(
            StreamEntry.Create(
                new(stream.Metadata.LastId.TimeMs + 1, 0),
                [
                    [1],
                    [2],
                ]
            )
        );

    private static OperationResult Run(GroupHarness store, Action<ConsumerGroup> operation) =>
        store.Run(StreamOperations.CreateEdit(stream => Array.ForEach(stream.GetGroups(), operation)))[0];

    private static GroupHarness CreateStream(int length, int maxValueBytes)
    {
        var store = new GroupHarness(maxValueBytes);
        store.Run(StreamOperations.CreateEdit(stream => stream.AddGroup(new(Group, default, 0))));
        Run(store, group =>
        {
            while (group.Stream.Length < length)
                Append(group.Stream);
            group.DeliverNew(BusyConsumer, length - 4, needsAck: true, 0);
            group.DeliverNew(OtherConsumer, 2, needsAck: true, 0);
        });
        return store;
    }
}
