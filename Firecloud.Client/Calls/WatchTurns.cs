namespace Firecloud.Client.Calls;

/// <summary>
/// Lets watches search for a node in turns, so that the rate of their requests does not grow with their number. A success ends
/// its turn early, so the watches start as fast as the nodes accept them. This class is thread-safe.
/// </summary>
/// <param name="concurrentTurns">The number of watches whose turns may overlap.</param>
internal sealed class WatchTurns(int concurrentTurns)
{
    private static readonly TimeSpan TurnDuration = TimeSpan.FromMilliseconds(250);

    private SemaphoreSlim Turns { get; } = new(concurrentTurns);

    /// <summary>Waits until a watch may ask each node once.</summary>
    /// <param name="ended">A task that completes when the search has ended.</param>
    /// <param name="stop">A token that cancels the wait.</param>
    public async Task WaitAsync(Task ended, CancellationToken stop)
    {
        await Turns.WaitAsync(stop).ConfigureAwait(false);
        _ = EndTurnAsync(ended);
    }

    private async Task EndTurnAsync(Task ended)
    {
        await ended.WaitAsync(TurnDuration).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        Turns.Release();
    }
}
