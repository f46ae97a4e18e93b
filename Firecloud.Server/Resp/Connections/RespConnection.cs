// The connection reads the available input, runs the parsed commands as one batch, writes the responses in order, flushes, and
// then reads again. Nothing is read while a batch runs, so TCP flow control slows down a client that sends too fast.
//
// Per client, memory is limited to max-pipeline in-flight operations, max-query-buffer bytes of unparsed input, and
// max-output bytes of responses. Exceeding a size limit closes the connection. ClientInput limits unauthenticated clients
// further, and RespMemory limits all clients together. Large buffers are reserved before they are filled (ClientReservations),
// and expensive steps wait for their turn (CpuMeter).
using System.Buffers;
using System.Diagnostics;
using System.IO.Pipelines;
using System.Runtime.CompilerServices;
using Firecloud.Actors.Settings;
using Firecloud.Server.Resp.Commands;
using Firecloud.Server.Resp.Push;
using Firecloud.Server.Resp.Wire;
using Firecloud.Server.Shared;
using Firecloud.Transport.Dispatching;
using Firecloud.Transport.Timing;
using Microsoft.AspNetCore.Connections;
using Microsoft.AspNetCore.Connections.Features;

namespace Firecloud.Server.Resp.Connections;

/// <summary>Serves one Redis protocol client connection.</summary>
internal sealed class RespConnection
{
    // The end of the input does not show whether the client has gone or still reads, so long reads continue for this time.
    private static readonly TimeSpan ReadGracePeriod = TimeSpan.FromSeconds(1);

    private readonly ConnectionContext _context;
    private readonly ConnectionSlot _slot;
    private readonly ClientInput _input;
    private readonly ClientOutput _output;
    private readonly RespParser _parser;
    private readonly RespWriter _writer;
    private readonly List<(byte[][] Arguments, string? Rejection)> _commands = [];
    private readonly CancellationTokenSource _eviction = new();
    private readonly CancellationTokenSource _termination = new();
    private readonly CancellationTokenSource _readsStopped = new();
    private (byte[] Name, CommandSpec? Spec) _lastLookup = ([], null);
    private bool _closing;

    // The client's memory usage in bytes, by category: unprocessed input, commands queued for EXEC, and data held for a pending
    // response.
    private long _inputBytes;
    private long _queuedBytes;
    private long _retainedBytes;

    public RespConnection(RespServer server, ConnectionContext context, ConnectionSlot slot, RespSession session)
    {
        (Server, _context, _slot, Session) = (server, context, slot, session);
        _input = new ClientInput(context.Transport.Input);
        _parser = new RespParser(server.Settings.MaxQueryBytes, CommandRules.SizeRule);
        _writer = new RespWriter(context.Transport.Output);
        _output = new ClientOutput(this, context, _input, _writer, _eviction.Token);
        MemoryAccount = new ClientMemoryAccount(server.Memory, slot.Address, () => session.User?.Name ?? "", OnEvicted);
        Batch = new RespBatch(this, context.Features.Get<PipeScheduler>() ?? PipeScheduler.ThreadPool);
        PendingResponses = new ResponseQueue(this, _writer, _output);
        Notifications = new ClientNotifications(this, _input.Wake);
        var timeout = TimeSpan.FromMilliseconds(server.Node.Settings.RequestTimeoutMs);
        Cpu = new CpuMeter(server.Work, server.CpuDebts, session, timeout, ReadsStopped);
        Reservations = new ClientReservations(server, session, Terminated);
    }

    public RespServer Server { get; }

    public RespSession Session { get; }

    public RespBatch Batch { get; }

    public ResponseQueue PendingResponses { get; }

    public CpuMeter Cpu { get; }

    public ClientReservations Reservations { get; }

    /// <summary>Gets the client's subscriptions and queued push messages.</summary>
    public ClientNotifications Notifications { get; }

    /// <summary>Gets the account that tracks this client's share of the memory limit for all clients.</summary>
    public ClientMemoryAccount MemoryAccount { get; }

    /// <summary>True if the connection has been aborted and is closing.</summary>
    public bool IsAborted { get; private set; }

    /// <summary>
    /// Gets a token that is canceled when the server aborts or evicts the connection. The end of the client's input does not
    /// cancel the token, because a client may close its sending side and still read responses.
    /// </summary>
    public CancellationToken Terminated => _termination.Token;

    /// <summary>Gets a token that is canceled shortly after the client's input has ended. It stops long reads.</summary>
    public CancellationToken ReadsStopped => _readsStopped.Token;

    /// <summary>True if the connection is waiting for input and has no command in flight.</summary>
    public bool IsWaiting { get; private set; }

    /// <summary>Closes the connection after the current response has been written.</summary>
    public void Close() => _closing = true;

    /// <summary>Aborts the connection immediately. This method is thread-safe.</summary>
    /// <param name="reason">The reason for the abort, which is logged.</param>
    public void Abort(string reason)
    {
        IsAborted = true;
        // Cancels any pending read from or write to the client.
        _context.Abort(new ConnectionAbortedException(reason));
        StopWork();
    }

    /// <summary>Charges the client for the memory that a non-pipelined command holds until its response is written.</summary>
    /// <param name="bytes">The total number of bytes that the command retains.</param>
    /// <returns>False if the client has been evicted, in which case the command must stop.</returns>
    public bool ChargeRetainedBytes(long bytes) => MemoryAccount.SetUsage(ref _retainedBytes, bytes);

    /// <summary>Charges the client for the memory of the commands that are queued for EXEC.</summary>
    /// <param name="bytes">The total size of the queued commands, in bytes.</param>
    public void ChargeQueuedBytes(long bytes) => MemoryAccount.SetUsage(ref _queuedBytes, bytes);

    /// <summary>Charges the client for its input, and returns false if the client has been evicted.</summary>
    /// <param name="unparsedBytes">The size of the buffered input that the parser has not consumed, in bytes.</param>
    public bool ChargeInput(long unparsedBytes) => MemoryAccount.SetUsage(ref _inputBytes, unparsedBytes + _parser.RetainedBytes);

    /// <summary>Marks the connection as authenticated as the given user.</summary>
    /// <returns>Null on success. If the client limit has been reached, returns an error and closes the connection.</returns>
    public string? LogIn(Principal user)
    {
        if (!Server.TryLogIn(_slot, user))
        {
            Close();
            return RespErrors.TooManyClients;
        }
        _input.ResetUnauthenticatedBytes();
        if (Session.User is { } previous && (previous.Name, previous.IsAnonymous) != (user.Name, user.IsAnonymous))
            Notifications.OnUserChanged();
        Session.User = user;
        Cpu.ChangeUser(user.Name);
        Session.AbortOnRevocation(Abort);
        return null;
    }

    /// <summary>Ends all of the client's subscriptions, tracking and watches.</summary>
    public Task StopNotificationsAsync()
    {
        Notifications.Reset();
        Server.Watches.UnsubscribeAll(Notifications);
        return Task.CompletedTask;
    }

    /// <summary>Returns the connection to the unauthenticated state.</summary>
    public void LogOut()
    {
        Session.User = null;
        _input.ResetUnauthenticatedBytes();
        Server.LogOut(_slot);
    }

    /// <summary>Awaits an operation, such as a password check, that may run before the client has authenticated.</summary>
    /// <param name="operation">
    /// The operation to await. Its token is canceled if the client disconnects or exceeds the input limit for unauthenticated
    /// clients.
    /// </param>
    public Task<T> RunWhileReadingAsync<T>(Func<CancellationToken, Task<T>> operation) =>
        Session.User is null ? _input.RunWhileReadingAsync(operation) : operation(_context.ConnectionClosed);

    /// <summary>Serves the client until the connection closes.</summary>
    public async Task RunAsync()
    {
        try
        {
            await using var registration = _context.ConnectionClosed.Register(OnInputEnded);
            await ServeAsync();
        }
        finally
        {
            // A script that ends from now on commits nothing, so the audit log cannot miss its keys.
            Session.Flow.Close();
            Interlocked.MemoryBarrier();
            await LeaveEventLoop(); // Removing many subscriptions takes milliseconds.
            PendingResponses.AuditAsUnknown();
            // Release the client's memory and subscriptions explicitly. Garbage collection is not enough, because the node still
            // references the batch while any of its operations is in flight.
            Notifications.MarkDisconnected();
            Server.Watches.UnsubscribeAll(Notifications);
            MemoryAccount.Release();
            Reservations.Close();
            Cpu.ChangeUser(null);
            Batch.Clear();
            if (MemoryAccount.IsEvicted)
                Server.RecordEviction(Session);
        }
    }

    // Called on a thread pool thread when the client is evicted to free memory. Cancels all pending waits, so that the connection
    // can close.
    private void OnEvicted()
    {
        _eviction.Cancel();
        StopWork();
        _input.Wake();
    }

    // A socket remains connected after the client has closed only its sending side, but not after a reset.
    private void OnInputEnded()
    {
        if (_context.Features.Get<IConnectionSocketFeature>()?.Socket is { Connected: false })
            StopWork();
        else
            _readsStopped.CancelAfter(ReadGracePeriod);
    }

    private void StopWork()
    {
        Session.Flow.Close();
        Batch.Abandon(); // Cancels the wait for operations that the node is still running.
        _ = _termination.CancelAsync(); // The callbacks must not run on this thread, which may hold a lock.
    }

    private async Task ServeAsync()
    {
        while (!_closing)
        {
            Cpu.ChargeRejectedInput(_parser.TakeDiscardedBytes());
            if (Cpu.IsInDebt)
                await Cpu.PayDebtAsync();
            if (Reservations.MustReserveInput(_parser))
                await ReserveInputAsync();
            IsWaiting = true;
            var read = await _input.ReadAsync();
            IsWaiting = false;
            Session.LastActivityMs = Server.Time.MonotonicMs();
            var buffer = read.Buffer;
            var isUnauthenticated = Session.User is null;
            // Parse one command at a time before authentication, because a login changes the limits for the commands that follow.
            _parser.IsUnauthenticated = isUnauthenticated;
            var hasMore = Parse(ref buffer, isUnauthenticated ? 1 : Reservations.MaxUnreservedCommands);
            if (hasMore && !isUnauthenticated && !buffer.IsEmpty)
                hasMore = Parse(ref buffer, await Reservations.ReserveCommandsAsync(_commands.Count, read.Buffer, buffer));
            var hasCommands = _commands.Count > 0;
            if (hasCommands)
                Reservations.Input?.EndWaitForClient();
            var exceedsInputLimit = isUnauthenticated && _input.ExceedsUnauthenticatedLimit(read.Buffer.Length);
            var unparsedBytes = buffer.Length;
            if (Reservations.Input is null)
                Cpu.ChargeRead(read.Buffer.Length - unparsedBytes);
            _input.Advance(read.Buffer, buffer, hasMore, isUnauthenticated);
            ChargeInput(unparsedBytes);
            var evictionError = MemoryAccount.IsEvicted ? RespErrors.Evicted : null;
            try
            {
                if (evictionError is null)
                {
                    // Do not move these three calls into an async helper method. Batch.RunAsync usually completes asynchronously,
                    // so the helper would allocate a state machine for every batch.
                    await ExecuteAsync();
                    await Batch.RunAsync();
                    await WriteResponsesAsync();
                }
            }
            catch (OperationCanceledException e) when (MemoryAccount.IsEvicted && e is not ConnectionAbortedException)
            {
                evictionError = RespErrors.EvictedWithCommandsInFlight;
            }
            _parser.Release();
            ClientOverhead.Trim(this, _commands);
            if (hasCommands)
                Reservations.ReleaseInput();
            ChargeInput(Math.Max(unparsedBytes, _input.ReadAheadBytes));
            var error = evictionError
                ?? _parser.Error
                ?? (exceedsInputLimit && Session.User is null ? RespErrors.UnauthenticatedInputTooLarge : null);
            if (error is not null && !_closing)
            {
                if (evictionError is null)
                    Server.Counters.CountProtocolError();
                _writer.Error(error);
                _closing = true;
            }
            await Notifications.WriteAsync(_writer, _output);
            // Give up the thread after a full pipeline, and do not use the work queue's thread for network I/O.
            if ((hasMore && !isUnauthenticated) || Server.Work.IsCurrentThread)
                await Task.Yield();
            if (!await _output.FlushAsync() || (read.IsCompleted && !hasMore))
                break;
            Reservations.ReleaseOutput();
            Session.LastActivityMs = Server.Time.MonotonicMs();
        }
    }

    private async Task ReserveInputAsync()
    {
        try
        {
            await Reservations.ReserveInputAsync(_parser);
        }
        catch (OperationCanceledException) when (MemoryAccount.IsEvicted)
        {
            // The next read returns immediately, and the client is then told about the eviction.
        }
    }

    /// <returns>True if parsing stopped at the command limit, so that the buffer may contain more commands.</returns>
    private bool Parse(ref ReadOnlySequence<byte> buffer, int maxCommands)
    {
        while (_commands.Count < maxCommands)
        {
            if (_parser.TryRead(ref buffer, out var command) != ParseStatus.Command)
                return false;
            _commands.Add((command, _parser.Rejection));
            if (!HttpGuard.IsHttp(command))
                continue;
            // Discard the HTTP request and every command that arrived with it.
            _commands.Clear();
            _closing = true;
            Server.LogHttpRequestWarning(Session);
            return false;
        }
        return true;
    }

    private async Task ExecuteAsync()
    {
        foreach (var (arguments, rejection) in _commands)
        {
            if (_closing)
                break;
            if (Cpu.IsInDebt)
                await Cpu.PayDebtAsync();
            Cpu.ChargeCommand();
            var spec = FindCommand(arguments[0]);
            var call = new CommandCall(this, spec ?? CommandTable.Unknown, arguments);
            await CommandAudit.WaitForLogAsync(call, Terminated);
            if (spec is not null)
                Session.LastCommand = spec.LowerName;
            var isMeasured = CpuMeter.MustMeasure(call, 0);
            if (isMeasured)
                await LeaveEventLoop();
            if (isMeasured && Cpu.MustWait(call) && !await Cpu.TakeTurn(canRefuse: false))
                throw new OperationCanceledException();
            var startedAt = isMeasured ? Stopwatch.GetTimestamp() : 0;
            var error = rejection
                ?? (spec is null ? RespErrors.UnknownCommand(arguments) : CommandRules.GetRejectionReason(call));
            call.Rejection = error;
            Notifications.Tracking?.OnCommand(call);
            if (isMeasured)
                Cpu.Charge(startedAt);
            if (Session.Transaction is { } transaction && !TransactionCommands.BypassesQueue(call.Spec))
            {
                PendingResponses.Add(transaction.Add(call, error));
            }
            else if (error is not null)
            {
                call.Response = TransactionCommands.Reject(call, error);
                PendingResponses.Add(call);
            }
            else if (spec!.PlanInSteps is not null || spec.GetPlan(call) is not null)
            {
                if (spec.UsesVersions)
                    await CompleteBatchAsync();
                PendingResponses.Add(call);
                if (spec.PlanInSteps is not null)
                    await spec.PlanInSteps(call);
                AddToBatch(call, isMeasured);
                if (spec.UsesVersions || Batch.IsFull)
                    await CompleteBatchAsync();
            }
            else
            {
                await RunAloneAsync(call, isMeasured);
            }
        }
        Server.Counters.CountCommands(_commands.Count);
        _commands.Clear();
    }

    /// <summary>Continues on the thread pool if this thread serves other clients, which would wait for a long step.</summary>
    public static ConfiguredTaskAwaitable LeaveEventLoop() =>
        Task.CompletedTask.ConfigureAwait(
            InlineWorkQueue.IsInlineThread ? ConfigureAwaitOptions.ForceYielding : ConfigureAwaitOptions.None
        );

    private void AddToBatch(CommandCall call, bool isMeasured)
    {
        var startedAt = isMeasured ? Stopwatch.GetTimestamp() : 0;
        if (call.Spec.Plan is not null)
            call.Plan();
        Batch.Add(call);
        if (isMeasured)
            Cpu.Charge(startedAt);
    }

    private async Task RunAloneAsync(CommandCall call, bool isMeasured)
    {
        await CompleteBatchAsync();
        if (isMeasured)
            await LeaveEventLoop(); // A small batch completes on the loop.
        PendingResponses.Add(call);
        if (call.Spec.AccessesKeys && await Batch.FenceAsync() is { } refusal)
        {
            call.Fail(refusal);
        }
        else
        {
            var startedAt = Stopwatch.GetTimestamp();
            var running = call.Spec.Run!(call);
            Cpu.Charge(startedAt);
            call.Response = await running.WaitAsync(_eviction.Token);
        }
        if (Notifications.MustPrecedeResponse)
            await Notifications.WriteAsync(_writer, _output);
        ThrowIfEvicted();
        await PendingResponses.WriteNextAsync(isMeasured);
        ChargeRetainedBytes(0);
        Reservations.ReleaseOutput();
    }

    // The parser reuses one name array for consecutive commands with the same name, so a reference comparison can skip the
    // lookup. An unknown name is not kept, because it can have any length.
    private CommandSpec? FindCommand(byte[] name)
    {
        if (!ReferenceEquals(name, _lastLookup.Name))
            _lastLookup = CommandTable.Find(name) is { } spec ? (name, spec) : ([], null);
        return _lastLookup.Spec;
    }

    private async Task CompleteBatchAsync()
    {
        await Batch.RunAsync();
        await WriteResponsesAsync();
        Reservations.ReleaseOutput();
    }

    private Task WriteResponsesAsync()
    {
        ThrowIfEvicted();
        if (Batch.Bytes > Server.Settings.MaxOutputBytes)
        {
            _closing = true;
            throw new ConnectionAbortedException(
                $"The responses contain {Batch.Bytes} bytes of values, but the limit per client is {Server.Settings.MaxOutputBytes} "
                    + "(firecloud.advanced.resp.max-output). Request fewer keys at a time."
            );
        }
        return PendingResponses.WriteAllAsync(Batch.Bytes + _retainedBytes);
    }

    // Throws if the client was evicted to free memory. No further responses may be written, because eviction can discard the
    // values that those responses would contain.
    private void ThrowIfEvicted()
    {
        if (MemoryAccount.IsEvicted)
            throw new OperationCanceledException(RespErrors.EvictedWithCommandsInFlight);
    }
}
