using System.Diagnostics;
using System.Globalization;
using Firecloud.TestSupport.Checker;

namespace Firecloud.Lab.Endurance;

/// <summary>Implements the producers and workers of a job queue that is stored in a Redis list.</summary>
/// <param name="key">The key of the list.</param>
internal sealed class ListWorkload(string key)
{
    private static readonly TimeSpan MaxDrainTime = TimeSpan.FromSeconds(30);

    public QueueChecker Checker { get; } = new();

    /// <summary>Runs a worker until all acknowledged jobs have been delivered, or for at most 30 seconds.</summary>
    public static async Task DrainAsync(QueueChecker queue, Func<Task> work)
    {
        // Run for at least two seconds, to also receive jobs whose producers were still waiting for a response when the load
        // ended.
        var clock = Stopwatch.StartNew();
        while (clock.Elapsed < TimeSpan.FromSeconds(2) || (queue.Waiting > 0 && clock.Elapsed < MaxDrainTime))
            await work();
    }

    /// <summary>Pushes one job. Returns a description of any consistency violation, or null if there is none.</summary>
    public async Task<string?> PushAsync(StreamWorkload.Execute execute)
    {
        var job = Checker.BeginPush();
        var (outcome, _) = await execute("LPUSH", key, $"{job, 500}");
        return Checker.EndPush(job, outcome, DateTime.UtcNow);
    }

    /// <summary>
    /// Creates a function that runs one iteration of a worker. The worker moves each job to its own processing list before
    /// removing it, so that a lost response does not lose the job. For each delivery, the callback receives a description of any
    /// consistency violation, or null.
    /// </summary>
    public Func<Task> CreateWorker(StreamWorkload.Execute execute, int worker, Action<string?> report)
    {
        var (list, delivered) = ($"{key}/{worker}", new HashSet<string>());
        return async () =>
        {
            await execute("BLMOVE", key, list, "RIGHT", "LEFT", "1");
            if (await execute("LRANGE", list, "0", "-1") is not (_, { } jobs))
                return;
            delivered.IntersectWith(jobs.Items.Select(item => item.Text));
            foreach (var job in jobs.Items.Select(item => item.Text))
            {
                if (delivered.Add(job))
                    report(Checker.Deliver(long.Parse(job, CultureInfo.InvariantCulture)));
                if (await execute("LREM", list, "1", job) is (Outcome.Done, _))
                    delivered.Remove(job);
            }
        };
    }
}
