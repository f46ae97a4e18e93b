namespace Firecloud.Protocol.Health;

/// <summary>The reason why a running member is unhealthy. The values are part of the wire format.</summary>
internal enum HealthProblem : byte
{
    None,

    /// <summary>The wall clock differs from the cluster time. This problem does not slow down the member.</summary>
    ClockSkew,

    SlowNetwork,

    SlowDisk,

    /// <summary>The process is often paused, for example by a CPU quota or by its hypervisor.</summary>
    SlowProcessor,

    /// <summary>A sync or a read does not return.</summary>
    StalledDisk,

    /// <summary>The member is about to stop.</summary>
    Shutdown,
}

internal static class HealthProblems
{
    /// <summary>Returns true if the problem delays the member's responses or will end them.</summary>
    public static bool IsSlow(this HealthProblem problem) => problem > HealthProblem.ClockSkew;

    /// <summary>Returns the name of the problem in the status and the metrics, or null if there is no problem.</summary>
    public static string? GetName(this HealthProblem problem) =>
        problem switch
        {
            HealthProblem.ClockSkew => "clock skew",
            HealthProblem.SlowNetwork => "slow network",
            HealthProblem.SlowDisk => "slow disk",
            HealthProblem.SlowProcessor => "slow processor",
            HealthProblem.StalledDisk => "stalled disk",
            HealthProblem.Shutdown => "shutdown",
            _ => null,
        };

    /// <summary>Returns the action that an operator should take for the problem with the given name.</summary>
    public static string GetRemedy(string name) =>
        Array.Find(Enum.GetValues<HealthProblem>(), problem => problem.GetName() == name) switch
        {
            HealthProblem.ClockSkew => "Run an NTP client, such as chrony or systemd-timesyncd, on every member.",
            HealthProblem.SlowNetwork =>
                "Check the node's network, and do not stop another member meanwhile. If the node is distant by design, raise "
                    + "firecloud.advanced.health.slow-margin.",
            HealthProblem.SlowProcessor =>
                "Check the node's CPU limit and the other load on its machine, and do not stop another member meanwhile.",
            HealthProblem.Shutdown => "Do not stop another member until this one is ready again.",
            _ => "Check the node's disk and its other users, and do not stop another member meanwhile.",
        };
}
