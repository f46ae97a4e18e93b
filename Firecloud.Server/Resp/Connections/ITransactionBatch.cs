using Firecloud.Server.Resp.Commands;

namespace Firecloud.Server.Resp.Connections;

/// <summary>The commands of a <see cref="RespBatch"/> that run as transactions after its operations on single keys.</summary>
internal interface ITransactionBatch
{
    /// <summary>Returns true if the batch must complete before a later command is planned.</summary>
    bool MustRunBefore(CommandCall call);

    /// <summary>Runs the commands after the batch's other operations have completed.</summary>
    Task RunAfterAsync(Task operations);

    /// <summary>Releases the memory that is charged for the responses.</summary>
    void Release();
}
