using Firecloud.Actors.Access;
using Firecloud.Actors.Settings;
using Firecloud.Common.Timing;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;
using Firecloud.Server.Resp.Scripts;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Execution;

/// <summary>A call of EVAL or one of its variants. The script may be rerun, and only its last run takes effect.</summary>
internal sealed class ScriptInvocation : StoreCommand
{
    private const int FirstKeyIndex = 3;

    // The maximum size of the permission denials that are buffered for the audit log. Further denials are logged immediately,
    // because the buffer does not count toward the client's memory limit.
    private const int MaxDeferredDenialBytes = 8 * 1024;

    // If a script times out after reading this many bytes, the cause is probably the amount of data rather than an outage.
    private const int MinLargeReadBytes = 2 << 20;

    private readonly int _keyCount;
    private readonly HashSet<Key> _declaredKeys = [];
    private Denials? _denials;
    private bool _hasReportedRefusal;
    private bool _isLarge;

    // Only the results of the last run are kept, because the ScriptRun would keep all values of the transaction alive.
    private (byte[] Response, List<PendingMessage> Messages, HashSet<Key>? ReplacedKeys) _lastRun;

    /// <param name="call">The command, whose declared keys have been authorized.</param>
    /// <param name="script">The script.</param>
    /// <param name="keyCount">The number of declared keys.</param>
    public ScriptInvocation(CommandCall call, Script script, int keyCount)
        : base(call)
    {
        call.Server.Counters.CountScriptCall();
        Script = script;
        _keyCount = keyCount;
        User = call.Server.GetScripts(call.Session);
        Flow = call.Account.Flow;
        Protocol = call.Session.Protocol;
        IsReadOnly = script.IsReadOnly || call.Spec.Flags.HasFlag(CommandFlags.ReadOnly);
        MayWrite = !IsReadOnly && call.Session.MayWrite;
        MayUseAnyKey = true;
        Publishes = script.Publishes;
        // Queue calls of the same script behind each other, because they probably use the same undeclared keys.
        UndeclaredKeys = script.UsesUndeclaredKeys ? ReservedKeys.Create(script.Hash) : null;
        foreach (var key in KeyArguments)
        {
            // Skip invalid keys, because any command that uses one is refused anyway.
            if (call.Server.Node.Limits.Validate(key, 0) is null && _declaredKeys.Add(call.ToKey(key)))
                Declare(new KeyUse(call.ToKey(key), MayWrite, NeedsValue: true), 0);
        }
        foreach (var argument in Arguments)
            Bytes += argument.Length;
    }

    public Script Script { get; }

    public UserScripts User { get; }

    public Flow Flow { get; }

    /// <summary>Gets the RESP version of the response.</summary>
    public int Protocol { get; }

    /// <summary>
    /// Gets a value indicating whether writes are forbidden, either by the command (such as EVAL_RO) or by the script's flags.
    /// </summary>
    public bool IsReadOnly { get; }

    /// <summary>Gets a value indicating whether the script may write, which also depends on the rights of the user.</summary>
    public bool MayWrite { get; }

    /// <summary>Gets the time at which the current run is stopped, on the server's monotonic clock in milliseconds.</summary>
    public long DeadlineMs { get; private set; }

    /// <summary>Gets the contents of KEYS.</summary>
    public ReadOnlySpan<byte[]> KeyArguments => Call.Arguments.AsSpan(FirstKeyIndex, _keyCount);

    /// <summary>Gets the contents of ARGV.</summary>
    public ReadOnlySpan<byte[]> Arguments => Call.Arguments.AsSpan(FirstKeyIndex + _keyCount);

    /// <inheritdoc/>
    public override ResponseWriter Response => WriteResponse;

    /// <inheritdoc/>
    public override IEnumerable<PendingMessage> Messages => _lastRun.Messages;

    private int TimeoutMs => Call.Server.Node.Settings.RequestTimeoutMs + Call.Server.Settings.Scripts.MaxTimeMs;

    /// <inheritdoc/>
    public override async ValueTask<long> EvaluateAsync(Workspace workspace, RespPipeline pipeline)
    {
        DeadlineMs = Call.Server.Time.MonotonicMs() + TimeoutMs;
        _denials?.DiscardDeferred();
        Call.Server.Counters.CountScriptRun();
        var run = new ScriptRun(this, workspace);
        try
        {
            await run.ExecuteAsync();
            _lastRun = (run.Response, run.Messages, run.ReplacedKeys);
            Call.WrittenKeys = run.WrittenKeys;
            Call.WrittenDatabases = run.WrittenDatabases;
            Publishes = _lastRun.Messages.Count > 0;
            Script.Publishes = Publishes;
            // Abort if the connection has closed, because the audit entry written on close may lack this run's written keys.
            Interlocked.MemoryBarrier();
            return Flow.IsClosed ? throw new OperationCanceledException() : run.ResultBytes;
        }
        catch
        {
            _lastRun = default;
            Call.WrittenKeys = null;
            throw;
        }
        finally
        {
            _isLarge |= workspace.ReadBytes >= MinLargeReadBytes;
        }
    }

    /// <summary>
    /// Records a command in the audit log if the script's user lacks permission for it. The denial must be recorded here, because
    /// the script can catch the error.
    /// </summary>
    /// <param name="command">The command.</param>
    /// <param name="isSpeculative">True if the run has guessed the value of a key and may therefore be discarded.</param>
    public void AuditIfDenied(CommandCall command, bool isSpeculative)
    {
        if (Call.Server.Audit.Kind != AuditKind.Off && CommandAudit.IsDenial(CommandRules.GetRejectionReason(command)))
            (_denials ??= new Denials(Call)).Add(
                CommandAudit.GetName(command),
                CommandAudit.GetArguments(command),
                isSpeculative
            );
    }

    /// <summary>Returns the error of a refused command, and counts it unless an earlier run has done so.</summary>
    public string ReportOnce(CommandRefusal refusal)
    {
        if (_hasReportedRefusal)
            return refusal.Error;
        _hasReportedRefusal = true;
        return refusal.Report(Call);
    }

    /// <inheritdoc/>
    public override void SetResponse(in OperationResult result)
    {
        base.SetResponse(result);
        ReportIfOverLimit(result);
    }

    /// <summary>
    /// Reports a script that has exceeded a limit to the operator, because libraries retry it and hide the error. The status
    /// omits the error, which can contain a key.
    /// </summary>
    public void ReportIfOverLimit(in OperationResult result)
    {
        var isOverLimit = result.Reason == RefusalCode.BadRequest || (result.Reason == RefusalCode.TimedOut && _isLarge);
        if (result.Kind != ResultKind.Refused || !isOverLimit || _hasReportedRefusal)
            return;
        const string Remedy = "If the script processes the backlog of a job queue, see Backlogs in docs/guides/lua.md.";
        var server = Call.Server;
        var advice = $"The script {Script.Hash} has exceeded a limit, which the node's log names (F312). {Remedy}";
        server.Node.Counters.RefusedCommands.Add("EVAL", advice, server.Time.UnixMs());
        server.Warnings.LogWarning(312, $"Stopped the script {Script.Hash} of {Flow.Principal}: {result.Message} {Remedy}");
    }

    /// <summary>Writes the permission denials that the script's last run deferred to the audit log.</summary>
    public void AuditDeferredDenials() => _denials?.LogDeferred();

    /// <inheritdoc/>
    public override IEnumerable<Key> GetOwnWrites(bool isNoLoop) => _lastRun.ReplacedKeys ?? [];

    /// <inheritdoc/>
    public override void ReleaseResults()
    {
        _lastRun = ([], [], null);
        Call.WrittenKeys = null;
    }

    /// <summary>Returns the refusal of a script whose deadline has passed.</summary>
    public OperationResult CreateTimeout() =>
        OperationResult.Refused(
            RefusalCode.TimedOut,
            $"The script did not complete within {TimeoutMs} ms, because "
                + "other scripts of this user were running. Nothing was written, so it is safe to retry."
        );

    /// <summary>
    /// Records that the script accesses a key. Returns false if the key must first be prefetched with
    /// <see cref="FetchHintAsync"/>.
    /// </summary>
    public bool TryProvide(Workspace workspace, Key key, CommandSpec command)
    {
        var isRecorded = Script.UsesUndeclaredKeys && !Call.TracksReads && !workspace.WantsHints;
        if (isRecorded || _declaredKeys.Contains(key))
            return true;
        Script.UsesUndeclaredKeys = true;
        if (Call.TracksReads && command.Flags.HasFlag(CommandFlags.ReadOnly))
            Call.Client.Notifications.Tracking?.OnUndeclaredRead(key, isAlreadyRead: workspace.Contains(key));
        return !workspace.WantsHints || workspace.Contains(key);
    }

    /// <summary>Prefetches the value of a key that is not declared in KEYS.</summary>
    public async Task FetchHintAsync(Workspace workspace, Key key)
    {
        // The value serves only as a guess, so read it without waiting for a lock. Waiting could deadlock, because the lock
        // holder may be waiting for this script's locks.
        var peek = new Phase(
            [(key, TransactionStep.CreatePeek(TransactionStep.NeverWaits))],
            DeadlineMs - Call.Server.Time.MonotonicMs()
        );
        await Call.Server.Groups.SendAsync(peek, Flow);
        workspace.Guess(key, peek.Results[0]);
    }

    // Report no error to the audit log, which would record it as a refusal although the script's writes have been committed.
    private void WriteResponse(RespWriter writer)
    {
        if (_lastRun.Response.Length <= RespWriter.FlushThresholdBytes)
            writer.Encoded(_lastRun.Response, firstError: null);
        else
            StreamResponse(writer, _lastRun.Response);
    }

    // Writes a large response as the client reads it, so that the connection's output holds no second copy.
    private static void StreamResponse(RespWriter writer, byte[] response)
    {
        const int PartBytes = RespWriter.FlushThresholdBytes;
        writer.Stream((response.Length + PartBytes - 1) / PartBytes, part =>
        {
            var rest = response.AsSpan(part * PartBytes);
            writer.Encoded(rest[..Math.Min(rest.Length, PartBytes)], firstError: null);
        });
    }

    // This class is thread-safe, because a closing connection logs the denials while the script may still be running.
    private sealed class Denials(CommandCall call)
    {
        private readonly Lock _lock = new();
        private readonly HashSet<int> _logged = [];
        private readonly List<(string Name, byte[][] Arguments)> _deferred = [];
        private long _deferredBytes;

        public void Add(string name, byte[][] arguments, bool isSpeculative)
        {
            lock (_lock)
            {
                _deferredBytes +=
                    ((arguments.Length + 1L) * RespParser.ArgumentOverheadBytes) + arguments.Sum(a => (long)a.Length);
                if (isSpeculative && _deferredBytes <= MaxDeferredDenialBytes)
                    _deferred.Add((name, arguments));
                else
                    Log(name, arguments);
            }
        }

        public void DiscardDeferred()
        {
            lock (_lock)
            {
                _deferred.Clear();
                _deferredBytes = 0;
            }
        }

        public void LogDeferred()
        {
            lock (_lock)
                _deferred.ForEach(denial => Log(denial.Name, denial.Arguments));
        }

        // Deduplicates denials by hash, because a rerun of the script repeats them. The random seed prevents crafted collisions.
        private void Log(string name, byte[][] arguments)
        {
            var hash = new HashCode();
            hash.Add(name);
            foreach (var argument in arguments)
            {
                hash.Add(argument.Length);
                hash.AddBytes(argument);
            }
            if (_logged.Count >= AuditWriter.MaxRefusalsPerPrincipal || _logged.Add(hash.ToHashCode()))
                call.Server.Audit.LogCommand(
                    call.Session.User,
                    call.Session.RemoteEndPoint,
                    name,
                    arguments,
                    AuditWriter.WasRefused
                );
        }
    }
}
