using System.Text;
using Akka.Event;
using Firecloud.Actors.Settings;
using Firecloud.Transport.Logs;

namespace Firecloud.Host.Resp;

/// <summary>Writes an audit log of writes and admin commands. The log never contains values.</summary>
/// <param name="kind">Selects the commands to log.</param>
/// <param name="log">The node's log.</param>
/// <param name="time">The clock that limits the rate of warnings.</param>
internal sealed class RespAudit(AuditKind kind, ILoggingAdapter log, TimeProvider time)
{
    private const int MaxKeys = 8;
    private const int MaxName = 128;

    private readonly SeldomWarning _logins = new(log, 311, time);

    /// <summary>A command that was answered, or whose connection ended before.</summary>
    /// <param name="call">The command.</param>
    /// <param name="error">The first error of its answer; null: none.</param>
    public void Note(CommandCall call, string? error)
    {
        // If EXEC ended without individual results for its queued commands, audit each of them with the outcome of EXEC. If EXEC
        // returned no error in that case, it returned null because the watched key changed, so the commands are audited as
        // aborted.
        if (call.Session.Executing is { } commands)
        {
            call.Session.Executing = null;
            foreach (var command in commands)
                Note(command, error ?? "EXECABORT");
        }
        if (kind == AuditKind.Off)
            return;
        if (!call.IsAdmin && !(kind == AuditKind.Writes && call.Spec.Flags.HasFlag(CommandFlags.Write)))
            return;
        var isSub = call.Spec.AdminSubcommands.Count > 0;
        var named = isSub ? [.. call.Arguments.Skip(1)] : call.Spec.Keys.Of(call.Arguments).ToList();
        var shown = string.Concat(named.Take(MaxKeys).Select(k => " " + Word(k)));
        var more = named.Count > MaxKeys ? $" and {named.Count - MaxKeys} more" : "";
        log.Info(
            "F301 Audit: {0} at {1} {2} {3}{4}{5}",
            call.Session.User?.Name ?? "(nobody)",
            call.Session.From,
            Did(error),
            call.Spec.Name,
            shown,
            more
        );
    }

    /// <summary>A request of HTTP that was to change something.</summary>
    /// <param name="user">Who sent it.</param>
    /// <param name="from">From where.</param>
    /// <param name="what">Method and path.</param>
    /// <param name="isAdmin">It is administration, and no write of a key.</param>
    /// <param name="status">HTTP's code of the answer.</param>
    public void Note(Principal user, object? from, string what, bool isAdmin, int status)
    {
        if (kind == AuditKind.Off || (!isAdmin && kind != AuditKind.Writes))
            return;
        var did =
            status < 400 ? "ran"
            : status == 504 ? "may have run"
            : "was refused";
        log.Info("F302 Audit: {0} at {1} {2} {3}", user.Name, from, did, RespErrors.Printable(what, MaxName));
    }

    /// <summary>Somebody said a password.</summary>
    public void NoteLogin(object? from, string name, Login login)
    {
        if (kind == AuditKind.Off)
            return;
        var text =
            $"Audit: {from} {(login.User is not null ? "logged in" : "failed to log in")} as user {Word(Encoding.UTF8.GetBytes(name))}";
        if (login.IsChecked)
            log.Info("F303 {0}", text);
        else
            _logins.Say(text + ", unchecked: a password that was wrong before, or too many"); // as often as somebody likes
    }

    // Formats a key or name for the audit log. Spaces are escaped as well as control characters, so that one key cannot be
    // mistaken for several keys or for the text of another entry.
    private static string Word(byte[] bytes) =>
        bytes.Length <= MaxName ? Escaping.Word(bytes) : $"{Escaping.Word(bytes.AsSpan(0, MaxName))}…";

    private static string Did(string? error) =>
        error is null ? "ran"
        : error.StartsWith("UNKNOWN", StringComparison.Ordinal) || error.StartsWith("PARTIAL", StringComparison.Ordinal)
            ? "may have run"
        : "was refused";
}
