using Firecloud.Common.Runtime;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;
using Firecloud.Protocol.Watch;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Protocol.Watch;

/// <summary>Tests a watch hub that has many channels, most of which are quiet.</summary>
public sealed class ManyWatchesTests
{
    [Fact, Trait("Category", "Extended")]
    public void Hub_of_a_node_with_8_GiB_serves_100_000_watches_of_one_user()
    {
        var plan = new MemoryPlan(6L << 30, isHeapLimited: true, isOnDisk: true);
        var bench = new WatchHubHarness(Rules.Protocol, WatchLimits.ForMemory(plan.WatchBytes));
        StartWatches(bench, 100_000);

        for (var i = 0; i < 4000; i++)
        {
            Publish(bench, i, new Key($"watch/{i}/a"));
            bench.Hub.Flush(bench.NowMs);
            var (replyTo, response) = Assert.Single(bench.Hub.Responses);
            Assert.Equal(i, replyTo.GetAddress<int>());
            Assert.Equal(new Key($"watch/{i}/a"), Assert.Single(((WatchResponse)response).States).Key);
            bench.Hub.Responses.Clear();
        }

        bench.NowMs += LongPolls.TimeoutMs;
        bench.Hub.Flush(bench.NowMs);
        Assert.Equal(1024, bench.Hub.Responses.Count);
        Assert.Equal(28_000, ((WatchResponse)bench.Hub.Responses[0].Response).ExtraWaitMs);
        FlushAll(bench);
        Assert.Equal(96_000, bench.Hub.Responses.Count(r => r.Response is WatchResponse { States: [], Token: not null }));
    }

    [Fact]
    public void Request_with_an_extra_wait_keeps_its_channel_and_does_not_delay_another_request()
    {
        var bench = new WatchHubHarness(Rules.Protocol);
        bench.StartWatch();
        var request = new WatchRequest([1], 0, 0, null) { IsExactKey = true };
        var started = bench.Send(request)!;
        Assert.Equal(0, started.ExtraWaitMs);
        request = request with { Channel = started.Channel };

        Assert.Null(bench.Send(request with { ExtraWaitMs = int.MaxValue }));
        Assert.Null(bench.Send(request));

        var secondsWithResponse = Enumerable.Range(1, 35).Where(_ => RespondsInNextSecond()).ToList();
        Assert.Equal([2, 30], secondsWithResponse);

        bool RespondsInNextSecond()
        {
            bench.NowMs += 900;
            for (var member = 0; member < 4; member++)
                bench.RespondWithChanges(member, 10 + (ulong)member, after: 0, ageMs: 5000);
            bench.Hub.OnTick(bench.NowMs);
            return bench.TakeResponse() is not null;
        }
    }

    [Fact]
    public void Busy_channel_uses_the_buffer_memory_that_the_other_channels_leave()
    {
        var bench = new WatchHubHarness(Rules.Protocol, bytes: 100_000);
        StartWatches(bench, 200);

        for (var i = 0; i < 100; i++)
            Publish(bench, i, new Key($"watch/0/{i}"));

        Assert.Equal(100, bench.TakeResponse()!.States.Count);
    }

    [Fact]
    public void Hub_trims_only_the_largest_buffer_when_all_buffers_exceed_the_limit()
    {
        var bench = new WatchHubHarness(Rules.Protocol, bytes: 100_000);
        StartWatches(bench, 11);

        for (var i = 0; i < 210; i++)
            Publish(bench, i, new Key(i < 10 ? $"watch/{i}/a" : $"watch/10/{i}"));
        bench.Hub.Flush(bench.NowMs);

        Assert.Equal(10, bench.Hub.Responses.Count(r => r.Response is WatchResponse { States.Count: 1 }));
        Assert.Equal(200, bench.TakeResponse()!.Missed!.Count);
    }

    [Theory, InlineData(1), InlineData(20)]
    public void Watches_that_start_together_each_read_the_earlier_writes_of_their_keys(int count)
    {
        var bench = new WatchHubHarness(Rules.Protocol);
        StartWatches(bench, 1);
        var keys = Enumerable.Range(0, count + 1).Select(i => new Key($"new/{i}")).ToArray();
        bench.RespondWithChanges(0, log: 10, after: 0, ageMs: 5000, [.. keys.Select(key => new Change(key, Make.Version(1, 1)))]);

        foreach (var key in keys[1..])
            bench.Hub.OnRequest(new WatchRequest(key.Bytes, 0, 0, null) { IsExactKey = true }, new(key), bench.NowMs);

        Assert.Equal(keys[1..], bench.Gets);
    }

    [Fact]
    public void Quiet_watchers_are_rejected_before_their_timeout_when_the_members_stop_responding()
    {
        var bench = new WatchHubHarness(Rules.Protocol);
        var started = bench.StartWatch();
        bench.NowMs += 2500;
        Assert.Null(bench.SendNext(started));

        bench.Hub.Flush(bench.NowMs + 500);

        Assert.IsType<AdminReply>(Assert.Single(bench.Hub.Responses).Response);
    }

    // Starts the watches of "watch/0/", "watch/1/" and so on from 100 clients, and leaves each waiting for a change.
    private static void StartWatches(WatchHubHarness bench, int count)
    {
        for (var i = 0; i < count; i++)
            Send(i, channel: 0, token: null);
        for (var member = 0; member < 4; member++)
            bench.RespondWithChanges(member, 10 + (ulong)member, after: 0, ageMs: 5000);
        FlushAll(bench);
        var responses = bench.Hub.Responses.ToArray();
        bench.Hub.Responses.Clear();
        Assert.Equal(count, responses.Length);
        foreach (var (replyTo, response) in responses)
        {
            var started = Assert.IsType<WatchResponse>(response);
            Send(replyTo.GetAddress<int>(), started.Channel, started.Token);
        }
        bench.Hub.Flush(bench.NowMs);
        Assert.Empty(bench.Hub.Responses);

        void Send(int watch, ulong channel, WatchToken? token)
        {
            var request = new WatchRequest(Make.Bytes($"watch/{watch}/"), channel, 0, token);
            bench.Hub.OnRequest(request, new ReplyTarget(watch), bench.NowMs, new Requester(watch % 100, "user", false));
        }
    }

    private static void FlushAll(WatchHubHarness bench)
    {
        do
        {
            bench.Hub.Flush(bench.NowMs);
        } while (bench.Hub.IsBusy);
    }

    // Publishes a state without a flush, as happens when many reads complete together.
    private static void Publish(WatchHubHarness bench, int position, Key key)
    {
        var version = Make.Version(1, 1);
        bench.RespondWithChanges(0, log: 10, after: position, ageMs: 5000, new Change(key, version));
        var result = OperationResult.Applied with { Value = [1], Version = version, Chosen = version };
        bench.Hub.OnReadCompleted(key, result, bench.NowMs);
    }
}
