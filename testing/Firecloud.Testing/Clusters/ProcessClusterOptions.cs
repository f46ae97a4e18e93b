using System.Diagnostics;
using Firecloud.Testing.Processes;

namespace Firecloud.Testing.Clusters;

/// <summary>Describes the nodes of a <see cref="ProcessCluster"/>.</summary>
internal sealed record ProcessClusterOptions
{
    /// <summary>The votes of each member. The length is the number of nodes.</summary>
    public IReadOnlyList<int> Votes { get; init; } = [2, 1, 1, 1];

    /// <summary>Whether the nodes store their records on disk instead of in memory.</summary>
    public bool OnDisk { get; init; }

    /// <summary>HOCON that is appended to the configuration of every node.</summary>
    public string Settings { get; init; } = "";

    /// <summary>The UDP address (host:port) of each member. Null selects free loopback ports.</summary>
    public IReadOnlyList<string>? Addresses { get; init; }

    /// <summary>The RESP port of each member, on the host of its UDP address. Null disables RESP.</summary>
    public IReadOnlyList<int>? RespPorts { get; init; }

    /// <summary>The directory for configuration and data, which the caller deletes. Null selects a temporary one.</summary>
    public string? RootDirectory { get; init; }

    /// <summary>The build of Firecloud.Host that the nodes run.</summary>
    public string HostDll { get; init; } = Command.HostDll;

    /// <summary>The secret of <see cref="ProcessCluster.Client"/>. The nodes must be configured to accept it.</summary>
    public string? ClientSecret { get; init; }

    /// <summary>Changes or wraps the command of a node before each start, for example with <c>ip netns exec</c>.</summary>
    public Func<int, ProcessStartInfo, ProcessStartInfo> WrapCommand { get; init; } = (_, command) => command;
}
