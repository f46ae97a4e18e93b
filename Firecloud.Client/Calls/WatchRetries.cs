namespace Firecloud.Client.Calls;

/// <summary>
/// Lets the watches that no node has accepted retry in turns, so that their cost does not grow with their number. A success ends
/// its turn early, so all watches start quickly when the nodes accept them again. This class is thread-safe.
/// </summary>
internal sealed class WatchRetries
{
    private const int ConcurrentTurns = 8;
    private static readonly TimeSpan TurnDuration = TimeSpan.FromMilliseconds(250);

    private SemaphoreSlim Turns { get; } = new(ConcurrentTurns);

    /// <summary>Waits until a watch may ask each node once more.</summary>
    /// <param name="ended">A task that completes when the watch needs no further retry.</param>
    /// <param name="stop">A token that cancels the wait.</param>
    public async Task WaitForTurnAsync(Task ended, CancellationToken stop)
    {
        await Turns.WaitAsync(stop).ConfigureAwait(false);
        _ = EndTurnAsync(ended);
    }

    private async Task EndTurnAsync(Task ended)
    {
        await Task.WhenAny(ended, Task.Delay(TurnDuration)).ConfigureAwait(false);
        Turns.Release();
    }
}
