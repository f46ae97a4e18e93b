using Akka.Actor;
using Firecloud.Client;
using Firecloud.Protocol.Messages;
using Firecloud.Tests.Protocol;
using Xunit;

namespace Firecloud.Tests.Client;

/// <summary>
/// Verifies that the client returns Refused only for operations that were not applied and can never be applied.
/// </summary>
public sealed class RefusalTests : IAsyncLifetime
{
    private readonly ScriptedNode _node = new();
    private readonly GatewayHarness _bench = new();

    public Task InitializeAsync() => Task.CompletedTask;

    public Task DisposeAsync() => _node.DisposeAsync().AsTask();

    [Fact]
    public async Task Client_reports_queued_writes_as_refused_and_sent_writes_as_unknown_on_shutdown()
    {
        var sentPut = _node.Client.PutAsync("sent", "v").AsResult();
        var sentGet = _node.Client.GetAsync("sent").AsResult();
        var queuedPut = _node.Client.PutAsync("queued", "v").AsResult();
        _bench.Gateway.Submit(await _node.NextAsync());
        _bench.Gateway.Submit(await _node.NextAsync());
        Assert.Equal(2, _bench.TakeAllRequests().Count);

        await _node.System.Terminate();

        Assert.IsType<Refused<EntryVersion>>(await queuedPut);
        _bench.Gateway.Submit(await _node.NextAsync());
        Assert.Empty(_bench.TakeAllRequests());
        Assert.IsType<Unknown<EntryVersion>>(await sentPut);
        Assert.IsType<Refused<Entry?>>(await sentGet);
    }

    [Fact]
    public async Task In_flight_put_still_completes_when_GetMany_is_called_on_the_disposed_client()
    {
        var put = _node.Client.PutAsync("k", "v").AsResult();
        _bench.Gateway.Submit(await _node.NextAsync());
        await _node.Client.DisposeAsync();

        await Assert.ThrowsAsync<ObjectDisposedException>(() => _node.Client.GetManyAsync(["other"]));

        _bench.ReplyDone(_bench.TakeSingleRequest());
        Assert.IsType<Done<EntryVersion>>(await put);
    }

    [Fact]
    public async Task Client_reports_a_sent_write_as_refused_only_when_it_was_definitely_not_applied()
    {
        var rejected = _node.Client.PutAsync("k", "v").AsResult();
        _bench.Gateway.Submit(await _node.NextAsync());
        _bench.Reply(_bench.TakeSingleRequest(), ReplyStatus.DiskFull);
        Assert.Equal(RefusalReason.DiskFull, Assert.IsType<Refused<EntryVersion>>(await rejected).Reason);

        var inFlight = _node.Client.PutAsync("k", "v").AsResult();
        var request = await _node.NextAsync();
        _bench.Gateway.Submit(request);
        request.Complete(ScriptedNode.NoQuorum);
        Assert.IsType<Unknown<EntryVersion>>(await inFlight);
    }

    [Fact]
    public async Task GetAndRenew_fails_like_a_read_when_the_renewal_succeeds_but_reading_the_value_fails()
    {
        var renewing = _node.Client.GetAndRenewAsync("k").AsResult();
        await _node.RespondAsync(ScriptedNode.Applied() with { ValueKnown = false });
        await _node.RespondAsync(ScriptedNode.NoQuorum);
        Assert.IsType<Refused<Entry?>>(await renewing);
    }
}

/// <summary>Tests the shutdown of a client while its writes to a running cluster are in flight.</summary>
public sealed class ShutdownUnderLoadTests(ClientFixture fixture) : IClassFixture<ClientFixture>
{
    private const int Callers = 64;

    [Theory]
    [InlineData("terminate the ActorSystem")]
    [InlineData("dispose, then run a batch")]
    [InlineData("dispose twice")]
    public async Task Client_shutdown_never_reports_an_applied_increment_as_refused(string shutdown)
    {
        using var system = ActorSystem.Create("application", "akka.loglevel = OFF\nakka.stdout-loglevel = OFF");
        var client = FirecloudClient.For(system, fixture.Cluster.GetEndpoint(0));
        await client.WithTimeout(TimeSpan.FromSeconds(20)).GetAsync("connect");
        var (total, underLoad) = (0, new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously));
        var callers = Enumerable.Range(0, Callers).Select(i => IncrementAsync($"{shutdown} {i}")).ToArray();
        await underLoad.Task.WaitAsync(TimeSpan.FromSeconds(30));

        if (shutdown == "terminate the ActorSystem")
        {
            await system.Terminate();
        }
        else
        {
            var disposing = client.DisposeAsync().AsTask();
            if (shutdown == "dispose twice")
                await client.DisposeAsync();
            else
                await Assert.ThrowsAsync<ObjectDisposedException>(() => client.GetManyAsync(["any"]));
            await disposing;
        }

        foreach (var (key, done, last) in await Task.WhenAll(callers).WaitAsync(TimeSpan.FromSeconds(30)))
        {
            var stored = await fixture.Remote.IncrementAsync(key, 0);
            Assert.InRange(stored, done, last is FirecloudOutcomeUnknownException ? done + 1 : done);
        }

        async Task<(string Key, long Done, Exception Last)> IncrementAsync(string key)
        {
            for (var done = 0L; ; done++)
            {
                try
                {
                    await client.IncrementAsync(key);
                }
                catch (Exception e) when (e is FirecloudException or ObjectDisposedException)
                {
                    return (key, done, e);
                }
                if (Interlocked.Increment(ref total) == 10 * Callers)
                    underLoad.SetResult();
            }
        }
    }
}
