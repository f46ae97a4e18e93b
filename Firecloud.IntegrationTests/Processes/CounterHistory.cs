using System.Collections.Concurrent;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.IntegrationTests.Processes;

/// <summary>The outcomes of concurrent increments of one counter that started at zero.</summary>
internal sealed class CounterHistory
{
    private readonly ConcurrentQueue<long> _acknowledged = [];
    private int _unknown;

    /// <summary>Waits until each counter has the given number of additional acknowledged increments.</summary>
    /// <param name="counters">The counters to wait for.</param>
    /// <param name="count">The number of increments.</param>
    /// <param name="load">The task that increments the counters. The wait ends early if this task fails.</param>
    public static async Task UntilAcknowledgedAsync(IEnumerable<CounterHistory> counters, int count, Task load)
    {
        var targets = counters.Select(counter => (Counter: counter, Count: counter._acknowledged.Count + count)).ToArray();
        await Polling.UntilAsync(
            () => load.IsCompleted || targets.All(target => target.Counter._acknowledged.Count >= target.Count),
            $"A counter did not acknowledge {count} more increments."
        );
        if (load.IsCompleted)
            await load;
    }

    /// <summary>Records an increment that returned the given new value.</summary>
    public void AddAcknowledged(long value) => _acknowledged.Enqueue(value);

    /// <summary>Records an increment that may or may not have been applied.</summary>
    public void AddUnknown() => Interlocked.Increment(ref _unknown);

    /// <summary>Asserts that no increment was lost or repeated, given the value of the counter after all increments.</summary>
    public void AssertConsistentWith(long finalValue)
    {
        Assert.Distinct(_acknowledged);
        Assert.InRange(_acknowledged.Max(), 1, finalValue);
        Assert.InRange(finalValue, _acknowledged.Count, _acknowledged.Count + _unknown);
    }
}
