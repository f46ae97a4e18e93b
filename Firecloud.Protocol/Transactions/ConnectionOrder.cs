using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Transactions;

/// <summary>
/// Specifies how a connection executes the next commands of a batch. See "Routes" in docs/internals/command-groups.md.
/// </summary>
internal enum BatchRoute
{
    /// <summary>
    /// Fence the last write whose outcome is unknown, so that it cannot take effect later. If fencing fails, refuse the commands.
    /// </summary>
    Fence,

    /// <summary>Read all keys with one atomic read. Either all commands complete, or none of them does.</summary>
    AtomicRead,

    /// <summary>
    /// Send the commands concurrently to the owners of their keys. A command that turns out to need a B+-tree remains pending and
    /// is retried in a pipeline.
    /// </summary>
    Direct,

    /// <summary>Submit the commands as a pipeline. Trailing commands may remain pending for the next step.</summary>
    Pipeline,
}

/// <summary>
/// Provides the information about a connection's commands that <see cref="ConnectionOrder{T}"/> needs to route them.
/// </summary>
internal interface IBatchHost<T>
{
    /// <summary>Gets a value indicating whether commands on different keys must take effect in the order sent.</summary>
    bool IsOrdered { get; }

    /// <summary>
    /// Returns true if a command can be sent directly to its key's owner. This is false once the command is known to need a
    /// B+-tree.
    /// </summary>
    bool IsDirect(T command);

    /// <summary>Returns true if a command only reads keys that are known in advance, and needs no transaction.</summary>
    bool IsPlainRead(T command);

    /// <summary>Returns true if no other command in the batch uses the key of the given single-key command.</summary>
    bool IsIndependent(T command);

    /// <summary>Returns the kind of a command's final result, or null if the command is still pending.</summary>
    ResultKind? GetResult(T command);
}

/// <summary>The state machine that routes the commands of a Redis connection, so that they take effect in order.</summary>
internal sealed class ConnectionOrder<T>(IBatchHost<T> host)
{
    private bool _isSplit;

    /// <summary>
    /// Gets the earlier write whose outcome is unknown and that must be fenced before the next command runs, or null if there is
    /// none.
    /// </summary>
    public UnknownWrite? WriteToFence { get; private set; }

    /// <summary>
    /// Returns true if the batch consists of one command that can be sent directly to its key's owner right away.
    /// </summary>
    public bool IsLoneDirect(List<T> commands) => WriteToFence is null && commands is [var only] && host.IsDirect(only);

    /// <summary>
    /// Yields the execution steps of a batch until every command has a result. The caller must complete each step before
    /// requesting the next one.
    /// </summary>
    public IEnumerable<(BatchRoute Route, List<T> Commands)> Run(List<T> commands)
    {
        BatchRoute? previous = null;
        _isSplit = false;
        while (commands.Count > 0)
        {
            var step = WriteToFence is not null ? (Route: BatchRoute.Fence, Commands: commands) : Choose(commands, previous);
            var wasSplit = _isSplit;
            yield return step;
            if (step.Route != BatchRoute.Fence)
                previous = step.Route;
            // After a failure, stop sending commands one at a time, so that the remaining commands do not each wait for a
            // separate timeout.
            if (wasSplit && host.GetResult(commands[0]) is ResultKind.Refused or ResultKind.Unknown)
                _isSplit = false;
            commands = commands.FindAll(command => host.GetResult(command) is null);
        }
    }

    public void OnFenceCompleted(Phase fence)
    {
        if (fence.IsDone)
            WriteToFence = null;
    }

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
            return (BatchRoute.AtomicRead, commands);
        var maySendConcurrently = !host.IsOrdered && previous is null or BatchRoute.AtomicRead;
        var concurrent = maySendConcurrently ? commands.FindAll(each => host.IsDirect(each) && host.IsIndependent(each)) : [];
        return concurrent.Count > 0 ? (BatchRoute.Direct, concurrent) : (BatchRoute.Pipeline, commands);
    }
}
