using Akka.Actor;
using Akka.Coordination;
using Firecloud.Client;
using Firecloud.Client.Calls;
using Firecloud.Client.Locks;
using Firecloud.Extensions;
using Firecloud.Hosting;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Clusters;
using Xunit;
using static Firecloud.Tests.Client.ScriptedNode;

namespace Firecloud.Tests.Client;

/// <summary>Tests locks when responses are late or lost. The tests use a 10 s lease and a fake clock.</summary>
public sealed class LockTimingTests : IAsyncLifetime
{
    private static readonly LockOptions NoWait = new()
    {
        Lease = TimeSpan.FromSeconds(10),
        Wait = TimeSpan.Zero,
        Watch = false,
    };

    private readonly ScriptedNode _node = new();

    public Task InitializeAsync() => Task.CompletedTask;

    public Task DisposeAsync() => _node.DisposeAsync().AsTask();

    [Theory]
    [InlineData(6)]
    [InlineData(9.5)]
    public async Task TryLock_renews_the_lease_before_returning_when_the_acquire_response_is_late(double seconds)
    {
        var locking = _node.Client.TryLockAsync("k", NoWait);
        await _node.RespondAsync(Applied(), seconds);
        var renewal = await _node.NextAsync();
        Assert.False(locking.IsCompleted);
        renewal.Complete(Applied(2));

        var lockHandle = (await locking)!;
        Assert.Equal(Applied(2).Version.ToToken(), lockHandle.FencingToken);
        _node.Time.Advance(TimeSpan.FromSeconds(8.9));
        Assert.True(lockHandle.IsHeld);
        _node.Time.Advance(TimeSpan.FromSeconds(0.2));
        Assert.False(lockHandle.IsHeld);
    }

    [Fact]
    public async Task TryLock_returns_null_when_another_client_took_the_lock_while_the_response_was_delayed()
    {
        var locking = _node.Client.TryLockAsync("k", NoWait);
        await _node.RespondAsync(Applied(), 11);
        await _node.RespondAsync(NotMatched("another holder"));
        Assert.Null(await locking);
    }

    [Fact]
    public async Task TryLock_returns_Unknown_when_both_the_acquire_and_renewal_responses_are_late()
    {
        var locking = _node.Client.TryLockAsync("k", NoWait);
        await _node.RespondAsync(Applied(), 9.5);
        await _node.RespondAsync(Applied(2), 9.5);
        await Assert.ThrowsAsync<FirecloudOutcomeUnknownException>(() => locking);
        Assert.True((await _node.NextAsync()).Operation.DeletesKey);
    }

    [Fact]
    public async Task TryLock_renews_the_lease_to_confirm_an_acquire_whose_outcome_is_unknown()
    {
        var locking = _node.Client.TryLockAsync("k", NoWait);
        await _node.RespondAsync(Unknown, 9.5);
        await _node.RespondAsync(Applied());
        Assert.True((await locking)!.IsHeld);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task TryLock_returns_Unknown_when_its_acquire_request_may_still_be_applied(bool isRenewalRefused)
    {
        var locking = _node.Client.TryLockAsync("k", NoWait);
        await _node.RespondAsync(Unknown);
        await _node.RespondAsync(isRenewalRefused ? NoQuorum : NotMatched(null));
        await Assert.ThrowsAsync<FirecloudOutcomeUnknownException>(() => locking);
    }

    [Fact]
    public async Task TryLock_gives_the_lock_up_if_the_keys_of_the_previous_holder_may_remain()
    {
        _node.AttachmentHead = NoQuorum;
        var locking = _node.Client.TryLockAsync("k", NoWait);
        await _node.RespondAsync(Applied());
        await Assert.ThrowsAsync<FirecloudOutcomeUnknownException>(() => locking.WaitAsync(ScriptedNode.Timeout));
        Assert.True((await _node.NextAsync()).Operation.DeletesKey);
    }

    [Fact]
    public async Task TryLock_retries_its_release_after_an_acquire_with_an_unknown_outcome()
    {
        var locking = _node.Client.TryLockAsync("k", NoWait with { Lease = TimeSpan.FromHours(1) });
        await _node.RespondAsync(Unknown);
        await _node.RespondAsync(NoQuorum);
        await Assert.ThrowsAsync<FirecloudOutcomeUnknownException>(() => locking);
        Assert.True((await _node.RespondAsync(NoQuorum)).DeletesKey);

        await Polling.UntilAsync(() =>
        {
            _node.Time.Advance(TimeSpan.FromMilliseconds(200));
            return _node.QueuedRequestCount > 0;
        });

        Assert.True((await _node.RespondAsync(Applied())).DeletesKey);
    }

    [Fact]
    public async Task Lock_measures_the_renewal_interval_from_when_the_previous_request_was_sent()
    {
        var locking = _node.Client.TryLockAsync("k", NoWait);
        await _node.RespondAsync(Applied(), 4);
        var lockHandle = (await locking)!;
        for (var i = 0; i < 5; i++)
            await _node.RespondAsync(Applied(), 4);
        await _node.NextAsync();
        Assert.True(lockHandle.IsHeld);
    }

    [Fact]
    public async Task TryAcquire_returns_null_when_the_lease_expires_before_the_response_arrives()
    {
        var acquiring = new FirecloudLockProvider(_node.Client, NoWait).CreateLock("k").TryAcquireAsync().AsTask();
        await _node.RespondAsync(Applied(), 11);
        await _node.RespondAsync(NotMatched("another holder"));
        Assert.Null(await acquiring);
    }

    [Fact]
    public async Task Lock_logs_once_when_its_attempts_keep_being_refused()
    {
        using var log = new RecordingLog();
        var options = new FirecloudClientOptions { LoggerFactory = log, OperationTimeout = TimeSpan.FromMilliseconds(10) };
        var store = StoreOperations.ForLocalNode(_node.System, options);
        var locking = FirecloudLocks.LockAsync(store, "leader", NoWait with { Wait = TimeSpan.FromDays(1) }, default);

        for (var i = 0; i < 5; i++)
            await _node.RespondAsync(OperationResult.Refused(RefusalCode.DiskFull, "Storage is full."));
        await _node.RespondAsync(Applied());

        Assert.True((await locking).IsHeld);
        Assert.Matches("leader.*Storage is full", Assert.Single(log.Messages).Text);
    }

    [Fact]
    public async Task AkkaLease_does_not_report_an_expired_grant_as_acquired()
    {
        using var lease = CreateLease();
        var acquiring = lease.Acquire();
        await _node.RespondAsync(Applied(), 11);
        await _node.RespondAsync(NotMatched("another holder"));
        Assert.False(await acquiring);
    }

    [Fact]
    public async Task AkkaLease_acquire_outlasts_an_outage_that_is_shorter_than_its_operation_timeout()
    {
        using var lease = CreateLease();
        var acquiring = lease.Acquire();
        await _node.RespondAsync(NoQuorum, 1);
        await _node.RespondAsync(Unknown, 1);
        await _node.RespondAsync(NoQuorum, 1);
        await _node.RespondAsync(Applied());
        Assert.True(await acquiring);
    }

    [Fact]
    public async Task AkkaLease_release_deletes_the_lock_key_after_an_acquire_with_an_unknown_outcome()
    {
        using var lease = CreateLease();
        var acquiring = lease.Acquire();
        var first = await _node.RespondAsync(Unknown);
        await _node.RespondAsync(NoQuorum, 5);
        await Assert.ThrowsAsync<LeaseTimeoutException>(() => acquiring);

        Assert.True(await lease.Release());
        Assert.True((await _node.RespondAsync(Unknown)).DeletesKey);

        acquiring = lease.Acquire();
        Assert.NotEqual(first.Value, (await _node.RespondAsync(Applied())).Value);
        Assert.True(await acquiring);
    }

    [Fact]
    public async Task AkkaLease_dispose_stops_the_renewals_and_lets_the_lease_expire()
    {
        var lease = CreateLease();
        var lost = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        var acquiring = lease.Acquire(_ => lost.SetResult());
        await _node.RespondAsync(Applied());
        Assert.True(await acquiring);

        lease.Dispose();
        Assert.False(lease.CheckLease());
        await lost.Task.WaitAsync(ScriptedNode.Timeout);
        _node.Time.Advance(TimeSpan.FromSeconds(2));
        Assert.True(await lease.Release());
        Assert.Equal(0, _node.QueuedRequestCount);
        await Assert.ThrowsAsync<ObjectDisposedException>(lease.Acquire);
    }

    [Fact]
    public async Task AkkaLease_releases_the_lock_when_a_pending_acquire_succeeds_after_Dispose()
    {
        var lease = CreateLease();
        var acquiring = lease.Acquire();
        var acquireRequest = await _node.NextAsync();
        lease.Dispose();
        acquireRequest.Complete(Applied());
        Assert.True((await _node.RespondAsync(Applied(2))).DeletesKey);
        await Assert.ThrowsAsync<ObjectDisposedException>(() => acquiring);
        Assert.False(lease.CheckLease());
    }

    private FirecloudLease CreateLease()
    {
        var timeouts = new TimeoutSettings(TimeSpan.FromSeconds(1), TimeSpan.FromSeconds(10), TimeSpan.FromSeconds(5));
        var settings = new LeaseSettings("test", "owner", timeouts, Akka.Configuration.Config.Empty);
        return new FirecloudLease(settings, (ExtendedActorSystem)_node.System);
    }
}
