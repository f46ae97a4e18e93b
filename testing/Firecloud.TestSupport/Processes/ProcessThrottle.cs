using System.Globalization;

namespace Firecloud.TestSupport.Processes;

/// <summary>
/// Starves a process of CPU time without loading the machine. Like a CPU quota, the throttle alternately pauses the process and
/// lets it run, so that the process runs for a little more than a quarter of the time.
/// </summary>
internal sealed class ProcessThrottle : IAsyncDisposable
{
    private const int MinPauseMs = 100;
    private const int MaxPauseMs = 400;
    private const int MinRunMs = 50;
    private const int MaxRunMs = 150;

    private readonly Task _loop;
    private volatile bool _isStopped;

    /// <summary>Starts to throttle a process.</summary>
    /// <param name="processId">The ID of the process.</param>
    public ProcessThrottle(int processId) => _loop = RunAsync(processId.ToString(CultureInfo.InvariantCulture));

    /// <summary>Stops throttling and leaves the process running.</summary>
    public async ValueTask DisposeAsync()
    {
        _isStopped = true;
        await _loop;
    }

    // The durations are random, so that the pauses of different processes are not synchronized.
    private async Task RunAsync(string processId)
    {
        while (!_isStopped)
        {
            await Command.RunAsync(Command.Kill("-STOP", processId));
            await Task.Delay(Random.Shared.Next(MinPauseMs, MaxPauseMs));
            await Command.RunAsync(Command.Kill("-CONT", processId));
            await Task.Delay(Random.Shared.Next(MinRunMs, MaxRunMs));
        }
    }
}
