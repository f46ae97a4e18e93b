using System.Globalization;
using Firecloud.TestSupport.Clusters;

namespace Firecloud.TestSupport.Processes;

/// <summary>Builds the command line for one etcd member. All other etcd settings keep their defaults.</summary>
/// <param name="Number">The zero-based index of the member in the etcd cluster.</param>
/// <param name="PeerUrl">The URL at which the other etcd members reach this member.</param>
/// <param name="ClientUrl">The URL at which clients reach this member.</param>
internal sealed record EtcdMember(int Number, string PeerUrl, string ClientUrl)
{
    public string Name => string.Create(CultureInfo.InvariantCulture, $"m{Number}");

    /// <summary>Creates the members of a cluster on free ports.</summary>
    /// <param name="count">The number of members.</param>
    /// <param name="getHost">A function that returns the address of a member, or null for the loopback address.</param>
    public static EtcdMember[] CreateCluster(int count, Func<int, string>? getHost = null)
    {
        var ports = FreePorts.Tcp(2 * count);
        return [.. Enumerable.Range(0, count).Select(i => new EtcdMember(i, Url(i, ports[i]), Url(i, ports[count + i])))];

        string Url(int member, int port) => $"http://{getHost?.Invoke(member) ?? "127.0.0.1"}:{port}";
    }

    /// <summary>Returns the command-line arguments that start this etcd member.</summary>
    /// <param name="members">All members of the etcd cluster.</param>
    /// <param name="directory">The member's data directory.</param>
    /// <param name="extraArguments">Additional command-line arguments.</param>
    public string[] Arguments(IEnumerable<EtcdMember> members, string directory, params string[] extraArguments) =>
        [
            "--name",
            Name,
            "--data-dir",
            directory,
            "--initial-cluster",
            string.Join(',', members.Select(m => $"{m.Name}={m.PeerUrl}")),
            "--listen-peer-urls",
            PeerUrl,
            "--initial-advertise-peer-urls",
            PeerUrl,
            "--listen-client-urls",
            ClientUrl,
            "--advertise-client-urls",
            ClientUrl,
            .. extraArguments,
        ];
}
