using System.Globalization;
using System.Text.RegularExpressions;
using static Firecloud.Lab.Endurance.FaultInjector;

namespace Firecloud.Lab.Endurance;

/// <summary>Decides which fault, if any, explains a client error or a warning of a node.</summary>
internal static partial class ErrorClassifier
{
    private const string CollectionPause = "garbage collection";
    private const double LinkTimeoutSeconds = 0.1;

    private static readonly TimeSpan Grace = TimeSpan.FromSeconds(2);

    // The errors that unavailability can cause. No injected fault accounts for other errors, such as a denied permission.
    private static readonly string[] AvailabilityErrors =
    [
        "no connection",
        "connection lost",
        "timeout",
        "Unknown",
        "NoQuorum",
        "Loading",
        "Unavailable",
        "TimedOut",
    ];

    /// <summary>Converts a line of node output to a warning event, or returns null for an informational log entry.</summary>
    public static RunEvent? ParseWarning(int node, string line)
    {
        var match = LogEntry().Match(line);
        if (match.Groups["level"].Value == "info")
            return null;
        var at = match.Success
            ? DateTime.Parse(match.Groups["time"].Value, CultureInfo.InvariantCulture, DateTimeStyles.RoundtripKind)
            : DateTime.UtcNow;
        var (source, text) = match.Success
            ? ($"F{match.Groups["id"].Value}", line[match.Groups["level"].Index..])
            : ("output", line);
        return new RunEvent(at, at, EventKind.Warning, source, text) { Nodes = [node] };
    }

    /// <summary>Returns the first fault or condition that coincides with an error and could have caused it, or null.</summary>
    public static RunEvent? FindCause(RunEvent error, IReadOnlyList<RunEvent> causes)
    {
        // A node with a wrong clock also writes wrong times to its log.
        var clockOffset = causes
            .Where(cause => error.Kind == EventKind.Warning && error.Nodes.Any(cause.Nodes.Contains))
            .Select(cause => (Cause: cause, Offset: GetClockOffset(cause.Source)))
            .FirstOrDefault(fault => fault.Offset != TimeSpan.Zero && Coincide(fault.Cause, error, fault.Offset))
            .Offset;
        return causes.FirstOrDefault(cause =>
            (Coincide(cause, error, TimeSpan.Zero) || Coincide(cause, error, clockOffset)) && Permits(cause, error)
        );
    }

    /// <summary>Returns the sampling intervals in which a node's GC pauses add up to at least the link timeout.</summary>
    public static IEnumerable<RunEvent> FindCollectionPauses(IEnumerable<Measurement> totals) =>
        from node in totals.GroupBy(total => total.Series)
        from pair in node.Zip(node.Skip(1))
        where pair.Second.Value - pair.First.Value >= LinkTimeoutSeconds
        select new RunEvent(pair.First.At, pair.Second.At, EventKind.Condition, CollectionPause, node.Key);

    private static bool Coincide(RunEvent cause, RunEvent error, TimeSpan clockOffset) =>
        error.To - clockOffset >= cause.From && error.From - clockOffset - cause.To <= Grace;

    private static bool Permits(RunEvent cause, RunEvent error) =>
        error.Kind switch
        {
            EventKind.Warning => PermitsWarning(cause.Source, error),
            EventKind.Refused or EventKind.Unknown => PermitsClientError(cause, error, error.Text.Split(':')[0]),
            _ => false,
        };

    private static bool PermitsClientError(RunEvent cause, RunEvent error, string code) =>
        AvailabilityErrors.Contains(code, StringComparer.OrdinalIgnoreCase)
        && cause.Source is not (LinkFailure or ClockAhead or ClockBehind)
        && (cause.Source != Restart || code is "no connection" or "connection lost" or "LOADING")
        && (
            cause.Source == NoQuorum
            || error.Nodes.Any(cause.Nodes.Contains)
            // If a key's owner fails, in-flight writes can have an unknown outcome, whichever node received them.
            || (code is "Unknown" or "UNKNOWN" && cause.Nodes.Contains(Master))
        );

    private static bool PermitsWarning(string cause, RunEvent warning)
    {
        var isNodeStarting = cause is Startup or CellChange or Kill or LostDisk or Restart;
        var isNodeSlow =
            cause is Pause or MachineMonitor.ProcessorStall or MachineMonitor.Saturation || Slowdowns.Contains(cause);
        var isNodeUnreachable = isNodeStarting || cause is Pause or Partition or NoQuorum;
        return warning.Source switch
        {
            "F105" => isNodeUnreachable || isNodeSlow || cause is LinkFailure or CollectionPause,
            "F106" or "F270" => isNodeUnreachable || isNodeSlow,
            "F112" or "F127" => isNodeSlow,
            "F202" or "F205" => isNodeStarting,
            "F214" => isNodeSlow || cause is MachineMonitor.DiskStall,
            "F217" or "F219" => isNodeSlow || cause is ClockAhead or ClockBehind,
            "F206" or "F315" => cause is CellChange or Pause or Partition or NoQuorum,
            // Akka.Remote reports an unreachable peer without an event ID.
            "F0" when AssociationFailure().IsMatch(warning.Text) => isNodeUnreachable
                || (cause is SecureCluster.ClientExit && warning.Text.Contains("firecloud-client@", StringComparison.Ordinal)),
            _ => false,
        };
    }

    [GeneratedRegex("^warn: .*(AssociationError|Tried to associate)")]
    private static partial Regex AssociationFailure();

    [GeneratedRegex(@"^(?<time>\d{4}-\S+Z) (?<level>\w+): \S*\[(?<id>\d+)\]")]
    private static partial Regex LogEntry();
}
