using System.Globalization;

namespace Firecloud.Testing;

/// <summary>One member of etcd, as a command line. Default settings, but for what is given here.</summary>
/// <param name="Number">Its place in the group, from 0.</param>
/// <param name="PeerUrl">Where the others reach it.</param>
/// <param name="ClientUrl">Where clients reach it.</param>
internal sealed record EtcdMember(int Number, string PeerUrl, string ClientUrl)
{
    public string Name => string.Create(CultureInfo.InvariantCulture, $"m{Number}");

    /// <summary>What etcd is started with.</summary>
    /// <param name="group">All members.</param>
    /// <param name="folder">Where it keeps its data.</param>
    /// <param name="more">Further arguments.</param>
    public string[] Arguments(IEnumerable<EtcdMember> group, string folder, params string[] more) =>
        [
            "--name",
            Name,
            "--data-dir",
            folder,
            "--initial-cluster",
            string.Join(',', group.Select(m => $"{m.Name}={m.PeerUrl}")),
            "--listen-peer-urls",
            PeerUrl,
            "--initial-advertise-peer-urls",
            PeerUrl,
            "--listen-client-urls",
            ClientUrl,
            "--advertise-client-urls",
            ClientUrl,
            .. more,
        ];
}
