using Firecloud.Actors.Shared;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Commands;
using Firecloud.Server.Resp.Wire;
using Firecloud.Transport.Logs;
using Firecloud.Transport.Timing;

namespace Firecloud.Server.Resp.Scripts;

/// <summary>A call of EVAL or one of its variants. The script can run several times, and its last run counts.</summary>
internal sealed class ScriptInvocation : ITransactionCommand
{
    private const int FirstKeyIndex = 3;

    private readonly int _keyCount;
    private ScriptRun? _lastRun;
    private HashSet<int>? _auditedDenials;

    /// <param name="call">The command, whose declared keys have been authorized.</param>
    /// <param name="script">The script.</param>
    /// <param name="keyCount">The number of declared keys.</param>
    public ScriptInvocation(CommandCall call, Script script, int keyCount)
    {
        (Call, Script, _keyCount) = (call, script, keyCount);
        (User, Flow, Protocol) = (call.Server.GetScripts(call.Session), call.Session.Flow, call.Session.Protocol);
        IsReadOnly = script.IsReadOnly || call.Spec.Flags.HasFlag(CommandFlags.ReadOnly);
        MayWrite = !IsReadOnly && call.Session.MayWrite;
        DeadlineMs = call.Server.Time.MonotonicMs() + call.Server.Node.Settings.RequestTimeoutMs;
        // A command on an invalid key is refused before it reaches the key.
        var validKeys = call
            .Spec.Keys.GetKeys(call.Arguments)
            .Where(key => call.Server.Node.Settings.Limits.Validate(key, 0) is null);
        DeclaredKeys = [.. validKeys.Select(key => new Key(key))];
    }

    public CommandCall Call { get; }

    public Script Script { get; }

    public UserScripts User { get; }

    public Flow Flow { get; }

    /// <summary>Gets the RESP version of the response.</summary>
    public int Protocol { get; }

    /// <summary>Gets a value indicating whether the command or the script excludes writes.</summary>
    public bool IsReadOnly { get; }

    /// <summary>Gets a value indicating whether the script may write, which also depends on the rights of the user.</summary>
    public bool MayWrite { get; }

    /// <summary>Gets the time after which no run continues, on the server's monotonic clock in milliseconds.</summary>
    public long DeadlineMs { get; }

    /// <summary>Gets the distinct valid keys among <see cref="Keys"/>.</summary>
    public HashSet<Key> DeclaredKeys { get; }

    /// <summary>Gets the contents of KEYS.</summary>
    public ReadOnlySpan<byte[]> Keys => Call.Arguments.AsSpan(FirstKeyIndex, _keyCount);

    /// <summary>Gets the contents of ARGV.</summary>
    public ReadOnlySpan<byte[]> Arguments => Call.Arguments.AsSpan(FirstKeyIndex + _keyCount);

    /// <inheritdoc/>
    public IEnumerable<(Key Key, bool MayWrite, bool NeedsValue)> KeyUses => DeclaredKeys.Select(key => (key, MayWrite, true));

    /// <inheritdoc/>
    public ResponseWriter Response => WriteResponse;

    /// <inheritdoc/>
    public List<Action> CommitActions => _lastRun!.CommitActions;

    /// <inheritdoc/>
    /// <remarks>The keys of a MULTI transaction are fixed, so the script is stopped if it uses an undeclared key.</remarks>
    public ValueTask<long> EvaluateAsync(Func<Key, Operation, OperationResult> run) =>
        EvaluateAsync(run, key =>
            DeclaredKeys.Contains(key)
                ? default
                : throw new ScriptStoppedException(
                    $"The script used the key {Escaping.Word(key.Span)}, which it did not declare. Inside MULTI, pass every key in KEYS."
                )
        );

    /// <summary>Runs the script once, and returns the number of bytes that the run retains.</summary>
    /// <inheritdoc cref="ScriptRun.ExecuteAsync" path="/exception"/>
    public async ValueTask<long> EvaluateAsync(Func<Key, Operation, OperationResult> run, KeyProvider provide)
    {
        _lastRun = new ScriptRun(this, provide, run);
        try
        {
            await _lastRun.ExecuteAsync();
            Call.WrittenKeys = _lastRun.WrittenKeys;
            // A connection that ends closes its flow and then audits the written keys. It may have missed those of this run.
            Interlocked.MemoryBarrier();
            return Flow.IsClosed ? throw new OperationCanceledException() : _lastRun.RetainedBytes;
        }
        catch
        {
            (_lastRun, Call.WrittenKeys) = (null, null);
            throw;
        }
    }

    /// <summary>Audits a command of the script if the user may not run it, because the script can hide the error.</summary>
    public void AuditIfDenied(CommandCall command)
    {
        if (CommandRules.GetRejectionReason(command) is var error && !CommandAudit.IsDenial(error))
            return;
        // Each run of the script repeats its denials. The hash has a random seed, so a client cannot provoke a collision.
        var hash = new HashCode();
        hash.Add(command.Spec.Name);
        foreach (var argument in CommandAudit.GetArguments(command))
        {
            hash.Add(argument.Length);
            hash.AddBytes(argument);
        }
        _auditedDenials ??= [];
        if (_auditedDenials.Count >= RefusalLimiter.MaxPerPrincipal || _auditedDenials.Add(hash.ToHashCode()))
            CommandAudit.Log(command, error);
    }

    /// <summary>Returns the refusal of a script whose deadline has passed.</summary>
    public OperationResult CreateTimeout() =>
        OperationResult.Refused(
            RefusalCode.TimedOut,
            $"The script did not complete within {Call.Server.Node.Settings.RequestTimeoutMs} ms, because its keys kept changing or "
                + "other scripts of this user were running. Nothing was written, so it is safe to retry."
        );

    // The audit log must not record an error response as a refusal, because the writes of the script have been committed.
    private void WriteResponse(RespWriter writer) => writer.Encoded(_lastRun!.Response, firstError: null);
}
