// RespConnection.cs - one client: reads what came, runs it as one batch, answers in order, flushes once; then reads again.
//
// MEMORY   at most max-pipeline operations under way, one command of max-query-buffer half read, and answers of max-output: more
//          ends the connection. While a batch runs nothing is read, so a client that sends faster than it is served waits in TCP.
//          Of a client that has not logged in: ClientInput. Of all clients together: RespMemory.
using System.Buffers;
using System.IO.Pipelines;
using Firecloud.Actors.Settings;
using Firecloud.Transport.Timing;
using Microsoft.AspNetCore.Connections;
using Microsoft.AspNetCore.Connections.Features;

namespace Firecloud.Host.Resp;

/// <summary>Serves one client.</summary>
internal sealed class RespConnection
{
    private const int FlushAt = 64 * 1024;

    // A client that takes less in output-timeout takes nothing: else one that takes a byte now and then would keep max-output for
    // ever.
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

    // Bytes that it holds: what it sent, what waits for EXEC, what a command keeps for its answer, and answers that it has not
    // taken.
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

    /// <summary>What it is told without asking.</summary>
    public ClientPushes Pushes { get; }

    /// <summary>What it holds of the memory that all clients share.</summary>
    public RespHolder Holder { get; }

    /// <summary>It was ended from outside, and is going.</summary>
    public bool IsAborted { get; private set; }

    /// <summary>Nothing of it is under way: it may be idle.</summary>
    public bool IsWaiting { get; private set; }

    /// <summary>Ends the connection after this answer.</summary>
    public void Close() => _closing = true;

    /// <summary>Ends the connection at once, from any thread.</summary>
    /// <param name="why">For the log.</param>
    public void Abort(string why)
    {
        IsAborted = true;
        _context.Abort(new ConnectionAbortedException(why)); // ends what waits for the client
        Batch.Abandon(); // and what waits for the node
    }

    /// <summary>A command that runs by itself keeps so much for its answer, until that is written.</summary>
    /// <param name="bytes">All of it.</param>
    /// <returns>False: the client is cut off, and the command is to end.</returns>
    public bool Keep(long bytes) => Holder.Hold(ref _kept, bytes);

    /// <summary>Commands that wait for EXEC take so much.</summary>
    /// <param name="bytes">All of them.</param>
    public void KeepQueued(long bytes) => Holder.Hold(ref _queued, bytes);

    /// <summary>The client is this user from now on.</summary>
    /// <returns>The error where it can't be, which also ends the connection; else null.</returns>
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

    /// <summary>The client is told nothing any more that it does not ask for.</summary>
    public Task EndPushesAsync()
    {
        Pushes.End();
        Server.Watches.Leave(Pushes);
        return Task.CompletedTask;
    }

    /// <summary>The client is nobody from now on.</summary>
    public void LogOut()
    {
        Session.User = null;
        _input.Forget();
        Server.LogOut(_place);
    }

    /// <summary>Waits for something that a client asked for before it has logged in.</summary>
    /// <param name="wait">Its token is cancelled when the client goes, or sends more than a stranger may.</param>
    public Task<T> WhileReadingAsync<T>(Func<CancellationToken, Task<T>> wait) =>
        Session.User is null ? _input.WhileReadingAsync(wait) : wait(_context.ConnectionClosed);

    /// <summary>Serves the client until it goes.</summary>
    public async Task RunAsync()
    {
        try
        {
            await ServeAsync();
        }
        finally
        {
            // Of what was under way when the connection ended nobody knows whether it was done; it was asked for.
            foreach (var (call, _) in _answers)
                Server.Audit.Note(call, RespErrors.NeverAnswered);
            // The node may hold the batch for as long as one of its operations is under way.
            Pushes.Leave();
            Server.Watches.Leave(Pushes);
            Holder.Leave();
            Batch.Clear();
            if (Holder.IsCut)
                Server.NoteEvicted(Session);
        }
    }

    // From another thread: whatever the connection waits for ends, and then it sees that it was cut off.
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
                    // As a rule only the batch is waited for: here, where waiting allocates nothing.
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

    /// <returns>True when it stopped at the bound, so that the buffer may hold more commands.</returns>
    private bool Parse(ref ReadOnlySequence<byte> buffer, bool isStranger)
    {
        // A password changes what is allowed to the commands behind it.
        var most = isStranger ? 1 : Server.Settings.MaxPipeline;
        _parser.IsStranger = isStranger;
        while (_commands.Count < most)
        {
            if (_parser.TryRead(ref buffer, out var command) != ParseStatus.Command)
                return false;
            _commands.Add(command);
            if (!HttpGuard.IsHttp(command))
                continue;
            // Nothing of it runs, nor what came with it.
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

    // Not in the loop: each command would pay for the closure.
    private static Answer Refusal(string error) => writer => writer.Error(error);

    // The parser gives one array to commands of one name that follow each other.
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
                $"The answers have {Batch.Bytes} bytes of values; at most {Server.Settings.MaxOutputBytes} are kept for one client "
                    + "(firecloud.resp.max-output). Ask for fewer keys at a time."
            );
        }
        while (_answers.TryDequeue(out var next))
        {
            Write(next.Call, next.Answer);
            // All values are in the output now, and are not held twice while the client takes it.
            if (_answers.Count == 0)
                Batch.Clear();
            if (_writer.Written >= FlushAt)
                await FlushAsync();
        }
    }

    // Of one that was cut off not every value was kept: nothing is answered any more.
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
        // It may have ended its own side, and wait for the answers
        Session.User
            is null
            ? _input.WhileReadingAsync(gone => TakenAsync(flush, gone))
            : TakenAsync(flush, _cut.Token);

    // A client that does not take its answers is cut off; one that takes them slowly is not.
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
                        $"The client took no answers for {Server.Settings.OutputTimeoutMs} ms (firecloud.resp.output-timeout)."
                    );
                }
                arrived = now;
            }
            catch (OperationCanceledException) when (Holder.IsCut)
            {
                _closing = true;
                // Its answers fill the memory: they go with the connection
                throw new ConnectionAbortedException(RespErrors.MemoryUsedUp);
            }
        }
    }
}
