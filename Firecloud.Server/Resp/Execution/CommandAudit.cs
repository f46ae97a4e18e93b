using Firecloud.Actors.Access;
using Firecloud.Actors.Settings;

namespace Firecloud.Server.Resp.Execution;

/// <summary>Selects the Redis commands and the arguments that are written to the audit log.</summary>
internal static class CommandAudit
{
    /// <summary>
    /// Waits while the log has a backlog, if the command can add to it. A connection waits before it runs a command, so that no
    /// new entries arise, and before it writes a response, so that the entries of a batch are not all buffered at once.
    /// </summary>
    /// <exception cref="OperationCanceledException">The connection was terminated during the wait.</exception>
    public static Task WaitForLogAsync(CommandCall call) =>
        call.Server.Audit.Output.HasAuditBacklog && (IsAudited(call) || CausesOtherEntries(call))
            ? call.Server.Audit.Output.WaitForAuditBacklogAsync(call.Account.Terminated)
            : Task.CompletedTask;

    /// <summary>
    /// Writes an audit entry for a command that has completed, or whose connection closed before the response was sent.
    /// </summary>
    /// <param name="call">The command to audit.</param>
    /// <param name="error">The first error in the command's response, or null if the command succeeded.</param>
    public static void Log(CommandCall call, string? error)
    {
        // If EXEC aborted the transaction, its queued commands have not been audited yet, so audit each of them with the error
        // that EXEC returned. An abort caused by a change to the watched key returns no error, so it is audited as EXECABORT.
        if (call.Queued is { } commands)
        {
            call.Queued = null;
            foreach (var command in commands)
                Log(command, error ?? "EXECABORT");
        }
        (call.Command as ScriptInvocation)?.AuditDeferredDenials();
        if (!IsAudited(call) && !(IsDenial(call.Rejection ?? error) && call.Server.Audit.Kind != AuditKind.Off))
            return;
        // StackExchange.Redis sends this read regardless of its user's key prefixes, and ignores the denial.
        if (StackExchangeRules.ReadsTieBreaker(call))
            return;
        // A rejected command has certainly not run, even if its connection closed before the response was sent.
        var outcome = call.IsRejected ? AuditWriter.WasRefused : DescribeOutcome(error);
        call.Server.Audit.LogCommand(call.Session.User, call.Session.RemoteEndPoint, GetName(call), GetArguments(call), outcome);
    }

    /// <summary>Returns true if an error reports missing rights. Such errors are audited at every audit level.</summary>
    public static bool IsDenial(string? error) =>
        error is not null
        && (error.StartsWith("NOPERM", StringComparison.Ordinal) || error.StartsWith("NOAUTH", StringComparison.Ordinal));

    /// <summary>Returns the name of a command, followed by its databases unless it uses only database 0.</summary>
    public static string GetName(CommandCall call) =>
        call.IsAdmin || call is { Database: 0, WrittenDatabases: null or [0] }
            ? call.Spec.Name
            : $"{call.Spec.Name}@{string.Join(',', call.WrittenDatabases ?? [call.Database])}";

    /// <summary>Returns the arguments that identify what a command accesses. They include no values or passwords.</summary>
    public static byte[][] GetArguments(CommandCall call) =>
        call.IsAdmin
        || call.Spec.IsAlwaysAudited
        || call.Spec.AdminSubcommands.Count > 0
        || call.Spec.Name is "SUBSCRIBE" or "PSUBSCRIBE" or "FIRECLOUD.WATCH"
            ? call.Arguments[1..]
            : [.. call.ChangedKeys ?? call.Spec.Keys.GetKeys(call.Arguments)];

    private static bool IsAudited(CommandCall call) =>
        call.Server.Audit.Kind != AuditKind.Off
        && (
            call.IsAdmin
            || call.Spec.IsAlwaysAudited
            || (call.Server.Audit.Kind == AuditKind.Writes && call.ChangedKeys is not null)
        );

    // Returns true for commands that are not audited themselves but can cause audit entries: logins, transactions and scripts.
    private static bool CausesOtherEntries(CommandCall call) =>
        call.Spec.Name is "AUTH" or "HELLO" or "EXEC" || call.Spec.RunsScript;

    private static string DescribeOutcome(string? error) =>
        error is null ? AuditWriter.Ran
        : error.StartsWith("UNKNOWN", StringComparison.Ordinal) || error.StartsWith("PARTIAL", StringComparison.Ordinal)
            ? AuditWriter.MayHaveRun
        : AuditWriter.WasRefused;
}
