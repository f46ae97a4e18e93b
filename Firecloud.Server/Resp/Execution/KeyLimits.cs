using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;

namespace Firecloud.Server.Resp.Execution;

/// <summary>Limits the number of keys of one command. See "Wide transactions" in docs/internals/transactions.md.</summary>
internal static class KeyLimits
{
    /// <summary>The maximum number of arguments of a wide command: a value for each key, the name and a few options.</summary>
    public const int MaxWideArguments = (2 * CommitRecord.MaxWideKeys) + 8;

    /// <summary>The estimated memory that the transaction of a wide command needs for each of its keys, in bytes.</summary>
    public const int TransactionBytesPerKey = 1024;

    // One wide command must fit into the memory of all clients, together with its requests, its arguments and its values.
    private const int MemoryBytesPerKey = 2 * TransactionBytesPerKey;

    /// <summary>Returns an error if a command has too many keys, and null otherwise.</summary>
    public static string? Validate(CommandCall call)
    {
        var spec = call.Spec;
        // Scripts are exempt from this check, because they report too many keys with a different error.
        var hasMovableKeys = spec.Keys is { CountAt: > 0 } or { FindInOptions: not null } && !spec.RunsScript;
        if (call.Count <= Transaction.MaxKeys || (spec.Keys.Last >= 0 && !hasMovableKeys))
            return null;
        var keys = spec.Keys.GetKeys(call.Arguments);
        // Every occurrence of a key takes memory, so repetitions count in a command that exceeds the usual number of arguments.
        var count = call.Count > CommandRules.MaxArguments ? keys.Count() : keys.Distinct(BytesComparer.Instance).Count();
        var (maxKeys, condition) = GetLimit(call);
        return count > maxKeys
            ? $"ERR {spec.Name} was called with {count} keys, but the limit is {maxKeys}{condition}. {GetRemedy(spec)}"
            : null;
    }

    /// <summary>Returns the sentence that tells the user how to avoid too many keys or arguments.</summary>
    public static string GetRemedy(CommandSpec? spec) =>
        spec?.Name is "DEL" or "UNLINK"
            ? "Split it into several commands, or run 'firecloud delete-prefix' to delete all keys with a prefix."
            : "Split it into several commands.";

    private static (long MaxKeys, string Condition) GetLimit(CommandCall call)
    {
        if (!call.Spec.MayBeWide)
            return (Transaction.MaxKeys, "");
        if (call.IsInScript || call.Session.Transaction is not null)
            return (Transaction.MaxKeys, " inside MULTI or a script");
        var fittingKeys = Math.Max(Transaction.MaxKeys, call.Server.Settings.MemoryBytes / MemoryBytesPerKey);
        return fittingKeys < CommitRecord.MaxWideKeys
            ? (fittingKeys, $" (one per {MemoryBytesPerKey} bytes of firecloud.resp.memory)")
            : (CommitRecord.MaxWideKeys, "");
    }
}
