using System.Text;
using Firecloud.Client.Calls;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Client.Watches;

/// <summary>
/// Detects when a watch has stalled, and reports the stall to the watch's callback, the log and the health check.
/// </summary>
/// <param name="store">The operations that run the watch.</param>
/// <param name="watch">The watched key or prefix.</param>
/// <param name="onStall">An optional callback that receives an error message every 6 s while the watch is stalled.</param>
internal sealed class StallMonitor(StoreOperations store, WatchRequest watch, Action<string>? onStall)
{
    // The timeout is long enough that a single failover is not reported as a stall: it takes 4 s to detect a dead node and about
    // 1 s to resume at the next node.
    private static readonly TimeSpan StallTimeout = TimeSpan.FromSeconds(6);

    // The number of concurrent stalls that are logged. All watches of a client usually stall for the same reason.
    private const int MaxLoggedStalls = 100;

    /// <summary>Waits for a cluster operation of the watch, and reports a stall if the operation takes too long.</summary>
    /// <param name="step">The operation to wait for, which retries until it succeeds.</param>
    /// <param name="lastError">A function that returns the reason why the last attempt failed.</param>
    public async Task<T> WaitAsync<T>(Task<T> step, Func<string> lastError)
    {
        var stalls = 0;
        try
        {
            while (true)
            {
                foreach (var wait in store.Connection.GetWaits(StallTimeout))
                {
                    await ((Task)step).WaitAsync(wait).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
                    if (step.IsCompleted)
                        return await step.ConfigureAwait(false);
                }
                var message = Describe(++stalls * StallTimeout, lastError());
                onStall?.Invoke(message);
                store.Watches.Stalled[this] = message;
                if (stalls == 1 && store.Watches.CountStalled(1) <= MaxLoggedStalls)
                    store.Log.ReportError($"{message} The client keeps retrying.");
            }
        }
        finally
        {
            if (stalls > 0 && store.Watches.Stalled.TryRemove(this, out _))
                store.Watches.CountStalled(-1);
        }
    }

    private string Describe(TimeSpan duration, string error)
    {
        var name = Encoding.UTF8.GetString(KeyNames.Get(watch.Prefix)).ReplaceLineEndings(" ");
        var kind =
            !watch.IsExactKey ? "prefix"
            : LockNames.IsLockKey(watch.Prefix) ? "lock"
            : "key";
        return $"The watch of {kind} '{name}' has been stalled for {duration.TotalSeconds:0} s. "
            + (error.Length > 0 ? error : "No node has responded.");
    }
}
