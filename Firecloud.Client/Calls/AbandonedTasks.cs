namespace Firecloud.Client.Calls;

/// <summary>Handles tasks that may never be awaited.</summary>
internal static class AbandonedTasks
{
    /// <summary>Observes the error of a task, so that the application does not get an UnobservedTaskException event.</summary>
    public static void Abandon(this Task task) => _ = task.ContinueWith(t => t.Exception, TaskScheduler.Default);
}
