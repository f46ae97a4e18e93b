using System.Diagnostics;
using System.Runtime.InteropServices;
using Firecloud.Actors.Settings;
using Firecloud.Common.Timing;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;
using Firecloud.Server.Limits;
using Firecloud.Server.Resp.Scripts;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Execution;

/// <summary>One execution of a script against a local copy of its keys. It has no effect outside that copy.</summary>
/// <param name="invocation">The script and its arguments.</param>
/// <param name="workspace">The copy of the keys.</param>
internal sealed class ScriptRun(ScriptInvocation invocation, Workspace workspace) : IScriptMeter, IReclaimable
{
    // A longer step counts only as far as the process has worked, because wall-clock time also includes GC pauses and time given
    // to other processes.
    private static readonly TimeSpan MaxUnverifiedStep = TimeSpan.FromMilliseconds(100);

    // A script counts as expensive after this many full time slices. One slice would be too few, because even a cheap script can
    // use up a slice if its thread is descheduled.
    private const int MaxCheapSlices = 3;

    // A script that grows by this much at once first lets evicted scripts free their memory.
    private const int LargeGrowthBytes = 1 << 20;

    private readonly Dictionary<Key, int> _writtenBytesByKey = [];
    private readonly HashSet<byte[]> _channels = new(BytesComparer.Instance);
    private LuaInterpreter? _interpreter;
    private bool _isClaimed; // True while a thread uses the interpreter, and after the interpreter has been released.
    private MemoryState _memoryState;
    private RespWriter? _writer;
    private long _retainedBytes; // The size of the written values and of the messages.
    private long _chargedBytes;
    private int _fullSlices;
    private int _database = invocation.Call.Database;
    private bool _writesOtherDatabase;
    private CommandCall? _command; // The command for whose response the script is waiting.
    private (RespRequest Request, Phase Phase)? _interrupted; // The suspended request of the current command, or null.
    private Operation? _interruptedOperation;

    private enum MemoryState
    {
        Charged,
        Evicted,
        Freed,
    }

    /// <summary>Gets the response of the script, encoded as RESP.</summary>
    public byte[] Response { get; private set; } = [];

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

    /// <summary>Gets the memory that the interpreter takes while the script runs.</summary>
    public long InterpreterBytes => _interpreter?.MemoryBytes ?? 0;

    private IClientContext Client => invocation.Call.Client;

    private ScriptSettings Settings => Client.Server.Settings.Scripts;

    private long NowMs => Client.Server.Time.MonotonicMs();

    private bool IsNextStepExpensive =>
        _command is { Spec.IsExpensive: true } or { IsLong: true } or { Spec.PlanInScript: not null }
        || (_interpreter?.HasLargeObjects ?? invocation.Script.IsLarge);

    // An expensive step runs on the work queue, so that it does not block other clients.
    private bool MustChangeThread => IsNextStepExpensive && !Client.Server.Work.IsCurrentThread;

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
        if (Client.Account.ReadsStopped.IsCancellationRequested && !user.Abandoned.MayStart(invocation.Script.Hash, NowMs))
            throw new ScriptStoppedException(AbandonedScripts.Reason);
        await user.Running.WaitAsync(Client.Account.Terminated);
        Client.Account.Reclaimable = this;
        try
        {
            var time = TimeSpan.Zero;
            for (var isDone = false; !isDone; )
            {
                await PrepareAsync();
                if (user.TakeTurnIfDue(invocation.Flow, IsNextStepExpensive) is { } turn && !await turn)
                    throw new OperationCanceledException();
                CheckLimits(time);
                isDone = RunStep(out var counted);
                time += counted;
                if (isDone)
                    _ = TryChargeIfAbandoned(counted);
                else if (!TryCharge(InterpreterBytes))
                    throw new OperationCanceledException();
                else if (!TryChargeIfAbandoned(counted))
                    throw new ScriptStoppedException(AbandonedScripts.Reason);
            }
        }
        finally
        {
            var startedAt = Stopwatch.GetTimestamp();
            Client.Account.Reclaimable = null;
            if (TryClaim() && _interpreter is not null)
                user.Return(_interpreter);
            OnFreed();
            user.Charge(startedAt);
            user.Running.Release();
            Client.Account.SetUsage(ref _chargedBytes, 0);
        }
    }

    /// <inheritdoc/>
    public bool TryCharge(long interpreterBytes)
    {
        var bytes = interpreterBytes + _retainedBytes;
        var isLargeGrowth = bytes - _chargedBytes >= LargeGrowthBytes;
        if (Client.Account.SetUsage(ref _chargedBytes, bytes) && isLargeGrowth)
            Client.Server.EvictedScripts.WaitUntilFreed(Client.Account);
        return Client.Account.Charge(0);
    }

    /// <summary>Frees the interpreter of a waiting script. A running script stops when it is next charged.</summary>
    public void Reclaim()
    {
        if (TryClaim())
        {
            _interpreter?.Dispose();
            _command = null;
            OnFreed();
        }
        else if (Interlocked.CompareExchange(ref _memoryState, MemoryState.Evicted, MemoryState.Charged) == MemoryState.Charged)
        {
            Client.Server.EvictedScripts.Add();
        }
    }

    private static TimeSpan GetProcessWorkTime() => Environment.CpuUsage.TotalTime - GC.GetTotalPauseDuration();

    private void OnFreed()
    {
        if (Interlocked.Exchange(ref _memoryState, MemoryState.Freed) == MemoryState.Evicted)
            Client.Server.EvictedScripts.Remove();
    }

    private bool TryClaim() => !Interlocked.Exchange(ref _isClaimed, true);

    // Runs one time slice, and measures how much it counts toward the time limit. Returns true if the script has ended.
    private bool RunStep(out TimeSpan counted)
    {
        if (!TryClaim())
            throw new OperationCanceledException();
        // The measurement is a system call. A script needs more than a few slices to prepare an instruction that takes long.
        TimeSpan? workTimeBefore = _fullSlices > MaxCheapSlices ? GetProcessWorkTime() : null;
        var startedAt = Stopwatch.GetTimestamp();
        try
        {
            return RunSlice(startedAt);
        }
        finally
        {
            Interlocked.Exchange(ref _isClaimed, false);
            counted = invocation.User.Charge(startedAt);
            if (counted > MaxUnverifiedStep)
            {
                var workTime = GetProcessWorkTime() - workTimeBefore ?? TimeSpan.Zero;
                counted = TimeSpan.FromTicks(Math.Clamp(workTime.Ticks, MaxUnverifiedStep.Ticks, counted.Ticks));
            }
        }
    }

    // Fetches the keys and B-tree pages that a command needs but that the transaction has not loaded yet.
    private async Task PrepareAsync()
    {
        if (_command is not { } command)
            return;
        if (_interrupted is (_, var phase))
            await command.FetchAsync(phase);
        for (
            var request = FindUnprovided(command, command.FirstRequest);
            request is not null;
            request = FindUnprovided(command, request.Next)
        )
            await invocation.FetchHintAsync(workspace, request.Key);
        if (NeedsReceiverCount(command))
            command.Message!.Receivers = await ReceiverCounts.For(workspace).GetAsync(Client, command.Message.Message.Channel);
    }

    private bool TryPrepare(CommandCall command) =>
        FindUnprovided(command, command.FirstRequest) is null && !NeedsReceiverCount(command);

    private bool NeedsReceiverCount(CommandCall command) => command.Message is not null && invocation.Script.MayUseReceiverCount;

    private RespRequest? FindUnprovided(CommandCall command, RespRequest? request)
    {
        while (request is not null && invocation.TryProvide(workspace, request.Key, command.Spec))
            request = request.Next;
        return request;
    }

    // Charges an expensive script to its user's time budget if the client has disconnected. Returns false if that budget is used
    // up.
    private bool TryChargeIfAbandoned(TimeSpan step)
    {
        if (step.TotalSeconds * Stopwatch.Frequency >= LuaBudget.SliceTicks)
            _fullSlices++;
        var isLimited = _fullSlices > MaxCheapSlices && Client.HasLeft();
        return !isLimited || invocation.User.Abandoned.TryCharge(step, NowMs, invocation.Script.Hash);
    }

    private void CheckLimits(TimeSpan time)
    {
        if (!Client.Account.Charge(0) || invocation.Flow.IsClosed)
            throw new OperationCanceledException();
        if (_retainedBytes > Settings.MaxMemoryBytes)
            throw LuaInterpreter.CreateMemoryError(Settings.MaxMemoryBytes);
        if (time.TotalMilliseconds > Settings.MaxTimeMs)
            throw new ScriptStoppedException(
                $"The script ran for more than {Settings.MaxTimeMs} ms (firecloud.resp.scripts.max-time). Do less work in each script."
            );
        if (NowMs > invocation.DeadlineMs)
            throw new ScriptStoppedException(invocation.CreateTimeout());
    }

    // Runs the script and its commands until the time slice ends or a step must wait. Returns true if the script has ended.
    private bool RunSlice(long startedAt)
    {
        if (_interpreter is null)
        {
            _interpreter = invocation.User.Rent();
            _interpreter.Start(
                invocation.Script,
                invocation.KeyArguments,
                invocation.Arguments,
                invocation.Protocol,
                meter: this
            );
        }
        do
        {
            if (_command is not null && !TryEvaluate(_command))
                return false;
            if (_command is not null)
                Respond(_command, _interpreter);
            _command = null;
            var step = MustChangeThread ? LuaStep.Paused : _interpreter.Resume(startedAt);
            if (step == LuaStep.Done)
                Response = _interpreter.Buffer.Span.ToArray();
            if (step != LuaStep.Call)
                return step == LuaStep.Done;
            if (_interpreter.TakeCommand() is { } arguments)
                _command = Plan(arguments);
        } while (
            (_command is null || TryPrepare(_command))
            && !MustChangeThread
            && Stopwatch.GetTimestamp() - startedAt < LuaBudget.SliceTicks
        );
        return false;
    }

    private CommandCall Plan(byte[][] arguments)
    {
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
        if (rejection is not null)
            call.Response = Responses.Fail(rejection);
        else if (call.Spec.PlanInScript is { } plan)
            call.Response = plan(call, workspace);
        else
            call.Plan();
        _database = call.Database;
        return call;
    }

    // Writes a command's response to the interpreter's buffer. The buffer enforces the script's memory limit, because even a
    // short command can return a huge response, such as MGET with a repeated key.
    private void Respond(CommandCall command, LuaInterpreter interpreter)
    {
        var writer = _writer ??= new RespWriter(interpreter.Buffer);
        writer.Protocol = interpreter.CallProtocol;
        writer.FirstError = null;
        for (command.Response(writer); writer.HasPending; writer.WritePending())
            writer.ResetBytesWritten();
        // The author of a script does not expect an error that Redis never raises, so the script must not continue after it.
        if (writer.FirstError is { } error && !RespErrors.IsRaisedByRedis(error))
            throw new ScriptStoppedException(error[(error.IndexOf(' ', StringComparison.Ordinal) + 1)..]);
        if (command.Message is { } message)
        {
            Messages.Add(message);
            _channels.Add(command[1]);
            _retainedBytes += command.Arguments.Sum(argument => argument.Length + (8L * RespParser.ArgumentOverheadBytes));
        }
    }

    private bool TryEvaluate(CommandCall command)
    {
        for (var request = _interrupted?.Request ?? command.FirstRequest; request is not null; request = request.Next)
        {
            var phase = command.TryRun(request, workspace, ref _interruptedOperation, out var operation);
            _interrupted = phase is null ? null : (request, phase);
            if (_interrupted is not null)
                return false;
            if (workspace.HasViolation)
                throw new ScriptStoppedException(workspace.Violation!.Value);
            if (operation is { IsRead: false })
                CountWrite(request.Key);
            if (request.ReplacesValue && Client.Notifications.Tracking is { IsNoLoop: true })
                (ReplacedKeys ??= []).Add(request.Key);
        }
        return true;
    }

    private void CountWrite(Key key)
    {
        var bytes = key.Length + workspace.GetValueBytes(key);
        ref var countedBytes = ref CollectionsMarshal.GetValueRefOrAddDefault(_writtenBytesByKey, key, out _);
        _retainedBytes += bytes - countedBytes;
        countedBytes = bytes;
        _writesOtherDatabase |= DatabaseKeys.GetNumber(key.Span) != invocation.Call.Database;
        if (_retainedBytes > Settings.MaxMemoryBytes)
            throw LuaInterpreter.CreateMemoryError(Settings.MaxMemoryBytes);
    }
}
