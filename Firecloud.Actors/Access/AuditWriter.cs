using System.Net;
using System.Text;
using Akka.Event;
using Firecloud.Common.Logs;

namespace Firecloud.Actors.Access;

/// <summary>Writes the audit entries of all listeners in one format. The caller checks the audit level first.</summary>
/// <param name="log">The node's log.</param>
/// <param name="noun">The plural word for the requests in a summary of refusals, such as "writes".</param>
/// <param name="time">
/// The clock that ends each rate-limit interval, or null if the caller invokes <see cref="EndInterval"/> itself.
/// </param>
internal sealed class AuditWriter(ILoggingAdapter log, string noun, TimeProvider? time)
{
    /// <summary>The outcome of a command that has begun.</summary>
    public const string Started = "started";

    /// <summary>The outcome of a command that was executed.</summary>
    public const string Ran = "ran";

    /// <summary>The outcome of a command that had no effect.</summary>
    public const string WasRefused = "was refused";

    /// <summary>The outcome of a command that may or may not take effect.</summary>
    public const string MayHaveRun = "may have run";

    /// <summary>The maximum number of bytes of an argument that are logged.</summary>
    public const int MaxArgumentBytes = 128;

    /// <summary>The maximum number of refusals to log individually per principal and rate-limit interval.</summary>
    public const int MaxRefusalsPerPrincipal = 100;

    /// <summary>
    /// The maximum number of refusals to log individually per IP address and interval, for clients that have not logged in.
    /// </summary>
    public const int MaxRefusalsPerAddress = 10;

    /// <summary>
    /// The maximum number of IP addresses that are rate-limited separately per interval. Further addresses share one limit.
    /// </summary>
    public const int MaxAddresses = 32;

    /// <summary>The length of the interval over which refusal logging is rate-limited, in milliseconds.</summary>
    public const int IntervalMs = 10_000;

    /// <summary>The maximum number of arguments in one line. The entry for a refused command has only one line.</summary>
    public const int MaxArgumentsPerLine = 8;

    private readonly LogLimiter<(string User, IPAddress? Source)> _refusals = new(IntervalMs);
    private readonly HashSet<IPAddress> _sources = []; // Tracked to enforce MaxAddresses.
    private bool _hasRefusals;

    /// <summary>
    /// Formats a key or name for the audit log. Spaces are escaped as well as control characters, so that one key cannot be
    /// mistaken for several keys or for the text of another entry.
    /// </summary>
    public static string FormatArgument(byte[] bytes) =>
        bytes.Length <= MaxArgumentBytes ? Escaping.Word(bytes) : $"{Escaping.Word(bytes.AsSpan(0, MaxArgumentBytes))}…";

    /// <summary>
    /// Writes an audit entry, splitting a long argument list across several lines. For a refused command, writes only the first
    /// line.
    /// </summary>
    /// <param name="user">The name of the principal that sent the command.</param>
    /// <param name="clientAddress">The address of the client, which may contain a host name that the client chose.</param>
    /// <param name="outcome">The outcome of the command.</param>
    /// <param name="command">The name of the command, which must not come from the client.</param>
    /// <param name="arguments">The keys or arguments, each of which is escaped and truncated.</param>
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

    /// <summary>
    /// Counts a refused request, and returns true if it may be logged individually. The limit prevents log flooding.
    /// </summary>
    /// <param name="user">The name of the principal.</param>
    /// <param name="clientAddress">The address of the client, as it appears in the log.</param>
    /// <param name="source">The normalized IP address of a client that has not logged in, and otherwise null.</param>
    public bool AdmitRefusal(string user, object? clientAddress, IPAddress? source = null)
    {
        lock (_sources)
        {
            if (!_hasRefusals && time is not null)
                _ = EndIntervalLaterAsync(time);
            _hasRefusals = true;
            if (source is not null && !_sources.Contains(source))
            {
                if (_sources.Count >= MaxAddresses)
                    source = IPAddress.None;
                _sources.Add(source);
            }
            var limit = source is null ? MaxRefusalsPerPrincipal : MaxRefusalsPerAddress;
            // Pass a constant time so that the rate limiter never resets itself. Only EndInterval may reset it, because that
            // method also logs the number of suppressed entries.
            return _refusals.Admit((user, source), nowMs: 0, limit, clientAddress) is not null;
        }
    }

    /// <summary>Ends the rate-limit interval, and logs the number of suppressed refusals for each principal or address.</summary>
    public void EndInterval()
    {
        lock (_sources)
        {
            _refusals.Reset((kind, count, address) => Write(kind.User, address, WasRefused, $"{count} more {noun}", []));
            _sources.Clear();
            _hasRefusals = false;
        }
    }

    private async Task EndIntervalLaterAsync(TimeProvider clock)
    {
        await Task.Delay(TimeSpan.FromMilliseconds(IntervalMs), clock).ConfigureAwait(ConfigureAwaitOptions.ForceYielding);
        EndInterval();
    }
}
