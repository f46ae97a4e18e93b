using System.Collections.Concurrent;
using System.Diagnostics;
using Firecloud.Client;
using Firecloud.Tests.Docs;
using Xunit;
using static Firecloud.Client.TxnCondition;
using static Firecloud.Client.TxnOperation;

namespace Firecloud.Tests.Client;

/// <summary>Tests the transactions of a remote and an embedded client against a cluster of four nodes.</summary>
public sealed class ClientTransactionTests(ClientFixture fixture) : IClassFixture<ClientFixture>
{
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(30);

    private readonly string _prefix = $"{Guid.NewGuid():N}/";

    public static TheoryData<bool> Clients => [true, false];

    private string A => $"{_prefix}a";

    private string B => $"{_prefix}b";

    private string C => $"{_prefix}c";

    private FirecloudClient Other => fixture.Local.WithTimeout(Timeout);

    [Theory, MemberData(nameof(Clients))]
    public async Task ExecuteAsync_runs_the_branch_that_its_conditions_select(bool remote)
    {
        var client = GetClient(remote);
        var version = await client.PutAsync(A, "1");
        var txn = new Txn()
            .If(Exists(A), Absent(B), VersionEquals(A, version), VersionEquals(B, EntryVersion.None), ValueEquals(A, "1"))
            .If(Not(ValueEquals(A, "2")))
            .Then(Delete(A), Get(A), Put(B, "5"), Increment(B, 2), Delete(C))
            .Else(Get(B), Increment(C));
        Assert.Equal("True: 1 - 5 7 -", Describe(await client.ExecuteAsync(txn)));
        Assert.Equal("- 7 -", await ReadAsync());
        Assert.Equal("False: 7 1", Describe(await client.ExecuteAsync(txn)));
        Assert.Equal("- 7 1", await ReadAsync());
        Assert.Equal("True: ", Describe(await client.ExecuteAsync(new Txn())));
        Assert.Equal("7 - 7", Describe(await client.SnapshotAsync([B, A, B])));
    }

    [Theory, MemberData(nameof(Clients))]
    public async Task ExecuteAsync_returns_the_versions_and_expirations_that_later_reads_return(bool remote)
    {
        var client = GetClient(remote);
        var hour = Expiry.After(TimeSpan.FromHours(1));
        var before = await client.PutAsync(B, "old", hour);
        await client.PutAsync(C, "old", hour);
        var expiresAt = (await client.GetAsync(B))!.ExpiresAt;
        var entries = (
            await client.ExecuteAsync(new Txn().Then(Put(A, "1", hour), Put(B, "2", Expiry.Keep), Put(C, "3")))
        ).Entries;
        Assert.Equal(entries, await client.GetManyAsync([A, B, C]));
        Assert.Equal(entries, await client.SnapshotAsync([A, B, C]));
        Assert.InRange((entries[0]!.ExpiresAt!.Value - DateTimeOffset.UtcNow).TotalMinutes, 59, 61);
        Assert.Equal([expiresAt, null], entries.Skip(1).Select(entry => entry!.ExpiresAt));
        Assert.True(entries[1]!.Version > before);
        Assert.True((await client.CompareAndSetAsync(B, entries[1]!.Version, "4")).Swapped);
    }

    [Fact]
    public async Task Transactions_throw_when_an_argument_is_invalid()
    {
        var (client, reserved) = (fixture.Remote, StoreKey.ForLock("name"));
        Func<object>[] withNull =
        [
            () => new Txn().If((TxnCondition)null!),
            () => new Txn().Then((IEnumerable<TxnOperation>)null!),
            () => new Txn().Else((TxnOperation)null!),
            () => Not(null!),
            () => Put(A, default),
            () => ValueEquals(A, default),
            () => LockHeld(A, null!),
        ];
        Assert.All(withNull, call => Assert.Throws<ArgumentNullException>(call));
        Func<StoreKey, object>[] withKey =
        [
            Exists,
            Absent,
            Get,
            Delete,
            k => Increment(k),
            k => Put(k, "v"),
            k => ValueEquals(k, "v"),
        ];
        foreach (var key in new[] { "", default, reserved })
            Assert.All(withKey, call => Assert.Throws<ArgumentException>(() => call(key)));
        Assert.Throws<ArgumentException>(() => LockHeld("", "token"));
        Assert.Throws<ArgumentException>(() => LockHeld(A, ""));
        await Assert.ThrowsAsync<ArgumentNullException>(() => client.ExecuteAsync(null!));
        await Assert.ThrowsAsync<ArgumentNullException>(() => client.SnapshotAsync((StoreKey[])null!));
        await Assert.ThrowsAsync<ArgumentNullException>(() => client.TransactAsync<int>(null!));
        await Assert.ThrowsAsync<ArgumentException>(() => client.TransactAsync(tx => tx.GetAsync(reserved)));
        var ended = await client.TransactAsync(Task.FromResult);
        Assert.Throws<InvalidOperationException>(() => ended.Delete(A));
    }

    [Fact]
    public async Task TransactAsync_awaits_a_function_that_returns_a_ValueTask()
    {
        var client = GetClient(remote: true);
        await client.TransactAsync(tx => PutLaterAsync(tx, A));
        Assert.Equal(7, await client.TransactAsync(tx => PutAndReturnAsync(tx)));
        Assert.All(await client.SnapshotAsync([A, B]), Assert.NotNull);

        static async ValueTask PutLaterAsync(ITransaction tx, StoreKey key)
        {
            await tx.GetAsync(key);
            tx.Put(key, "value");
        }

        async ValueTask<int> PutAndReturnAsync(ITransaction tx)
        {
            await PutLaterAsync(tx, B);
            return 7;
        }
    }

    [Fact]
    public async Task TransactAsync_reads_the_expiration_of_its_own_write()
    {
        var entry = await Other.TransactAsync(tx =>
        {
            tx.Put(A, "value", TimeSpan.FromHours(1));
            return tx.GetAsync(A);
        });
        var stored = await Other.GetAsync(A);
        Assert.Equal(EntryVersion.None, entry!.Version);
        Assert.Equal(stored!.ExpiresAt!.Value, entry.ExpiresAt!.Value, Timeout);

        await Other.TransactAsync(async tx =>
        {
            tx.Put(A, "kept", Expiry.Keep);
            Assert.Equal(stored.ExpiresAt, (await tx.GetAsync(A))!.ExpiresAt);
            tx.Delete(A);
            tx.Put(A, "new", Expiry.Keep);
            Assert.Null((await tx.GetAsync(A))!.ExpiresAt);
            tx.Put(A, "expired", Expiry.At(DateTimeOffset.UtcNow.AddDays(-1)));
            Assert.Null(await tx.GetAsync(A));
            tx.Put(A, "new", Expiry.Keep);
            Assert.Null((await tx.GetAsync(A))!.ExpiresAt);
        });
    }

    [Fact]
    public async Task TransactAsync_fails_when_its_function_returns_with_a_pending_read()
    {
        var client = GetClient(remote: true);
        await Assert.ThrowsAsync<InvalidOperationException>(async () =>
        {
            // The read can complete before the function returns, if the thread is preempted.
            for (var attempt = 0; attempt < 100; attempt++)
                await client.TransactAsync(tx => Task.FromResult(tx.GetAsync(A).IsCompleted));
        });
    }

    [Fact]
    public async Task TransactAsync_writes_nothing_when_its_function_returns_a_nested_task()
    {
        var pending = new TaskCompletionSource<int>().Task;
        await AssertResultIsRejectedAsync<Task>(pending);
        await AssertResultIsRejectedAsync(pending);
        await AssertResultIsRejectedAsync(new ValueTask(pending));
        await AssertResultIsRejectedAsync(new ValueTask<int>(pending));
    }

    private async Task AssertResultIsRejectedAsync<T>(T result)
    {
        var client = GetClient(remote: true);
        Func<ITransaction, Task<T>> function = async tx =>
        {
            tx.Put(A, "debit");
            await Task.Yield();
            return result;
        };
        await Assert.ThrowsAsync<InvalidOperationException>(() => client.TransactAsync(function));
        await Assert.ThrowsAsync<InvalidOperationException>(() => client.TransactAsync((Func<ITransaction, Task>)function));
        Assert.Null(await client.GetAsync(A));
    }

    [Fact]
    public async Task TransactAsync_writes_nothing_when_an_asynchronous_function_returns_no_task()
    {
        var client = GetClient(remote: true);
        Action<ITransaction>[] functions = [tx => _ = MoveAsync(tx), async tx => await MoveAsync(tx)];
        foreach (var function in functions)
            await Assert.ThrowsAsync<InvalidOperationException>(() => client.TransactAsync(function));
        Assert.All(await client.SnapshotAsync([A, B]), Assert.Null);

        async Task MoveAsync(ITransaction tx)
        {
            tx.Put(A, "debit");
            await tx.GetAsync(B);
            tx.Put(B, "credit");
        }
    }

    [Theory, MemberData(nameof(Clients))]
    public async Task Transactions_write_nothing_when_they_exceed_a_limit_or_an_operation_fails(bool remote)
    {
        var client = GetClient(remote);
        var (write, large) = (new Txn().Then(Put(A, "1")), new byte[1 << 20]);
        StoreKey[] many = [.. Enumerable.Range(0, 8192).Select(i => (StoreKey)$"{_prefix}{i}")];
        await AssertInvalidAsync(write.Copy().Then(many.Select(Get)), "8193 keys, but the limit is 8192");
        await AssertInvalidAsync(write.Copy().Then(Get(new byte[101])), "101 bytes, but the limit is 100");
        await AssertInvalidAsync(write.Copy().Then(Put(B, new byte[large.Length + 1])), "firecloud.limits.value");
        await AssertInvalidAsync(write.Copy().Then(many[..16].Select(key => Put(key, large))), "firecloud.limits.transaction");
        await AssertRefusedAsync(RefusalReason.WrongType, client.ExecuteAsync(write.Copy().Then(Put(B, "text"), Increment(B))));
        await AssertRefusedAsync(
            RefusalReason.InvalidRequest,
            client.TransactAsync(async tx =>
            {
                tx.Put(A, $"{await tx.GetAsync(B)}");
                Array.ForEach(many, tx.Delete);
            })
        );
        Assert.Equal("- - -", await ReadAsync());

        async Task AssertInvalidAsync(Txn txn, string message) =>
            Assert.Contains(
                message,
                await AssertRefusedAsync(RefusalReason.InvalidRequest, client.ExecuteAsync(txn)),
                StringComparison.Ordinal
            );
    }

    [Theory, MemberData(nameof(Clients))]
    [Trait("Category", "Extended")]
    public async Task ExecuteAsync_commits_when_it_writes_the_maximum_number_of_keys(bool remote)
    {
        StoreKey[] keys = [.. Enumerable.Range(0, 8192).Select(i => (StoreKey)$"{_prefix}{i}")];
        await GetClient(remote).ExecuteAsync(new Txn().Then(keys.Select(key => Increment(key))));
        Assert.All(await GetClient(remote).SnapshotAsync(keys), entry => Assert.Equal("1", entry?.Text));
    }

    [Fact]
    public async Task TransactAsync_writes_nothing_when_its_function_outlasts_the_timeout()
    {
        var timeout = TimeSpan.FromMilliseconds(100);
        await AssertRefusedAsync(
            RefusalReason.TimedOut,
            fixture
                .Remote.WithTimeout(timeout)
                .TransactAsync(tx =>
                {
                    tx.Put(A, "1");
                    return Task.Delay(2 * timeout);
                })
        );
        Assert.Equal("- - -", await ReadAsync());
    }

    [Theory, InlineData(1), InlineData(2)]
    public async Task TransactAsync_writes_nothing_when_it_is_cancelled_before_or_while_it_holds_locks(int cancelledRun)
    {
        using var cancellation = new CancellationTokenSource();
        var transaction = RunTwiceAsync(
            async (tx, run) =>
            {
                tx.Put(B, "1");
                if (run == cancelledRun)
                    await cancellation.CancelAsync();
            },
            token: cancellation.Token
        );
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => transaction);
        Assert.Equal("changed - -", await ReadAsync());
    }

    [Fact]
    public async Task TransactAsync_rethrows_an_exception_from_its_function_only_if_the_reads_were_not_stale()
    {
        var thrown = await Assert.ThrowsAsync<InvalidDataException>(() =>
            RunTwiceAsync(
                (tx, run) =>
                {
                    tx.Put(B, "1");
                    throw new InvalidDataException($"run {run}");
                }
            )
        );
        Assert.Equal(("run 2", "changed - -"), (thrown.Message, await ReadAsync()));
    }

    [Theory, MemberData(nameof(Clients))]
    public async Task TransactAsync_reads_its_own_writes_and_hides_them_from_others_until_it_commits(bool remote)
    {
        await Other.PutAsync(A, "old");
        var seen = await GetClient(remote)
            .TransactAsync(async tx =>
            {
                tx.Put(B, (await tx.GetAsync(A))!.Text);
                tx.Delete(A);
                Assert.Equal("old - -", await ReadAsync());
                return await Task.WhenAll(tx.GetAsync(A), tx.GetAsync(B), tx.GetAsync(C));
            });
        Assert.Equal(("- old -", "- old -"), (Describe(seen), await ReadAsync()));
    }

    [Theory, InlineData(true), InlineData(false)]
    public async Task TransactAsync_applies_only_the_last_run_when_the_function_changes_its_keys(bool readsNewKey)
    {
        await RunTwiceAsync(
            async (tx, run) =>
            {
                if (run > 1 && readsNewKey)
                    await tx.GetAsync(C);
                tx.Put(run == 1 ? B : C, "1");
            }
        );
        Assert.Equal("changed - 1", await ReadAsync());
    }

    [Fact]
    public async Task Other_client_overtakes_a_function_that_stalls_while_it_holds_locks()
    {
        await RunTwiceAsync(
            async (tx, run) =>
            {
                tx.Put(A, $"run-{run}");
                if (run == 2)
                    await Other.GetAndPutAsync(A, "overtaken");
            }
        );
        Assert.Equal("run-3 - -", await ReadAsync());
    }

    [Fact]
    public async Task TransactAsync_prevents_write_skew_when_two_functions_read_the_same_state()
    {
        await Other.PutManyAsync([new(A, "on"), new(B, "on")]);
        TaskCompletionSource[] hasRead = [new(), new()];
        var left = await Task.WhenAll(LeaveAsync(0, A, B), LeaveAsync(1, B, A));
        Assert.Equal(left[0] ? "- on -" : "on - -", await ReadAsync());
        Assert.NotEqual(left[0], left[1]);

        Task<bool> LeaveAsync(int index, string own, string other) =>
            GetClient(index == 0)
                .TransactAsync(async tx =>
                {
                    var mayLeave = await tx.GetAsync(other) is not null;
                    hasRead[index].TrySetResult();
                    await hasRead[1 - index].Task.WaitAsync(Timeout);
                    if (mayLeave)
                        tx.Delete(own);
                    return mayLeave;
                });
    }

    [Fact]
    public async Task Transfer_sample_completes_for_every_client_and_keeps_the_total_when_few_accounts_are_contended()
    {
        string[] accounts = [A, B, C];
        await Other.PutManyAsync([new(A, "100"), new(B, "100"), new(C, "100")]);
        Assert.False(await TransactionGuide.TransferAsync(Other, A, B, 101));
        var transfers = Task.WhenAll(
            Enumerable
                .Range(0, 12)
                .Select(async worker =>
                {
                    for (var i = 0; i < 8; i++)
                        Assert.True(
                            await TransactionGuide.TransferAsync(
                                GetClient(worker % 2 == 0),
                                accounts[worker % 3],
                                accounts[(worker + 1) % 3],
                                1
                            )
                        );
                })
        );
        while (!transfers.IsCompleted)
            Assert.Equal(300, await TransactionGuide.GetTotalAsync(GetClient(remote: true), [A, B, C]));
        await transfers;
        Assert.Equal("100 100 100", await ReadAsync());
    }

    [Fact]
    public async Task Rename_sample_moves_a_binary_value_for_exactly_one_caller()
    {
        byte[] value = [0xFF, 0x00, 0xC3];
        await Other.PutAsync("draft", value);
        var entry = (await Other.GetAsync("draft"))!;
        var results = await Task.WhenAll(
            Enumerable.Range(0, 4).Select(i => TransactionGuide.RenameAsync(GetClient(i % 2 == 0), "draft", entry, $"final/{i}"))
        );
        Assert.Single(results, isRenamed => isRenamed);
        Assert.Equal(value, Assert.Single(await Other.SnapshotAsync(KeyRange.Prefix("final/"))).Value.Value.ToArray());
        await using var held = await Other.LockAsync("report");
        Assert.True(await TransactionGuide.PublishAsync(Other, held));
    }

    [Theory, MemberData(nameof(Clients))]
    public async Task Telemetry_counts_a_transaction_once_when_its_function_runs_twice(bool remote)
    {
        using var parent = new Activity("test").Start();
        var names = new ConcurrentQueue<string>();
        using var listener = new ActivityListener
        {
            ShouldListenTo = source => source.Name == ClientTelemetry.Name,
            Sample = (ref options) =>
                options.Parent.TraceId == parent.TraceId ? ActivitySamplingResult.AllData : ActivitySamplingResult.None,
            ActivityStopped = activity => names.Enqueue(activity.TraceId == parent.TraceId ? activity.OperationName : ""),
        };
        ActivitySource.AddActivityListener(listener);
        await RunTwiceAsync(async (tx, _) => tx.Put(B, $"{await tx.GetAsync(C)}"), remote: remote);
        Assert.Equal(["Put", "Transaction"], names.Where(name => name.Length > 0));
    }

    private static string Describe(IEnumerable<Entry?> entries) => string.Join(' ', entries.Select(entry => entry?.Text ?? "-"));

    private static string Describe(TxnResult result) => $"{result.Succeeded}: {Describe(result.Entries)}";

    private static async Task<string> AssertRefusedAsync(RefusalReason reason, Task transaction)
    {
        var refusal = await Assert.ThrowsAsync<FirecloudRefusedException>(() => transaction);
        Assert.Equal(reason, refusal.Reason);
        return refusal.Message;
    }

    private FirecloudClient GetClient(bool remote) => (remote ? fixture.Remote : fixture.Local).WithTimeout(Timeout);

    private async Task<string> ReadAsync() => Describe(await Other.GetManyAsync([A, B, C]));

    // Forces the transaction function to run twice by changing key A after the first run has read it. During the second run, the
    // transaction holds locks on the keys that the first run wrote.
    private Task RunTwiceAsync(Func<ITransaction, int, Task> function, bool remote = true, CancellationToken token = default)
    {
        var runs = 0;
        return GetClient(remote)
            .TransactAsync(
                async tx =>
                {
                    await tx.GetAsync(A);
                    if (++runs == 1)
                        await Other.PutAsync(A, "changed");
                    await function(tx, runs);
                },
                token
            );
    }
}
