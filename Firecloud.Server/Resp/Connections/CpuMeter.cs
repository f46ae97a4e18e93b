// A connection executes commands in steps: planning a command, writing a response, matching one key, or evaluating one operation
// of a transaction. The steps are measured instead of estimated, so that a new command is covered without declaring its cost. A
// connection that has used up its slice continues in the node's FairWorkQueue, and stays there while its steps are expensive.
//
// Two kinds of time become a debt, which the connection pays with empty turns before it continues: the time for receiving input
// that is rejected, and the time that earlier connections of the same user have left unpaid (see CpuDebts).
using System.Diagnostics;
using Firecloud.Server.Resp.Commands;
using Firecloud.Server.Resp.Wire;
using Firecloud.Server.Shared;

namespace Firecloud.Server.Resp.Connections;

/// <summary>Measures the processor time of one connection and decides when the connection must wait for a turn.</summary>
/// <param name="work">The queue for expensive computation.</param>
/// <param name="debts">The debts that closed connections have left.</param>
/// <param name="session">The session whose flow is charged.</param>
/// <param name="timeout">The time after which work that can be refused stops waiting.</param>
/// <param name="readsStopped">A token that is canceled when work that can be refused is no longer wanted.</param>
internal sealed class CpuMeter(
    FairWorkQueue work,
    CpuDebts debts,
    RespSession session,
    TimeSpan timeout,
    CancellationToken readsStopped
)
{
    private const int MaxUnmeasuredArguments = 16;
    private const int MaxUnmeasuredValueBytes = 16 * 1024;

    // Sorting this many arguments takes about one slice.
    private const int MaxInlineArguments = 4096;

    // Several times the cost of receiving a byte, so that rejected input takes only a small part of a core.
    private const int NanosecondsPerRejectedByte = 8;

    private static readonly TimeSpan Slice = TimeSpan.FromMilliseconds(1);

    // Each step may take this long without being charged, plus one nanosecond for each byte that it sends to the client.
    private static readonly TimeSpan FreeTimePerStep = TimeSpan.FromMicroseconds(5);

    private TimeSpan _used;
    private TimeSpan _usedInline;
    private TimeSpan _debt;
    private (FairWorkQueue.Turn? Turn, TimeSpan Inline) _lastTurn;
    private string? _user;

    /// <summary>True if the connection must await <see cref="TakeTurn"/> before its next measured step.</summary>
    public bool IsExhausted => _used > Slice;

    /// <summary>True if the connection must await <see cref="PayDebtAsync"/> before it reads input or runs a command.</summary>
    public bool IsInDebt => _debt >= Slice;

    /// <summary>Returns true if the connection must await <see cref="TakeTurn"/> before a measured step of a command.</summary>
    public bool MustWait(CommandCall call) => IsExhausted || call.Count > MaxInlineArguments;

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

    /// <summary>Charges for receiving input that was of no use.</summary>
    /// <param name="bytes">The size of the input, in bytes.</param>
    public void ChargeRejectedInput(long bytes) =>
        _debt += TimeSpan.FromTicks(bytes * NanosecondsPerRejectedByte / TimeSpan.NanosecondsPerTick);

    /// <summary>Charges for receiving a large command, if it has failed through the client's own fault.</summary>
    /// <param name="call">The command.</param>
    /// <param name="error">The error that the client received.</param>
    public void ChargeFailedCommand(CommandCall call, string error)
    {
        if (!call.IsRejected && !error.StartsWith("ERR", StringComparison.Ordinal))
            return;
        var bytes = call.Arguments.Sum(static argument => (long)argument.Length + RespParser.ArgumentOverheadBytes);
        if (bytes >= ClientReservations.MinBytes)
            ChargeRejectedInput(bytes);
    }

    /// <summary>Waits in the work queue until the debt is paid or the connection has ended.</summary>
    public async Task PayDebtAsync()
    {
        while (IsInDebt && await work.TakeTurn(session.Flow, Slice, spentElsewhere: Slice))
            _debt -= Slice;
        await Task.Yield(); // Leaves the thread of the queue.
    }

    /// <summary>Leaves the unpaid time to the previous user, and takes over debt of the new user.</summary>
    /// <param name="user">The name of the user who has logged in, or null if the connection has ended.</param>
    public void ChangeUser(string? user)
    {
        if (_user is not null)
        {
            var inline = _usedInline + (_lastTurn.Turn is { IsCompleted: false } ? _lastTurn.Inline : TimeSpan.Zero);
            debts.Add(_user, _debt + (inline < FairWorkQueue.MaxPause ? inline : FairWorkQueue.MaxPause));
        }
        (_used, _usedInline, _lastTurn) = (TimeSpan.Zero, TimeSpan.Zero, default);
        (_user, _debt) = (user, user is null ? TimeSpan.Zero : debts.Take(user));
    }

    /// <summary>Starts a new slice. The awaited result is false if the turn was dropped.</summary>
    /// <param name="canRefuse">
    /// True if the caller returns an error when the turn is dropped. Otherwise, only the end of the connection drops the turn.
    /// </param>
    public FairWorkQueue.Turn TakeTurn(bool canRefuse)
    {
        var (queuedAt, cost, inline) = (Stopwatch.GetTimestamp(), _used + Slice, _usedInline);
        (_used, _usedInline) = (TimeSpan.Zero, TimeSpan.Zero);
        var turn = work.TakeTurn(session.Flow, cost, inline, canRefuse ? IsObsolete : null);
        _lastTurn = (turn, inline);
        return turn;

        bool IsObsolete() => readsStopped.IsCancellationRequested || Stopwatch.GetElapsedTime(queuedAt) > timeout;
    }
}
