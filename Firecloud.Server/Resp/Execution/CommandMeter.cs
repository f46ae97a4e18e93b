using System.Diagnostics;
using Firecloud.Actors.Load;

namespace Firecloud.Server.Resp.Execution;

/// <summary>
/// Reports a connection's commands to the node's <see cref="LoadMonitor"/>. Pipelined commands wait together, so only the first
/// is charged for the waiting time. Each command is also charged its own <see cref="CommandCall.RunTime"/>.
/// </summary>
/// <param name="load">The monitor of the node.</param>
internal sealed class CommandMeter(LoadMonitor load)
{
    private long _startTimestamp;
    private TimeSpan _runTime; // The total run time of the commands since _startTimestamp.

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

    /// <summary>Records a command whose response has been written.</summary>
    public void Record(CommandCall call, bool isFailure)
    {
        if (call.Session.User is not { } user || ReferenceEquals(call.Spec, QueuedCommands.Queued))
            return;
        var now = Stopwatch.GetTimestamp();
        var waitTime = Stopwatch.GetElapsedTime(_startTimestamp, now) - _runTime;
        _startTimestamp = now;
        _runTime = TimeSpan.Zero;
        var duration = call.RunTime + (waitTime > TimeSpan.Zero ? waitTime : TimeSpan.Zero);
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

    private static byte[]? GetFirstKey(CommandCall call)
    {
        if (call.IsRejected)
            return null;
        return call.Spec.Keys.GetFirstKey(call.Arguments) ?? (call.Command?.Keys is [var first, ..] ? first.Key.Bytes : null);
    }
}
