using System.Diagnostics;
using Firecloud.Bench.Load;
using Firecloud.Bench.Runner;
using Hangfire;
using Hangfire.Redis.StackExchange;
using StackExchange.Redis;

namespace Firecloud.Bench.Applications;

/// <summary>A Hangfire client and server in this process, which enqueue and run empty jobs.</summary>
internal static class HangfireLoad
{
    private const int Producers = 8;
    private const int MaxQueuedJobs = 64;

    private static readonly TimeSpan MaxWait = TimeSpan.FromMinutes(1);
    private static readonly SemaphoreSlim FreeSlots = new(MaxQueuedJobs);

    /// <summary>The job, which lets a producer enqueue another one.</summary>
    public static void Run() => FreeSlots.Release();

    /// <summary>Creates a metric that measures Hangfire job throughput against a server without TLS or authentication.</summary>
    public static Metric CreateMetric(Contender contender) =>
        Metric.Create<IRespStore>("Hangfire jobs", contender, (store, time) =>
            MeasureAsync(ConfigurationOptions.Parse($"127.0.0.1:{store.Ports[0]}"), WorkMeter.ForMaster(store), time)
        );

    public static Task<Sample> MeasureAsync(SecureEndpoint endpoint, WorkMeter meter, TimeSpan time) =>
        MeasureAsync(endpoint.CreateOptions(), meter, time);

    private static async Task<Sample> MeasureAsync(ConfigurationOptions options, WorkMeter meter, TimeSpan time)
    {
        await using var connection = await ConnectionMultiplexer.ConnectAsync(options);
        // If the workers miss the notification of the last job, the default timeout would prolong the run by three minutes.
        var storage = new RedisStorage(connection, new RedisStorageOptions { FetchTimeout = TimeSpan.FromSeconds(1) });
        using var server = new BackgroundJobServer(new BackgroundJobServerOptions(), storage);
        await RunJobsAsync(storage, TimeSpan.Zero);
        return await meter.MeasureAsync(() => RunJobsAsync(storage, time));
    }

    private static async Task<long> RunJobsAsync(RedisStorage storage, TimeSpan time)
    {
        var client = new BackgroundJobClient(storage);
        var succeededBefore = CountSucceeded();
        var clock = Stopwatch.StartNew();
        var producers = Enumerable
            .Range(0, Producers)
            .Select(_ => Task.Factory.StartNew(Produce, default, TaskCreationOptions.LongRunning, TaskScheduler.Default));
        var jobs = (await Task.WhenAll(producers)).Sum();
        // Polling starts only after the last job has run, because it adds commands.
        while (FreeSlots.CurrentCount < MaxQueuedJobs || CountSucceeded() < succeededBefore + jobs)
        {
            if (clock.Elapsed > time + MaxWait)
                throw new TimeoutException($"Only {CountSucceeded() - succeededBefore} of {jobs} jobs have succeeded.");
            await Task.Delay(5);
        }
        return jobs;

        long CountSucceeded() => storage.GetMonitoringApi().GetStatistics().Succeeded;

        long Produce()
        {
            long enqueued = 0;
            while ((enqueued == 0 || clock.Elapsed < time) && FreeSlots.Wait(MaxWait))
            {
                client.Enqueue(() => Run());
                enqueued++;
            }
            return enqueued;
        }
    }
}
