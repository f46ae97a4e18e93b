namespace Firecloud.Client.Connections;

/// <summary>Lets a client finish closing when the process exits, so that the nodes do not report it as unreachable.</summary>
internal static class ProcessExit
{
    private const int MaxDelayMs = 2000;

    /// <summary>Awaits a task. If the process exits first, the exit waits for the task for a limited time.</summary>
    public static async ValueTask DelayUntilAsync(Task task)
    {
        AppDomain.CurrentDomain.ProcessExit += OnExit;
        try
        {
            await task.ConfigureAwait(false);
        }
        finally
        {
            AppDomain.CurrentDomain.ProcessExit -= OnExit;
        }

#pragma warning disable RS0030 // The process ends when the handler returns, so the handler must block.
        void OnExit(object? sender, EventArgs e) => Task.WaitAny([task], MaxDelayMs);
#pragma warning restore RS0030
    }
}
