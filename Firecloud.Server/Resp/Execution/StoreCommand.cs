using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Execution;

/// <summary>A command, a script or an EXEC that can be evaluated as part of a transaction.</summary>
/// <param name="call">The command that the client has sent.</param>
internal abstract class StoreCommand(CommandCall call) : AtomicCommand
{
    public CommandCall Call => call;

    /// <summary>Gets the messages that the latest evaluation has published. They are sent after the commit.</summary>
    public abstract IEnumerable<PendingMessage> Messages { get; }

    /// <summary>Gets the operation kind under which the request metrics count the command.</summary>
    public virtual OperationKind Kind => Keys.Exists(use => use.MayWrite) ? OperationKind.Update : OperationKind.Get;

    /// <summary>Gets or sets the memory that is charged for the latest evaluation.</summary>
    public (long ResponseBytes, long WrittenBytes) Retained { get; set; }

    /// <summary>Gets or sets the <see cref="Workspace.CommandNumber"/> of the latest evaluation.</summary>
    public int Number { get; set; }

    /// <summary>Gets or sets the committed versions of <see cref="GetOwnWrites"/>, or null if there are none.</summary>
    public List<(Key Key, RecordVersion Version)>? OwnChanges { get; set; }

    /// <summary>Gets the response of the latest evaluation.</summary>
    public abstract ResponseWriter Response { get; }

    /// <summary>Evaluates the command, and sets <see cref="Response"/> and <see cref="AtomicCommand.Publishes"/>.</summary>
    /// <param name="workspace">The transaction's local copy of the keys.</param>
    /// <param name="pipeline">The pipeline that limits the size of the response.</param>
    /// <returns>The number of bytes that the response retains.</returns>
    /// <exception cref="OperationCanceledException">The connection has ended.</exception>
    /// <exception cref="Scripts.ScriptStoppedException">The command must be aborted.</exception>
    public abstract ValueTask<long> EvaluateAsync(Workspace workspace, RespPipeline pipeline);

    /// <summary>
    /// Returns the keys that this command wrote and for which its own client needs no further CLIENT TRACKING invalidation.
    /// </summary>
    /// <param name="isNoLoop">True if the client tracks keys with NOLOOP.</param>
    public abstract IEnumerable<Key> GetOwnWrites(bool isNoLoop);

    /// <summary>Releases the values that the latest evaluation has read, once they are no longer needed for a response.</summary>
    public virtual void ReleaseResults() { }

    /// <summary>Sets the response of the call from the command's final result.</summary>
    public virtual void SetResponse(in OperationResult result)
    {
        call.Result = result.Kind;
        if (result.Kind != ResultKind.Done)
            call.Fail(result);
        else
            call.Response = result.Outcome == Outcome.Applied ? Response : writer => writer.NullArray();
    }

    /// <summary>
    /// Registers a key that the command uses, and adds the key and value sizes to the command's estimated size.
    /// </summary>
    protected void Declare(KeyUse use, int valueBytes)
    {
        Keys.Add(use);
        Bytes += use.Key.Length + valueBytes + call.Server.GetExpectedBytes(use.Key);
        NeedsLock |= use.MayWrite && call.Server.Node.LargeValues.Trees.Contains(use.Key);
    }
}
