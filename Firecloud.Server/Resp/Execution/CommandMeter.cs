using System.Diagnostics;
using Firecloud.Actors.Load;

namespace Firecloud.Server.Resp.Execution;

/// <summary>
/// Reports the duration of a connection's commands to the node's <see cref="LoadMonitor"/>. Each command is charged its own
/// <see cref="CommandCall.RunTime"/>. The time that a pipeline spends waiting is charged to only one of its commands.
/// </summary>
/// <param name="load">The monitor of the node.</param>
internal sealed class CommandMeter(LoadMonitor load)
{
    private long _startTimestamp;
    private TimeSpan _runTime; // The total run time of the commands since _startTimestamp.
    private (CommandCall? Call, TimeSpan Time) _assignedWait;

    /// <summary>Starts measuring the next command, and discards the time that the connection has spent waiting.</summary>
    public void Restart()
    {
        _startTimestamp = Stopwatch.GetTimestamp();
        _runTime = TimeSpan.Zero;
    }

    public void AddRunTime(CommandCall call, TimeSpan time)
    {
        call.RunTime += time;
        _runTime += time;
    }

    /// <summary>
    /// Charges the time that a pipeline spent waiting to the command that most likely caused the delay: the first write, script
    /// or transaction, or otherwise the first read. Spreading the time over all commands would hide a slow pipeline from the slow
    /// log.
    /// </summary>
    public void AssignWait(Queue<CommandCall> pipeline)
    {
        if (pipeline.Count > 1 && FindCauseOfWait(pipeline) is { } cause)
            _assignedWait = (cause, TakeWaitTime());
    }

    /// <summary>Records a command whose response has been written.</summary>
    public void Record(CommandCall call, bool isFailure)
    {
        if (call.Session.User is not { } user || ReferenceEquals(call.Spec, QueuedCommands.Queued))
            return;
        var duration = call.RunTime + TakeWaitTime();
        if (ReferenceEquals(call, _assignedWait.Call))
        {
            duration += _assignedWait.Time;
            _assignedWait = default;
        }
        load.Record(
            new ServedRequest(user.Name, call.Spec.LowerName, GetFirstKey(call), call.Session.RemoteEndPoint, duration)
            {
                Database = call.Database,
                IsGroup = call.Command is ExecCommand,
                IsFailure = isFailure,
                RunTime = call.RunTime,
                Script = (call.Command as ScriptInvocation)?.Script.Hash,
                ClientName = call.Session.Name,
            }
        );
    }

    private TimeSpan TakeWaitTime()
    {
        var start = _startTimestamp;
        var runTime = _runTime;
        Restart();
        var waitTime = Stopwatch.GetElapsedTime(start, _startTimestamp) - runTime;
        return waitTime > TimeSpan.Zero ? waitTime : TimeSpan.Zero;
    }

    private static CommandCall? FindCauseOfWait(Queue<CommandCall> pipeline)
    {
        CommandCall? first = null;
        foreach (var call in pipeline)
        {
            if (call is { FirstRequest: null, Message: null, Command: null })
                continue;
            if (call.Spec.Flags.HasFlag(CommandFlags.Write) || call.Command is ExecCommand or ScriptInvocation)
                return call;
            first ??= call;
        }
        return first;
    }

    private static byte[]? GetFirstKey(CommandCall call)
    {
        if (call.IsRejected)
            return null;
        return call.Spec.Keys.GetFirstKey(call.Arguments) ?? (call.Command?.Keys is [var first, ..] ? first.Key.Bytes : null);
    }
}
