using Firecloud.Common.Addresses;
using Firecloud.Common.Settings;
using Firecloud.Protocol.Model;

namespace Firecloud.Actors.Settings;

/// <summary>Contains the settings of a spare node, from the <c>firecloud.join</c> section.</summary>
/// <param name="Address">The address of the data port, which the spare opens when it becomes a member.</param>
/// <param name="Seeds">The data port addresses of the members that the spare contacts first.</param>
/// <param name="Discovery">The Akka.Discovery method that finds further seeds, or an empty string.</param>
/// <param name="Service">The name that the discovery method looks up.</param>
internal sealed record JoinSettings(Member Address, IReadOnlyList<Member> Seeds, string Discovery, string Service)
{
    /// <summary>Reads the settings from the <c>firecloud</c> section. Returns null if the node is not a spare.</summary>
    internal static JoinSettings? Read(ConfigReader reader)
    {
        var address = reader.ReadString("join.address");
        var discovery = reader.ReadString("join.discovery");
        Member[] seeds = [.. reader.ReadStrings("join.seeds").Select(seed => Parse("join.seeds", seed))];
        var hasSeeds = seeds.Length > 0 || discovery.Length > 0;
        if (address.Length == 0)
            return hasSeeds
                ? throw reader.InvalidSetting(
                    "join.address",
                    "\"\"",
                    "not set. A spare needs its own address as host:port (--address)."
                )
                : null;
        if (reader.ReadStrings("members").Count > 0)
            throw reader.InvalidSetting(
                "join.address",
                address,
                "cannot be combined with firecloud.members. A spare receives its members from the cluster, "
                    + "so remove one of the settings."
            );
        if (!hasSeeds)
            throw reader.InvalidSetting(
                "join.seeds",
                "[]",
                "not set. List the address of at least one member (--join), or set firecloud.join.discovery."
            );
        if (!reader.ReadBoolean("advanced.control.enabled"))
            throw reader.InvalidSetting(
                "advanced.control.enabled",
                "off",
                "must be on, because a spare is found through the control plane."
            );
        return new JoinSettings(Parse("join.address", address), seeds, discovery, reader.ReadString("join.service"));

        Member Parse(string key, string text) =>
            HostPort.ParseOrGetError(text, out var host, out var port) is { } error
                ? throw reader.InvalidSetting(key, $"\"{text}\"", error)
            : HostPort.IsHost(host) ? new Member(host, port)
            : throw reader.InvalidSetting(
                key,
                $"\"{text}\"",
                "not a valid address. Use a host name or an IP address before the colon."
            );
    }
}
