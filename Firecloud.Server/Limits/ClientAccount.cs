// A connection executes commands in steps: planning a command, writing a response, matching one key, or evaluating one operation
// of a transaction. The steps are measured instead of estimated, so that a new command is covered without declaring its cost. A
// connection that has used up its 1 ms time slice continues in the node's FairWorkQueue, and stays there while its steps are
// expensive.
//
// Three kinds of time become a debt, which the connection pays by waiting in that queue before it continues: the time for
// receiving input that is rejected, the time that earlier connections of the same user have left unpaid (see ClientBudget), and
// overhead.
//
// Overhead is the time of steps that are cheap but can be repeated without limit: reading input, dispatching a command, and the
// first microseconds of a measured step. An operation that is sent to the store pays for a fixed amount of overhead, because the
// store already makes it wait for its user's share. Overhead therefore adds up only for commands that fail, are served locally,
// or repeat a key. Without this debt, their connection would never wait, and would keep the thread that serves all sockets.
// Reads and commands have fixed prices, because a clock would also count garbage collections and the time of other processes.
using System.Diagnostics;
using System.Net;
using Firecloud.Protocol.Fairness;

namespace Firecloud.Server.Limits;

/// <summary>Holds memory that must be freed as soon as its client is no longer charged for it.</summary>
internal interface IReclaimable
{
    /// <summary>Frees the memory unless it is in use. Any thread may call this method, which must not charge memory.</summary>
    void Reclaim();
}

/// <summary>
/// Charges the processor time and the memory of one connection or HTTP request to its user. Any thread may charge memory,
/// but only one thread at a time may charge processor time.
/// </summary>
/// <param name="budget">The resources that all clients share.</param>
/// <param name="address">The client address, as normalized by <see cref="ConnectionLimiter.NormalizeAddress"/>.</param>
/// <param name="principal">The name to which work is charged unless <see cref="ChangeUser"/> has set a user.</param>
/// <param name="client">The <see cref="Flow.Client"/> of the account's flow.</param>
internal sealed class ClientAccount(ClientBudget budget, IPAddress address, string principal, IRemoteClient? client = null)
{
    // The penalty for rejected input. It is several times the real cost, so that such input can use only a fraction of a core.
    private const int NanosecondsPerRejectedByte = 8;

    // The penalty for a TLS key update is also several times the real cost.
    private const long NanosecondsPerKeyUpdate = 100_000;

    // The fixed processor time that is charged for socket reads and commands, and the time that each store operation refunds.
    private const long NanosecondsPerRead = 10_000;
    private const long NanosecondsPerReadByte = 4;
    private const long NanosecondsPerTlsRecord = 1_000;
    private const long NanosecondsPerHttpLine = 200;
    private const long NanosecondsPerCommand = 2_000;
    private const long CreditNanosecondsPerOperation = 50_000;
    private const long CreditNanosecondsPerByte = 8;
    private const long MaxCreditNanoseconds = 2_000_000;

    private static readonly TimeSpan Slice = TimeSpan.FromMilliseconds(1);
    private static readonly TimeSpan MaxInlineEstimate = TimeSpan.FromMicroseconds(205);

    // Up to this much of each timed work item counts as overhead (see the file header). The rest counts toward the time slice.
    private static readonly TimeSpan MaxOverheadPerStep = TimeSpan.FromMicroseconds(5);

    private readonly string _anonymousName = principal;
    private TimeSpan _used;
    private TimeSpan _usedInline;
    private TimeSpan _debt;
    private long _overheadNanoseconds; // Negative if the refunds for store operations exceed the charges.
    private (FairWorkQueue.Turn? Turn, TimeSpan Inline) _lastTurn;
    private long _usage;
    private volatile bool _isEvicted;
    private volatile bool _isClosed;

    public ClientBudget Budget => budget;

    public IPAddress Address => address;

    public string? User { get; private set; }

    /// <summary>Gets the identity under which fair queues schedule the client's work.</summary>
    public Flow Flow { get; private set; } = new(principal) { Client = client };

    /// <summary>
    /// Gets a token that is canceled when the client is aborted or evicted. The end of a Redis client's input does not cancel the
    /// token, because a client may close its sending side and still read responses.
    /// </summary>
    public CancellationToken Terminated { get; init; }

    /// <summary>Gets a token that is canceled shortly after the client's input has ended. It stops slow read commands.</summary>
    public CancellationToken ReadsStopped { get; init; }

    /// <summary>Gets or sets the callback that closes the connection after an eviction. It runs on the thread pool.</summary>
    public Action? OnEvicted { get; set; }

    /// <summary>Gets or sets the memory that is freed when the client is evicted or ends, or null.</summary>
    public IReclaimable? Reclaimable { get; set; }

    /// <summary>Gets the client's memory reservation for the values that are being read or sent.</summary>
    public MemoryReservation Reservation => field ??= new MemoryReservation(this, budget.Pool);

    /// <summary>Gets the total size of the client's buffers in bytes, or 0 if the client was evicted or has ended.</summary>
    public long Usage => _isClosed ? 0 : Math.Max(0, Volatile.Read(ref _usage));

    /// <summary>True if the client was evicted to free memory. No further responses may be written to it.</summary>
    public bool IsEvicted => _isEvicted;

    public bool IsInDebt => _debt >= Slice;

    /// <summary>Changes the client's memory usage by a positive or negative number of bytes.</summary>
    /// <returns>False if the client was evicted or has ended, in which case it must not retain more memory.</returns>
    public bool Charge(long bytes)
    {
        if (bytes == 0)
            return !_isClosed;
        var usage = Interlocked.Add(ref _usage, bytes);
        if (usage / MemoryLimit.GranularityBytes != (usage - bytes) / MemoryLimit.GranularityBytes)
            budget.Memory.Update(this);
        return !_isClosed;
    }

    /// <summary>Stores the new size of a buffer, and charges the difference. Only one thread at a time may update it.</summary>
    /// <inheritdoc cref="Charge" path="/returns"/>
    public bool SetUsage(ref long trackedBytes, long currentBytes)
    {
        var change = currentBytes - trackedBytes;
        trackedBytes = currentBytes;
        return Charge(change);
    }

    /// <summary>
    /// Starts timing a unit of work (a step), which the caller must dispose. First waits in the fair work queue if the work is
    /// expensive or the client has used up its time slice.
    /// </summary>
    /// <param name="cost">The expected processor time of the step.</param>
    /// <param name="canRefuse">True if the wait may end after the timeout or <see cref="ReadsStopped"/>.</param>
    /// <exception cref="TimeoutException">The wait timed out or was stopped.</exception>
    /// <exception cref="OperationCanceledException">The client has ended.</exception>
    public PendingStep BeginStepAsync(StepCost cost = StepCost.Normal, bool canRefuse = false) =>
        cost == StepCost.Negligible
            ? default
            : new(this, cost == StepCost.High || _used > Slice ? TakeTurn(canRefuse) : null, canRefuse);

    /// <summary>Starts timing a unit of work without waiting. Any resulting throttling delays the client's later work.</summary>
    public WorkStep BeginStep(StepCost cost = StepCost.Normal) => new(cost == StepCost.Negligible ? null : this);

    /// <summary>
    /// Runs a computation and charges its estimated time in advance, because an HTTP request cannot be throttled afterward.
    /// </summary>
    /// <param name="cost">The approximate processor time. Cheap work runs immediately, and other work is queued.</param>
    /// <param name="run">A function that performs the computation before it first waits.</param>
    /// <exception cref="OperationCanceledException">The client has ended.</exception>
    public async Task RunStepAsync(TimeSpan cost, Func<Task> run)
    {
        if (cost <= MaxInlineEstimate)
            await run();
        else if (await budget.Work.TakeTurn(Flow, cost))
            await run().ConfigureAwait(ConfigureAwaitOptions.ForceYielding); // Frees the work queue's thread.
        else
            throw new OperationCanceledException();
    }

    /// <summary>
    /// Delays the client to compensate for the excess processor time that it has used. A disconnect ends the delay.
    /// </summary>
    public Task PayDebtAsync() => IsInDebt ? TakeEmptyTurnsAsync() : Task.CompletedTask;

    /// <summary>Charges the elapsed time of a completed unit of work to the client.</summary>
    /// <param name="startedAt">The <see cref="Stopwatch"/> timestamp of the start of the work.</param>
    /// <param name="outputBytes">The number of bytes written to the client. Each byte reduces the charge by 1 ns.</param>
    public void ChargeStep(long startedAt, long outputBytes = 0)
    {
        var elapsed = Stopwatch.GetElapsedTime(startedAt) - TimeSpan.FromTicks(outputBytes / TimeSpan.NanosecondsPerTick);
        AddOverhead(Math.Clamp(elapsed.Ticks, 0, MaxOverheadPerStep.Ticks) * TimeSpan.NanosecondsPerTick);
        var excess = elapsed - MaxOverheadPerStep;
        if (excess <= TimeSpan.Zero)
            return;
        _used += excess;
        if (!budget.Work.IsCurrentThread)
            _usedInline += excess;
    }

    /// <summary>Charges the overhead of reading and parsing input, and of flushing the output afterward.</summary>
    /// <param name="bytes">The size of the parsed input, in bytes.</param>
    public void ChargeRead(long bytes) => AddOverhead(NanosecondsPerRead + (bytes * NanosecondsPerReadByte));

    /// <summary>Charges the overhead of decrypting TLS records.</summary>
    /// <param name="records">The number of records.</param>
    /// <param name="keyUpdates">The number of those records that may have been key updates.</param>
    public void ChargeDecryption(long records, long keyUpdates) =>
        AddOverhead((records * NanosecondsPerTlsRecord) + (keyUpdates * NanosecondsPerKeyUpdate));

    /// <summary>Charges the overhead of parsing lines of HTTP, such as headers and the framing of chunks.</summary>
    public void ChargeLines(long lines) => AddOverhead(lines * NanosecondsPerHttpLine);

    /// <summary>Charges the overhead of one command regardless of its outcome, and waits until the command may start.</summary>
    public Task AdmitCommandAsync()
    {
        AddOverhead(NanosecondsPerCommand);
        return PayDebtAsync();
    }

    /// <summary>Charges the overhead of sending published messages to other members.</summary>
    /// <param name="bytes">The total size of all copies, in bytes.</param>
    public void ChargeForwarding(long bytes) => AddOverhead(bytes * NanosecondsPerReadByte);

    /// <summary>Refunds some processor time for an operation that is sent to the store, which does its own throttling.</summary>
    /// <param name="bytes">The size of the operation's key and value, in bytes.</param>
    public void CreditOperation(long bytes) =>
        _overheadNanoseconds = Math.Max(
            -MaxCreditNanoseconds,
            _overheadNanoseconds - CreditNanosecondsPerOperation - (bytes * CreditNanosecondsPerByte)
        );

    /// <summary>Charges a processor time penalty for input that was received and then rejected.</summary>
    /// <param name="bytes">The size of the input, in bytes.</param>
    public void ChargeRejectedInput(long bytes) =>
        _debt += TimeSpan.FromTicks(bytes * NanosecondsPerRejectedByte / TimeSpan.NanosecondsPerTick);

    /// <summary>
    /// Switches the account to another user. Outstanding throttling stays with the previous user, and the connection inherits
    /// outstanding throttling of the new user.
    /// </summary>
    /// <param name="user">The name of the user who has logged in, or null after a logout.</param>
    public void ChangeUser(string? user)
    {
        LeaveDebt();
        User = user;
        Flow = new Flow(user ?? _anonymousName) { Client = client, IsNoTouch = Flow.IsNoTouch };
        _debt = user is null ? TimeSpan.Zero : budget.TakeDebt(user);
    }

    /// <summary>Stops charging the client, and closes its connection. Any thread may call this method.</summary>
    public void Evict()
    {
        _isEvicted = true;
        _isClosed = true;
        Reclaimable?.Reclaim();
        ThreadPool.UnsafeQueueUserWorkItem(static account => account.OnEvicted?.Invoke(), this, preferLocal: false);
    }

    /// <summary>Releases a closed client's memory, and passes outstanding throttling to its user's next connections.</summary>
    public void Close()
    {
        _isClosed = true;
        OnEvicted = null; // A remaining reference to the account must not keep the connection alive.
        Reclaimable?.Reclaim();
        budget.Memory.Update(this);
        Reservation.Close();
        LeaveDebt();
    }

    private void LeaveDebt()
    {
        var inline = _usedInline + (_lastTurn.Turn is { IsCompleted: false } ? _lastTurn.Inline : TimeSpan.Zero);
        var overhead = TimeSpan.FromTicks(Math.Max(0, _overheadNanoseconds) / TimeSpan.NanosecondsPerTick);
        if (User is not null)
            budget.AddDebt(User, _debt + overhead + (inline < FairWorkQueue.MaxPause ? inline : FairWorkQueue.MaxPause));
        _used = TimeSpan.Zero;
        _usedInline = TimeSpan.Zero;
        _debt = TimeSpan.Zero;
        _lastTurn = default;
        _overheadNanoseconds = 0;
    }

    private async Task TakeEmptyTurnsAsync()
    {
        while (IsInDebt && await budget.Work.TakeTurn(Flow, Slice, spentElsewhere: Slice, followsSlice: true))
            _debt -= Slice;
        await Task.Yield(); // Frees the work queue's thread.
    }

    private FairWorkQueue.Turn TakeTurn(bool canRefuse)
    {
        var queuedAt = Stopwatch.GetTimestamp();
        var followsSlice = _usedInline >= Slice / 2;
        var turn = budget.Work.TakeTurn(Flow, _used + Slice, _usedInline, canRefuse ? IsObsolete : null, followsSlice);
        _lastTurn = (turn, _usedInline);
        _used = TimeSpan.Zero;
        _usedInline = TimeSpan.Zero;
        return turn;

        bool IsObsolete() => ReadsStopped.IsCancellationRequested || Stopwatch.GetElapsedTime(queuedAt) > budget.Timeout;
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
