using Firecloud.Actors.Settings;

namespace Firecloud.Server.Resp.Commands;

/// <summary>Selects the Redis commands and the arguments that are written to the audit log.</summary>
internal static class CommandAudit
{
    /// <summary>
    /// Writes an audit entry for a command that has completed, or whose connection closed before the response was sent.
    /// </summary>
    /// <param name="call">The command to audit.</param>
    /// <param name="error">The first error in the command's response, or null if the command succeeded.</param>
    public static void Log(CommandCall call, string? error)
    {
        // If EXEC aborted the transaction, its queued commands have not been audited yet, so audit each of them with the error
        // that EXEC returned. An abort caused by a change to the watched key returns no error, so it is audited as EXECABORT.
        if (call.Session.Executing is { } commands)
        {
            call.Session.Executing = null;
            foreach (var command in commands)
                Log(command, error ?? "EXECABORT");
        }
        var audit = call.Server.Audit;
        if (audit.Kind == AuditKind.Off)
            return;
        var isAuditedWrite = audit.Kind == AuditKind.Writes && call.Spec.Flags.HasFlag(CommandFlags.Write);
        if (!call.IsAdmin && !call.Spec.IsAlwaysAudited && !isAuditedWrite)
            return;
        var auditsAllArguments = call.IsAdmin || call.Spec.IsAlwaysAudited || call.Spec.AdminSubcommands.Count > 0;
        var auditedArguments = auditsAllArguments ? [.. call.Arguments.Skip(1)] : call.Spec.Keys.GetKeys(call.Arguments).ToList();
        audit.LogCommand(call.Session.User, call.Session.RemoteEndPoint, call.Spec.Name, auditedArguments, error);
    }
}
