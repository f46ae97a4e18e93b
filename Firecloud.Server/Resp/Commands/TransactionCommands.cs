// The commands between MULTI and EXEC are queued in the session. EXEC plans them and runs them as an ExecCommand.
using System.Diagnostics;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;
using Firecloud.Server.Resp.Connections;
using Firecloud.Server.Resp.Wire;
using static Firecloud.Server.Resp.Commands.Responses;

namespace Firecloud.Server.Resp.Commands;

/// <summary>The commands that a client has queued between MULTI and EXEC.</summary>
internal sealed class QueuedCommands
{
    // A placeholder definition that is passed to the audit log when a command is queued. The placeholder has no write or admin
    // flag, so the command is not audited until EXEC runs it.
    private static readonly CommandSpec Queued = new("QUEUED", -1, CommandFlags.None) { Summary = "", Group = "" };

    private readonly List<CommandCall> _calls = [];
    private int _keyArguments;

    /// <summary>Gets the number of queued commands.</summary>
    public int Count => _calls.Count;

    /// <summary>Gets the size of the queued commands, in bytes.</summary>
    public long Bytes { get; private set; }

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
            Refuse(call);
            call.Response = Fail(error);
            return call;
        }
        if (!IsRefused)
            _calls.Add(call);
        call.Connection.ChargeQueuedBytes(IsRefused ? 0 : Bytes);
        return call with { Spec = Queued, Response = writer => writer.Simple("QUEUED") };
    }

    private string? GetRejectionReason(CommandCall call)
    {
        var (spec, settings) = (call.Spec, call.Server.Settings);
        if (spec.GetPlan(call) is null || call.IsAdmin || spec.Group is "firecloud" or UnsupportedCommands.Group)
            return $"ERR {spec.Name} is not allowed inside a transaction.";
        // EXEC creates a request for each key argument, which takes much more memory than the argument.
        _keyArguments += spec.Keys.GetKeys(call.Arguments).Count();
        if (_keyArguments > CommandRules.MaxArguments)
            return $"ERR The commands of the transaction have {_keyArguments} key arguments, but the limit is {CommandRules.MaxArguments}. Split it into smaller ones.";
        Bytes += call.Arguments.Sum(a => (long)a.Length + RespParser.ArgumentOverheadBytes);
        return _calls.Count >= CommandRules.MaxArguments
                ? $"ERR A transaction can contain at most {CommandRules.MaxArguments} commands. Split it into smaller ones."
            : Bytes > settings.MaxQueryBytes
                ? $"ERR A transaction can contain at most {settings.MaxQueryBytes} bytes (firecloud.advanced.resp.max-query-buffer)."
            : null;
    }

    /// <summary>Discards the queued commands and makes EXEC abort.</summary>
    public void Refuse(CommandCall call)
    {
        IsRefused = true;
        _calls.Clear();
        call.Connection.ChargeQueuedBytes(0);
    }
}

/// <summary>Implements the Redis commands MULTI, EXEC, DISCARD, WATCH and UNWATCH.</summary>
internal static class TransactionCommands
{
    private const string Group = "transactions";

    public static readonly CommandSpec[] All =
    [
        new("MULTI", 1, CommandFlags.Fast)
        {
            Group = Group,
            Since = "1.2.0",
            Summary = "Starts a transaction. Subsequent commands are queued, and EXEC runs them atomically.",
            Differences =
                "Commands that operate on a range of keys (such as SCAN) and FIRECLOUD.* commands are refused, and EXEC then aborts the transaction.",
            Plan = Multi,
        },
        // EXEC has no flags, because permissions are checked for each queued command.
        new("EXEC", 1, CommandFlags.None)
        {
            Group = Group,
            Since = "1.2.0",
            Summary = "Runs the queued commands and returns their responses. Returns null if a watched key has changed.",
            Differences =
                $"A transaction can use at most {Transaction.MaxKeys} keys, including the watched keys. An error that Redis would not raise, such as an exceeded limit, aborts the whole transaction with EXECABORT. So does a script that is not in the node's cache.",
            Atomicity =
                "The entire transaction is atomic, so other clients see all of its keys either before or after it. An UNKNOWN error means that either all of the commands or none of them were applied.",
            PlanInSteps = PlanExecAsync,
        },
        new("DISCARD", 1, CommandFlags.Fast)
        {
            Group = Group,
            Since = "2.0.0",
            Summary = "Discards the queued commands and ends the transaction.",
            Plan = call => call.Session.Transaction is null ? Fail("ERR DISCARD without MULTI") : Discard(call),
        },
        new("WATCH", -2, CommandFlags.ReadOnly | CommandFlags.Fast)
        {
            Syntax = "key [key …]",
            Group = Group,
            Since = "2.2.0",
            Keys = KeyPositions.All,
            Summary = "Watches keys, so that the next EXEC aborts if any of them has changed.",
            Atomicity = "Each key is watched from some point between the request and the response.",
            Differences =
                $"At most {Transaction.MaxKeys} keys can be watched at a time. If WATCH fails, the next EXEC aborts unless UNWATCH is sent first. A missing key can count as changed although it was not written, if the WATCH lasts for several seconds or if many transactions lock the key.",
            UsesVersions = true,
            Plan = Watch,
        },
        new("UNWATCH", 1, CommandFlags.Fast)
        {
            Group = Group,
            Since = "2.2.0",
            Summary = "Stops watching the keys that WATCH registered.",
            Plan = call => Unwatch(call.Session),
        },
    ];

    /// <summary>Returns true if the command runs immediately inside a transaction instead of being queued.</summary>
    public static bool BypassesQueue(CommandSpec spec) =>
        spec.Name is "MULTI" or "EXEC" or "DISCARD" or "WATCH" or "RESET" or "QUIT";

    /// <summary>Discards the session's transaction, if there is one, and clears the watched keys.</summary>
    public static ResponseWriter Discard(CommandCall call)
    {
        call.Session.Transaction = null;
        call.Connection.ChargeQueuedBytes(0);
        return Unwatch(call.Session);
    }

    /// <summary>Returns the response to a rejected command, and aborts the transaction that depends on it, if any.</summary>
    public static ResponseWriter Reject(CommandCall call, string error)
    {
        var session = call.Session;
        if (session.Transaction is not null && call.Spec.Name == "EXEC")
        {
            Discard(call);
            var reason = error.StartsWith("ERR ", StringComparison.Ordinal) ? error["ERR ".Length..] : error;
            return Fail($"EXECABORT Transaction discarded because of: {reason}");
        }
        session.Transaction?.Refuse(call);
        if (call.Spec.Name == "WATCH" && session.User is not null && !RespErrors.IsRaisedByRedis(error))
            (session.Watched ??= new WatchedKeys(call.Connection.MemoryAccount)).MarkFailed();
        return Fail(error);
    }

    private static ResponseWriter Multi(CommandCall call)
    {
        if (call.Session.Transaction is not null)
            return Fail("ERR MULTI calls can not be nested");
        call.Session.Transaction = new QueuedCommands();
        return writer => writer.Ok();
    }

    private static ResponseWriter Unwatch(RespSession session)
    {
        session.Watched?.Release();
        session.Watched = null;
        return writer => writer.Ok();
    }

    private static ResponseWriter Watch(CommandCall call)
    {
        var session = call.Session;
        if (session.Transaction is not null)
            return Fail("ERR WATCH inside MULTI is not allowed");
        var peeks = call.Arguments[1..].Select(key => call.Submit(key, TransactionStep.WaitingPeek)).ToArray();
        return (session.Watched ??= new WatchedKeys(call.Connection.MemoryAccount)).Add(peeks);
    }

    private static async Task PlanExecAsync(CommandCall call)
    {
        var (session, connection) = (call.Session, call.Connection);
        var (transaction, watched) = (session.Transaction, session.Watched);
        if (transaction is null)
        {
            call.Response = Fail("ERR EXEC without MULTI");
            return;
        }
        Discard(call);
        call.Queued = transaction.Calls;
        var error =
            transaction.IsRefused ? "EXECABORT Transaction discarded because of previous errors."
            : watched is { HasFailed: true } ? "EXECABORT Transaction discarded because WATCH failed."
            : watched?.MayBeReadBy(session.User) == false ? "NOPERM No permissions to access a key" // The user may have changed.
            : null;
        if (error is not null)
        {
            call.Response = Fail(error);
            return;
        }
        connection.Batch.ChargeQueuedBytes(transaction.Bytes);
        List<StoreCommand> commands = [];
        foreach (var queued in transaction.Calls)
        {
            if (connection.Cpu.MustWait(queued) && !await connection.Cpu.TakeTurn(canRefuse: false))
                throw new OperationCanceledException();
            var startedAt = Stopwatch.GetTimestamp();
            queued.Plan();
            commands.Add(queued.Command ?? new PlannedCommand(queued) { IsInExec = true });
            connection.Cpu.Charge(startedAt);
        }
        call.Command = new ExecCommand(call, commands, watched);
    }
}
