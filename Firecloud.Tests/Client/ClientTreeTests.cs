using Firecloud.Client;
using Firecloud.Client.Connections;
using Firecloud.Client.Keys;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Xunit;

namespace Firecloud.Tests.Client;

/// <summary>
/// Tests the client on lists and large collections. The node's small value size limit makes their B-trees deep.
/// </summary>
[Collection(nameof(SingleNode))]
public sealed class ClientTreeTests(SingleNodeFixture fixture)
{
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(30);

    private readonly string _key = $"{Guid.NewGuid()}";
    private readonly FirecloudClient _client = fixture.Remote.WithTimeout(Timeout);

    internal static Dictionary<StoreKey, StoreValue> CreateFields(int count) =>
        Enumerable.Range(0, count).ToDictionary(i => (StoreKey)$"field{i}", i => (StoreValue)$"{i}");

    [Theory, InlineData(true), InlineData(false)]
    public async Task Hash_methods_work_before_and_after_a_hash_grows_into_a_B_tree(bool remote)
    {
        var (client, fields) = (remote ? _client : fixture.Local, CreateFields(2500));
        foreach (var (name, value) in fields.Take(70))
            Assert.True(await client.HashSetAsync(_key, name, value));
        Assert.True((await client.GetAsync(_key))!.IsSummary);
        Assert.Equal(2430, await client.HashSetAsync(_key, fields));

        await using var uncached = FirecloudClient.For(fixture.Cluster.System(0));
        Assert.Equal(fields, (await uncached.HashGetAllAsync(_key)).ToDictionary());
        Assert.Equal(fields, await client.ElementsAsync(_key).ToDictionaryAsync(e => e.Field!.Value, e => e.Value));
        Assert.Equal(12, await uncached.HashIncrementAsync(_key, "field7", 5));
        Assert.Equal("12", (await client.HashGetAsync(_key, "field7"))?.Text);
        Assert.True(await client.HashDeleteAsync(_key, "field7"));
        Assert.False(await client.HashDeleteAsync(_key, "field7"));
        Assert.Null(await client.HashGetAsync(_key, "field7"));
        await AssertRefusedAsync(RefusalReason.WrongType, client.HashIncrementAsync(_key, "field1", long.MaxValue));
        await AssertRefusedAsync(RefusalReason.InvalidRequest, client.HashSetAsync(_key, "large", new byte[1001]));

        await client.PutAsync(_key, "text");
        await AssertRefusedAsync(RefusalReason.WrongType, client.HashSetAsync(_key, "a", "1"));
        await AssertRefusedAsync(RefusalReason.WrongType, client.ElementsAsync(_key).CountAsync().AsTask());
    }

    [Fact]
    public async Task Operations_return_a_summary_instead_of_the_fields_of_a_large_hash()
    {
        const string Summary = "(hash, count 200)";
        await _client.HashSetAsync(_key, CreateFields(200));
        Entry?[] entries =
        [
            await _client.GetAsync(_key),
            (await _client.EntriesAsync(_key).SingleAsync()).Value,
            (await _client.WatchKeyAsync(_key).FirstAsync()).Entry,
            (await _client.SnapshotAsync([_key]))[0],
            await _client.TransactAsync(tx => tx.GetAsync(_key)),
            (await _client.CompareAndSetAsync(_key, Summary, "new")).Current,
        ];
        Assert.All(entries, entry =>
        {
            Assert.Equal((EntryType.Hash, 200L, true, Summary), (entry!.Type, entry.Count, entry.IsSummary, $"{entry}"));
            Assert.Throws<InvalidOperationException>(entry.GetFields);
        });
        await using var redis = await fixture.Cluster.ConnectAsync();
        Assert.Matches("hash.*:200", await redis.ExecuteAsync("FIRECLOUD.RANGE", "PREFIX", _key, "WITHVALUES"));
    }

    [Theory, InlineData(null, false), InlineData("new", false), InlineData("new", true)]
    public async Task Write_that_returns_the_previous_value_returns_all_elements(string? value, bool keepsExpiry)
    {
        await _client.HashSetAsync(_key, CreateFields(200));
        await _client.ExpireAsync(_key, Expiry.After(TimeSpan.FromHours(1)));
        var old = value is null
            ? await _client.GetAndDeleteAsync(_key)
            : await _client.GetAndPutAsync(_key, value, keepsExpiry ? Expiry.Keep : default);
        Assert.Equal((EntryType.Hash, true, 200), (old.PreviousType, old.IsPreviousValueKnown, CountFields(old)));
        var entry = await _client.GetAsync(_key);
        Assert.Equal((value, keepsExpiry, old.Version), (entry?.Text, entry?.ExpiresAt is not null, entry?.Version ?? default));
    }

    [Fact]
    public async Task GetAndDelete_returns_a_field_that_is_added_while_it_reads_the_tree()
    {
        var store = await CreateStoreAsync();
        var held = store.Hold(request => PageKeys.Contains(request.Key.Span));
        var deleting = store.Client.GetAndDeleteAsync(_key);
        var release = await held;
        await _client.HashSetAsync(_key, "late", "1");
        release();
        Assert.Equal(201, CountFields(await deleting));
    }

    [Fact]
    public async Task Client_stops_sending_hash_edits_directly_to_the_owner_while_the_hash_is_stored_as_a_tree()
    {
        var store = await CreateStoreAsync();
        await store.Client.HashIncrementAsync(_key, "n");
        await _client.DeleteAsync(_key);
        await store.Client.HashIncrementAsync(_key, "n");
        Assert.Equal(1, store.DirectEdits);
        await store.Client.HashIncrementAsync(_key, "n");
        Assert.Equal(2, store.DirectEdits);
    }

    [Fact]
    public async Task Large_collection_keeps_its_sliding_expiration_and_works_in_transactions()
    {
        await _client.HashSetAsync(_key, CreateFields(200));
        Assert.True(await _client.ExpireAsync(_key, Expiry.Sliding(TimeSpan.FromHours(1))));
        var before = (await _client.GetAndRenewAsync(_key))!;
        await _client.HashSetAsync(_key, "new", "1");
        Assert.Equal(3_600_000, (await _client.RunAsync(_key, ClientOperations.Get, null, default)).LeaseMs);
        Assert.Equal(201, (await _client.HashGetAllAsync(_key)).Count);

        var delete = new Txn().If(TxnCondition.VersionEquals(_key, before.Version)).Then(TxnOperation.Delete(_key));
        Assert.False((await _client.ExecuteAsync(delete)).Succeeded);
        await _client.TransactAsync(async tx => tx.Put(_key, $"{(await tx.GetAsync(_key))!.Count}"));
        Assert.Equal("201", (await _client.GetAsync(_key))!.Text);
    }

    [Fact]
    public async Task Concurrent_writes_share_commits_and_fail_independently()
    {
        var store = await CreateStoreAsync();
        var held = store.Hold(request => request.Operation.Kind == OperationKind.Lock);
        var failing = store.Client.HashIncrementAsync(_key, "field1", long.MaxValue);
        var release = await held;
        Task<long>[] calls = [.. Enumerable.Range(0, 64).Select(_ => store.Client.HashIncrementAsync(_key, "n"))];
        var tooLarge = store.Client.HashSetAsync(_key, "large", new byte[1001]);
        release();
        Assert.Equal(Enumerable.Range(1, 64).Select(i => (long)i), (await Task.WhenAll(calls)).Order());
        await AssertRefusedAsync(RefusalReason.WrongType, failing);
        await AssertRefusedAsync(RefusalReason.InvalidRequest, tooLarge);
        Assert.InRange(store.Commits, 1, 32);
    }

    [Fact]
    public async Task Write_is_not_applied_when_it_is_cancelled_or_times_out_before_its_evaluation()
    {
        var store = await CreateStoreAsync();
        using var cancellation = new CancellationTokenSource();
        var held = store.Hold(request => request.Operation.Kind == OperationKind.Lock);
        var running = store.Client.HashIncrementAsync(_key, "n", 10, cancellation.Token);
        var release = await held;
        var hurried = store.Client.WithTimeout(TimeSpan.FromMilliseconds(10));
        await AssertRefusedAsync(RefusalReason.TimedOut, hurried.HashIncrementAsync(_key, "n", 100));
        await cancellation.CancelAsync();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => running);
        release();
        Assert.Equal(1, await store.Client.HashIncrementAsync(_key, "n"));
    }

    [Fact]
    public async Task Write_is_unknown_when_it_is_cancelled_during_its_commit()
    {
        var store = await CreateStoreAsync();
        using var cancellation = new CancellationTokenSource();
        var held = store.Hold(InterceptingStore.IsCommit);
        var running = store.Client.HashIncrementAsync(_key, "n", 1, cancellation.Token);
        var release = await held;
        await cancellation.CancelAsync();
        await Assert.ThrowsAsync<FirecloudOutcomeUnknownException>(() => running);
        release();
    }

    [Fact]
    public async Task Throttled_write_waits_after_its_commit_and_succeeds_even_if_it_is_then_cancelled()
    {
        var store = await CreateStoreAsync();
        store.ReplicatesLocks = true;
        using var cancellation = new CancellationTokenSource();
        store.Client.Transactions.LocalFlow.Backpressure = new TaskCompletionSource().Task;
        var held = store.Hold(request => request.Operation is { Kind: OperationKind.Finish, Step.Writes: true });
        var running = store.Client.HashIncrementAsync(_key, "n", 1, cancellation.Token);
        var release = await held;
        Assert.Equal("1", (await store.Client.HashGetAsync(_key, "n"))?.Text);
        Assert.False(running.IsCompleted);
        await cancellation.CancelAsync();
        Assert.Equal(1, await running);
        release();
    }

    [Fact]
    public async Task Elements_returns_lists_sets_and_sorted_sets()
    {
        string[] values = [.. Enumerable.Range(0, 2100).Select(i => $"{i}")];
        await using var redis = await fixture.Cluster.ConnectAsync();
        foreach (var chunk in values.Chunk(100))
        {
            await redis.ExecuteAsync(["RPUSH", _key, .. chunk]);
            await redis.ExecuteAsync(["ZADD", $"{_key}z", .. chunk.SelectMany(value => new[] { value, value })]);
        }
        await redis.ExecuteAsync("SADD", $"{_key}s", "a");
        Assert.Equal(EntryType.List, (await _client.GetAsync(_key))!.Type);
        Assert.Equal(values, await _client.ElementsAsync(_key).Select(e => e.Value.Text).ToArrayAsync());
        Assert.Equal(
            values,
            await _client.ElementsAsync($"{_key}z").OrderBy(e => e.Score).Select(e => e.Value.Text).ToArrayAsync()
        );
        Assert.Equal(new CollectionElement("a"), await _client.ElementsAsync($"{_key}s").SingleAsync());

        // Modifying a list shifts the element positions, so an enumeration in progress must not continue.
        await using var uncached = FirecloudClient.For(fixture.Cluster.System(0));
        var reader = await CollectionReader.OpenAsync(uncached.Operations, _key, default);
        await redis.ExecuteAsync("LPUSH", _key, "first");
        await redis.ExecuteAsync("LTRIM", _key, "0", "0");
        await DeleteTopPagesAsync(reader.State);
        await AssertRefusedAsync(RefusalReason.Busy, reader.ReadChunksAsync().CountAsync().AsTask());
    }

    [Fact]
    public async Task Reader_continues_from_the_current_root_when_a_B_tree_page_has_been_deleted()
    {
        var store = await CreateStoreAsync();
        var (all, chunks, replaced) = (await OpenAsync(), await OpenAsync(), await OpenAsync());
        await _client.HashSetAsync(_key, CreateFields(400));
        await DeleteTopPagesAsync(all.State);
        Assert.Equal(400, (await all.ReadAllAsync()).Count);
        Assert.Equal(400, (await chunks.ReadChunksAsync().SingleAsync()).Elements.Count);

        await _client.DeleteAsync(_key);
        await _client.HashSetAsync(_key, CreateFields(200));
        await AssertRefusedAsync(RefusalReason.Busy, replaced.ReadChunksAsync().CountAsync().AsTask());

        Task<CollectionReader> OpenAsync() => CollectionReader.OpenAsync(store.Client.Operations, _key, default);
    }

    [Fact]
    public async Task Read_is_refused_when_a_page_of_the_current_B_tree_is_missing()
    {
        var store = await CreateStoreAsync();
        await DeleteTopPagesAsync(await _client.RunAsync(_key, Operation.Get, null, default));
        var refusal = await Assert.ThrowsAsync<FirecloudRefusedException>(() => store.Client.HashGetAsync(_key, "field1"));
        Assert.Contains("corrupt", refusal.Message, StringComparison.Ordinal);
    }

    private static int CountFields(ReplaceResult result) => result.PreviousElements!.Count;

    private static async Task AssertRefusedAsync(RefusalReason reason, Task operation) =>
        Assert.Equal(reason, (await Assert.ThrowsAsync<FirecloudRefusedException>(() => operation)).Reason);

    private async Task DeleteTopPagesAsync(OperationResult state)
    {
        var root = TreeRoot.Decode(state.ValueKind, state.Value!);
        foreach (
            var page in root.GetPages().Select(child => PageKeys.Create(((StoreKey)_key).CopyToKey(), root.Id, child.PageId))
        )
        {
            await AssertRefusedAsync(RefusalReason.InvalidRequest, _client.PutAsync(page.Bytes, "forged"));
            var key = new StoreKey(page.Bytes) { IsInternal = true };
            Assert.Equal(ResultKind.Done, (await fixture.Local.RunAsync(key, Operation.Delete(), null, default)).Kind);
        }
    }

    private async Task<InterceptingStore> CreateStoreAsync()
    {
        await _client.HashSetAsync(_key, CreateFields(200));
        var system = fixture.Cluster.System(0);
        var node = LocalNode.Find(system)!;
        var store = new InterceptingStore(node.Store);
        store.Client = new(new LocalConnection(system, node with { Store = store }), new() { OperationTimeout = Timeout });
        return store;
    }

    // Completes each single-request collection edit synchronously with NeedsTree, so that the client has already queued the edit
    // in a command group when the client method returns.
    private sealed class InterceptingStore(IStore inner) : IStore
    {
        private readonly TaskCompletionSource<Action> _held = new(TaskCreationOptions.RunContinuationsAsynchronously);
        private Func<PendingRequest, bool> _holds = _ => false;
        private int _commits;

        public FirecloudClient Client { get; set; } = null!;

        public int Commits => _commits;

        /// <summary>Gets or sets a value indicating whether transactions avoid the commit log, as with several cells.</summary>
        public bool ReplicatesLocks { get; set; }

        public int DirectEdits { get; private set; }

        public CellView? Cells => inner.Cells;

        public SizeLimits? Limits => inner.Limits;

        public static bool IsCommit(PendingRequest request) =>
            TransactionKeys.IsSlot(request.Key.Span) && CommitRecord.IsCommit(request.Operation.Value);

        /// <summary>Holds back the first batch with a matching request, and returns the action that releases it.</summary>
        public Task<Action> Hold(Func<PendingRequest, bool> matches)
        {
            _holds = matches;
            return _held.Task.WaitAsync(Timeout);
        }

        public void Submit(PendingRequest request)
        {
            var isEdit = CollectionEdit.GetEditedType(request.Operation) is not null;
            DirectEdits += isEdit ? 1 : 0;
            if (!isEdit)
                inner.Submit(request);
            else if (request.TryMarkSent())
                request.Complete(new OperationResult(ResultKind.Done) { Outcome = Outcome.NeedsTree });
        }

        public void Submit(IReadOnlyList<PendingRequest> requests)
        {
            foreach (var request in requests.Where(request => ReplicatesLocks && request.Operation.Step is not null))
                request.Operation = request.Operation with { Step = request.Operation.Step! with { IsSpeculative = false } };
            Interlocked.Add(ref _commits, requests.Count(IsCommit));
            if (!requests.Any(_holds) || !_held.TrySetResult(() => inner.Submit(requests)))
                inner.Submit(requests);
        }

        public void Cancel(PendingRequest request) => inner.Cancel(request);

        public void Report(CompletedRequest request) => inner.Report(request);
    }
}
