using System.Diagnostics;
using Firecloud.Bench.Metrics;
using Firecloud.Bench.Runner;
using Firecloud.Bench.Stores;
using Firecloud.Client;
using StackExchange.Redis;

namespace Firecloud.Bench.Applications;

/// <summary>Measures the logs and the queues of the .NET client.</summary>
internal static class LogsBench
{
    public static readonly Suite Suite = new(
        "logs",
        "Measure transactions that append to one log, and compare the work queue with XREADGROUP.",
        new Plan(Rounds: 5, Seconds: 2, WarmSeconds: 20) { MaxWarmSeconds = 90 },
        _ => CreateRows()
    );

    private const int Callers = 64;
    private const int Workers = 32;

    // The jobs that are enqueued for each worker before a timed batch.
    private const int JobsPerWorker = 100;

    private static readonly byte[] Value = new byte[100];

    private static Row[] CreateRows()
    {
        var plain = Create($"transactions, {Callers} callers", (nodes, time) => TransactAsync(nodes, time, appends: false));
        var appending = Create("transactions with an append to one log", (nodes, time) =>
            TransactAsync(nodes, time, appends: true)
        );
        var (one, many) = (CreateQueue(workers: 1), CreateQueue(Workers));
        return
        [
            Row.Ratio("log", appending, plain, min: 0.5),
            Row.Ratio("queue", one, CreateGroup(workers: 1), min: 1),
            Row.Ratio("queue", many, CreateGroup(Workers), min: 1),
            Row.Ratio("queue", many, one, min: 4),
        ];

        static Metric CreateQueue(int workers) =>
            Create($"jobs of a queue, {workers} at a time", (nodes, time) => ConsumeAsync(nodes, time, workers));

        static Metric CreateGroup(int workers) =>
            Create($"XREADGROUP and XACK, {workers} at a time", (nodes, time) => ReadGroupAsync(nodes, time, workers));
    }

    private static Metric Create(string title, Func<FirecloudNodes, TimeSpan, Task<Sample>> measureAsync) =>
        Metric.Create(title, Contenders.Disk.Nodes, measureAsync);

    private static async Task<Sample> TransactAsync(FirecloudNodes nodes, TimeSpan time, bool appends)
    {
        await using var client = await FirecloudClient.ConnectAsync(nodes.Addresses[0]);
        var log = client.GetLog("log", new LogOptions { MaxLength = 100_000 });
        return await WorkMeter.RateOnly.MeasureAsync(async () =>
            (await Task.WhenAll(Enumerable.Range(0, Callers).Select(CallAsync))).Sum()
        );

        async Task<long> CallAsync(int caller)
        {
            long commits = 0;
            for (var clock = Stopwatch.StartNew(); clock.Elapsed < time; commits++)
            {
                var key = $"order/{caller}/{commits % 100}";
                await client.TransactAsync(async tx =>
                {
                    await tx.GetAsync(key);
                    tx.Put(key, Value);
                    if (appends)
                        tx.Append(log, Value);
                    else
                        tx.Put($"{key}/event", Value);
                });
            }
            return commits;
        }
    }

    private static async Task<Sample> ConsumeAsync(FirecloudNodes nodes, TimeSpan time, int workers)
    {
        await using var client = await FirecloudClient.ConnectAsync(nodes.Addresses[0]);
        var queue = client.GetQueue("queue");
        return await DrainAsync(
            time,
            workers,
            () => queue.EnqueueAsync(Value),
            async () =>
            {
                await using var jobs = queue.ConsumeAsync().GetAsyncEnumerator();
                for (var i = 0; i < JobsPerWorker && await jobs.MoveNextAsync(); i++)
                    await jobs.Current.AcknowledgeAsync();
            }
        );
    }

    private static async Task<Sample> ReadGroupAsync(FirecloudNodes nodes, TimeSpan time, int workers)
    {
        await using var connection = await ConnectionMultiplexer.ConnectAsync($"127.0.0.1:{nodes.RespPorts[0]}");
        var redis = connection.GetDatabase();
        await redis.KeyDeleteAsync("stream");
        await redis.StreamCreateConsumerGroupAsync("stream", "workers");
        return await DrainAsync(
            time,
            workers,
            () => redis.StreamAddAsync("stream", "value", Value),
            async () =>
            {
                for (var i = 0; i < JobsPerWorker; i++)
                {
                    var job = (await redis.StreamReadGroupAsync("stream", "workers", "worker", count: 1)).Single();
                    await redis.StreamAcknowledgeAsync("stream", "workers", job.Id);
                }
            }
        );
    }

    private static async Task<Sample> DrainAsync(TimeSpan time, int workers, Func<Task> enqueueAsync, Func<Task> workAsync)
    {
        var (jobs, working) = (0, new Stopwatch());
        for (; working.Elapsed < time; jobs += workers * JobsPerWorker)
        {
            await Task.WhenAll(Enumerable.Range(0, workers * JobsPerWorker).Select(_ => enqueueAsync()));
            working.Start();
            await Task.WhenAll(Enumerable.Range(0, workers).Select(_ => workAsync()));
            working.Stop();
        }
        return new Sample { [Sample.PerSecond] = jobs / working.Elapsed.TotalSeconds };
    }
}
