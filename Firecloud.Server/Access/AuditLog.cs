using System.Net;
using System.Text;
using Akka.Event;
using Firecloud.Actors.Access;
using Firecloud.Actors.Settings;
using Firecloud.Common.Logs;
using Firecloud.Server.Limits;

namespace Firecloud.Server.Access;

/// <summary>Writes an audit log of writes, denials and admin commands. The log never contains values.</summary>
/// <param name="kind">The kinds of commands to log.</param>
/// <param name="log">The node's log.</param>
/// <param name="time">The clock that limits the rate of warnings and of entries for refusals.</param>
internal sealed class AuditLog(AuditKind kind, ILoggingAdapter log, TimeProvider time)
{
    // Long enough for the HTTP method and a path with a percent-encoded key, which can be three times as long as the raw key.
    private const int MaxRequestLength = 32 + 3 * AuditWriter.MaxArgumentBytes;

    private const string Nobody = "(nobody)";

    private readonly AuditWriter _writer = new(log, "requests", time);
    private readonly ClientWarnings _warnings = new(log, time);

    /// <summary>Gets the kinds of commands that are logged.</summary>
    public AuditKind Kind => kind;

    /// <summary>Gets or sets the log writer that receives audit entries. Audited requests wait while it has a backlog.</summary>
    public LogWriter Output { get; set; } = LogWriter.Output;

    /// <summary>Returns true if a command must be audited. Pass true for an admin command, or false for a write.</summary>
    public bool Includes(bool isAdmin) => kind == AuditKind.Writes || (isAdmin && kind == AuditKind.Admin);

    /// <summary>
    /// Logs how many refused requests were omitted from the log by rate limiting. Called when a listener stops.
    /// </summary>
    public void LogRefusalCounts() => _writer.EndInterval();

    /// <summary>
    /// Writes an audit entry for a Redis or kv739 command. The caller must first check <see cref="Includes"/>.
    /// </summary>
    /// <param name="user">The user who sent the command, or null if the client has not logged in.</param>
    /// <param name="clientAddress">The address of the client.</param>
    /// <param name="command">The name of the command.</param>
    /// <param name="arguments">The keys of the command, or the arguments of an admin subcommand.</param>
    /// <param name="outcome">The outcome of the command, as defined by <see cref="AuditWriter"/>.</param>
    public void LogCommand(
        Principal? user,
        EndPoint? clientAddress,
        string command,
        IReadOnlyList<byte[]> arguments,
        string outcome
    )
    {
        var name = user?.Name ?? Nobody;
        var source = user is null ? ConnectionLimiter.NormalizeAddress((clientAddress as IPEndPoint)?.Address) : null;
        var isRefused = outcome == AuditWriter.WasRefused;
        if (isRefused && !_writer.AdmitRefusal(name, clientAddress, source))
            return;
        // A truncated entry starts with the forbidden keys, so that a client cannot hide them behind permitted ones.
        if (isRefused && arguments.Count > AuditWriter.MaxArgumentsPerLine && user is { Prefixes.Count: > 0 })
            arguments = [.. arguments.Where(key => !user.CanSeeKey(key)), .. arguments.Where(user.CanSeeKey)];
        _writer.Write(name, clientAddress, outcome, command, arguments);
    }

    /// <summary>Writes an audit entry for an HTTP request. The caller must first check <see cref="Includes"/>.</summary>
    /// <param name="user">The user who sent the request, or null if the client has not logged in.</param>
    /// <param name="clientAddress">The address of the client.</param>
    /// <param name="methodAndPath">The HTTP method and path of the request.</param>
    /// <param name="status">The HTTP status code of the response.</param>
    public void Log(Principal? user, IPAddress? clientAddress, string methodAndPath, int status)
    {
        var outcome =
            status < 400 ? AuditWriter.Ran
            : status == 504 ? AuditWriter.MayHaveRun
            : AuditWriter.WasRefused;
        var name = user?.Name ?? Nobody;
        var source = user is null ? ConnectionLimiter.NormalizeAddress(clientAddress) : null;
        if (outcome == AuditWriter.WasRefused && !_writer.AdmitRefusal(name, clientAddress, source))
            return;
        log.Info(
            "F302 Audit: {User} at {ClientAddress} {Outcome} {Request}",
            name,
            clientAddress,
            outcome,
            Escaping.Line(ClientWarnings.Sanitize(methodAndPath, MaxRequestLength))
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
            _warnings.LogWarning(
                311,
                text
                    + " (rejected without verification: the password is already known to be wrong, or there were too many login attempts)"
            ); // Rate-limit this warning, because a client can cause these rejections at an unlimited rate.
    }
}
