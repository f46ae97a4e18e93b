using System.Text;
using Akka.Event;
using Firecloud.Transport.Logs;

namespace Firecloud.Actors.Shared;

/// <summary>Writes the audit entries of all listeners in one format. The caller checks the audit level first.</summary>
/// <param name="log">The node's log.</param>
internal sealed class AuditWriter(ILoggingAdapter log)
{
    /// <summary>The outcome of a command that was executed.</summary>
    public const string Ran = "ran";

    /// <summary>The outcome of a command that had no effect.</summary>
    public const string WasRefused = "was refused";

    /// <summary>The outcome of a command that may or may not take effect.</summary>
    public const string MayHaveRun = "may have run";

    /// <summary>The maximum number of bytes of an argument that are logged.</summary>
    public const int MaxArgumentBytes = 128;

    private const int MaxArgumentsPerLine = 8;

    /// <summary>
    /// Formats a key or name for the audit log. Spaces are escaped as well as control characters, so that one key cannot be
    /// mistaken for several keys or for the text of another entry.
    /// </summary>
    public static string FormatArgument(byte[] bytes) =>
        bytes.Length <= MaxArgumentBytes ? Escaping.Word(bytes) : $"{Escaping.Word(bytes.AsSpan(0, MaxArgumentBytes))}…";

    /// <summary>
    /// Writes one entry. It lists all arguments, on several lines if necessary. Only a refused command, which had no effect, is
    /// cut off after the first line.
    /// </summary>
    /// <param name="user">The name of the principal that sent the command.</param>
    /// <param name="clientAddress">The address of the client, which may contain a host name that the client chose.</param>
    /// <param name="outcome">The outcome of the command.</param>
    /// <param name="command">The name of the command, which must not come from the client.</param>
    /// <param name="arguments">The keys or arguments, which are escaped and truncated.</param>
    public void Write(string user, object? clientAddress, string outcome, string command, IReadOnlyList<byte[]> arguments)
    {
        var address = FormatArgument(Encoding.UTF8.GetBytes($"{clientAddress}"));
        var omitted = arguments.Count - MaxArgumentsPerLine;
        var lines = omitted <= 0 || outcome == WasRefused ? 1 : (arguments.Count - 1) / MaxArgumentsPerLine + 1;
        for (var line = 0; line < lines; line++)
        {
            var part = arguments.Skip(line * MaxArgumentsPerLine).Take(MaxArgumentsPerLine);
            var suffix =
                lines > 1 ? $" (part {line + 1} of {lines})"
                : omitted > 0 ? $" and {omitted} more"
                : "";
            log.Info(
                "F301 Audit: {User} at {ClientAddress} {Outcome} {Command}{Arguments}{Suffix}",
                user,
                address,
                outcome,
                command,
                string.Concat(part.Select(argument => " " + FormatArgument(argument))),
                suffix
            );
        }
    }
}
