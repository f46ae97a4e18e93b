namespace Firecloud.TestSupport.Clusters;

internal static class TaskWaits
{
    /// <summary>Returns true if a task ends within a time. The caller must still await the task to observe its failure.</summary>
    public static async Task<bool> EndsWithinAsync(this Task task, TimeSpan time)
    {
        await task.WaitAsync(time).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        return task.IsCompleted;
    }
}
