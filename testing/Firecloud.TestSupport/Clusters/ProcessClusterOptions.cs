using System.Diagnostics;
using Firecloud.TestSupport.Processes;

namespace Firecloud.TestSupport.Clusters;

/// <summary>Describes the nodes of a <see cref="ProcessCluster"/>.</summary>
internal sealed record ProcessClusterOptions
{
    /// <summary>The votes of each member. The length is the number of nodes.</summary>
    public IReadOnlyList<int> Votes { get; init; } = [2, 1, 1, 1];

    /// <summary>Whether the nodes store their records on disk instead of in memory.</summary>
    public bool OnDisk { get; init; }

    /// <summary>HOCON that is appended to the configuration of every node.</summary>
    public string Settings { get; init; } = "";

    /// <summary>
    /// A function that returns the HOCON membership settings of a node, or null if all nodes form one replica group.
    /// </summary>
    public Func<int, string>? GetMembership { get; init; }

    /// <summary>The UDP address (host:port) of each member, or null to use free loopback ports.</summary>
    public IReadOnlyList<string>? Addresses { get; init; }

    /// <summary>
    /// The RESP port of each member, or null to disable RESP. A member listens for RESP on the same host as for UDP.
    /// </summary>
    public IReadOnlyList<int>? RespPorts { get; init; }

    /// <summary>
    /// The directory for configuration files and data, or null to use a temporary directory. The caller must delete a directory
    /// that it specifies.
    /// </summary>
    public string? RootDirectory { get; init; }

    /// <summary>The build of Firecloud.Host that the nodes run.</summary>
    public string HostDll { get; init; } = Command.HostDll;

    /// <summary>
    /// The secret with which <see cref="ProcessCluster.Client"/> authenticates. The nodes must be configured with a matching
    /// secret.
    /// </summary>
    public string? ClientSecret { get; init; }

    /// <summary>Changes or wraps the command of a node before each start, for example with <c>ip netns exec</c>.</summary>
    public Func<int, ProcessStartInfo, ProcessStartInfo> WrapCommand { get; init; } = (_, command) => command;
}
