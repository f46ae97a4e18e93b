using System.Text;
using Akka.Event;
using Firecloud.Actors.Settings;
using Firecloud.Server.Resp.Commands;
using Firecloud.Server.Resp.Wire;
using Firecloud.Server.Shared;
using Firecloud.Transport.Logs;

namespace Firecloud.Server.Access;

/// <summary>Writes an audit log of writes and admin commands. The log never contains values.</summary>
/// <param name="kind">Selects the commands to log.</param>
/// <param name="log">The node's log.</param>
/// <param name="time">The clock that limits the rate of warnings.</param>
internal sealed class RespAudit(AuditKind kind, ILoggingAdapter log, TimeProvider time)
{
    private const int MaxKeys = 8;
    private const int MaxNameLength = 128;

    private readonly RateLimitedWarning _loginWarning = new(log, 311, time);

    /// <summary>
    /// Writes an audit entry for a command that has completed, or whose connection closed before the response was sent.
    /// </summary>
    /// <param name="call">The command to audit.</param>
    /// <param name="error">The first error in the command's response, or null if the command succeeded.</param>
    public void Log(CommandCall call, string? error)
    {
        // If EXEC ended without individual results for its queued commands, audit each of them with the outcome of EXEC. If EXEC
        // returned no error in that case, it returned null because the watched key changed, so the commands are audited as
        // aborted.
        if (call.Session.Executing is { } commands)
        {
            call.Session.Executing = null;
            foreach (var command in commands)
                Log(command, error ?? "EXECABORT");
        }
        if (kind == AuditKind.Off)
            return;
        if (!call.IsAdmin && !(kind == AuditKind.Writes && call.Spec.Flags.HasFlag(CommandFlags.Write)))
            return;
        var hasAdminSubcommands = call.Spec.AdminSubcommands.Count > 0;
        var auditedArguments = hasAdminSubcommands
            ? [.. call.Arguments.Skip(1)]
            : call.Spec.Keys.GetKeys(call.Arguments).ToList();
        var argumentText = string.Concat(auditedArguments.Take(MaxKeys).Select(k => " " + FormatArgument(k)));
        var omittedText = auditedArguments.Count > MaxKeys ? $" and {auditedArguments.Count - MaxKeys} more" : "";
        log.Info(
            "F301 Audit: {User} at {ClientAddress} {Outcome} {Command}{Arguments}{OmittedArguments}",
            call.Session.User?.Name ?? "(nobody)",
            call.Session.RemoteEndPoint,
            DescribeOutcome(error),
            call.Spec.Name,
            argumentText,
            omittedText
        );
    }

    /// <summary>Writes an audit entry for an HTTP request that modifies a key or the cluster.</summary>
    /// <param name="user">The user who sent the request.</param>
    /// <param name="clientAddress">The address of the client.</param>
    /// <param name="methodAndPath">The HTTP method and path of the request.</param>
    /// <param name="isAdmin">True for an admin command, false for a write to a key.</param>
    /// <param name="status">The HTTP status code of the response.</param>
    public void Log(Principal user, object? clientAddress, string methodAndPath, bool isAdmin, int status)
    {
        if (kind == AuditKind.Off || (!isAdmin && kind != AuditKind.Writes))
            return;
        var outcome =
            status < 400 ? "ran"
            : status == 504 ? "may have run"
            : "was refused";
        log.Info(
            "F302 Audit: {User} at {ClientAddress} {Outcome} {Request}",
            user.Name,
            clientAddress,
            outcome,
            RespErrors.Sanitize(methodAndPath, MaxNameLength)
        );
    }

    /// <summary>Writes an audit entry for a login attempt.</summary>
    public void LogLogin(object? clientAddress, string name, LoginResult login)
    {
        if (kind == AuditKind.Off)
            return;
        var text =
            $"Audit: {clientAddress} {(login.User is not null ? "logged in" : "failed to log in")} as user {FormatArgument(Encoding.UTF8.GetBytes(name))}";
        if (login.WasVerified)
            log.Info("F303 {LoginAttempt}", text);
        else
            _loginWarning.Log(
                text + " (rejected without verification: the password has failed before, or there are too many attempts)"
            ); // Rate-limited, because clients can trigger this at any rate.
    }

    // Formats a key or name for the audit log. Spaces are escaped as well as control characters, so that one key cannot be
    // mistaken for several keys or for the text of another entry.
    private static string FormatArgument(byte[] bytes) =>
        bytes.Length <= MaxNameLength ? Escaping.Word(bytes) : $"{Escaping.Word(bytes.AsSpan(0, MaxNameLength))}…";

    private static string DescribeOutcome(string? error) =>
        error is null ? "ran"
        : error.StartsWith("UNKNOWN", StringComparison.Ordinal) || error.StartsWith("PARTIAL", StringComparison.Ordinal)
            ? "may have run"
        : "was refused";
}
