using Firecloud.Client;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Model;
using Firecloud.Tests.Protocol;
using Firecloud.TestSupport.Clusters;
using Microsoft.Extensions.Logging;
using Xunit;
using static Firecloud.Tests.Client.ScriptedNode;
using Record = Xunit.Record;

namespace Firecloud.Tests.Client;

/// <summary>
/// Tests how each operation reports refusals, unknown outcomes and cancellation. A scripted node supplies them.
/// </summary>
public sealed class FailureTests : IAsyncLifetime
{
    private static readonly OperationResult OneOfTwoVotes = NoQuorum with { VotesReachable = 1, VotesNeeded = 2 };

    private readonly ScriptedNode _node = new();

    private FirecloudClient Client => _node.Client;

    public Task InitializeAsync() => Task.CompletedTask;

    public Task DisposeAsync() => _node.DisposeAsync().AsTask();

    [Fact]
    public Task Every_operation_throws_a_refusal_with_its_reason_when_there_is_no_quorum() =>
        ForEachAsync([.. ClientCalls.SingleWrites, .. ClientCalls.Updates, .. ClientCalls.Reads], async call =>
        {
            var task = call(Client, "k", default);
            await _node.RespondAsync(OneOfTwoVotes);
            var e = await Assert.ThrowsAsync<FirecloudRefusedException>(() => task);
            Assert.Equal((RefusalReason.NoQuorum, 1, 2, "No quorum."), (e.Reason, e.VotesReachable, e.VotesNeeded, e.Message));
        });

    [Fact]
    public Task Every_write_throws_and_is_not_repeated_when_its_outcome_is_unknown() =>
        ForEachAsync([.. ClientCalls.SingleWrites, .. ClientCalls.Updates], async call =>
        {
            var task = call(Client, "k", default);
            (await NextWriteAsync()).Complete(Unknown);
            var e = await Assert.ThrowsAsync<FirecloudOutcomeUnknownException>(() => task);
            Assert.Contains("No response.", e.Message, StringComparison.Ordinal);
            Assert.Equal(0, _node.QueuedRequestCount);
        });

    [Fact]
    public async Task AsResult_returns_each_of_the_three_outcomes_as_a_value()
    {
        Assert.Equal(new Done<long>(7), await IncrementAsync(Applied() with { Number = 7 }));
        Assert.Equal(new Refused<long>(RefusalReason.NoQuorum, "No quorum.", 1, 2), await IncrementAsync(OneOfTwoVotes));
        Assert.Equal(new Unknown<long>("No response."), await IncrementAsync(Unknown));
    }

    [Fact]
    public async Task AsResult_propagates_cancellation_and_other_exceptions()
    {
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() =>
            Client.GetAsync("k", new CancellationToken(true)).AsResult()
        );
        await Assert.ThrowsAsync<ArgumentNullException>(() => Client.UpdateAsync("k", null!).AsResult());
    }

    [Fact]
    public async Task Refusal_has_the_public_reason_that_matches_the_response()
    {
        (OperationResult Response, RefusalReason Reason)[] cases =
        [
            (OperationResult.Refused(RefusalCode.NotReady, "No."), RefusalReason.Unavailable),
            (OperationResult.Refused(RefusalCode.Busy, "No."), RefusalReason.Busy),
            (OperationResult.Refused(RefusalCode.TimedOut, "No."), RefusalReason.TimedOut),
            (OperationResult.Refused(RefusalCode.DiskFull, "No."), RefusalReason.DiskFull),
            (OperationResult.Refused(RefusalCode.BadRequest, "No."), RefusalReason.InvalidRequest),
            (Applied() with { Outcome = Outcome.TooLarge }, RefusalReason.InvalidRequest),
            (Applied() with { Outcome = Outcome.NotANumber }, RefusalReason.WrongType),
        ];
        foreach (var (response, reason) in cases)
            Assert.Equal(reason, Assert.IsType<Refused<long>>(await IncrementAsync(response)).Reason);
    }

    [Fact]
    public Task Every_operation_sends_nothing_when_its_token_is_already_cancelled() => ForEachAsync(ClientCalls.All, async call =>
        {
            var task = call(Client, "k", new CancellationToken(true)).WaitAsync(ScriptedNode.Timeout);
            await Assert.ThrowsAnyAsync<OperationCanceledException>(() => task);
            Assert.Equal(0, _node.QueuedRequestCount);
        });

    [Fact]
    public Task Every_write_reports_an_unknown_outcome_when_it_is_cancelled_after_it_was_sent() =>
        ForEachAsync([.. ClientCalls.SingleWrites, .. ClientCalls.Updates], async call =>
        {
            using var cancellation = new CancellationTokenSource();
            var task = call(Client, "k", cancellation.Token);
            await SendAndCancelAsync(await NextWriteAsync(), cancellation);
            var e = await Assert.ThrowsAsync<FirecloudOutcomeUnknownException>(() => task.WaitAsync(ScriptedNode.Timeout));
            Assert.Equal(cancellation.Token, Assert.IsType<OperationCanceledException>(e.InnerException).CancellationToken);
        });

    [Fact]
    public Task Every_read_throws_OperationCanceledException_when_it_is_cancelled_after_it_was_sent() =>
        ForEachAsync(ClientCalls.Reads, async call =>
        {
            using var cancellation = new CancellationTokenSource();
            var task = call(Client, "k", cancellation.Token);
            await SendAndCancelAsync(await _node.NextAsync(), cancellation);
            var e = await Assert.ThrowsAnyAsync<OperationCanceledException>(() => task.WaitAsync(ScriptedNode.Timeout));
            Assert.Equal((cancellation.Token, true), (e.CancellationToken, task.IsCanceled));
        });

    [Fact]
    public async Task Put_returns_its_version_when_it_succeeds_despite_a_cancellation()
    {
        using var cancellation = new CancellationTokenSource();
        var put = Client.PutAsync("k", "v", cancellation.Token);
        await cancellation.CancelAsync();
        await _node.RespondAsync(Applied());
        Assert.Equal(Applied().Version, (await put).Value);
    }

    [Fact]
    public async Task Embedded_node_keeps_the_expected_value_when_the_caller_reuses_its_array_after_an_unknown_outcome()
    {
        var expected = "old"u8.ToArray();
        var deleting = Client.CompareAndDeleteAsync("k", expected);
        var operation = await _node.RespondAsync(Unknown);
        await Assert.ThrowsAsync<FirecloudOutcomeUnknownException>(() => deleting);
        Array.Clear(expected);
        Assert.Equal("old"u8.ToArray(), operation.Expected);
    }

    [Theory]
    [InlineData(true, "1 of 3 writes were applied, 0 have an unknown outcome")]
    [InlineData(false, "0 of 3 writes were applied, 1 have an unknown outcome")]
    public async Task Batch_reports_an_unknown_outcome_when_only_some_writes_are_refused(bool isApplied, string message)
    {
        var deleting = Client.DeleteManyAsync(["a", "b", "c"]);
        foreach (var response in new[] { NoQuorum, isApplied ? Applied() : Unknown, NoQuorum })
            await _node.RespondAsync(response);
        var e = await Assert.ThrowsAsync<FirecloudOutcomeUnknownException>(() => deleting);
        Assert.Contains(message, e.Message, StringComparison.Ordinal);
        Assert.Equal(RefusalReason.NoQuorum, Assert.IsType<FirecloudRefusedException>(e.InnerException).Reason);
        var second = isApplied ? WriteOutcome.Applied : WriteOutcome.Unknown;
        Assert.Equal([WriteOutcome.NotApplied, second, WriteOutcome.NotApplied], e.Writes);
        Assert.Equal(e.Writes, Assert.IsType<Unknown<int>>(await deleting.AsResult()).Writes);
    }

    [Fact]
    public async Task Large_batch_stops_and_reports_an_unknown_outcome_when_a_later_part_is_refused()
    {
        const int applied = 1000;
        var deleting = Client.DeleteManyAsync(Enumerable.Range(0, 10 * applied).Select(i => (StoreKey)$"{i}"));
        for (var i = 0; i < applied; i++)
            await _node.RespondAsync(Applied());
        await RespondUntilCompletedAsync(deleting, NoQuorum);
        var e = await Assert.ThrowsAsync<FirecloudOutcomeUnknownException>(() => deleting);
        Assert.Contains("1000 of 10000 writes were applied", e.Message, StringComparison.Ordinal);
        Assert.Equal(
            Enumerable.Range(0, 10 * applied).Select(i => i < applied ? WriteOutcome.Applied : WriteOutcome.NotApplied),
            e.Writes
        );
        Assert.Equal(0, _node.QueuedRequestCount);
    }

    [Fact]
    public async Task Large_batch_starts_with_a_small_part_and_extends_the_timeout_after_its_first_success()
    {
        var deleting = Client.DeleteManyAsync(Enumerable.Range(0, 10_000).Select(i => (StoreKey)$"{i}"));
        var first = _node.QueuedRequestCount;
        Assert.InRange(first, 1, 64);
        for (var i = 0; i < 200; i++)
        {
            var request = await _node.NextAsync();
            if (i < first || i >= 64)
                Assert.Equal(i < first ? 5000 : 50_000, request.TimeoutMs);
            request.Complete(Applied());
        }
        await RespondUntilCompletedAsync(deleting, NoQuorum);
        await Assert.ThrowsAsync<FirecloudOutcomeUnknownException>(() => deleting);
    }

    [Theory]
    [InlineData(true), InlineData(false)]
    public async Task Batch_repeats_only_the_writes_that_a_busy_cluster_has_refused(bool hasTimedOut)
    {
        var putting = Client.PutManyAsync([new("a", "1"), new("b", "2")]);
        await _node.RespondAsync(OperationResult.Refused(hasTimedOut ? RefusalCode.TimedOut : RefusalCode.Busy, "Overloaded."));
        await _node.RespondAsync(Applied(1));
        Assert.Equal("1"u8.ToArray(), (await _node.RespondAsync(Applied(2))).Value);
        Assert.Equal([Applied(2).Version, Applied(1).Version], (await putting).Select(version => version.Value));
    }

    [Fact]
    public async Task Batch_is_refused_when_the_cluster_stays_busy_until_the_timeout()
    {
        var putting = Client.WithTimeout(TimeSpan.FromMilliseconds(20)).PutManyAsync([new("a", "1")]);
        await RespondUntilCompletedAsync(putting, OperationResult.Refused(RefusalCode.Busy, "Overloaded."));
        Assert.Equal(RefusalReason.Busy, (await Assert.ThrowsAsync<FirecloudRefusedException>(() => putting)).Reason);
    }

    [Fact]
    public async Task Update_is_refused_when_the_comparison_keeps_failing_until_the_timeout()
    {
        var updating = Client.WithTimeout(TimeSpan.FromMilliseconds(50)).UpdateAsync("k", _ => EntryChange.Set("v"));
        await RespondUntilCompletedAsync(updating, NotMatched("another writer"));
        Assert.Equal(RefusalReason.TimedOut, (await Assert.ThrowsAsync<FirecloudRefusedException>(() => updating)).Reason);
    }

    [Fact]
    public async Task LockAsync_and_TryLockAsync_throw_by_default_when_there_is_no_quorum()
    {
        var client = Client.WithTimeout(TimeSpan.FromMilliseconds(50));
        foreach (var call in new[] { ClientCalls.All["LockAsync"], ClientCalls.All["TryLockAsync"] })
        {
            var locking = call(client, "k", default);
            await RespondUntilCompletedAsync(locking, NoQuorum);
            Assert.Equal(RefusalReason.NoQuorum, (await Assert.ThrowsAsync<FirecloudRefusedException>(() => locking)).Reason);
        }
    }

    [Fact]
    public async Task TryLockAsync_makes_one_attempt_by_default()
    {
        var locking = Client.TryLockAsync("k");
        await _node.RespondAsync(NotMatched("another holder"));
        Assert.Null(await locking.WaitAsync(ScriptedNode.Timeout));
        Assert.Equal(0, _node.QueuedRequestCount);
    }

    [Fact]
    public async Task WithTimeout_returns_a_client_that_has_its_own_timeout_and_does_not_own_the_connection()
    {
        var view = ((IFirecloudClient)Client).WithTimeout(TimeSpan.FromMilliseconds(123));
        await view.DisposeAsync();
        foreach (var (client, timeoutMs) in new[] { (view, 123), (Client, 5000) })
        {
            Task[] calls = [client.GetAsync("k"), client.DeleteManyAsync(["k"])];
            foreach (var _ in calls)
            {
                var request = await _node.NextAsync();
                Assert.Equal(timeoutMs, request.TimeoutMs);
                request.Complete(Applied());
            }
            await Task.WhenAll(calls);
        }
    }

    [Fact]
    public async Task Every_operation_throws_ObjectDisposedException_when_the_client_is_disposed()
    {
        var view = Client.WithTimeout(TimeSpan.FromSeconds(1));
        await Client.DisposeAsync();
        foreach (var client in new[] { Client, view })
            await ForEachAsync(ClientCalls.All, call =>
                Assert.ThrowsAsync<ObjectDisposedException>(() => call(client, "k", default))
            );
        Assert.Equal(0, _node.QueuedRequestCount);
    }

    [Fact]
    public async Task Every_operation_throws_ArgumentException_when_the_key_is_empty_or_default()
    {
        foreach (var key in new StoreKey[] { "", default })
            await ForEachAsync(ClientCalls.WithKey, call =>
                Assert.ThrowsAsync<ArgumentException>(() => call(Client, key, default))
            );
        await Assert.ThrowsAsync<ArgumentException>(() => Client.DeleteManyAsync(["valid", ""]));
        Assert.Equal(0, _node.QueuedRequestCount);
    }

    [Fact]
    public async Task Operations_throw_ArgumentNullException_when_an_argument_is_null_or_a_default_value()
    {
        Func<object>[] calls =
        [
            () => Client.GetAsync(default(string)!),
            () => Client.GetAsync(default(byte[])!),
            () => Client.PutAsync("k", default(string)!),
            () => Client.PutAsync("k", default(byte[])!),
            () => Client.PutAsync("k", default),
            () => Client.PutAsync("k", default, Expiry.Keep),
            () => Client.GetAndPutAsync("k", default),
            () => Client.CompareAndSetAsync("k", EntryVersion.None, default),
            () => Client.CompareAndSetAsync("k", "v", default),
            () => Client.CompareAndSetAsync("k", default(StoreValue), "v"),
            () => Client.CompareAndDeleteAsync("k", default(StoreValue)),
            () => Client.UpdateAsync("k", null!),
            () => Client.UpdateJsonAsync<int>("k", null!),
            () => Client.GetManyAsync(null!),
            () => Client.PutManyAsync(null!),
            () => Client.PutManyAsync([new("valid", "v"), new("k", default)]),
            () => Client.DeleteManyAsync(null!),
            () => Client.HashSetAsync("k", "f", default(StoreValue)),
            () => Client.HashSetAsync("k", null!),
            () => Client.KeysAsync(null!),
            () => Client.EntriesAsync(null!),
            () => Client.WatchAsync(null!),
            () => FirecloudClient.Create(default(string)!),
            () => FirecloudClient.Create(default(string[])!),
        ];
        await Assert.AllAsync(calls, call =>
            Assert.ThrowsAsync<ArgumentNullException>(() => ((Task)call()).WaitAsync(ScriptedNode.Timeout))
        );
        await Assert.ThrowsAsync<ArgumentException>(() => Client.HashSetAsync("k", []));
        Assert.Equal(0, _node.QueuedRequestCount);
    }

    [Fact]
    public async Task Empty_batches_succeed_without_a_request()
    {
        Assert.Empty(await Client.GetManyAsync([]));
        Assert.Empty(await Client.PutManyAsync([]));
        Assert.Equal(0, await Client.DeleteManyAsync([]));
        Assert.Equal(0, _node.QueuedRequestCount);
    }

    [Fact]
    public async Task Client_logs_each_loss_and_return_of_the_quorum_once()
    {
        using var log = new RecordingLog();
        await using var client = FirecloudClient.For(_node.System, new FirecloudClientOptions { LoggerFactory = log });
        foreach (var response in new[] { Applied(), OneOfTwoVotes, Unknown, OneOfTwoVotes, Applied(), Applied(), OneOfTwoVotes })
            await Task.WhenAll(client.IncrementAsync("k").AsResult(), _node.RespondAsync(response));
        Assert.Equal([LogLevel.Error, LogLevel.Information, LogLevel.Error], log.Messages.Select(m => m.Level));
        Assert.Contains("1 votes are reachable, but 2 are required", log.Messages.First().Text, StringComparison.Ordinal);
        Assert.Equal("Firecloud.Client", Assert.Single(log.Categories.Distinct()));
    }

    // Runs a test for each call, and names the call if the test fails.
    private static async Task ForEachAsync(IEnumerable<KeyValuePair<string, ClientMethod>> calls, Func<ClientMethod, Task> test)
    {
        foreach (var (name, call) in calls)
        {
            if (await Record.ExceptionAsync(() => test(call)) is { } error)
                Assert.Fail($"{name}: {error}");
        }
    }

    private async Task<FirecloudResult<long>> IncrementAsync(OperationResult response)
    {
        var result = Client.IncrementAsync("k").AsResult();
        await _node.RespondAsync(response);
        return await result;
    }

    // Returns the next write request. If the client reads the key first, the read is completed with no value.
    private async Task<PendingRequest> NextWriteAsync()
    {
        var request = await _node.NextAsync();
        if (!request.Operation.IsGet)
            return request;
        request.Complete(NotMatched(null));
        return await _node.NextAsync();
    }

    private async Task SendAndCancelAsync(PendingRequest request, CancellationTokenSource cancellation)
    {
        var harness = new GatewayHarness();
        harness.Gateway.Submit(request);
        harness.TakeSingleRequest();
        _node.OnCancel = harness.Gateway.Cancel;
        await cancellation.CancelAsync();
    }

    private Task RespondUntilCompletedAsync(Task operation, OperationResult response) =>
        Polling.UntilAsync(
            async () =>
            {
                for (var queued = _node.QueuedRequestCount; queued > 0; queued--)
                    await _node.RespondAsync(response);
                return operation.IsCompleted;
            },
            "The operation did not stop retrying."
        );
}
