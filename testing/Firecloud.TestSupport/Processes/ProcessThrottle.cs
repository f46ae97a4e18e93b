using System.Runtime.InteropServices;

namespace Firecloud.TestSupport.Processes;

/// <summary>
/// Starves a process of CPU time without loading the machine. Like a CPU quota, the throttle alternately pauses the process and
/// lets it run.
/// </summary>
internal sealed class ProcessThrottle : IAsyncDisposable
{
    private static readonly int StopSignal = OperatingSystem.IsLinux() ? 19 : 17;
    private static readonly int ContinueSignal = OperatingSystem.IsLinux() ? 18 : 19;

    private readonly Task _loop;
    private volatile bool _isStopped;

    private ProcessThrottle(int processId, Func<int> getPauseMs, Func<int> getRunMs) =>
        _loop = Task.Factory.StartNew(
            () => Run(processId, getPauseMs, getRunMs),
            CancellationToken.None,
            TaskCreationOptions.LongRunning,
            TaskScheduler.Default
        );

    /// <summary>
    /// Lets a process run for a little more than a quarter of the time. The pauses last 100 to 400 ms and are random, so that
    /// those of different processes are not synchronized.
    /// </summary>
    public static ProcessThrottle StartRandomPauses(int processId) =>
        new(processId, () => Random.Shared.Next(100, 400), () => Random.Shared.Next(50, 150));

    /// <summary>Lets a process run for 20 ms of every 100 ms.</summary>
    public static ProcessThrottle StartQuota(int processId) => new(processId, () => 80, () => 20);

    /// <summary>Stops throttling and leaves the process running.</summary>
    public async ValueTask DisposeAsync()
    {
        _isStopped = true;
        await _loop;
    }

    private void Run(int processId, Func<int> getPauseMs, Func<int> getRunMs)
    {
        while (!_isStopped)
        {
            _ = SendSignal(processId, StopSignal);
            Thread.Sleep(getPauseMs());
            _ = SendSignal(processId, ContinueSignal);
            Thread.Sleep(getRunMs());
        }
    }

    [DllImport("libc", EntryPoint = "kill")]
    private static extern int SendSignal(int processId, int signal);
}
