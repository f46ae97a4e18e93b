// A connection executes commands in steps: planning a command, writing a response, matching one key, or evaluating one operation
// of a transaction. The steps are measured instead of estimated, so that a new command is covered without declaring its cost. A
// connection that has used up its slice continues in the node's FairWorkQueue, and stays there while its steps are expensive.
using System.Diagnostics;
using Firecloud.Server.Resp.Commands;
using Firecloud.Server.Shared;

namespace Firecloud.Server.Resp.Connections;

/// <summary>Measures the processor time of one connection and decides when the connection must wait for a turn.</summary>
/// <param name="work">The queue for expensive computation.</param>
/// <param name="session">The session whose flow is charged.</param>
/// <param name="timeout">The time after which work that can be refused stops waiting.</param>
/// <param name="readsStopped">A token that is canceled when work that can be refused is no longer wanted.</param>
internal sealed class CpuMeter(FairWorkQueue work, RespSession session, TimeSpan timeout, CancellationToken readsStopped)
{
    private const int MaxUnmeasuredArguments = 16;
    private const int MaxUnmeasuredValueBytes = 16 * 1024;

    private static readonly TimeSpan Slice = TimeSpan.FromMilliseconds(1);

    // Each step may take this long without being charged, plus one nanosecond for each byte that it sends to the client.
    private static readonly TimeSpan FreeTimePerStep = TimeSpan.FromMicroseconds(5);

    private TimeSpan _used;
    private TimeSpan _usedInline;

    /// <summary>True if the connection must await <see cref="TakeTurn"/> before its next measured step.</summary>
    public bool IsExhausted => _used > Slice;

    /// <summary>Returns false for a small command on keys, whose steps cost little more than reading the clock.</summary>
    /// <param name="call">The command.</param>
    /// <param name="valueBytes">An upper bound for the size of the values that the step processes.</param>
    public static bool MustMeasure(CommandCall call, long valueBytes) =>
        (call.Spec.Flags & (CommandFlags.Fast | CommandFlags.Write)) == 0
        || call.Spec.Keys.First == 0
        || call.Count > MaxUnmeasuredArguments
        || valueBytes > MaxUnmeasuredValueBytes;

    /// <summary>Charges a step that has ended.</summary>
    /// <param name="startedAt">The <see cref="Stopwatch"/> timestamp of the start of the step.</param>
    /// <param name="outputBytes">The number of bytes that the step wrote to the client.</param>
    public void Charge(long startedAt, long outputBytes = 0)
    {
        var free = FreeTimePerStep + TimeSpan.FromTicks(outputBytes / TimeSpan.NanosecondsPerTick);
        var excess = Stopwatch.GetElapsedTime(startedAt) - free;
        if (excess <= TimeSpan.Zero)
            return;
        _used += excess;
        if (!work.IsCurrentThread)
            _usedInline += excess;
    }

    /// <summary>Starts a new slice. The awaited result is false if the turn was dropped.</summary>
    /// <param name="canRefuse">
    /// True if the caller returns an error when the turn is dropped. Otherwise, only the end of the connection drops the turn.
    /// </param>
    public FairWorkQueue.Turn TakeTurn(bool canRefuse)
    {
        var (queuedAt, cost, inline) = (Stopwatch.GetTimestamp(), _used + Slice, _usedInline);
        (_used, _usedInline) = (TimeSpan.Zero, TimeSpan.Zero);
        return work.TakeTurn(session.Flow, cost, inline, canRefuse ? IsObsolete : null);

        bool IsObsolete() => readsStopped.IsCancellationRequested || Stopwatch.GetElapsedTime(queuedAt) > timeout;
    }
}
