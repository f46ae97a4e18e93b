// The connection reads the available input, runs the parsed commands as one batch, writes the responses in order, flushes, and
// then reads again. Nothing is read while a batch runs, so TCP flow control slows down a client that sends too fast.
//
// Per client, memory is limited to max-pipeline in-flight operations, one partially read command of max-query-buffer bytes, and
// max-output bytes of responses. Exceeding a size limit closes the connection. ClientInput limits unauthenticated clients
// further, and RespMemory limits all clients together.
using System.Buffers;
using System.IO.Pipelines;
using Firecloud.Actors.Settings;
using Firecloud.Transport.Timing;
using Microsoft.AspNetCore.Connections;
using Microsoft.AspNetCore.Connections.Features;

namespace Firecloud.Host.Resp;

/// <summary>Serves one Redis protocol client connection.</summary>
internal sealed class RespConnection
{
    private const int FlushAt = 64 * 1024;

    // The minimum number of bytes that a client must read per output-timeout. Without this minimum, a client that reads one byte
    // at a time could hold max-output bytes indefinitely.
    private const long LeastTaken = 64 * 1024;

    private readonly ConnectionContext _context;
    private readonly RespPlace _place;
    private readonly ClientInput _input;
    private readonly RespParser _parser;
    private readonly RespWriter _writer;
    private readonly List<byte[][]> _commands = [];
    private readonly Queue<(CommandCall Call, Answer Answer)> _answers = [];
    private readonly CancellationTokenSource _cut = new();
    private (byte[] Name, CommandSpec? Spec) _last = ([], null);
    private bool _closing;

    // The bytes charged to this client: unprocessed input, commands queued for EXEC, data that a command retains for its
    // response, and output that the client has not read yet.
    private long _sent;
    private long _queued;
    private long _kept;
    private long _untaken;

    public RespConnection(RespServer server, ConnectionContext context, RespPlace place, RespSession session)
    {
        (Server, _context, _place, Session) = (server, context, place, session);
        _input = new ClientInput(context.Transport.Input);
        _parser = new RespParser(server.Settings.MaxQueryBytes);
        _writer = new RespWriter(context.Transport.Output);
        Holder = new RespHolder(server.Memory, place.From, () => session.User?.Name ?? "", CutOff);
        Batch = new RespBatch(server.Node, server.Settings.MaxOutputBytes, Holder);
        Pushes = new ClientPushes(this, _input.Wake);
    }

    public RespServer Server { get; }

    public RespSession Session { get; }

    public RespBatch Batch { get; }

    /// <summary>Gets the client's subscriptions and queued push messages.</summary>
    public ClientPushes Pushes { get; }

    /// <summary>Gets the account that tracks this client's share of the memory limit for all clients.</summary>
    public RespHolder Holder { get; }

    /// <summary>True if the connection has been aborted and is closing.</summary>
    public bool IsAborted { get; private set; }

    /// <summary>True if the connection is waiting for input and has no command in flight.</summary>
    public bool IsWaiting { get; private set; }

    /// <summary>Closes the connection after the current response has been written.</summary>
    public void Close() => _closing = true;

    /// <summary>Aborts the connection immediately. This method is thread-safe.</summary>
    /// <param name="why">The reason for the abort, which is logged.</param>
    public void Abort(string why)
    {
        IsAborted = true;
        _context.Abort(new ConnectionAbortedException(why)); // Ends any wait for the client.
        Batch.Abandon(); // Ends any wait for the node.
    }

    /// <summary>
    /// Charges the client for the memory that an exclusively running command retains until its response is written.
    /// </summary>
    /// <param name="bytes">The total number of bytes that the command retains.</param>
    /// <returns>False if the client has been evicted, in which case the command must stop.</returns>
    public bool Keep(long bytes) => Holder.Hold(ref _kept, bytes);

    /// <summary>Charges the client for the memory of the commands that are queued for EXEC.</summary>
    /// <param name="bytes">The total size of the queued commands, in bytes.</param>
    public void KeepQueued(long bytes) => Holder.Hold(ref _queued, bytes);

    /// <summary>Marks the connection as authenticated as the given user.</summary>
    /// <returns>Null on success. If the client limit has been reached, returns an error and closes the connection.</returns>
    public string? LogIn(Principal user)
    {
        if (!Server.Places.TryLogIn(_place))
        {
            Close();
            Server.Counters.CountRejected();
            return RespErrors.TooManyClients;
        }
        _input.Forget();
        if (Session.User is not null && Session.User != user)
            Pushes.OnOtherUser();
        Session.User = user;
        return null;
    }

    /// <summary>Ends all of the client's subscriptions, tracking and watches.</summary>
    public Task EndPushesAsync()
    {
        Pushes.End();
        Server.Watches.Leave(Pushes);
        return Task.CompletedTask;
    }

    /// <summary>Returns the connection to the unauthenticated state.</summary>
    public void LogOut()
    {
        Session.User = null;
        _input.Forget();
        Server.LogOut(_place);
    }

    /// <summary>Awaits an operation, such as a password check, that may run before the client has authenticated.</summary>
    /// <param name="wait">
    /// The operation to await. Its token is canceled if the client disconnects or exceeds the input limit for unauthenticated
    /// clients.
    /// </param>
    public Task<T> WhileReadingAsync<T>(Func<CancellationToken, Task<T>> wait) =>
        Session.User is null ? _input.WhileReadingAsync(wait) : wait(_context.ConnectionClosed);

    /// <summary>Serves the client until the connection closes.</summary>
    public async Task RunAsync()
    {
        try
        {
            await ServeAsync();
        }
        finally
        {
            // Commands that were in flight when the connection closed may have been applied, so they are audited with an unknown
            // outcome.
            foreach (var (call, _) in _answers)
                Server.Audit.Note(call, RespErrors.NeverAnswered);
            // Release everything explicitly, because the node keeps a reference to the batch while any of its operations is in
            // flight.
            Pushes.Leave();
            Server.Watches.Leave(Pushes);
            Holder.Leave();
            Batch.Clear();
            if (Holder.IsCut)
                Server.NoteEvicted(Session);
        }
    }

    // Called on another thread when the client is evicted. It cancels every wait of the connection, which then notices the
    // eviction.
    private void CutOff()
    {
        _cut.Cancel();
        Batch.Abandon();
        _input.Wake();
    }

    private async Task ServeAsync()
    {
        while (!_closing)
        {
            IsWaiting = true;
            var read = await _input.ReadAsync();
            IsWaiting = false;
            Session.LastMs = Server.Time.MonotonicMs();
            var buffer = read.Buffer;
            var isStranger = Session.User is null;
            var more = Parse(ref buffer, isStranger);
            var isTooMuch = isStranger && _input.IsTooMuch(read.Buffer.Length);
            var waiting = buffer.Length;
            _input.Advance(read.Buffer, buffer, more, isStranger);
            Holder.Hold(ref _sent, waiting + _parser.Held);
            var cut = Holder.IsCut ? RespErrors.MemoryUsedUp : null;
            try
            {
                if (cut is null)
                {
                    // Usually only the batch completes asynchronously. Awaiting it in this long-running method avoids an
                    // allocation per batch.
                    await ExecuteAsync();
                    await Batch.RunAsync();
                    await AnswerAsync();
                }
            }
            catch (OperationCanceledException e) when (Holder.IsCut && e is not ConnectionAbortedException)
            {
                cut = RespErrors.MemoryUsedUpMeanwhile;
            }
            _parser.Release();
            Holder.Hold(ref _sent, waiting + _parser.Held);
            var error = cut ?? _parser.Error ?? (isTooMuch && Session.User is null ? RespErrors.TooMuchOfStranger : null);
            if (error is not null && !_closing)
            {
                if (cut is null)
                    Server.Counters.CountProtocolError();
                _writer.Error(error);
                _closing = true;
            }
            (_writer.Protocol, _writer.IsMuted) = (Session.Protocol, false);
            Pushes.WriteTo(_writer);
            if (!await FlushAsync() || (read.IsCompleted && !more))
                break;
            Session.LastMs = Server.Time.MonotonicMs();
        }
    }

    /// <returns>True if parsing stopped at the command limit, so that the buffer may contain more commands.</returns>
    private bool Parse(ref ReadOnlySequence<byte> buffer, bool isStranger)
    {
        // Parse one command at a time before authentication, because a login changes the limits for the commands that follow.
        var most = isStranger ? 1 : Server.Settings.MaxPipeline;
        _parser.IsStranger = isStranger;
        while (_commands.Count < most)
        {
            if (_parser.TryRead(ref buffer, out var command) != ParseStatus.Command)
                return false;
            _commands.Add(command);
            if (!HttpGuard.IsHttp(command))
                continue;
            // Discard the HTTP request and every command that arrived with it.
            _commands.Clear();
            _closing = true;
            Server.WarnOfHttp(Session);
            return false;
        }
        return true;
    }

    private async Task ExecuteAsync()
    {
        foreach (var arguments in _commands)
        {
            if (_closing)
                break;
            var spec = Find(arguments[0]);
            var call = new CommandCall(this, spec ?? CommandTable.Unknown, arguments);
            if (spec is not null)
                Session.LastCommand = spec.LowerName;
            var error = spec is null ? RespErrors.UnknownCommand(arguments) : CommandRules.WhyNot(call);
            if (Session.Transaction is { } transaction && !TransactionCommands.IsRunAtOnce(call.Spec))
            {
                _answers.Enqueue(transaction.Add(call, error));
            }
            else if (error is not null)
            {
                _answers.Enqueue((call, Refusal(error)));
            }
            else if (spec!.Plan is { } plan)
            {
                Pushes.OnReading(spec, arguments);
                _answers.Enqueue((call, plan(call)));
                if (Batch.Count >= Server.Settings.MaxPipeline)
                    await FinishAsync();
            }
            else
            {
                await FinishAsync();
                _answers.Enqueue((call, _ => { }));
                Pushes.OnReading(spec, arguments);
                var answer = await spec.Run!(call).WaitAsync(_cut.Token);
                ThrowIfCut();
                _answers.Dequeue();
                Write(call, answer);
                Keep(0);
                if (_writer.Written >= FlushAt)
                    await FlushAsync();
            }
        }
        Server.Counters.CountCommands(_commands.Count);
        _commands.Clear();
    }

    // This is a separate method because a lambda in the command loop would allocate a closure for every command.
    private static Answer Refusal(string error) => writer => writer.Error(error);

    // The parser reuses one name array for consecutive commands with the same name, so a reference comparison can skip the
    // lookup.
    private CommandSpec? Find(byte[] name)
    {
        if (!ReferenceEquals(name, _last.Name))
            _last = (name, CommandTable.Find(name));
        return _last.Spec;
    }

    private async Task FinishAsync()
    {
        await Batch.RunAsync();
        await AnswerAsync();
    }

    private async Task AnswerAsync()
    {
        ThrowIfCut();
        if (Batch.Bytes > Server.Settings.MaxOutputBytes)
        {
            _closing = true;
            throw new ConnectionAbortedException(
                $"The responses contain {Batch.Bytes} bytes of values, but the limit per client is {Server.Settings.MaxOutputBytes} "
                    + "(firecloud.resp.max-output). Request fewer keys at a time."
            );
        }
        while (_answers.TryDequeue(out var next))
        {
            Write(next.Call, next.Answer);
            // All values have been copied to the output. Release them now, so that they are not counted twice while the client
            // reads.
            if (_answers.Count == 0)
                Batch.Clear();
            if (_writer.Written >= FlushAt)
                await FlushAsync();
        }
    }

    // No further responses may be written for an evicted client, because some of its values may have been discarded.
    private void ThrowIfCut()
    {
        if (Holder.IsCut)
            throw new OperationCanceledException(RespErrors.MemoryUsedUpMeanwhile);
    }

    private void Write(CommandCall call, Answer answer)
    {
        _writer.Protocol = Session.Protocol;
        _writer.IsMuted = !Session.WantsReplies || Session.Skip > 0;
        if (Session.Skip > 0)
            Session.Skip--;
        _writer.FirstError = null;
        answer(_writer);
        Server.Audit.Note(call, _writer.FirstError);
    }

    private async ValueTask<bool> FlushAsync()
    {
        var written = _writer.TakeWritten();
        Server.Counters.CountOutput(written);
        var flush = _context.Transport.Output.FlushAsync();
        if (flush.IsCompletedSuccessfully)
            return IsThere(flush.Result);
        Holder.Hold(ref _untaken, written);
        var result = await TakenAsync(flush.AsTask());
        Holder.Hold(ref _untaken, 0);
        return IsThere(result);

        static bool IsThere(FlushResult result) => !result.IsCompleted && !result.IsCanceled;
    }

    private Task<FlushResult> TakenAsync(Task<FlushResult> flush) =>
        // The client may have closed its sending side and still be waiting for the responses.
        Session.User
            is null
            ? _input.WhileReadingAsync(gone => TakenAsync(flush, gone))
            : TakenAsync(flush, _cut.Token);

    // Waits for a flush to complete. A slow client is tolerated, but a client that stops reading is disconnected.
    private async Task<FlushResult> TakenAsync(Task<FlushResult> flush, CancellationToken gone)
    {
        var socket = _context.Features.Get<IConnectionSocketFeature>()?.Socket;
        for (var arrived = TcpProgress.Arrived(socket); ; )
        {
            try
            {
                return await flush.WaitAsync(TimeSpan.FromMilliseconds(Server.Settings.OutputTimeoutMs), gone);
            }
            catch (TimeoutException)
            {
                var now = TcpProgress.Arrived(socket);
                if (now - arrived < LeastTaken)
                {
                    _closing = true;
                    throw new ConnectionAbortedException(
                        $"The client stopped reading responses for {Server.Settings.OutputTimeoutMs} ms (firecloud.resp.output-timeout)."
                    );
                }
                arrived = now;
            }
            catch (OperationCanceledException) when (Holder.IsCut)
            {
                _closing = true;
                // Abort the connection, because that is the only way to free the unread responses.
                throw new ConnectionAbortedException(RespErrors.MemoryUsedUp);
            }
        }
    }
}
