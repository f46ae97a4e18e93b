using System.Collections.Concurrent;
using Firecloud.Client;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Client;

[Collection(nameof(SharedTestCluster))]
public sealed class WorkQueueTests(TestClusterFixture fixture)
{
    private static readonly TimeSpan Hour = TimeSpan.FromHours(1);
    private static readonly QueueOptions Options = new() { VisibilityTimeout = Hour };

    private readonly string _key = $"queue/{Guid.NewGuid():N}";

    private FirecloudClient Client => fixture.Cluster.Client;

    private FirecloudQueue<int> Queue => field ??= Client.GetQueue(_key, Options).As<int>();

    private FirecloudQueue<int> OtherQueue => field ??= fixture.Other.GetQueue(_key, Options).As<int>();

    [Fact]
    public async Task Waiting_workers_of_two_clients_receive_each_job_once()
    {
        using var stop = new CancellationTokenSource(Polling.Timeout);
        ConcurrentBag<(int Value, long Deliveries)> done = [];
        var workers = Task.WhenAll(Enumerable.Range(0, 16).Select(i => WorkAsync(i % 2 == 0 ? Queue : OtherQueue)));
        await Task.WhenAll(Enumerable.Range(0, 300).Select(i => Queue.EnqueueAsync(i)));
        await Polling.UntilAsync(() => done.Count == 300 || workers.IsCompleted);
        await stop.CancelAsync();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => workers);
        Assert.Equal(Enumerable.Range(0, 300).Select(i => (i, 1L)), done.Order());
        Assert.Equal(0, await Queue.CountAsync());

        async Task WorkAsync(FirecloudQueue<int> queue)
        {
            await foreach (var job in queue.ConsumeAsync(stop.Token))
            {
                Assert.True(await job.AcknowledgeAsync());
                done.Add((job.Value, job.DeliveryCount));
            }
        }
    }

    [Fact]
    public async Task Binary_job_arrives_unchanged()
    {
        byte[] bytes = [.. Enumerable.Range(0, 100_000).Select(i => (byte)i)];
        await Client.GetQueue(_key).EnqueueAsync(bytes);
        var job = await fixture.Other.GetQueue(_key).TryReceiveAsync();
        Assert.Equal(bytes, job?.Value.Bytes);
    }

    [Fact]
    public async Task Waiting_worker_receives_the_job_of_a_dead_worker_after_the_visibility_timeout()
    {
        using var timeout = new CancellationTokenSource(Polling.Timeout);
        var id = await Queue.EnqueueAsync(7);
        var first = await OtherQueue.TryReceiveAsync();
        Assert.NotNull(first);
        fixture.Cluster.Clock.Advance(Hour * 0.9);
        Assert.Null(await Queue.TryReceiveAsync());
        var waiting = Queue.ConsumeAsync(timeout.Token).FirstAsync();
        fixture.Cluster.Clock.Advance(Hour * 0.2);

        var second = await waiting;
        Assert.Equal((id, 7, 2), (second.Id, second.Value, second.DeliveryCount));
        Assert.False(await first.ExtendAsync());
        Assert.False(await first.ReleaseAsync());
        Assert.True(await second.AcknowledgeAsync());
        Assert.False(await first.AcknowledgeAsync());
    }

    [Fact]
    public async Task Extended_job_stays_invisible_and_a_released_job_returns_at_once()
    {
        using var timeout = new CancellationTokenSource(Polling.Timeout);
        await Queue.EnqueueAsync(7);
        var job = await Queue.TryReceiveAsync();
        Assert.NotNull(job);
        fixture.Cluster.Clock.Advance(Hour * 0.6);
        Assert.True(await job.ExtendAsync());
        fixture.Cluster.Clock.Advance(Hour * 0.6);
        Assert.Null(await OtherQueue.TryReceiveAsync());
        Assert.Equal(1, await Queue.CountAsync());

        var waiting = OtherQueue.ConsumeAsync(timeout.Token).FirstAsync();
        Assert.True(await job.ReleaseAsync());
        Assert.Equal(2, (await waiting).DeliveryCount);
    }

    [Fact]
    public async Task Job_that_is_always_released_does_not_hold_up_the_others()
    {
        await Task.WhenAll(Enumerable.Range(0, 4).Select(_ => Queue.EnqueueAsync(1)));
        var failing = (await Queue.TryReceiveAsync())!;
        await failing.ReleaseAsync();
        await foreach (var job in Queue.ConsumeAsync().Take(6))
            await (job.Id == failing.Id ? job.ReleaseAsync() : job.AcknowledgeAsync());
        Assert.Equal(1, await Queue.CountAsync());
    }

    [Fact]
    public async Task Job_that_is_released_with_a_delay_returns_after_it()
    {
        await Queue.EnqueueAsync(1);
        Assert.True(await (await Queue.TryReceiveAsync())!.ReleaseAsync(Hour * 0.2));
        fixture.Cluster.Clock.Advance(Hour * 0.1);
        Assert.Null(await Queue.TryReceiveAsync());
        fixture.Cluster.Clock.Advance(Hour * 0.2);
        Assert.Equal(2, (await Queue.TryReceiveAsync())?.DeliveryCount);
    }

    [Theory, InlineData(false), InlineData(true)]
    public async Task Worker_that_stops_or_lingers_after_an_acknowledgment_leaves_the_next_job_untouched(bool stops)
    {
        using var timeout = new CancellationTokenSource(Polling.Timeout);
        for (var i = 1; i <= 3; i++)
            await Queue.EnqueueAsync(i);
        await using var worker = Queue.ConsumeAsync(timeout.Token).GetAsyncEnumerator();
        for (var i = 1; i <= 2; i++)
        {
            Assert.True(await worker.MoveNextAsync());
            Assert.Equal(i, worker.Current.Value);
            Assert.True(await worker.Current.AcknowledgeAsync());
        }
        if (stops)
            await worker.DisposeAsync();
        var job = await OtherQueue.ConsumeAsync(timeout.Token).FirstAsync();
        Assert.Equal((3, 1), (job.Value, job.DeliveryCount));
    }

    [Fact]
    public async Task Concurrent_acknowledgments_of_one_job_succeed_once()
    {
        await Queue.EnqueueAsync(1);
        await Queue.EnqueueAsync(2);
        QueueJob<int>[] jobs = [(await Queue.TryReceiveAsync())!, (await Queue.TryReceiveAsync())!];
        var results = await Task.WhenAll(jobs.SelectMany(job => Enumerable.Repeat(job, 4)).Select(job => job.AcknowledgeAsync()));
        Assert.Equal(2, results.Count(isRemoved => isRemoved));
        Assert.Equal(0, await Queue.CountAsync());
    }

    [Fact]
    public async Task Transaction_enqueues_together_with_its_writes()
    {
        await Client.TransactAsync(async tx =>
        {
            tx.Put($"{_key}/order", $"{await tx.GetAsync($"{_key}/order")}paid");
            tx.Enqueue(Queue, 1);
            tx.Enqueue(Queue, 2);
        });
        Assert.Equal("paid", (await Client.GetAsync($"{_key}/order"))?.Text);
        Assert.Equal(1, (await OtherQueue.TryReceiveAsync())?.Value);
        Assert.Equal(2, (await OtherQueue.TryReceiveAsync())?.Value);
    }

    [Fact]
    public async Task Receiving_from_a_queue_that_does_not_exist_creates_no_key()
    {
        Assert.Null(await Queue.TryReceiveAsync());
        Assert.Equal(0, await Client.CountAsync(KeyRange.Prefix(_key)));
    }

    [Fact]
    public async Task Redis_clients_add_and_take_the_same_jobs()
    {
        await fixture.RedisAsync("XADD", _key, "*", "value", "1");
        Assert.Equal(1, (await Queue.TryReceiveAsync())?.Value);
        var id = await Queue.EnqueueAsync(2);
        var taken = await fixture.RedisAsync("XREADGROUP", "GROUP", "workers", "redis", "STREAMS", _key, ">");
        Assert.Contains(id, $"{taken}", StringComparison.Ordinal);
        Assert.Null(await Queue.TryReceiveAsync());
        Assert.False((await fixture.RedisAsync("XACKDEL", _key, "workers", "IDS", "1", id)).IsError);
        Assert.Equal(1, await Queue.CountAsync());
    }
}
