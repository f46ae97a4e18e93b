using Akka;
using Akka.Persistence.Journal;
using Akka.Persistence.Query;
using Akka.Streams;
using Akka.Streams.Dsl;
using Firecloud.Persistence;
using Xunit;
using static Firecloud.Tests.Persistence.ContractFixture;

namespace Firecloud.Tests.Persistence;

/// <summary>Tests the Akka.Persistence query contract. One node writes the events, and another node queries them.</summary>
public sealed class QueryContractTests(ContractFixture fixture) : IClassFixture<ContractFixture>
{
    private readonly string _id = Guid.NewGuid().ToString();
    private readonly string _tag = Guid.NewGuid().ToString();
    private readonly Plugins _writer = fixture.First;
    private readonly FirecloudReadJournal _queries = fixture.Second.Queries;

    [Fact]
    public async Task Current_queries_complete_if_nothing_matches()
    {
        Assert.Empty(await RunAsync(_queries.CurrentEventsByPersistenceId(_id, 0, long.MaxValue)));
        Assert.Empty(await RunAsync(_queries.CurrentEventsByTag(_tag, Offset.NoOffset())));
    }

    [Theory]
    [InlineData(0, 3, "a b c")]
    [InlineData(2, 2, "b")]
    [InlineData(3, 2, "")]
    [InlineData(0, 0, "")]
    public async Task Query_by_persistence_ID_completes_at_its_inclusive_upper_bound(long from, long to, string expected)
    {
        await _writer.StoreAsync(_id, 1, ["a"], ["b"], ["c"]);
        Assert.Equal(expected, await FormatAsync(_queries.CurrentEventsByPersistenceId(_id, from, to)));
        Assert.Equal(expected, await FormatAsync(_queries.EventsByPersistenceId(_id, from, to)));
    }

    [Fact]
    public async Task Live_query_by_persistence_ID_continues_past_a_rejected_event()
    {
        await _writer.StoreAsync(_id, 1, ["a"]);
        var next = Start(_queries.EventsByPersistenceId(_id, 0, 3));
        Assert.Equal("a", (await next()).Event);
        Assert.Equal("rs", await _writer.WriteAsync(_id, 2, [Note.Unwritable], ["c"]));
        var envelope = await next();
        Assert.Equal((_id, 3L, "c"), (envelope.PersistenceId, envelope.SequenceNr, (string)envelope.Event));
    }

    [Fact]
    public async Task Live_persistence_ID_query_emits_each_ID_once_including_a_new_ID_that_sorts_first()
    {
        await _writer.StoreAsync($"z{_id}", 1, ["a"]);
        var next = Start(_queries.PersistenceIds().Where(id => id.EndsWith(_id, StringComparison.Ordinal)).Take(2));
        Assert.Equal($"z{_id}", await next());
        await _writer.StoreAsync($"z{_id}", 2, ["b"]);
        await _writer.StoreAsync($"a{_id}", 1, ["a"]);
        Assert.Equal($"a{_id}", await next());
    }

    [Fact]
    public async Task Queries_distinguish_persistence_IDs_and_tags_that_contain_special_characters()
    {
        foreach (var name in HostileNames)
            await _writer.StoreAsync(name, 1, [new Tagged("a", [name])]);
        var ids = await RunAsync(_queries.CurrentPersistenceIds());
        foreach (var name in HostileNames)
        {
            Assert.Single(ids, id => id == name);
            var envelope = Assert.Single(await RunAsync(_queries.CurrentEventsByTag(name, Offset.NoOffset())));
            Assert.Equal((name, name), (envelope.PersistenceId, Assert.Single(envelope.Tags)));
            await _writer.DeleteEventsAsync(name, 1);
            Assert.Empty(await RunAsync(_queries.CurrentEventsByTag(name, Offset.NoOffset())));
        }
    }

    [Fact]
    public async Task Query_by_tag_can_resume_from_every_offset()
    {
        await _writer.StoreAsync(_id, 1, [Tag("a"), "untagged", new Tagged("b", [_tag, "other"])], [Tag("c")]);
        var all = await RunAsync(_queries.CurrentEventsByTag(_tag, Offset.NoOffset()));
        Assert.Equal([1L, 3, 4], all.Select(e => e.SequenceNr));
        Assert.Equal("a b c", await FormatAsync(_queries.CurrentEventsByTag(_tag, Offset.Sequence(0))));
        Assert.Equal("b c", await FormatAsync(_queries.CurrentEventsByTag(_tag, all[0].Offset)));
        Assert.Equal("c", await FormatAsync(_queries.EventsByTag(_tag, all[1].Offset).Take(1)));
        Assert.Equal("", await FormatAsync(_queries.CurrentEventsByTag(_tag, all[2].Offset)));
        var beyond = await Assert.ThrowsAnyAsync<Exception>(() => RunAsync(_queries.EventsByTag(_tag, Offset.Sequence(4))));
        Assert.Contains("would skip events", beyond.Message);
    }

    [Fact]
    public async Task Query_by_tag_skips_no_event_while_two_nodes_write_and_the_reader_restarts()
    {
        var writing = Task.WhenAll(
            Enumerable
                .Range(0, 10)
                .Select(async entity =>
                {
                    for (var number = 1; number <= 10; number++)
                        await (entity % 2 == 0 ? fixture.First : fixture.Second).StoreAsync(_id + entity, number, [Tag("a")]);
                })
        );
        List<EventEnvelope> seen = [];
        while (seen.Count < 100)
            seen.AddRange(await RunAsync(_queries.EventsByTag(_tag, seen.LastOrDefault()?.Offset ?? Offset.NoOffset()).Take(20)));
        await writing;
        foreach (var events in seen.GroupBy(e => e.PersistenceId))
            Assert.Equal(Enumerable.Range(1, 10), events.Select(e => (int)e.SequenceNr));
        var again = await RunAsync(_queries.CurrentEventsByTag(_tag, Offset.NoOffset()));
        Assert.Equal(seen.Select(e => (e.Offset, e.PersistenceId)), again.Select(e => (e.Offset, e.PersistenceId)));
    }

    [Fact]
    public async Task Queries_omit_deleted_events_but_still_list_their_persistence_ID_and_accept_their_offsets()
    {
        await _writer.StoreAsync(_id, 1, [Tag("a"), Tag("b")]);
        var offset = (await RunAsync(_queries.CurrentEventsByTag(_tag, Offset.NoOffset())))[^1].Offset;
        await _writer.DeleteEventsAsync(_id, 2);
        Assert.Contains(_id, await RunAsync(_queries.CurrentPersistenceIds()));
        Assert.Empty(await RunAsync(_queries.EventsByPersistenceId(_id, 0, 2)));
        await _writer.StoreAsync(_id, 3, [Tag("c")]);
        Assert.Equal("c", await FormatAsync(_queries.CurrentEventsByTag(_tag, Offset.NoOffset())));
        Assert.Equal("c", await FormatAsync(_queries.CurrentEventsByTag(_tag, offset)));
    }

    [Fact]
    public async Task Queries_apply_event_adapters()
    {
        await _writer.StoreAsync(_id, 1, [new Basket(_tag, "a", "b"), new Basket(_tag), Tag("c")]);
        Assert.Equal("item a item b c", await FormatAsync(_queries.CurrentEventsByPersistenceId(_id, 0, long.MaxValue)));
        Assert.Equal("item a item b c", await FormatAsync(_queries.CurrentEventsByTag(_tag, Offset.NoOffset())));
    }

    [Fact]
    public async Task Resumed_query_by_tag_skips_no_part_of_an_event_that_an_adapter_has_split()
    {
        await _writer.StoreAsync(_id, 1, [Tag("x"), new Basket(_tag, "a", "b")]);
        var all = await RunAsync(_queries.CurrentEventsByTag(_tag, Offset.NoOffset()));
        Assert.Equal("item a item b", await FormatAsync(_queries.CurrentEventsByTag(_tag, all[1].Offset)));
        Assert.Equal("", await FormatAsync(_queries.CurrentEventsByTag(_tag, all[2].Offset)));
    }

    [Fact]
    public async Task Queries_fail_instead_of_skipping_an_unreadable_event()
    {
        await _writer.StoreAsync(_id, 1, [Tag(Note.Unreadable), Tag("b")]);
        foreach (var query in new[] { _queries.EventsByTag(_tag, Offset.NoOffset()), _queries.EventsByPersistenceId(_id, 0, 9) })
            Assert.IsNotType<TimeoutException>(await Assert.ThrowsAnyAsync<Exception>(() => RunAsync(query.Take(1))));
    }

    [Fact]
    public async Task Query_restarts_from_its_initial_offset_each_time_it_is_materialized()
    {
        var (byTag, byId) = (
            _queries.CurrentEventsByTag(_tag, Offset.NoOffset()),
            _queries.CurrentEventsByPersistenceId(_id, 0, 9)
        );
        await _writer.StoreAsync(_id, 1, [Tag("a")]);
        Assert.Equal(("a", "a"), (await FormatAsync(byTag), await FormatAsync(byId)));
        await _writer.StoreAsync(_id, 2, [Tag("b")]);
        Assert.Equal(("a b", "a b"), (await FormatAsync(byTag), await FormatAsync(byId)));
    }

    private Tagged Tag(object payload) => new(payload, [_tag]);

    private async Task<string> FormatAsync(Source<EventEnvelope, NotUsed> query) =>
        string.Join(' ', (await RunAsync(query)).Select(e => e.Event));

    private async Task<IReadOnlyList<T>> RunAsync<T>(Source<T, NotUsed> query) =>
        await query.RunWith(Sink.Seq<T>(), fixture.Second.System.Materializer()).WaitAsync(Deadline);

    private Func<Task<T>> Start<T>(Source<T, NotUsed> query)
    {
        var queue = query.RunWith(Sink.Queue<T>(), fixture.Second.System.Materializer());
        return async () => (await queue.PullAsync().WaitAsync(Deadline)).Value;
    }
}
