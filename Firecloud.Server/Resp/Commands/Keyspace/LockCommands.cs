// A lock is a reserved key with an expiration (see LockNames), and its value identifies the holder. The commands declare the
// lock's name as their key, so that the user's key prefixes and the audit log apply to the name.
//
// The fencing token is the version of the write that acquired the lock, encoded as text that sorts in version order.
// The versions of a key always increase, even across deletion and expiration, so each holder has a higher token than all previous
// holders. The token is a string because a version does not fit in 64 bits: it includes a random ID that a node generates each
// time it starts.
using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Commands.Node;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Commands.Keyspace;

/// <summary>Implements the lock commands FIRECLOUD.LOCK, FIRECLOUD.RENEW and FIRECLOUD.UNLOCK.</summary>
internal static class LockCommands
{
    private const CommandFlags Flags = CommandFlags.Write | CommandFlags.Fast;

    public static readonly CommandSpec[] All =
    [
        CreateSpec(
            "FIRECLOUD.LOCK",
            4,
            "name holder milliseconds",
            "Acquires a lock for the given holder and duration. Returns a fencing token, or null if the lock is already held, even by the same holder.",
            call => AcquireOrRenew(call, LockOperations.Acquire(call[2]))
        ) with
        {
            Run = AcquireAsync,
            RunsWhen = call => call.IsOutsideTransaction,
        },
        CreateSpec(
            "FIRECLOUD.RENEW",
            4,
            "name holder milliseconds",
            "Extends a lock to the given duration from now, if the given holder owns it. Returns the unchanged fencing token, or null if the holder does not own the lock. "
                + "After an UNKNOWN error of FIRECLOUD.LOCK, this command settles whether the lock was acquired.",
            call => AcquireOrRenew(call, LockOperations.Renew(call[2]))
        ),
        CreateSpec(
            "FIRECLOUD.UNLOCK",
            3,
            "name holder",
            "Releases a lock if the given holder owns it. Returns 1 if the lock was released, and 0 otherwise.",
            call => Responses.RespondWithApplied(call.SubmitToLock(call[1], LockOperations.Release(call[2])))
        ),
    ];

    private static CommandSpec CreateSpec(
        string name,
        int arity,
        string syntax,
        string summary,
        Func<CommandCall, ResponseWriter> plan
    ) =>
        new(name, arity, Flags)
        {
            Syntax = syntax,
            Group = "firecloud",
            Since = RespInfo.Version,
            Keys = KeyPositions.One,
            Summary = summary,
            UsesVersions = true,
            Plan = plan,
        };

    private static async Task<ResponseWriter> AcquireAsync(CommandCall call)
    {
        await call.PlanAndRunAsync();
        if (call.FirstRequest is not { Applied: true })
            return call.Response;
        if (await call.RemoveAttachedKeysAsync(call[1]) is { } failure)
        {
            var reason = $"The lock was acquired, but the keys of its previous holder may remain ({failure.Reason}).";
            call.Fail(new OperationResult(ResultKind.Unknown) { Message = $"{reason} Unlock it, and try again." });
        }
        return call.Response;
    }

    private static ResponseWriter AcquireOrRenew(CommandCall call, Operation operation)
    {
        if (ExpiryTime.Parse(call, 3, ExpiryFormat.Milliseconds, out var time) is { } timeError)
            return writer => writer.Error(timeError);
        return Responses.RespondTo(call.SubmitToLock(call[1], time.ApplyTo(operation)), (writer, request) =>
        {
            if (request.Applied)
                writer.Bulk(request.Result.Version.ToToken());
            else
                writer.Null();
        });
    }
}
