using System.Collections.Concurrent;
using System.Diagnostics;
using Firecloud.IntegrationTests.Processes;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;
using Hangfire;
using Hangfire.Common;
using Hangfire.Redis.StackExchange;
using StackExchange.Redis;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.IntegrationTests.Resp.Libraries;

/// <summary>Runs Hangfire with a producer in this process and with two <see cref="HangfireWorker"/> processes.</summary>
[Trait("Category", "Extended")]
public sealed class HangfireTests(SharedCluster shared, ITestOutputHelper output) : IClassFixture<SharedCluster>
{
    private const int Jobs = 5000;
    private const int Producers = 20;
    private const string Prefix = RedisStorageOptions.DefaultPrefix;

    private readonly ConcurrentDictionary<int, string> _acknowledged = [];
    private int _lastNumber;

    [Fact]
    public async Task Hangfire_runs_every_acknowledged_job_when_the_master_and_a_worker_are_killed()
    {
        var (cluster, clock) = (await shared.HealthyAsync(), Stopwatch.StartNew());
        using var log = new JobLog();
        await using var victim = StartWorker(log, hangs: true);
        await using var survivor = StartWorker(log, hangs: false);
        await using var connection = await ConnectionMultiplexer.ConnectAsync(
            RedisOrFirecloud.GetFailoverOptions(shared.RespPorts)
        );
        var storage = new RedisStorage(connection, new RedisStorageOptions { InvisibilityTimeout = TimeSpan.FromSeconds(3) });
        await Polling.UntilAsync(() => connection.GetDatabase().SetLength($"{Prefix}servers") == 2, "The workers did not start.");
        var producers = Task.WhenAll(
            Enumerable
                .Range(0, Producers)
                .Select(_ => Task.Factory.StartNew(() => Enqueue(storage), TaskCreationOptions.LongRunning))
        );

        // Kill the processes early in the run, because Hangfire's locks on the interrupted jobs take 30 s to expire.
        await log.UntilAsync(
            jobs => jobs.Count >= 100 && victim.Log.Contains(HangfireWorker.HangingMessage, StringComparison.Ordinal),
            victim,
            survivor
        );
        // The master is the first endpoint, so it is also the node to which all clients send their commands.
        await cluster.Node(0).KillAsync();
        await victim.KillAsync();
        output.WriteLine($"{clock.Elapsed}: {log.Read().Count} of {_acknowledged.Count} jobs had run before the kills.");
        await producers;
        output.WriteLine($"{clock.Elapsed}: {log.Read().Count} jobs had run, and {_lastNumber - Jobs} were not acknowledged.");

        await log.UntilAsync(
            jobs =>
            {
                RequeueAbandonedJobs(storage, connection.GetDatabase());
                return jobs.IsSupersetOf(_acknowledged.Keys);
            },
            survivor
        );
        output.WriteLine($"{clock.Elapsed}: All jobs have run, with {log.Read().Count} runs in total.");
        Assert.Equal(Jobs, _acknowledged.Count);

        // The dashboard uses these queries.
        var monitor = storage.GetMonitoringApi();
        Assert.InRange(monitor.GetStatistics().Succeeded, Jobs / 2, 2 * Jobs);
        Assert.NotEmpty(monitor.SucceededJobs(0, 20));
        Assert.NotEmpty(monitor.JobDetails(_acknowledged.Values.First()).History);
    }

    // Hangfire looks for abandoned jobs once a minute, and waits another minute for a job whose fetch was interrupted. Neither
    // time is configurable, so the test runs Hangfire's check directly and backdates the "Checked" timestamp of each job.
    private void RequeueAbandonedJobs(RedisStorage storage, IDatabase database)
    {
        try
        {
            if (database.ListLength($"{Prefix}queue:default") > 0)
                return;
            foreach (var id in database.ListRange($"{Prefix}queue:default:dequeued"))
            {
                if (database.HashExists($"{Prefix}job:{id}", "Checked"))
                    database.HashSet($"{Prefix}job:{id}", "Checked", JobHelper.SerializeDateTime(DateTime.UtcNow.AddHours(-1)));
            }
#pragma warning disable CS0618 // The library implements the obsolete interface.
            storage.GetComponents().Single(c => c.GetType().Name == "FetchedJobsWatcher").Execute(new CancellationToken(true));
#pragma warning restore CS0618
        }
        catch (Exception e) when (e is RedisException or TimeoutException)
        {
            output.WriteLine($"The search for abandoned jobs failed: {e.Message}");
        }
    }

    private void Enqueue(RedisStorage storage)
    {
        var (client, stall) = (new BackgroundJobClient(storage), Stopwatch.StartNew());
        for (var count = 0; count < Jobs / Producers; )
        {
            var number = Interlocked.Increment(ref _lastNumber);
            try
            {
                _acknowledged[number] = client.Enqueue(() => HangfireWorker.Run(number));
                (count, stall) = (count + 1, Stopwatch.StartNew());
            }
            catch (BackgroundJobClientException) when (stall.Elapsed < TimeSpan.FromMinutes(1))
            {
                Thread.Sleep(100);
            }
        }
    }

    private ServerProcess StartWorker(JobLog log, bool hangs) =>
        ServerProcess.Start(
            Command.Dotnet(
                typeof(HangfireWorker).Assembly.Location,
                [log.NewFile(), $"{hangs}", .. shared.RespPorts.Select(port => $"{port}")]
            )
        );
}
