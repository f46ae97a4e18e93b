using Firecloud.Client.Calls;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;

namespace Firecloud.Client.Locks;

/// <summary>Runs <see cref="AttachmentCleanup"/> in a client.</summary>
internal static class AttachedKeys
{
    /// <summary>Removes the keys that are attached to a lock, unless their holder still has it.</summary>
    /// <returns>The result of the step that has failed, or null.</returns>
    public static async Task<OperationResult?> RemoveIfEndedAsync(StoreOperations store, byte[] lockName, CancellationToken token)
    {
        var runner = store.Transactions;
        var cleanup = new AttachmentCleanup(
            runner.Context,
            lockName,
            (int)store.Timeout.TotalMilliseconds,
            runner.CreatePriority()
        );
        await runner.RunAsync(cleanup.RemoveIfEnded(), store.Flow, token).ConfigureAwait(false);
        return cleanup.Failure;
    }
}
