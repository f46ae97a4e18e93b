using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;

namespace Firecloud.Server.Resp.Execution;

/// <summary>The commands that a client has queued between MULTI and EXEC.</summary>
internal sealed class QueuedCommands(IClientContext client)
{
    private const string NotAllowed = "ERR Command not allowed inside a transaction.";

    // The estimated memory that EXEC needs for each key of a script, in bytes. No request is created for such a key.
    private const int ScriptKeyBytes = 128;

    // A placeholder definition that is passed to the audit log when a command is queued. The placeholder has no write or admin
    // flag, so the command is not audited until EXEC runs it.
    public static readonly CommandSpec Queued = new("QUEUED", -1, CommandFlags.None) { Summary = "", Group = "" };

    private readonly List<CommandCall> _calls = [];
    private readonly HashSet<byte[]> _keys = new(BytesComparer.Instance);
    private long _bytes;
    private long _chargedBytes;

    /// <summary>Gets the number of queued commands.</summary>
    public int Count => _calls.Count;

    /// <summary>Gets the queued commands in the order in which the client sent them.</summary>
    public IReadOnlyList<CommandCall> Calls => _calls;

    /// <summary>True if a command was rejected while queuing, in which case EXEC aborts the transaction.</summary>
    public bool IsRefused { get; private set; }

    /// <summary>Queues a command, or marks the transaction as failed if the command is not allowed.</summary>
    /// <param name="call">The command to queue.</param>
    /// <param name="error">
    /// The error that the caller found when it validated the command, or null if the command is valid.
    /// </param>
    /// <returns>The call to audit. Its response is QUEUED or an error.</returns>
    public CommandCall Add(CommandCall call, string? error)
    {
        error ??= GetRejectionReason(call);
        if (error is not null)
        {
            Refuse();
            call.Response = Responses.Fail(error);
            return call;
        }
        if (!IsRefused)
            _calls.Add(call);
        client.Account.SetUsage(ref _chargedBytes, IsRefused ? 0 : _bytes);
        return call with { Spec = Queued, Response = writer => writer.Simple("QUEUED") };
    }

    private string? GetRejectionReason(CommandCall call)
    {
        var spec = call.Spec;
        var settings = call.Server.Settings;
        var isForbidden = spec.GetPlan(call) is null || call.IsAdmin || spec.Group == "firecloud";
        if (isForbidden)
            return new CommandRefusal(spec.Name, NotAllowed, $"Send {spec.Name} outside MULTI.").Report(call);
        if (IsRefused)
            return null;
        foreach (var key in spec.Keys.GetKeys(call.Arguments))
        {
            _keys.Add(key);
            _bytes += spec.RunsScript ? ScriptKeyBytes : RespRequest.EstimatedBytes;
        }
        // Reject the command now only if the transaction is far above the key limit. Otherwise, let EXEC report the violation,
        // because many client libraries show only the error from EXEC.
        if (_keys.Count > CommandRules.MaxArguments)
            return $"ERR The transaction has {_keys.Count} keys, but the limit is {Transaction.MaxKeys}. Split it into smaller ones.";
        _bytes += call.GetSize();
        return _calls.Count >= CommandRules.MaxArguments
                ? $"ERR A transaction can contain at most {CommandRules.MaxArguments} commands. Split it into smaller ones."
            : _bytes > settings.MaxQueryBytes
                ? $"ERR A transaction can contain at most {settings.MaxQueryBytes} bytes "
                    + "(firecloud.advanced.resp.max-query-buffer)."
            : null;
    }

    /// <summary>Discards the queued commands and makes EXEC abort.</summary>
    public void Refuse()
    {
        IsRefused = true;
        _calls.Clear();
        _keys.Clear();
        Release();
    }

    /// <summary>Releases the memory that is charged for the commands.</summary>
    public void Release() => client.Account.SetUsage(ref _chargedBytes, 0);

    /// <summary>Prepares the queued commands for EXEC, and transfers their memory charge to the client's current batch.</summary>
    public async ValueTask<List<StoreCommand>> PlanAsync()
    {
        client.Batch.ChargeQueuedBytes(_bytes);
        List<StoreCommand> commands = [];
        var database = client.Session.Database;
        foreach (var call in _calls)
        {
            // Measure the processor time even of small commands, because this loop bypasses the usual per-command throttling.
            using var step = await call.Account.BeginStepAsync(call.GetStepCost(valueBytes: long.MaxValue));
            call.IsInExec = true;
            call.Database = database;
            call.Plan();
            database = call.Database;
            commands.Add(call.Command ?? new PlannedCommand(call));
        }
        return commands;
    }
}
