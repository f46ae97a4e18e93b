using System.Diagnostics;
using Firecloud.TestSupport.Clients;
using Xunit;

namespace Firecloud.IntegrationTests.Processes;

/// <summary>Helpers that wait for a condition by polling it.</summary>
internal static class Poll
{
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(60);

    /// <summary>
    /// Waits until the condition is true. If the condition is still false after one minute, fails the test with the given
    /// message.
    /// </summary>
    public static Task UntilAsync(Func<bool> condition, string message) =>
        UntilAsync(() => Task.FromResult(condition()), message);

    /// <inheritdoc cref="UntilAsync(Func{bool}, string)"/>
    public static async Task UntilAsync(Func<Task<bool>> condition, string message)
    {
        for (var clock = Stopwatch.StartNew(); !await condition(); await Task.Delay(20))
            Assert.True(clock.Elapsed < Timeout, message);
    }

    /// <summary>Waits until the load generator has completed the given number of additional operations.</summary>
    public static Task UntilOperationsAsync(CheckedLoad load, int count)
    {
        var target = load.Operations + count;
        return UntilAsync(() => load.Operations >= target, $"The load did not complete {count} more operations.");
    }
}
