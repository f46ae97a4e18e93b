using System.Diagnostics;
using System.Globalization;
using Firecloud.TestSupport.Checker;

namespace Firecloud.Lab.Endurance;

/// <summary>The steps of the producers and workers of a job queue that is stored in a list.</summary>
/// <param name="key">The key of the list.</param>
internal sealed class ListWorkload(string key)
{
    private static readonly TimeSpan MaxDrainTime = TimeSpan.FromSeconds(30);

    public QueueChecker Checker { get; } = new();

    /// <summary>Repeats a step of a worker until a queue has delivered its acknowledged jobs, or for at most 30 s.</summary>
    public static async Task DrainAsync(QueueChecker queue, Func<Task> work)
    {
        // The minimum duration covers the jobs whose producers are still waiting for a response when the load ends.
        var clock = Stopwatch.StartNew();
        while (clock.Elapsed < TimeSpan.FromSeconds(2) || (queue.Waiting > 0 && clock.Elapsed < MaxDrainTime))
            await work();
    }

    /// <summary>Pushes one job, and returns a violation or null.</summary>
    public async Task<string?> PushAsync(StreamWorkload.Execute execute)
    {
        var job = Checker.BeginPush();
        var (outcome, _) = await execute("LPUSH", key, $"{job, 500}");
        return Checker.EndPush(job, outcome, DateTime.UtcNow);
    }

    /// <summary>
    /// Returns the step of a worker, which moves a job to the worker's own list and removes it from there. The job therefore
    /// survives a lost response. The callback receives a violation or null for each delivery.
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
