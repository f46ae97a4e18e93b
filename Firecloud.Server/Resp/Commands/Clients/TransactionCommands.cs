// The commands between MULTI and EXEC are queued in the session. EXEC runs them together as an ExecCommand.
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Wire;
using static Firecloud.Server.Resp.Execution.Responses;

namespace Firecloud.Server.Resp.Commands.Clients;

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
        call.Session.Transaction?.Release();
        call.Session.Transaction = null;
        return Unwatch(call.Session);
    }

    /// <summary>
    /// Returns the error response for a rejected command, and aborts any transaction that depends on the command.
    /// </summary>
    public static ResponseWriter Reject(CommandCall call, string error)
    {
        var session = call.Session;
        if (session.Transaction is not null && call.Spec.Name == "EXEC")
        {
            Discard(call);
            var reason = error.StartsWith("ERR ", StringComparison.Ordinal) ? error["ERR ".Length..] : error;
            return Fail($"EXECABORT Transaction discarded because of: {reason}");
        }
        session.Transaction?.Refuse();
        var isRedirect = error.StartsWith(ClusterRedirects.ErrorPrefix, StringComparison.Ordinal);
        if (call.Spec.Name == "WATCH" && session.User is not null && !isRedirect && !RespErrors.IsRaisedByRedis(error))
            (session.Watched ??= new WatchedKeys(call.Client)).MarkFailed();
        return Fail(error);
    }

    private static ResponseWriter Multi(CommandCall call)
    {
        if (call.Session.Transaction is not null)
            return Fail("ERR MULTI calls can not be nested");
        call.Session.Transaction = new QueuedCommands(call.Client);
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
        var keys = call.Arguments.Skip(1).Distinct(BytesComparer.Instance);
        var peeks = keys.Select(key => call.Submit(key, TransactionStep.WaitingPeek)).ToArray();
        return (session.Watched ??= new WatchedKeys(call.Client)).Add(peeks);
    }

    private static async Task PlanExecAsync(CommandCall call)
    {
        var session = call.Session;
        var transaction = session.Transaction;
        var watched = session.Watched;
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
        if (error is null)
            call.Command = new ExecCommand(call, await transaction.PlanAsync(), watched);
        else
            call.Response = Fail(error);
    }
}
