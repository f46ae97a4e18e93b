using System.Buffers;
using System.Diagnostics;
using System.Text;
using Firecloud.Actors.Settings;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;
using Firecloud.Server.Resp.Scripts;
using Firecloud.Server.Resp.Wire;
using Firecloud.Transport.Timing;

namespace Firecloud.Server.Resp.Execution;

/// <summary>One execution of a script against a local copy of its keys. It has no effect outside that copy.</summary>
/// <param name="invocation">The script and its arguments.</param>
/// <param name="workspace">The copy of the keys.</param>
internal sealed class ScriptRun(ScriptInvocation invocation, Workspace workspace)
{
    // Caps how much one interpreter step counts toward the script's time limit, because wall-clock time also includes GC pauses
    // and time given to other processes.
    private static readonly TimeSpan MaxCountedStep = TimeSpan.FromMilliseconds(100);

    private readonly Dictionary<Key, int> _writtenBytesByKey = [];
    private readonly HashSet<byte[]> _channels = new(BytesComparer.Instance);
    private readonly BoundedBuffer _response = new(invocation.Call.Server.Settings.Scripts);
    private long _retainedBytes; // The size of the written values and of the messages.
    private long _chargedBytes;
    private int _database = invocation.Call.Database;
    private bool _writesOtherDatabase;
    private (PlannedCommand Command, RespRequest Request, Phase Phase)? _interrupted; // A suspended command to resume.

    /// <summary>Gets the response of the script, encoded as RESP.</summary>
    public byte[] Response => field ??= _response.ToArray();

    /// <summary>Gets the keys that the script's write commands have used, and the channels to which it has published.</summary>
    public byte[][] WrittenKeys => [.. _writtenBytesByKey.Keys.Select(key => DatabaseKeys.ToName(key.Bytes)), .. _channels];

    /// <summary>Gets the databases of the written keys, or null if all are in the database of the caller.</summary>
    public int[]? WrittenDatabases =>
        _writesOtherDatabase ? [.. _writtenBytesByKey.Keys.Select(key => DatabaseKeys.GetNumber(key.Span)).Distinct()] : null;

    /// <summary>
    /// Gets the keys whose whole value was replaced or deleted. They are collected only for CLIENT TRACKING NOLOOP.
    /// </summary>
    public HashSet<Key>? ReplacedKeys { get; private set; }

    /// <summary>Gets the messages that the script has published.</summary>
    public List<PendingMessage> Messages { get; } = [];

    /// <summary>Gets the size of the response, the messages and the names of the written keys, in bytes.</summary>
    public long ResultBytes =>
        Response.Length + _retainedBytes - _writtenBytesByKey.Sum(pair => (long)pair.Value - pair.Key.Length);

    private IClientContext Client => invocation.Call.Client;

    private ScriptSettings Settings => Client.Server.Settings.Scripts;

    /// <summary>
    /// Runs the script to completion. As in Redis, a script error becomes the response and does not roll back earlier writes.
    /// </summary>
    /// <exception cref="ScriptStoppedException">
    /// The script has exceeded a limit, or needs a key that is not available.
    /// </exception>
    /// <exception cref="OperationCanceledException">The connection has ended.</exception>
    public async Task ExecuteAsync()
    {
        var user = invocation.User;
        await user.Running.WaitAsync(Client.Account.Terminated);
        LuaInterpreter? interpreter = null;
        try
        {
            var step = LuaStep.Paused;
            var time = TimeSpan.Zero;
            while (step != LuaStep.Done)
            {
                var command = _interrupted?.Command;
                if (command is not null)
                    await command.FetchAsync(_interrupted!.Value.Phase);
                else if (step is LuaStep.Call or LuaStep.ProtectedCall)
                    command = Measure(() => Plan(interpreter!), ref time);
                foreach (var use in command?.Keys ?? [])
                    await invocation.ProvideAsync(workspace, use.Key, command!.Call.Spec);
                if (command?.Call.Message is { } pending && invocation.Script.MayUseReceiverCount)
                    pending.Receivers = await ReceiverCounts.For(workspace).GetAsync(Client, pending.Message.Channel);
                var isExpensive =
                    command?.Call is { Spec.IsExpensive: true } or { IsLong: true }
                    || (interpreter?.HasLargeObjects ?? invocation.Script.IsLarge);
                if (user.TakeTurnIfDue(invocation.Flow, isExpensive) is { } turn && !await turn)
                    throw new OperationCanceledException();
                CheckLimits(time, interpreter?.MemoryBytes ?? 0);
                step = Measure(() => Advance(ref interpreter, step, command), ref time);
            }
        }
        finally
        {
            var startedAt = Stopwatch.GetTimestamp();
            if (interpreter is not null)
                user.Return(interpreter);
            user.Charge(startedAt);
            user.Running.Release();
            Client.Account.SetUsage(ref _chargedBytes, 0);
        }
    }

    private T Measure<T>(Func<T> action, ref TimeSpan total)
    {
        var startedAt = Stopwatch.GetTimestamp();
        try
        {
            return action();
        }
        finally
        {
            var elapsed = invocation.User.Charge(startedAt);
            total += elapsed < MaxCountedStep ? elapsed : MaxCountedStep;
        }
    }

    private void CheckLimits(TimeSpan time, long interpreterBytes)
    {
        if (
            !Client.Account.SetUsage(ref _chargedBytes, interpreterBytes + _retainedBytes + _response.Length)
            || invocation.Flow.IsClosed
        )
            throw new OperationCanceledException();
        if (_retainedBytes > Settings.MaxMemoryBytes)
            throw LuaInterpreter.CreateMemoryError(Settings);
        if (time.TotalMilliseconds > Settings.MaxTimeMs)
            throw new ScriptStoppedException(
                $"The script ran for more than {Settings.MaxTimeMs} ms (firecloud.resp.scripts.max-time). Do less work in each script."
            );
        if (Client.Server.Time.MonotonicMs() > invocation.DeadlineMs)
            throw new ScriptStoppedException(invocation.CreateTimeout());
    }

    // Handles the request for which the script has yielded, such as redis.call, and resumes the script until it yields again.
    private LuaStep Advance(ref LuaInterpreter? interpreter, LuaStep step, PlannedCommand? command)
    {
        if (interpreter is null)
        {
            interpreter = invocation.User.Rent();
            interpreter.Start(invocation.Script, invocation.KeyArguments, invocation.Arguments, invocation.Protocol);
        }
        if (command is not null && !TryEvaluate(command))
            return step;
        if (step == LuaStep.Hash)
            interpreter.Respond(Encoding.ASCII.GetBytes(Script.ComputeHash(interpreter.GetRequest()[0])));
        else if (step == LuaStep.Pack)
            interpreter.Pack();
        else if (step == LuaStep.Unpack)
            interpreter.Unpack();
        else if (command is not null)
            interpreter.Respond(Encode(command, interpreter.CallProtocol));
        // Large Lua objects can make the next step slow, so pause and move to the work queue instead of blocking other clients.
        if (interpreter.HasLargeObjects && !Client.Server.Work.IsCurrentThread)
            return LuaStep.Paused;
        step = interpreter.Resume();
        if (step is LuaStep.Output or LuaStep.Done)
            interpreter.WriteResponse(_response);
        return step;
    }

    private PlannedCommand Plan(LuaInterpreter interpreter)
    {
        var arguments = interpreter.GetRequest();
        var call = new CommandCall(Client, Client.Server.FindCommand(arguments[0]) ?? CommandSpec.Unknown, arguments)
        {
            IsInScript = true,
            Database = _database,
        };
        var rejection = ScriptRules.GetRejectionReason(call, invocation.IsReadOnly);
        if (rejection is not null)
            invocation.AuditIfDenied(call, isSpeculative: workspace.HasGuesses);
        if (ScriptRules.FindUnsupported(call) is { } refusal)
            throw new ScriptStoppedException(invocation.ReportOnce(refusal));
        if (call.Count > CommandRules.MaxArguments)
            throw new ScriptStoppedException(
                $"The script called {call.Spec.Name} with {call.Count} arguments, but the limit is {CommandRules.MaxArguments}."
            );
        if (rejection is null)
            call.Plan();
        else
            call.Response = Responses.Fail(rejection);
        _database = call.Database;
        return new PlannedCommand(call);
    }

    private byte[] Encode(PlannedCommand command, int protocol)
    {
        var buffer = new BoundedBuffer(Settings);
        var writer = new RespWriter(buffer) { Protocol = protocol };
        for (command.Response(writer); writer.HasPending; writer.WritePending())
            writer.ResetBytesWritten();
        // The author of a script does not expect an error that Redis never raises, so the script must not continue after it.
        if (writer.FirstError is { } error && !RespErrors.IsRaisedByRedis(error))
            throw new ScriptStoppedException(error[(error.IndexOf(' ', StringComparison.Ordinal) + 1)..]);
        if (command.Call.Message is { } message)
        {
            Messages.Add(message);
            _channels.Add(command.Call[1]);
            _retainedBytes += command.Call.Arguments.Sum(argument => argument.Length + (8L * RespParser.ArgumentOverheadBytes));
        }
        return buffer.ToArray();
    }

    private bool TryEvaluate(PlannedCommand command)
    {
        for (var request = _interrupted?.Request ?? command.Call.FirstRequest; request is not null; request = request.Next)
        {
            _interrupted = command.TryRun(request, workspace, out var operation) is { } phase ? (command, request, phase) : null;
            if (_interrupted is not null)
                return false;
            if (workspace.Violation is { } violation)
                throw new ScriptStoppedException(violation);
            if (operation is { IsRead: false })
                CountWrite(request.Key);
            if (request.ReplacesValue && Client.Notifications.Tracking is { IsNoLoop: true })
                (ReplacedKeys ??= []).Add(request.Key);
        }
        return true;
    }

    private void CountWrite(Key key)
    {
        var bytes = key.Length + (workspace.Run(key, Operation.Get).Value?.Length ?? 0);
        _retainedBytes = _retainedBytes + bytes - _writtenBytesByKey.GetValueOrDefault(key);
        _writtenBytesByKey[key] = bytes;
        _writesOtherDatabase |= DatabaseKeys.GetNumber(key.Span) != invocation.Call.Database;
        if (_retainedBytes > Settings.MaxMemoryBytes)
            throw LuaInterpreter.CreateMemoryError(Settings);
    }

    // Limits the response size, because even a short command can return a huge response, such as MGET with a repeated key.
    private sealed class BoundedBuffer(ScriptSettings settings) : IBufferWriter<byte>
    {
        private readonly ArrayBufferWriter<byte> _buffer = new();

        public int Length => _buffer.WrittenCount;

        public void Advance(int count)
        {
            _buffer.Advance(count);
            if (_buffer.WrittenCount > settings.MaxMemoryBytes)
                throw LuaInterpreter.CreateMemoryError(settings);
        }

        public Memory<byte> GetMemory(int sizeHint = 0) => _buffer.GetMemory(sizeHint);

        public Span<byte> GetSpan(int sizeHint = 0) => _buffer.GetSpan(sizeHint);

        public byte[] ToArray() => _buffer.WrittenSpan.ToArray();
    }
}
