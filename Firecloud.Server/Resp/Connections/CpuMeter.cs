// A connection executes commands in steps: planning a command, writing a response, matching one key, or evaluating one operation
// of a transaction. The steps are measured instead of estimated, so that a new command is covered without declaring its cost. A
// connection that has used up its slice continues in the node's FairWorkQueue, and stays there while its steps are expensive.
//
// Three kinds of time become a debt, which the connection pays with empty turns before it continues: the time for receiving input
// that is rejected, the time that earlier connections of the same user have left unpaid (see CpuDebts), and overhead.
//
// Overhead is the time of steps that are cheap but can be repeated without limit: reading input, dispatching a command, and the
// first microseconds of a measured step. An operation that is sent to the store pays for a fixed amount of overhead, because the
// store already makes it wait for its user's share. Overhead therefore adds up only for commands that fail, are served locally,
// or repeat a key. Without this debt, their connection would never wait, and would keep the thread that serves all sockets.
// Reads and commands have fixed prices, because a clock would also count garbage collections and the time of other processes.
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

    // Encoding a push message of this size takes tens of microseconds at most, even for a hash with many small fields.
    private const int MaxInlinePushBytes = 2048;

    // The prices of overhead, and the amounts that a store operation pays for.
    private const long NanosecondsPerRead = 10_000;
    private const long NanosecondsPerReadByte = 4;
    private const long NanosecondsPerCommand = 2_000;
    private const long CreditNanosecondsPerOperation = 50_000;
    private const long CreditNanosecondsPerByte = 8;
    private const long MaxCreditNanoseconds = 2_000_000;

    private static readonly TimeSpan Slice = TimeSpan.FromMilliseconds(1);

    // This much of a measured step counts as overhead. One nanosecond for each byte that the step sends to the client is free.
    private static readonly TimeSpan MaxOverheadPerStep = TimeSpan.FromMicroseconds(5);

    private TimeSpan _used;
    private TimeSpan _usedInline;
    private TimeSpan _debt;
    private long _overheadNanoseconds; // Negative if store operations have paid in advance.
    private (FairWorkQueue.Turn? Turn, TimeSpan Inline) _lastTurn;
    private string? _user;

    /// <summary>True if the connection must await <see cref="TakeTurn"/> before its next measured step.</summary>
    public bool IsExhausted => _used > Slice;

    /// <summary>True if the connection must await <see cref="PayDebtAsync"/> before it reads input or runs a command.</summary>
    public bool IsInDebt => _debt >= Slice;

    /// <summary>Returns true if the connection must await <see cref="TakeTurn"/> before a measured step of a command.</summary>
    public bool MustWait(CommandCall call) => IsExhausted || call.Count > MaxInlineArguments;

    /// <summary>Returns true if the connection must await <see cref="TakeTurn"/> before it encodes a push message.</summary>
    /// <param name="bytes">The size of the message's contents, in bytes.</param>
    public bool MustWaitForPush(long bytes) => IsExhausted || (bytes > MaxInlinePushBytes && !work.IsCurrentThread);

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
        var elapsed = Stopwatch.GetElapsedTime(startedAt) - TimeSpan.FromTicks(outputBytes / TimeSpan.NanosecondsPerTick);
        AddOverhead(Math.Clamp(elapsed.Ticks, 0, MaxOverheadPerStep.Ticks) * TimeSpan.NanosecondsPerTick);
        var excess = elapsed - MaxOverheadPerStep;
        if (excess <= TimeSpan.Zero)
            return;
        _used += excess;
        if (!work.IsCurrentThread)
            _usedInline += excess;
    }

    /// <summary>Charges the overhead of reading and parsing input, and of flushing the output afterward.</summary>
    /// <param name="bytes">The size of the parsed input, in bytes.</param>
    public void ChargeRead(long bytes) => AddOverhead(NanosecondsPerRead + (bytes * NanosecondsPerReadByte));

    /// <summary>Charges the overhead of one command, regardless of its outcome.</summary>
    public void ChargeCommand() => AddOverhead(NanosecondsPerCommand);

    /// <summary>Charges the overhead of sending published messages to other members.</summary>
    /// <param name="bytes">The total size of all copies, in bytes.</param>
    public void ChargeForwarding(long bytes) => AddOverhead(bytes * NanosecondsPerReadByte);

    /// <summary>Reduces the overhead for an operation that is sent to the store.</summary>
    /// <param name="bytes">The size of the operation's key and value, in bytes.</param>
    public void CreditOperation(long bytes) =>
        _overheadNanoseconds = Math.Max(
            -MaxCreditNanoseconds,
            _overheadNanoseconds - CreditNanosecondsPerOperation - (bytes * CreditNanosecondsPerByte)
        );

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
            var overhead = TimeSpan.FromTicks(Math.Max(0, _overheadNanoseconds) / TimeSpan.NanosecondsPerTick);
            debts.Add(_user, _debt + overhead + (inline < FairWorkQueue.MaxPause ? inline : FairWorkQueue.MaxPause));
        }
        (_used, _usedInline, _lastTurn, _overheadNanoseconds) = (TimeSpan.Zero, TimeSpan.Zero, default, 0);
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

    private void AddOverhead(long nanoseconds)
    {
        _overheadNanoseconds += nanoseconds;
        if (_overheadNanoseconds < Slice.Ticks * TimeSpan.NanosecondsPerTick)
            return;
        _debt += TimeSpan.FromTicks(_overheadNanoseconds / TimeSpan.NanosecondsPerTick);
        _overheadNanoseconds = 0;
    }
}
