using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Transactions;

/// <summary>The ways in which a connection can continue a batch. See "Routes" in docs/internals/command-groups.md.</summary>
internal enum BatchRoute
{
    /// <summary>Fence the last unknown write. If that fails, refuse the commands.</summary>
    Fence,

    /// <summary>Read all keys with one snapshot read. Either all commands receive a result, or none.</summary>
    Snapshot,

    /// <summary>Send the commands concurrently to their owners. A command that meets a tree receives no result.</summary>
    Direct,

    /// <summary>Submit the commands as a pipeline. The last ones may receive no result.</summary>
    Pipeline,
}

/// <summary>Describes the commands of a connection to its <see cref="ConnectionOrder{T}"/>.</summary>
internal interface IBatchHost<T>
{
    /// <summary>Gets a value indicating whether the user needs commands on different keys to take effect in order.</summary>
    bool IsOrdered { get; }

    /// <summary>Returns true if an owner can execute a command, and the command has not met a tree.</summary>
    bool IsDirect(T command);

    /// <summary>Returns true if a command only reads keys that are known in advance, and needs no transaction.</summary>
    bool IsPlainRead(T command);

    /// <summary>Returns true if no other command of the batch uses the key of a direct command.</summary>
    bool IsIndependent(T command);

    /// <summary>Returns the kind of a command's final result, or null if it has none yet.</summary>
    ResultKind? GetResult(T command);
}

/// <summary>The state machine that routes the commands of a Redis connection, so that they take effect in order.</summary>
internal sealed class ConnectionOrder<T>(IBatchHost<T> host)
{
    private bool _isSplit;

    /// <summary>Gets the write with an unknown outcome that could take effect after the next command, or null.</summary>
    public UnknownWrite? WriteToFence { get; private set; }

    /// <summary>Returns true if the first step of a batch sends its only command directly.</summary>
    public bool IsLoneDirect(List<T> commands) => WriteToFence is null && commands is [var only] && host.IsDirect(only);

    /// <summary>Yields the steps of a batch until every command has a result. The host completes each before the next.</summary>
    public IEnumerable<(BatchRoute Route, List<T> Commands)> Run(List<T> commands)
    {
        BatchRoute? previous = null;
        _isSplit = false;
        while (commands.Count > 0)
        {
            var step = WriteToFence is not null ? (Route: BatchRoute.Fence, Commands: commands) : Choose(commands, previous);
            var wasSplit = _isSplit;
            yield return step;
            previous = step.Route == BatchRoute.Fence ? previous : step.Route;
            // The commands after a failure form a pipeline again, so that they do not each wait for a timeout.
            if (wasSplit && host.GetResult(commands[0]) is ResultKind.Refused or ResultKind.Unknown)
                _isSplit = false;
            commands = commands.FindAll(command => host.GetResult(command) is null);
        }
    }

    public void OnFenceCompleted(Phase fence) => WriteToFence = fence.IsDone ? null : WriteToFence;

    public void OnDirectCompleted(in OperationResult result) => OnUnknownWrite(result.UnknownWrite);

    public void OnPipelineCompleted(Pipeline pipeline)
    {
        OnUnknownWrite(pipeline.WriteToFence);
        _isSplit |= pipeline.IsSplit;
    }

    private void OnUnknownWrite(UnknownWrite? write)
    {
        if (write is not null && host.IsOrdered)
            WriteToFence = write;
    }

    private (BatchRoute Route, List<T> Commands) Choose(List<T> commands, BatchRoute? previous)
    {
        if (_isSplit)
            return (host.IsDirect(commands[0]) ? BatchRoute.Direct : BatchRoute.Pipeline, commands[..1]);
        if (previous is null && IsLoneDirect(commands))
            return (BatchRoute.Direct, commands);
        if (previous is null && commands.TrueForAll(host.IsPlainRead))
            return (BatchRoute.Snapshot, commands);
        var maySendConcurrently = !host.IsOrdered && previous is null or BatchRoute.Snapshot;
        var concurrent = maySendConcurrently ? commands.FindAll(each => host.IsDirect(each) && host.IsIndependent(each)) : [];
        return concurrent.Count > 0 ? (BatchRoute.Direct, concurrent) : (BatchRoute.Pipeline, commands);
    }
}
