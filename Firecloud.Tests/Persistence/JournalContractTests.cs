using Akka.Persistence.Journal;
using Firecloud.Client;
using Xunit;
using static Firecloud.Tests.Persistence.ContractFixture;

namespace Firecloud.Tests.Persistence;

/// <summary>The contract of an Akka.Persistence journal. One node writes, and the other one replays.</summary>
public sealed class JournalContractTests(ContractFixture fixture) : IClassFixture<ContractFixture>
{
    private readonly string _id = Guid.NewGuid().ToString();
    private readonly Plugins _first = fixture.First;
    private readonly Plugins _second = fixture.Second;

    [Theory]
    [InlineData(0, long.MaxValue, long.MaxValue, "[1a 2b 3c 4d] 4")]
    [InlineData(3, long.MaxValue, long.MaxValue, "[3c 4d] 4")]
    [InlineData(2, 3, long.MaxValue, "[2b 3c] 4")]
    [InlineData(2, 4, 1, "[2b] 4")]
    [InlineData(1, 4, 0, "[] 4")]
    [InlineData(3, 2, 9, "[] 4")]
    [InlineData(5, 9, 9, "[] 4")]
    public async Task Replay_respects_its_bounds_and_reports_the_highest_sequence_number(
        long from,
        long to,
        long max,
        string expected
    )
    {
        await _first.StoreAsync(_id, 1, ["a"], ["b", "c", "d"]);
        Assert.Equal(expected, $"{await _second.ReplayAsync(_id, from, to, max)}");
    }

    [Fact]
    public async Task Replay_keeps_the_order_of_many_events()
    {
        object[] events = [.. Enumerable.Range(1, 2100).Cast<object>()];
        await _first.StoreAsync(_id, 1, [.. events.Chunk(300)]);
        Assert.Equal(events, (await _second.ReplayAsync(_id)).Events.Select(e => e.Payload));
    }

    [Fact]
    public async Task Replay_never_shows_part_of_a_concurrent_atomic_write()
    {
        var writing = Task.Run(async () =>
        {
            for (var next = 1; next < 90; next += 3)
                await _first.StoreAsync(_id, next, ["a", "b", "c"]);
        });
        while (!writing.IsCompleted)
        {
            var replay = await _second.ReplayAsync(_id);
            Assert.Equal((0, replay.Highest), (replay.Events.Count % 3, replay.Events.Count));
        }
        await writing;
    }

    [Fact]
    public async Task Replay_waits_for_a_write_in_flight_at_the_same_node()
    {
        var writing = _first.StoreAsync(_id, 1, ["a"], ["b"]);
        Assert.Equal("[1a 2b] 2", $"{await _first.ReplayAsync(_id)}");
        await writing;
    }

    [Fact]
    public async Task Replay_restores_payloads_manifests_and_metadata()
    {
        object[] events = [new Note("x", "v2"), new Note("", ""), "", 7L, new byte[] { 0, 255 }];
        var start = DateTime.UtcNow.AddHours(-1);
        await _first.StoreAsync(_id, 1, events);
        var replayed = (await _second.ReplayAsync(_id)).Events;
        Assert.Equal(events, replayed.Select(e => e.Payload));
        Assert.All(replayed, e => Assert.Equal((_id, _first.Writer, false), (e.PersistenceId, e.WriterGuid, e.IsDeleted)));
        Assert.All(replayed, e => Assert.InRange(e.Timestamp, start.Ticks, start.AddHours(2).Ticks));
    }

    [Fact]
    public async Task Replay_removes_tags_and_applies_adapters_with_their_manifests()
    {
        await _first.StoreAsync(_id, 1, [new Basket(_id, "a", "b"), new Basket(_id), new Tagged("c", [_id])]);
        Assert.Equal("[1item a 1item b 3c] 3", await ReplayAsync());
    }

    [Fact]
    public async Task Replay_fails_instead_of_skipping_an_unreadable_event()
    {
        await _first.StoreAsync(_id, 1, ["a", Note.Unreadable, "c"]);
        await Assert.ThrowsAsync<IOException>(ReplayAsync);
    }

    [Theory]
    [InlineData("unserializable")]
    [InlineData("large event")]
    [InlineData("large write")]
    [InlineData("many events")]
    public async Task Rejected_write_stores_nothing_and_does_not_affect_other_writes(string kind)
    {
        object[] invalid = kind switch
        {
            "unserializable" => [new Tagged("x", [_id]), Note.Unwritable],
            "large event" => ["x", new byte[1 << 20]],
            "large write" => [.. Enumerable.Repeat(new byte[800_000], 21)],
            _ => [.. Enumerable.Repeat("x", 8192)],
        };
        var (n, rejected) = (invalid.Length, new string('r', invalid.Length));
        var keys = await fixture.Cluster.Client.CountAsync();
        Assert.Equal(rejected, await _first.WriteAsync(_id, 1, invalid));
        Assert.Equal(keys, await fixture.Cluster.Client.CountAsync());

        // A persistent actor does not reuse the sequence numbers of rejected events.
        Assert.Equal($"s{rejected}s", await _first.WriteAsync(_id, n + 1, ["a"], invalid, ["b"]));
        Assert.Equal($"[{n + 1}a {2 * n + 2}b] {2 * n + 2}", await ReplayAsync());
        Assert.Equal(2, (await _second.ReplayAsync(_id, max: 2)).Events.Count);
    }

    [Fact]
    public async Task Batch_fails_and_stores_nothing_if_an_adapter_throws()
    {
        Assert.Equal("ff", await _first.WriteAsync(_id, 1, ["a"], [new Basket(_id, Items: null!)]));
        Assert.Equal("[] 0", await ReplayAsync());
    }

    [Fact]
    public async Task Write_batch_may_exceed_the_transaction_size_limit()
    {
        await _first.StoreAsync(_id, 1, [new byte[800_000]], [new byte[800_000]], [new byte[800_000]]);
        Assert.Equal(3, (await _second.ReplayAsync(_id)).Events.Count);
    }

    [Fact]
    public async Task Only_one_of_two_concurrent_actor_incarnations_can_write()
    {
        var outcomes = await Task.WhenAll(_first.WriteAsync(_id, 1, ["a", "a"]), _second.WriteAsync(_id, 1, ["b", "b"]));
        Assert.Equal(["ff", "ss"], outcomes.Order());
        Assert.Equal(outcomes[0] == "ss" ? "[1a 2a] 2" : "[1b 2b] 2", await ReplayAsync());
    }

    [Fact]
    public async Task Stale_actor_cannot_write_after_a_rejected_event_has_advanced_its_sequence_number()
    {
        await _first.StoreAsync(_id, 1, ["a"]);
        await _second.StoreAsync(_id, 2, ["b"]);
        Assert.Equal("r", await _first.WriteAsync(_id, 2, [Note.Unwritable]));
        Assert.Equal("f", await _first.WriteAsync(_id, 3, ["stale"]));
        Assert.Equal("[1a 2b] 2", await ReplayAsync());
    }

    [Fact]
    public async Task Stale_actor_cannot_write_after_a_failed_write_has_advanced_its_sequence_number()
    {
        await _first.StoreAsync(_id, 1, ["a"]);
        await _second.StoreAsync(_id, 2, ["b"]);
        Assert.Equal("ff", string.Concat(await Task.WhenAll(_first.WriteAsync(_id, 2, ["x"]), _first.WriteAsync(_id, 3, ["y"]))));
        Assert.Equal("[1a 2b] 2", await ReplayAsync());
    }

    [Fact]
    public async Task Many_stale_incarnations_do_not_open_the_circuit_breaker()
    {
        await _first.StoreAsync(_id, 1, ["a"]);
        for (var i = 0; i < 30; i++)
            Assert.Equal("f", await new Plugins(_second.System).WriteAsync(_id, 1, ["stale"]));
        Assert.Equal("[1a] 1", await ReplayAsync());
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Journal_resolves_a_write_with_an_unknown_outcome(bool applied)
    {
        await _first.StoreAsync(_id, 1, ["a"]);
        fixture.Cluster.MakeWriteOutcomesUnknown(applied, count: 1);
        await _first.StoreAsync(_id, 2, ["b", "c"]);
        Assert.Equal("[1a 2b 3c] 3", await ReplayAsync());
    }

    [Theory]
    [InlineData(0, "1a 2b 3c ")]
    [InlineData(2, "3c ")]
    [InlineData(3, "")]
    [InlineData(long.MaxValue, "")]
    public async Task Deletion_keeps_the_highest_sequence_number_and_later_events(long to, string remaining)
    {
        await _first.StoreAsync(_id, 1, ["a"], ["b", "c"]);
        await _second.DeleteEventsAsync(_id, to);
        await _second.DeleteEventsAsync(_id, Math.Min(to, 1));
        Assert.Equal($"[{remaining.Trim()}] 3", await ReplayAsync());
        Assert.Equal("f", await _second.WriteAsync(_id, 1, ["stale"]));
        await _first.StoreAsync(_id, 4, ["d"]);
        Assert.Equal($"[{remaining}4d] 4", await ReplayAsync());
    }

    [Fact]
    public async Task Deletion_frees_the_keys_of_events_and_tags()
    {
        var keys = await fixture.Cluster.Client.CountAsync();
        await _first.StoreAsync(_id, 1, [.. Enumerable.Repeat<object>(new Tagged("a", [_id]), 300).Chunk(100)]);
        await _first.DeleteEventsAsync(_id, 300);
        Assert.InRange(await fixture.Cluster.Client.CountAsync() - keys, 1, 5);
    }

    [Fact]
    public async Task Deletion_for_an_unknown_ID_has_no_effect()
    {
        await _first.DeleteEventsAsync(_id, 10);
        Assert.Equal("[] 0", await ReplayAsync());
        await _first.StoreAsync(_id, 1, ["a"]);
        Assert.Equal("[1a] 1", await ReplayAsync());
    }

    [Fact]
    public async Task Persistence_IDs_with_special_characters_do_not_collide()
    {
        foreach (var (i, id) in HostileNames.Index())
            await _first.StoreAsync(id, 1, [$"-{i}"]);
        foreach (var (i, id) in HostileNames.Index())
        {
            var replay = await _second.ReplayAsync(id);
            Assert.Equal(($"[1-{i}] 1", id), ($"{replay}", replay.Events[0].PersistenceId));
            await _first.DeleteEventsAsync(id, long.MaxValue);
        }
    }

    private async Task<string> ReplayAsync() => $"{await _second.ReplayAsync(_id)}";
}
