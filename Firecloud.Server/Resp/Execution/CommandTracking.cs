using Firecloud.Server.Resp.Push;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Execution;

/// <summary>Reports the keys of commands to the client's <see cref="ClientTracking"/>, if tracking is on.</summary>
internal static class CommandTracking
{
    /// <summary>Records the keys that a command is about to read. Must be called for every command, in order.</summary>
    public static void RecordReads(CommandCall call)
    {
        if (call.Client.Notifications.Tracking is not { } tracking)
            return;
        var name = call.Spec.Name;
        var transaction = call.Session.Transaction;
        var keepsCachingDecision = transaction is null
            ? name is "MULTI" or "CLIENT" && !call.IsRejected
            : name is not ("EXEC" or "DISCARD");
        if (keepsCachingDecision)
            return;
        if (!tracking.TakeCachingDecision() || call.IsRejected || name == "DISCARD")
            return;
        foreach (var read in transaction?.Calls ?? [call])
        {
            read.TracksReads = read.Spec.Flags.HasFlag(CommandFlags.ReadOnly) || read.Spec.RunsScript;
            if (read.TracksReads)
                tracking.OnRead(read.Spec.Keys.GetKeys(read.Arguments));
        }
    }

    /// <inheritdoc cref="ClientTracking.WriteOwnInvalidations" path="/summary"/>
    public static void WriteOwnInvalidations(CommandCall call, RespWriter writer)
    {
        if (call.Client.Notifications.Tracking is not { } tracking)
            return;
        foreach (var command in tracking.HasOwnDeletes && !call.IsRejected ? call.Queued ?? [call] : [])
        {
            byte[][] keys = [.. command.Spec.Keys.GetKeys(command.Arguments)];
            var mayUseAnyKey =
                command.Command is ScriptInvocation { Script.UsesUndeclaredKeys: true }
                || (keys.Length == 0 && command.Spec.Flags.HasFlag(CommandFlags.ReadOnly));
            tracking.ForgetOwnDeletes(mayUseAnyKey ? null : keys);
        }
        if (call.Command?.OwnChanges is { } changes)
            tracking.OnCommitted(changes);
        tracking.WriteOwnInvalidations(GetWrites(call), call.Queued is not null, writer);
    }

    private static IEnumerable<byte[]>[] GetWrites(CommandCall call) =>
        call.IsRejected ? []
        : call.Queued is { } queued ? [.. queued.SelectMany(GetWrites)]
        : call.ChangedKeys is { } keys ? [keys]
        : [];
}
