using System.Runtime.CompilerServices;

namespace Firecloud.Client.Calls;

/// <summary>
/// Lets many callers wait for one long-lived task. <see cref="Task.WhenAny(Task, Task)"/> would search all waiters of that task
/// whenever one of them leaves, whereas a cancellation token removes a waiter in constant time.
/// </summary>
internal static class SharedSignals
{
    private static readonly ConditionalWeakTable<Task, CancellationTokenSource> Sources = [];

    /// <summary>Waits until a task or the shared signal has completed, or a time has passed. The wait never throws.</summary>
    public static ConfiguredTaskAwaitable WaitAsync(Task task, Task signal, TimeSpan timeout) =>
        task.WaitAsync(timeout, Sources.GetOrAdd(signal, CreateSource).Token)
            .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);

    private static CancellationTokenSource CreateSource(Task signal)
    {
        var source = new CancellationTokenSource();
        _ = signal.ContinueWith(_ => source.Cancel(), TaskScheduler.Default);
        return source;
    }
}
