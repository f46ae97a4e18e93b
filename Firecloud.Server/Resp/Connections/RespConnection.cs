// The connection reads the available input, runs the parsed commands as one batch, writes the responses in order, flushes, and
// then reads again. Nothing is read while a batch runs, so TCP flow control slows down a client that sends too fast.
//
// Per client, memory is limited to max-pipeline in-flight operations, max-query-buffer bytes of unparsed input, and
// max-output bytes of responses. Exceeding a size limit closes the connection. ClientInput limits unauthenticated clients
// further, and ClientAccount limits all clients together.
using System.IO.Pipelines;
using System.Net;
using System.Net.Sockets;
using System.Runtime.CompilerServices;
using Firecloud.Actors.Settings;
using Firecloud.Common.Dispatching;
using Firecloud.Common.Timing;
using Firecloud.Server.Limits;
using Firecloud.Server.Listeners;
using Firecloud.Server.Resp.Commands;
using Firecloud.Server.Resp.Commands.Clients;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Push;
using Firecloud.Server.Resp.Wire;
using Microsoft.AspNetCore.Connections;
using Microsoft.AspNetCore.Connections.Features;

namespace Firecloud.Server.Resp.Connections;

/// <summary>Serves one Redis protocol client connection.</summary>
internal sealed class RespConnection : IClientContext
{
    // How long commands continue to run after the client has closed the connection. The client may have closed only its sending
    // side and still expect responses. It may also have sent writes and closed without reading, which causes a TCP reset.
    private static readonly TimeSpan GracePeriod = TimeSpan.FromSeconds(1);

    private readonly RespServer _server;
    private readonly ConnectionContext _context;
    private readonly ConnectionSlot _slot;
    private readonly ClientPause? _pauseAtConnect;
    private readonly ClientInput _input;
    private readonly CommandReader _reader;
    private readonly ClientOutput _output;
    private readonly RespWriter _writer;
    private readonly ResponseQueue _responses;
    private readonly CancellationTokenSource _eviction = new();
    private readonly CancellationTokenSource _termination = new();
    private readonly CancellationTokenSource _readsStopped;
    private (byte[] Name, CommandSpec? Spec) _lastLookup = ([], null);
    private bool _closing;
    private bool _hasGracePeriodStarted;
    private volatile bool _isDraining;
    private volatile bool _drainsAfterResponse;
    private volatile bool _isBusy;
    private long _heldUntilMs; // The end of the last switchover pause for which the connection has waited.
    private long _retainedBytes; // The data that a non-pipelined command holds for its response.

    public RespConnection(RespServer server, ConnectionContext context, ConnectionSlot slot, RespSession session)
    {
        _server = server;
        _context = context;
        _slot = slot;
        _pauseAtConnect = server.Switchover.Pause;
        _readsStopped = new CancellationTokenSource(Timeout.InfiniteTimeSpan, server.Context.Time);
        Session = session;
        Presence = new ClientPresence(context, server.Context.Node);
        Account = new ClientAccount(
            server.Context.Budget,
            slot.Address,
            $"{(session.RemoteEndPoint as IPEndPoint)?.Address}",
            Presence
        )
        {
            Terminated = _termination.Token,
            ReadsStopped = _readsStopped.Token,
            OnEvicted = OnEvicted,
        };
        context.Features.Set(Account);
        _input = new ClientInput(context.Transport.Input);
        _reader = new CommandReader(_input, server.Context, Account);
        _writer = new RespWriter(context.Transport.Output);
        _output = new ClientOutput(this, context, _input, _reader, _writer, _eviction.Token);
        Meter = new CommandMeter(server.Context.Node.Load);
        _responses = new ResponseQueue(this, _writer, _output);
        Batch = new RespBatch(this, context.Features.Get<PipeScheduler>() ?? PipeScheduler.ThreadPool);
        Notifications = new ClientNotifications(
            this,
            server.GetChannels(session),
            server.Context.Watches,
            _input.Wake,
            _output.FlushIfFullAsync
        );
    }

    public ServerContext Server => _server.Context;

    public RespSession Session { get; }

    public RespBatch Batch { get; }

    public CommandMeter Meter { get; }

    /// <summary>Gets the client's subscriptions and queued push messages.</summary>
    public ClientNotifications Notifications { get; }

    public ClientAccount Account { get; }

    public ClientPresence Presence { get; }

    public Principal? User => Session.User;

    public bool IsAborted { get; private set; }

    /// <summary>True if the connection is waiting for input and has no command in flight.</summary>
    public bool IsWaiting { get; private set; }

    /// <summary>True if a command may take effect or may have an unsent response, or if a pipeline is incomplete.</summary>
    public bool IsBusy => _isBusy;

    /// <summary>True if the connection is waiting for its client to send or to read.</summary>
    public bool IsDelayedByClient => IsWaiting || _output.IsStalled;

    public bool HasInputEnded => _input.HasEnded || _context.ConnectionClosed.IsCancellationRequested;

    public bool IsDraining => _isDraining;

    private Socket? Socket => _context.Features.Get<IConnectionSocketFeature>()?.Socket;

    public bool HasLeft()
    {
        if (!_hasGracePeriodStarted && TcpProgress.HasPeerClosed(Socket))
            StartGracePeriod();
        return _readsStopped.IsCancellationRequested;
    }

    /// <summary>Closes the connection as soon as it has completed the commands in progress. This method is thread-safe.</summary>
    public void Drain()
    {
        if (_isDraining)
            return;
        _isDraining = true;
        Wake();
    }

    /// <summary>
    /// Closes the connection with the next response that completes a pipeline or a transaction. This method is thread-safe.
    /// </summary>
    public void DrainAfterNextResponse() => _drainsAfterResponse = true;

    public void Wake() => ThreadPool.UnsafeQueueUserWorkItem(static input => input.Wake(), _input, preferLocal: false);

    public async Task BlockAsync(Func<bool> isReady)
    {
        _reader.OnBlocked();
        Session.IsBlocked = true;
        Server.Counters.AddBlockedClients(1);
        try
        {
            while (!isReady() && !HasInputEnded && !IsDraining)
            {
                ThrowIfEvicted();
                await Notifications.WriteAsync(_writer, Session.Protocol);
                if (Server.Work.IsCurrentThread)
                    await Task.Yield();
                if (!await _output.FlushAsync())
                    throw new OperationCanceledException();
                _isBusy = false;
                await _reader.ReadAheadAsync(); // A disconnect can be detected only by reading all input before it.
                _isBusy = true;
                if (_server.Switchover.Pause is { } pause)
                    await WaitForEndOfPauseAsync(pause);
            }
        }
        finally
        {
            Session.IsBlocked = false;
            Server.Counters.AddBlockedClients(-1);
            Meter.Restart();
            Presence.OnWoken();
            _input.Wake();
        }
        await _reader.ReserveKeysAsync();
        await LeaveEventLoop();
    }

    public void Close() => _closing = true;

    public void Abort(string reason)
    {
        IsAborted = true;
        // Cancels any pending read from or write to the client.
        _context.Abort(new ConnectionAbortedException(reason));
        StopWork();
    }

    public bool ChargeRetainedBytes(long bytes) => Account.SetUsage(ref _retainedBytes, bytes);

    public void AddResponseElement(CommandCall element) => _responses.AddElement(element);

    public string? LogIn(Principal user)
    {
        if (!_server.Admission.TryLogIn(_slot, user))
        {
            Close();
            return RespErrors.TooManyClients;
        }
        _input.ResetUnauthenticatedBytes();
        if (Session.User is { } previous && (previous.Name, previous.IsAnonymous) != (user.Name, user.IsAnonymous))
            Notifications.OnUserChanged();
        Session.User = user;
        Account.ChangeUser(user.Name);
        Session.AbortOnRevocation(Abort);
        return null;
    }

    public void LogOut()
    {
        Session.User = null;
        Account.ChangeUser(null);
        _input.ResetUnauthenticatedBytes();
        _server.Admission.LogOut(_slot);
    }

    public Task<T> RunWhileReadingAsync<T>(Func<CancellationToken, Task<T>> operation) =>
        Session.User is null
            ? _slot.SuspendLoginTimeoutAsync(() => _input.RunWhileReadingAsync(operation))
            : operation(_context.ConnectionClosed);

    /// <summary>Serves the client until the connection closes.</summary>
    public async Task RunAsync()
    {
        try
        {
            await using var registration = _context.ConnectionClosed.Register(StartGracePeriod);
            using var abandoned = new CancellationTokenSource(Timeout.InfiniteTimeSpan, Server.Time);
            await using var stopRegistration = abandoned.Token.Register(StopWork);
            await using var graceRegistration = _readsStopped.Token.Register(() => OnGracePeriodEnded(abandoned));
            await ServeAsync();
        }
        finally
        {
            // Close the flow before auditing, so that a running script cannot commit writes that the audit log would miss.
            Account.Flow.Close();
            Interlocked.MemoryBarrier();
            await LeaveEventLoop(); // Removing many subscriptions takes milliseconds.
            _responses.AuditAsUnknown();
            // Release the client's memory and subscriptions explicitly. Garbage collection is not enough, because the node still
            // references the batch while any of its operations is in flight.
            Notifications.MarkDisconnected();
            _reader.ReleaseReservations();
            Account.Close();
            Batch.Clear();
            if (Account.IsEvicted)
                _server.RecordEviction(Session);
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

    // The writes of a reset connection get one more request timeout, because a pause or a takeover may have delayed them.
    // A half-closed socket still counts as connected, so its commands continue.
    private void OnGracePeriodEnded(CancellationTokenSource abandoned)
    {
        if (Socket is { Connected: false })
            abandoned.CancelAfter(Server.Node.Settings.RequestTimeoutMs);
    }

    private void StartGracePeriod()
    {
        if (!Interlocked.Exchange(ref _hasGracePeriodStarted, true))
            _readsStopped.CancelAfter(GracePeriod);
    }

    private void StopWork()
    {
        Account.Flow.Close();
        Batch.Abandon(); // Cancels the wait for operations that the node is still running.
        _ = _termination.CancelAsync(); // The callbacks must not run on this thread, which may hold a lock.
    }

    private async Task ServeAsync()
    {
        while (!_closing)
        {
            await _reader.AdmitAsync();
            IsWaiting = true;
            var reading = _input.ReadAsync();
            var hasWaited = reading.IsCompleted;
            var read = await reading;
            IsWaiting = false;
            _isBusy = true;
            if (GetPause() is { } pause && !read.Buffer.IsEmpty)
            {
                _input.Advance(read.Buffer, read.Buffer, hasMore: true, isUnauthenticated: false);
                var wasInUse = pause != _pauseAtConnect && Presence.ArrivedUs > 0;
                await WaitForEndOfPauseAsync(pause);
                // A library that closes its connection at the announcement sends these commands again to the new primary.
                if (wasInUse && Presence.CheckClosed())
                    break;
                continue;
            }
            var turn = OnInputRead(hasData: !read.Buffer.IsEmpty, hasWaited);
            var isUnauthenticated = Session.User is null;
            var exceedsInputLimit = isUnauthenticated && _input.ExceedsUnauthenticatedLimit(read.Buffer.Length);
            var hasMore = await _reader.ParseAsync(read.Buffer, isUnauthenticated);
            if (_reader.IsHttp)
                RejectHttpRequest();
            var evictionError = Account.IsEvicted ? RespErrors.Evicted : null;
            try
            {
                if (evictionError is null)
                {
                    // Do not move these calls into an async helper method. Batch.RunAsync usually completes asynchronously,
                    // so the helper would allocate a state machine for every batch.
                    if (turn is not null)
                        await turn.Start.Task;
                    await ExecuteAsync();
                    var running = Batch.RunAsync();
                    turn?.Submitted.SetResult();
                    await running;
                    turn?.Completed.SetResult();
                    await WriteResponsesAsync();
                }
            }
            catch (OperationCanceledException e) when (Account.IsEvicted && e is not ConnectionAbortedException)
            {
                evictionError = RespErrors.EvictedWithCommandsInFlight;
            }
            if (_drainsAfterResponse && HasCompletedExchange())
                _isDraining = true;
            EndBatch();
            CloseOnError(evictionError, exceedsInputLimit);
            try
            {
                await Notifications.WriteAsync(_writer, Session.Protocol);
            }
            catch (OperationCanceledException e) when (Account.IsEvicted && e is not ConnectionAbortedException)
            {
                // Ignore the cancellation. This loop iteration or the next one sends the eviction error to the client.
            }
            // Yield after a maximum-size batch so that other clients can run. Also leave the work queue's thread before network
            // I/O.
            if ((hasMore && !isUnauthenticated) || Server.Work.IsCurrentThread)
                await Task.Yield();
            if (IsDraining)
            {
                await LingeringClose.RunAsync(_context, _output);
                break;
            }
            if (!await _output.FlushAsync())
                OnFlushFailed();
            if (read.IsCompleted && !hasMore)
                break;
            OnResponsesSent();
        }
    }

    // Returns the turn for which the commands must wait after a pause, or null.
    private ResumeOrder.Turn? OnInputRead(bool hasData, bool hasWaited)
    {
        Session.LastActivityMs = Server.Time.MonotonicMs();
        if (!hasData)
            return null;
        Presence.OnReceived(hasWaited);
        var nowMs = Server.Node.Time.MonotonicMs();
        var resumedMs = Math.Max(Server.Node.Interruptions.GetPause(nowMs)?.EndMs ?? 0, _heldUntilMs);
        return _server.ResumeOrder.Join(Presence, Session.Id, resumedMs, nowMs);
    }

    private void RejectHttpRequest()
    {
        _closing = true;
        _server.LogHttpRequestWarning(Session);
    }

    // Writes the error that ends the connection, if there is one. The input limit no longer applies if the batch has logged in.
    private void CloseOnError(string? evictionError, bool exceedsInputLimit)
    {
        var error = evictionError ?? _reader.Error;
        if (exceedsInputLimit && Session.User is null)
            error ??= RespErrors.UnauthenticatedInputTooLarge;
        if (error is null || _closing)
            return;
        if (evictionError is null)
            Server.Counters.CountProtocolError();
        _writer.Error(error);
        _closing = true;
    }

    // The commands that the client has already sent continue to run until the grace period ends.
    private void OnFlushFailed()
    {
        StartGracePeriod();
        if (_readsStopped.IsCancellationRequested || _termination.IsCancellationRequested)
            _closing = true;
    }

    private void OnResponsesSent()
    {
        _isBusy = _reader.IsInPipeline;
        Account.Reservation.Release();
        Session.LastActivityMs = Server.Time.MonotonicMs();
    }

    // Returns the pause for which the next batch must wait, or null.
    private ClientPause? GetPause()
    {
        if (_server.Switchover.Pause is not { } pause || Session.IsSentinel || Session.User is null)
            return null;
        return _reader.IsInPipeline && !pause.SplitsPipelines ? null : pause;
    }

    private async Task WaitForEndOfPauseAsync(ClientPause pause)
    {
        _isBusy = false;
        await _reader.ReadAheadDuringAsync(pause.Ended);
        _heldUntilMs = Server.Node.Time.MonotonicMs();
        _isBusy = true;
    }

    private bool HasCompletedExchange() =>
        _reader.Commands.Count > 0 && !_reader.IsInPipeline && Session is { Transaction: null, Watched: null };

    // Frees the parsed input. If the server has many clients, also shrinks the collections that grew during a long pipeline.
    private void EndBatch()
    {
        _reader.Release();
        if (_server.Admission.Limiter.ClientCount <= ClientOverhead.MaxClientsWithSpareCapacity)
            return;
        ClientOverhead.Trim(_reader.Commands);
        _responses.Trim();
        Batch.Trim();
    }

    private async Task ExecuteAsync()
    {
        Meter.Restart();
        var redirects = Session.Redirects;
        redirects?.BeginBatch(Server.Topology!, Session.LastActivityMs);
        if (Session.User is not null)
            Server.Work.OnRequest(Account.Flow);
        foreach (var (arguments, rejection) in _reader.Commands)
        {
            if (_closing)
                break;
            await Account.AdmitCommandAsync();
            var spec = FindCommand(arguments[0]);
            var call = new CommandCall(this, spec ?? CommandSpec.Unknown, arguments);
            await CommandAudit.WaitForLogAsync(call);
            if (spec is not null)
                Session.LastCommand = spec.LowerName;
            Session.StackExchange.OnCommand(call);
            var cost = call.GetStepCost();
            await LeaveEventLoop(cost);
            string? redirect = null;
            using (await Account.BeginStepAsync(cost))
            {
                call.Rejection = rejection
                    ?? (spec is null ? null : CommandRules.GetRejectionReason(call))
                    ?? CommandRefusal.FindUnsupported(call)?.Report(call)
                    ?? RejectInOutage(call.Spec);
                if (call.Rejection is null)
                    redirect = redirects?.GetError(call.Spec, arguments, Session.Watched is not null);
                call.Rejection ??= redirect;
                CommandTracking.RecordReads(call);
            }
            // An earlier write with an unknown outcome must not take effect after the client has continued at another node.
            if (redirect is not null && await Batch.FenceAsync() is { } refusal)
                call.Rejection = RespErrors.FromResult(call.Spec.Name, refusal, Server.IsInOutage);
            if (Session.Transaction is { } transaction && !TransactionCommands.BypassesQueue(call.Spec))
            {
                _responses.Add(transaction.Add(call, call.Rejection));
            }
            else if (call.Rejection is { } error)
            {
                call.Response = TransactionCommands.Reject(call, error);
                _responses.Add(call);
            }
            else if (spec!.PlanInSteps is not null || spec.GetPlan(call) is not null)
            {
                if (spec.UsesVersions)
                    await CompleteBatchAsync();
                _responses.Add(call);
                if (spec.PlanInSteps is not null)
                    await spec.PlanInSteps(call);
                using (Account.BeginStep(cost))
                {
                    if (spec.Plan is not null)
                        call.Plan();
                    Batch.Add(call);
                }
                if (spec.UsesVersions || Batch.IsFull || call.Command is ExecCommand { ChangesDatabase: true })
                    await CompleteBatchAsync();
            }
            else
            {
                await RunAloneAsync(call, cost);
            }
        }
        Server.Counters.CountCommands(_reader.Commands.Count);
    }

    /// <summary>
    /// Moves from a shared event loop thread to the thread pool, so that slow work does not block other clients.
    /// </summary>
    public static ConfiguredTaskAwaitable LeaveEventLoop(StepCost cost = StepCost.Normal) =>
        Task.CompletedTask.ConfigureAwait(
            cost != StepCost.Negligible && InlineWorkQueue.IsInlineThread
                ? ConfigureAwaitOptions.ForceYielding
                : ConfigureAwaitOptions.None
        );

    private async Task RunAloneAsync(CommandCall call, StepCost cost)
    {
        await CompleteBatchAsync();
        await LeaveEventLoop(cost); // After a small batch, this code may be running on the socket event loop.
        _responses.Add(call);
        if (call.Spec.AccessesKeys && await Batch.FenceAsync() is { } refusal)
        {
            call.Fail(refusal);
        }
        else
        {
            Task<ResponseWriter> running;
            using (Account.BeginStep())
                running = call.Spec.Run!(call);
            // A blocking command uses the input and the output, so it must end before the connection continues.
            call.Response = await (call.Spec.Flags.HasFlag(CommandFlags.Blocking) ? running : running.WaitAsync(_eviction.Token));
        }
        if (Notifications.MustPrecedeResponse)
            await Notifications.WriteAsync(_writer, Session.Protocol);
        ThrowIfEvicted();
        await _responses.WriteNextAsync(Account.BeginStep(call.GetStepCost(Batch.Bytes)));
        ChargeRetainedBytes(0);
        Account.Reservation.Release();
    }

    private string? RejectInOutage(CommandSpec spec)
    {
        if (Server.Node.LastingOutage is not { } outage || CommandRules.IsAvailableInOutage(spec))
            return null;
        Close();
        return RespErrors.Unavailable(outage);
    }

    // The parser reuses one name array for consecutive commands with the same name, so a reference comparison can skip the
    // lookup. An unknown name is not kept, because it can have any length.
    private CommandSpec? FindCommand(byte[] name)
    {
        if (!ReferenceEquals(name, _lastLookup.Name))
        {
            var spec = Session.Mode switch
            {
                ListenerMode.Sentinel => SentinelCommands.Find(name),
                ListenerMode.Cluster => ClusterCommands.Find(name),
                _ => CommandTable.Find(name),
            };
            _lastLookup = spec is null ? ([], null) : (name, spec);
        }
        return _lastLookup.Spec;
    }

    private async Task CompleteBatchAsync()
    {
        await Batch.RunAsync();
        await WriteResponsesAsync();
        Account.Reservation.Release();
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
        return _responses.WriteAllAsync(Batch.Bytes + _retainedBytes);
    }

    // Throws if the client was evicted to free memory. No further responses may be written, because eviction can discard the
    // values that those responses would contain.
    private void ThrowIfEvicted()
    {
        if (Account.IsEvicted)
            throw new OperationCanceledException(RespErrors.EvictedWithCommandsInFlight);
    }
}
