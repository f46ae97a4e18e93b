// A scenario is a timed sequence of faults. ScenarioFile parses scenarios, and docs/internals/fault-injection.md describes the
// format.
//
// Nodes are named by role and numbered from 0 to 3. M is the master (for etcd, the leader at the start of the scenario), and a, b
// and c are the other nodes. Links are directed: the arc (from, to) carries datagrams in one direction.
using Firecloud.TestSupport.Checker;
using Firecloud.TestSupport.Network;

namespace Firecloud.Lab.Faults;

internal enum FaultKind
{
    /// <summary>The given links drop all packets.</summary>
    Cut,

    /// <summary>The given links deliver all packets again.</summary>
    Heal,

    /// <summary>The given links drop packets at random, with the probability in <see cref="Fault.Amount"/>.</summary>
    Loss,

    /// <summary>The node is killed with SIGKILL.</summary>
    Kill,

    /// <summary>The node's machine loses power: it leaves the bridge until the node restarts.</summary>
    Vanish,

    /// <summary>The node shuts down gracefully on SIGTERM.</summary>
    Terminate,

    /// <summary>A stopped node is started.</summary>
    Start,

    /// <summary>The node is killed with SIGKILL and restarted immediately.</summary>
    Restart,

    /// <summary>The node is paused with SIGSTOP.</summary>
    Pause,

    /// <summary>The paused node is resumed with SIGCONT.</summary>
    Resume,

    /// <summary>The node is starved of CPU time by frequent short pauses. It must still serve its clients.</summary>
    Starve,

    /// <summary>The node runs for 20 ms of every 100 ms.</summary>
    Throttle,

    /// <summary>Each sync of the node takes <see cref="Fault.Amount"/> milliseconds.</summary>
    DelaySyncs,

    /// <summary>Each read of a file takes <see cref="Fault.Amount"/> milliseconds.</summary>
    DelayReads,

    /// <summary>Each packet between the node and another member is delayed by <see cref="Fault.Amount"/> milliseconds.</summary>
    DelayLinks,

    /// <summary>The starved, throttled or delayed node runs at full speed again.</summary>
    Relieve,

    /// <summary>The data directory of a stopped node is emptied.</summary>
    Wipe,

    /// <summary>A new node with a different address replaces a stopped node.</summary>
    Replace,

    /// <summary>An admin command makes the node the master.</summary>
    Promote,

    /// <summary>An additional member joins the cluster and runs on the given node's host.</summary>
    Grow,

    /// <summary>The member that was added by <see cref="Grow"/> is removed.</summary>
    Shrink,

    /// <summary>
    /// An admin command removes the node from the cluster, and the node stops. A subsequent <see cref="Wipe"/> and
    /// <see cref="Start"/> add the node back.
    /// </summary>
    Remove,

    /// <summary>The node's disk is filled until no free space remains.</summary>
    FillDisk,

    /// <summary>The space on the node's disk is freed again.</summary>
    FreeDisk,

    /// <summary>The node's wall clock is offset by <see cref="Fault.Amount"/> seconds.</summary>
    Clock,
}

/// <summary>A fault that is applied to nodes or links.</summary>
/// <param name="Kind">The kind of fault.</param>
/// <param name="Text">The text of the fault in the scenario file.</param>
internal sealed record Fault(FaultKind Kind, string Text)
{
    /// <summary>Gets the indexes of the affected nodes.</summary>
    public IReadOnlyList<int> Nodes { get; init; } = [];

    /// <summary>Gets the affected directed links.</summary>
    public IReadOnlyList<(int From, int To)> Arcs { get; init; } = [];

    /// <summary>Gets the probability, offset or delay that <see cref="FaultKind"/> defines for the kind of fault.</summary>
    public double Amount { get; init; }

    public bool IsDelay => Kind is FaultKind.DelaySyncs or FaultKind.DelayReads or FaultKind.DelayLinks;

    /// <summary>Gets a value indicating whether the node keeps running but must report a health problem.</summary>
    public bool MakesUnhealthy => IsDelay || Kind == FaultKind.Throttle || (Kind == FaultKind.Clock && Amount != 0);
}

/// <summary>A fault and the time at which it is applied.</summary>
/// <param name="AtMs">The time since the start of the scenario, in milliseconds.</param>
/// <param name="Fault">The fault to apply.</param>
internal sealed record Step(long AtMs, Fault Fault);

/// <summary>A timed sequence of faults and its availability targets.</summary>
/// <param name="Name">The name of the scenario file, without its extension.</param>
/// <param name="Description">A one-sentence description of the scenario.</param>
/// <param name="TargetMs">
/// The maximum acceptable time between successful operations while a client's node can reach a quorum, in milliseconds.
/// </param>
/// <param name="RecoveryTargetMs">
/// The maximum acceptable time until the first successful operation after a client's node regains a quorum, in milliseconds.
/// </param>
/// <param name="EndMs">The duration of the scenario, in milliseconds.</param>
/// <param name="Steps">The faults, in chronological order.</param>
internal sealed record Scenario(
    string Name,
    string Description,
    int TargetMs,
    int RecoveryTargetMs,
    long EndMs,
    IReadOnlyList<Step> Steps
)
{
    public const string NodeNames = "Mabc";

    /// <summary>Gets the number of additional processes that compete for one lock during the scenario.</summary>
    public int Locks { get; init; }

    /// <summary>Gets the number of additional clients that watch keys during the scenario.</summary>
    public int Watchers { get; init; }

    /// <summary>Gets the number of additional machines with a .NET client, which vanish together with the first node.</summary>
    public int ClientMachines { get; init; }

    /// <summary>Gets the number of accounts in the bank workload, or 0 if the scenario does not run that workload.</summary>
    public int BankAccounts { get; init; }

    public DeploymentProfile Profile { get; init; } = DeploymentProfile.Local;

    /// <summary>Gets the text that <c>firecloud doctor</c> must report for each unhealthy node, or null.</summary>
    public string? Diagnosis { get; init; }

    /// <summary>Gets the number of additional clients at each node that send commands without a pause.</summary>
    public int SaturatingClients { get; init; }

    /// <summary>Gets the operations that must settle an earlier write with an unknown outcome.</summary>
    public Strictness Strictness { get; init; } = Strictness.Writes;

    /// <summary>Gets the time for which slow nodes may still pass on a write that its client has given up.</summary>
    public TimeSpan TransitTime { get; init; }

    /// <summary>Gets additional HOCON settings for the Firecloud nodes.</summary>
    public string Settings { get; init; } = "";

    /// <summary>Gets the timeout of each client operation, or null to use the runner's timeout.</summary>
    public TimeSpan? OperationTimeout { get; init; }

    /// <summary>Returns true if the scenario contains a fault of the given kind.</summary>
    public bool HasFault(FaultKind kind) => Steps.Any(s => s.Fault.Kind == kind);

    /// <summary>Returns a copy of the scenario with all times scaled to the given total duration.</summary>
    public Scenario WithDuration(long milliseconds) =>
        this with
        {
            EndMs = milliseconds,
            Steps = [.. Steps.Select(s => s with { AtMs = s.AtMs * milliseconds / EndMs })],
        };

    /// <summary>
    /// Returns a copy of the scenario for a cluster of the given size, omitting faults on nodes that do not exist. Returns null
    /// if no faults remain.
    /// </summary>
    /// <param name="members">The cluster size, 3 or 4.</param>
    public Scenario? ForClusterSize(int members)
    {
        var steps = Steps
            .Select(s =>
                s with
                {
                    Fault = s.Fault with
                    {
                        Nodes = [.. s.Fault.Nodes.Where(n => n < members)],
                        Arcs = [.. s.Fault.Arcs.Where(a => a.From < members && a.To < members)],
                    },
                }
            )
            .Where(s => s.Fault.Nodes.Count + s.Fault.Arcs.Count > 0)
            .ToList();
        return steps.All(s => s.Fault.Kind == FaultKind.Heal) && Steps.Count > 0 ? null : this with { Steps = steps };
    }
}

/// <summary>
/// Thrown when a scenario or a command-line argument is invalid. The message gives the location and the valid values.
/// </summary>
internal sealed class ScenarioException(string message) : Exception(message);
