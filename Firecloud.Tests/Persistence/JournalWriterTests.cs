using System.Text;
using Firecloud.Client;
using Firecloud.Persistence;
using Firecloud.Testing;
using Firecloud.TestSupport.Clusters;
using Microsoft.Extensions.Time.Testing;
using NSubstitute;
using Xunit;
using Body = System.Func<Firecloud.Client.ITransaction, System.Threading.Tasks.Task<Firecloud.Persistence.Head[]>>;

namespace Firecloud.Tests.Persistence;

/// <summary>Tests the journal writer by injecting failures and competing writes at exact points in its transactions.</summary>
public sealed class JournalWriterTests : IAsyncLifetime
{
    private static readonly PersistenceSettings Settings = new(
        FirecloudPersistence.DefaultConfiguration.GetConfig(FirecloudPersistence.JournalPluginId)
    );

    private FirecloudTestCluster _cluster = null!;
    private FirecloudClient _client = null!;
    private FirecloudLimits _limits = null!;
    private JournalWriter _rival = null!;
    private int _transactions;

    public async Task InitializeAsync()
    {
        _cluster = await FirecloudTestCluster.StartAsync();
        _client = _cluster.Client.WithTimeout(TimeSpan.FromSeconds(30));
        (_limits, _rival) = (await _client.GetLimitsAsync(), new JournalWriter(_client, Settings));
    }

    public async Task DisposeAsync() => await _cluster.DisposeAsync();

    [Fact]
    public async Task Writer_omits_a_stale_write_and_commits_the_rest_of_the_batch_in_one_transaction()
    {
        await AppendAsync(_rival, "bad", 1, "rival");
        await Assert.ThrowsAsync<JournalConflictException>(AppendGroupAsync);
        Assert.Equal(2, _transactions);
        Assert.Equal("1:rival 2:a 3:b 4:c", await ReadTagAsync());
    }

    [Fact]
    public async Task Writer_waits_a_limited_time_to_batch_further_writes_after_a_large_batch()
    {
        var (gate, time) = (new TaskCompletionSource(), new FakeTimeProvider());
        var client = Intercept(async body =>
        {
            await gate.Task;
            return await _client.TransactAsync(body);
        });
        var writer = new JournalWriter(client, Settings) { Time = time };
        var writes = Task.WhenAll(AppendAsync(writer, "a", 1, "a"), AppendAllAsync(1));
        gate.SetResult();
        await writes;
        await AppendAllAsync(2).WaitAsync(TimeSpan.FromSeconds(30));
        Assert.Equal(3, _transactions);

        var single = AppendAsync(writer, "a", 2, "a");
        await Polling.UntilAsync(() =>
        {
            time.Advance(TimeSpan.FromMilliseconds(10));
            return single.IsCompleted;
        });
        await single;

        Task AppendAllAsync(long sequenceNr) =>
            Task.WhenAll(Enumerable.Range(0, 16).Select(i => AppendAsync(writer, $"{i}", sequenceNr, "x")));
    }

    [Fact]
    public async Task Corrupt_head_record_of_one_entity_does_not_fail_the_writes_of_other_entities()
    {
        await _client.PutAsync(Settings.Keys.Head("bad"), "corrupt");
        await Assert.ThrowsAsync<InvalidDataException>(AppendGroupAsync);
        Assert.Equal("1:a 2:b 3:c", await ReadTagAsync());
    }

    [Fact]
    public async Task Writer_excludes_an_unreachable_entity_from_batches_after_its_write_has_failed()
    {
        var outage = new FirecloudRefusedException(RefusalReason.NoQuorum, "The cell is unavailable.");
        var client = Intercept(body => _transactions == 1 ? throw outage : _client.TransactAsync(body));
        client
            .GetManyAsync(Arg.Is<IEnumerable<StoreKey>>(keys => keys.Any(key => key.Text.Contains("{bad}"))))
            .Returns(Task.FromException<IReadOnlyList<Entry?>>(outage));
        var config = FirecloudPersistence.DefaultConfiguration.GetConfig(FirecloudPersistence.JournalPluginId);
        var writer = new JournalWriter(client, new PersistenceSettings(config) { RetryTimeout = TimeSpan.Zero });

        await Assert.ThrowsAsync<FirecloudRefusedException>(() => AppendAsync(writer, "bad", 1, "x"));
        await Assert.ThrowsAsync<FirecloudRefusedException>(() => AppendAsync(writer, "bad", 1, "x"));
        await AppendAsync(writer, "a", 1, "a");
        Assert.Equal(2, _transactions);
    }

    [Fact]
    public async Task Write_fails_if_another_writer_commits_after_the_head_record_was_read()
    {
        var writer = CreateOvertakenWriter(() => AppendAsync(_rival, "a", 1, "rival"));
        await Assert.ThrowsAsync<JournalConflictException>(() => AppendAsync(writer, "a", 1, "own"));
        Assert.Equal("1:rival", await ReadTagAsync());
    }

    [Fact]
    public async Task Offsets_follow_the_commit_order_if_another_writer_commits_after_the_tag_counter_was_read()
    {
        var writer = CreateOvertakenWriter(async () =>
        {
            await AppendAsync(_rival, "b", 1, "rival");
            Assert.Equal("1:rival", await ReadTagAsync());
        });
        await AppendAsync(writer, "a", 1, "own");
        Assert.Equal("2:own", await ReadTagAsync(after: 1));
    }

    [Fact]
    public async Task Write_is_not_starved_by_a_client_that_keeps_incrementing_the_same_tag_counter()
    {
        List<Task> increments = [];
        await AppendAsync(new JournalWriter(Intercept(RunAsync), Settings), "a", 1, "own");
        await Task.WhenAll(increments);
        Assert.EndsWith(":own", await ReadTagAsync());

        Task<Head[]> RunAsync(Body body) =>
            _client.TransactAsync(async transaction =>
            {
                Assert.True(increments.Count < 20, "The transaction is starving.");
                var heads = await body(transaction);
                increments.Add(_client.IncrementAsync(Settings.Keys.TagCounter("t")));
                await increments[0];
                return heads;
            });
    }

    [Fact]
    public async Task Write_with_an_unknown_outcome_succeeds_once_if_another_writer_has_appended_after_it()
    {
        await AppendWithUnknownOutcomeAsync(applied: true, () => AppendAsync(_rival, "a", 2, "rival"));
        Assert.Equal("1:own 2:rival", await ReadTagAsync());
    }

    [Fact]
    public async Task Write_with_an_unknown_outcome_fails_if_another_writer_has_taken_its_sequence_number()
    {
        await Assert.ThrowsAsync<JournalConflictException>(() =>
            AppendWithUnknownOutcomeAsync(applied: false, () => AppendAsync(_rival, "a", 1, "rival"))
        );
        Assert.Equal("1:rival", await ReadTagAsync());
    }

    [Fact]
    public async Task Write_outcome_stays_unknown_if_the_event_was_deleted()
    {
        await Assert.ThrowsAsync<FirecloudOutcomeUnknownException>(() => AppendWithUnknownOutcomeAsync(true, DeleteAsync));

        async Task DeleteAsync()
        {
            await new JournalStore(_client, Settings).MarkDeletedAsync("a", 1, default);
            await _client.DeletePrefixAsync(Settings.Keys.Events("a"));
        }
    }

    [Fact]
    public async Task Write_outcome_stays_unknown_if_the_retry_is_refused()
    {
        var client = Intercept(_ =>
            throw (
                _transactions == 1
                    ? new FirecloudOutcomeUnknownException("No response.")
                    : new FirecloudRefusedException(RefusalReason.DiskFull, "No space.")
            )
        );
        await Assert.ThrowsAsync<FirecloudOutcomeUnknownException>(() => AppendAsync(new(client, Settings), "a", 1, "own"));
    }

    private Task AppendAsync(JournalWriter writer, string id, long sequenceNr, string text)
    {
        List<EventRecord> events = [new(sequenceNr, ["t"], Encoding.UTF8.GetBytes(text))];
        var size = WriteSize.Measure(id, events, Settings.Keys, _limits);
        return writer.AppendAsync(new Append(id, sequenceNr - 1, events, size), _limits, default);
    }

    // Blocks the first write until the other writes are queued, so that the writer batches the queued writes together.
    private async Task AppendGroupAsync()
    {
        var gate = new TaskCompletionSource();
        var client = Intercept(async body =>
        {
            await gate.Task;
            return await _client.TransactAsync(body);
        });
        var writer = new JournalWriter(client, Settings);
        var writes = "a b bad c".Split(' ').ToDictionary(id => id, id => AppendAsync(writer, id, 1, id));
        gate.SetResult();
        Assert.Null(await Record.ExceptionAsync(() => Task.WhenAll(writes["a"], writes["b"], writes["c"])));
        await writes["bad"];
    }

    private Task AppendWithUnknownOutcomeAsync(bool applied, Func<Task> beforeRetry)
    {
        var client = Intercept(async body =>
        {
            if (_transactions > 1)
                return await _client.TransactAsync(body);
            if (applied)
                await _client.TransactAsync(body);
            await beforeRetry();
            throw new FirecloudOutcomeUnknownException("No response.");
        });
        return AppendAsync(new JournalWriter(client, Settings), "a", 1, "own");
    }

    private JournalWriter CreateOvertakenWriter(Func<Task> overtake)
    {
        Task? overtaking = null;
        var client = Intercept(body =>
            _client.TransactAsync(async transaction =>
            {
                var heads = await body(transaction);
                await (overtaking ??= overtake());
                return heads;
            })
        );
        return new JournalWriter(client, Settings);
    }

    private IFirecloudClient Intercept(Func<Body, Task<Head[]>> transact)
    {
        var client = Substitute.For<IFirecloudClient>();
        client.GetAsync(default).ReturnsForAnyArgs(call => _client.GetAsync(call.Arg<StoreKey>()));
        client
            .TransactAsync(Arg.Any<Body>())
            .Returns(call =>
            {
                _transactions++;
                return transact(call.Arg<Body>());
            });
        return client;
    }

    private async Task<string> ReadTagAsync(long after = 0)
    {
        var store = new JournalStore(_client, Settings);
        var events = store.ReadTaggedAsync("t", after, await store.ReadTagCounterAsync("t", default), default);
        return string.Join(' ', await events.Select(e => $"{e.Pointer.Offset}:{e.Entry.Text[..^sizeof(long)]}").ToListAsync());
    }
}
