using System.Text;
using Akka.Event;
using Firecloud.Actors.Settings;
using Firecloud.Server.Shared;
using Firecloud.Transport.Logs;

namespace Firecloud.Server.Access;

/// <summary>Writes an audit log of writes and admin commands. The log never contains values.</summary>
/// <param name="kind">The kinds of commands to log.</param>
/// <param name="log">The node's log.</param>
/// <param name="time">The clock that limits the rate of warnings.</param>
internal sealed class AuditLog(AuditKind kind, ILoggingAdapter log, TimeProvider time)
{
    private const int MaxKeys = 8;
    private const int MaxNameLength = 128;

    private readonly RateLimitedWarning _loginWarning = new(log, 311, time);

    /// <summary>Gets the kinds of commands that are logged.</summary>
    public AuditKind Kind => kind;

    /// <summary>
    /// Writes an audit entry for a Redis command. The caller must first check that <see cref="Kind"/> includes the command.
    /// </summary>
    /// <param name="user">The user who sent the command, or null if the client has not logged in.</param>
    /// <param name="clientAddress">The address of the client.</param>
    /// <param name="command">The name of the command.</param>
    /// <param name="arguments">The keys of the command, or the arguments of an admin subcommand.</param>
    /// <param name="error">The first error in the command's response, or null if the command succeeded.</param>
    public void LogCommand(Principal? user, object? clientAddress, string command, IReadOnlyList<byte[]> arguments, string? error)
    {
        var argumentText = string.Concat(arguments.Take(MaxKeys).Select(k => " " + FormatArgument(k)));
        var omittedText = arguments.Count > MaxKeys ? $" and {arguments.Count - MaxKeys} more" : "";
        log.Info(
            "F301 Audit: {User} at {ClientAddress} {Outcome} {Command}{Arguments}{OmittedArguments}",
            user?.Name ?? "(nobody)",
            clientAddress,
            DescribeOutcome(error),
            command,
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
            LogText.Sanitize(methodAndPath, MaxNameLength)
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
                text
                    + " (rejected without verification: the password is already known to be wrong, or there were too many login attempts)"
            ); // Rate-limit this warning, because a client can cause these rejections at an unlimited rate.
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
