using Firecloud.Actors.Access;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;
using Firecloud.Server.Resp.Scripts;
using Firecloud.Server.Resp.Wire;
using Firecloud.Transport.Timing;

namespace Firecloud.Server.Resp.Execution;

/// <summary>A call of EVAL or one of its variants. The script can run several times, and its last run counts.</summary>
internal sealed class ScriptInvocation : StoreCommand
{
    private const int FirstKeyIndex = 3;

    private readonly int _keyCount;
    private readonly HashSet<Key> _declaredKeys = [];
    private HashSet<int>? _auditedDenials;

    // The run itself is not kept, because it refers to all values of the workspace.
    private (byte[] Response, List<PendingMessage> Messages) _lastRun;

    /// <param name="call">The command, whose declared keys have been authorized.</param>
    /// <param name="script">The script.</param>
    /// <param name="keyCount">The number of declared keys.</param>
    public ScriptInvocation(CommandCall call, Script script, int keyCount)
        : base(call)
    {
        (Script, _keyCount) = (script, keyCount);
        (User, Flow, Protocol) = (call.Server.GetScripts(call.Session), call.Account.Flow, call.Session.Protocol);
        IsReadOnly = script.IsReadOnly || call.Spec.Flags.HasFlag(CommandFlags.ReadOnly);
        MayWrite = !IsReadOnly && call.Session.MayWrite;
        (MayUseAnyKey, Publishes) = (true, script.Publishes);
        // Calls of one script probably use the same undeclared keys.
        UndeclaredKeys = script.UsesUndeclaredKeys ? ReservedKeys.Create(script.Hash) : null;
        foreach (var key in KeyArguments)
        {
            // A command on an invalid key is refused before it reaches the key.
            if (call.Server.Node.Settings.Limits.Validate(key, 0) is null && _declaredKeys.Add(new Key(key)))
                Declare(new KeyUse(new Key(key), MayWrite, NeedsValue: true), 0);
        }
        foreach (var argument in Arguments)
            Bytes += argument.Length;
    }

    public Script Script { get; }

    public UserScripts User { get; }

    public Flow Flow { get; }

    /// <summary>Gets the RESP version of the response.</summary>
    public int Protocol { get; }

    /// <summary>Gets a value indicating whether the command or the script excludes writes.</summary>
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

    /// <inheritdoc/>
    public override async ValueTask<long> EvaluateAsync(Workspace workspace, RespPipeline pipeline)
    {
        DeadlineMs = Call.Server.Time.MonotonicMs() + Call.Server.Node.Settings.RequestTimeoutMs;
        var run = new ScriptRun(this, workspace);
        try
        {
            await run.ExecuteAsync();
            (_lastRun, Call.WrittenKeys) = ((run.Response, run.Messages), run.WrittenKeys);
            Script.Publishes = Publishes = _lastRun.Messages.Count > 0;
            // A connection that ends closes its flow and then audits the written keys. It may have missed those of this run.
            Interlocked.MemoryBarrier();
            return Flow.IsClosed ? throw new OperationCanceledException() : run.ResultBytes;
        }
        catch
        {
            (_lastRun, Call.WrittenKeys) = (default, null);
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
        if (_auditedDenials.Count >= AuditWriter.MaxRefusalsPerPrincipal || _auditedDenials.Add(hash.ToHashCode()))
            CommandAudit.Log(command, error);
    }

    /// <summary>Returns the refusal of a script whose deadline has passed.</summary>
    public OperationResult CreateTimeout() =>
        OperationResult.Refused(
            RefusalCode.TimedOut,
            $"The script did not complete within {Call.Server.Node.Settings.RequestTimeoutMs} ms, because "
                + "other scripts of this user were running. Nothing was written, so it is safe to retry."
        );

    /// <summary>Makes a key available before a command of the script uses it.</summary>
    public async ValueTask ProvideAsync(Workspace workspace, Key key)
    {
        if (_declaredKeys.Contains(key))
            return;
        Script.UsesUndeclaredKeys = true;
        if (!workspace.WantsHints || workspace.Contains(key))
            return;
        // The read is only a hint. It must not wait for a lock, whose holder may be waiting for the locks of this script.
        var peek = new Phase(
            [(key, TransactionStep.CreatePeek(TransactionStep.NeverWaits))],
            DeadlineMs - Call.Server.Time.MonotonicMs()
        );
        await Call.Server.Groups.SendAsync(peek, Flow);
        workspace.Guess(key, peek.Results[0]);
    }

    // The audit log must not record an error response as a refusal, because the writes of the script have been committed.
    private void WriteResponse(RespWriter writer) => writer.Encoded(_lastRun.Response, firstError: null);
}
