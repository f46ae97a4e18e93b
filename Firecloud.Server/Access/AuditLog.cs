using System.Text;
using Akka.Event;
using Firecloud.Actors.Settings;
using Firecloud.Actors.Shared;
using Firecloud.Server.Shared;
using Firecloud.Transport.Logs;

namespace Firecloud.Server.Access;

/// <summary>Writes an audit log of writes and admin commands. The log never contains values.</summary>
/// <param name="kind">The kinds of commands to log.</param>
/// <param name="log">The node's log.</param>
/// <param name="time">The clock that limits the rate of warnings.</param>
internal sealed class AuditLog(AuditKind kind, ILoggingAdapter log, TimeProvider time)
{
    // Percent-encoding triples the length of a key, and must not push the key out of the entry.
    private const int MaxRequestLength = 32 + 3 * AuditWriter.MaxArgumentBytes;

    private readonly AuditWriter _writer = new(log);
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
    public void LogCommand(
        Principal? user,
        object? clientAddress,
        string command,
        IReadOnlyList<byte[]> arguments,
        string? error
    ) => _writer.Write(user?.Name ?? "(nobody)", clientAddress, DescribeOutcome(error), command, arguments);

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
            status < 400 ? AuditWriter.Ran
            : status == 504 ? AuditWriter.MayHaveRun
            : AuditWriter.WasRefused;
        log.Info(
            "F302 Audit: {User} at {ClientAddress} {Outcome} {Request}",
            user.Name,
            clientAddress,
            outcome,
            Escaping.Line(LogText.Sanitize(methodAndPath, MaxRequestLength))
        );
    }

    /// <summary>Writes an audit entry for a login attempt.</summary>
    public void LogLogin(object? clientAddress, string name, LoginResult login)
    {
        if (kind == AuditKind.Off)
            return;
        var user = AuditWriter.FormatArgument(Encoding.UTF8.GetBytes(name));
        var text = $"Audit: {clientAddress} {(login.User is not null ? "logged in" : "failed to log in")} as user {user}";
        if (login.WasVerified)
            log.Info("F303 {LoginAttempt}", text);
        else
            _loginWarning.Log(
                text
                    + " (rejected without verification: the password is already known to be wrong, or there were too many login attempts)"
            ); // Rate-limit this warning, because a client can cause these rejections at an unlimited rate.
    }

    private static string DescribeOutcome(string? error) =>
        error is null ? AuditWriter.Ran
        : error.StartsWith("UNKNOWN", StringComparison.Ordinal) || error.StartsWith("PARTIAL", StringComparison.Ordinal)
            ? AuditWriter.MayHaveRun
        : AuditWriter.WasRefused;
}
