using Firecloud.Common.Addresses;
using Firecloud.Common.Runtime;
using Firecloud.Common.Settings;

namespace Firecloud.Actors.Settings;

/// <summary>Contains the settings of a node's Redis protocol (RESP) listener.</summary>
internal sealed class RespSettings
{
    private const int MiB = 1 << 20;

    internal RespSettings(ConfigReader reader, MemoryPlan memory)
    {
        Listen = ListenAddress.Read(reader, "resp.listen");
        AdvertisedAddress = ReadAdvertisedAddress(reader, "resp.advertise");
        ClusterListen = ReadAdditionalListener(reader, "resp.cluster.listen");
        AdvertisedClusterAddress = ReadAdvertisedAddress(reader, "resp.cluster.advertise");
        SentinelListen = ReadAdditionalListener(reader, "resp.sentinel.listen");
        AdvertisedSentinelAddress = ReadAdvertisedAddress(reader, "resp.sentinel.advertise");
        SentinelServiceName = reader.ReadString("resp.sentinel.service-name");
        if (SentinelServiceName.Length == 0 || SentinelServiceName.Any(char.IsWhiteSpace))
            throw reader.InvalidSetting("resp.sentinel.service-name", SentinelServiceName, "must be a name without spaces.");
        SentinelRequiresLogin = reader.ReadBoolean("resp.sentinel.require-login");
        OutageGraceMs = reader.ReadMilliseconds("advanced.resp.outage-grace", 0, 86_400_000);
        MaxClients = reader.ReadInt("resp.max-clients", 1, 1_000_000);
        MaxUnauthenticatedConnections = reader.ReadInt("advanced.resp.max-unauthenticated-connections", 1, 100_000);
        MaxPipeline = reader.ReadInt("advanced.resp.max-pipeline", 1, 65_536);
        MaxQueryBytes = reader.ReadBytes("advanced.resp.max-query-buffer", MiB, 1 << 30);
        MaxOutputBytes = reader.ReadBytes("advanced.resp.max-output", MiB, 1 << 30);
        MemoryBytes = reader.ReadMemoryLimit("resp.memory", memory.RedisBytes);
        ConnectionBytes = memory.ConnectionBytes;
        OutputTimeoutMs = reader.ReadMilliseconds("advanced.resp.output-timeout", 100, 600_000);
        LoginTimeoutMs = reader.ReadMilliseconds("advanced.resp.login-timeout", 100, 600_000);
        KeepAliveMs = reader.ReadMilliseconds("advanced.resp.keepalive", 0, 7_200_000);
        IdleTimeoutMs = reader.ReadMilliseconds("resp.idle-timeout", 0, 86_400_000);
        // A single script should reach its own limit, and get an error, before its connection is evicted.
        var maxScriptBytes = MemoryBytes - (MemoryBytes / 16);
        Scripts = new ScriptSettings(
            reader.ReadBoolean("resp.scripts.enabled"),
            reader.ReadInt("resp.scripts.max-instructions", 10_000, int.MaxValue),
            reader.ReadMilliseconds("resp.scripts.max-time", 200, 60_000),
            (int)Math.Min(reader.ReadBytes("resp.scripts.max-memory", 4 * MiB, 1 << 30), maxScriptBytes)
        )
        {
            MaxTotalBytes = maxScriptBytes,
        };
        AllowsFlush = reader.ReadBoolean("resp.allow-flushall");
    }

    /// <inheritdoc cref="MemoryPlan.ConnectionBytes"/>
    public long ConnectionBytes { get; }

    /// <summary>Gets the address of the RESP listener, or null if the listener is disabled.</summary>
    public ListenAddress? Listen { get; }

    /// <summary>Gets the address that Sentinel reports for the RESP listener, or null to derive it.</summary>
    public string? AdvertisedAddress { get; }

    /// <summary>Gets the address of the Redis Cluster listener, or null if the listener is disabled.</summary>
    public ListenAddress? ClusterListen { get; }

    /// <summary>Gets the address that the nodes report for the Redis Cluster listener, or null to derive it.</summary>
    public string? AdvertisedClusterAddress { get; }

    /// <summary>Gets the address of the Sentinel listener, or null if the listener is disabled.</summary>
    public ListenAddress? SentinelListen { get; }

    /// <summary>Gets the address that the other nodes report for the Sentinel listener, or null to derive it.</summary>
    public string? AdvertisedSentinelAddress { get; }

    /// <summary>Gets the name under which Sentinel clients look up the cluster.</summary>
    public string SentinelServiceName { get; }

    /// <summary>Gets a value indicating whether the Sentinel listener requires the same login as the RESP listener.</summary>
    public bool SentinelRequiresLogin { get; }

    /// <summary>Gets the time for which a node that cannot serve keeps its clients, in milliseconds.</summary>
    public int OutageGraceMs { get; }

    /// <summary>Gets the limits of Lua scripts.</summary>
    public ScriptSettings Scripts { get; }

    /// <summary>Gets the maximum number of concurrent client connections.</summary>
    public int MaxClients { get; }

    /// <summary>
    /// Gets the maximum number of connections that have not authenticated yet. These connections do not count toward
    /// <see cref="MaxClients"/>.
    /// </summary>
    public int MaxUnauthenticatedConnections { get; }

    /// <summary>Gets the maximum number of in-flight operations per client.</summary>
    public int MaxPipeline { get; }

    /// <summary>Gets the maximum size of a single command, in bytes.</summary>
    public int MaxQueryBytes { get; }

    /// <summary>Gets the maximum total size of the values buffered for one client's responses, in bytes.</summary>
    public int MaxOutputBytes { get; }

    /// <summary>Gets the memory limit for all client connections together, in bytes.</summary>
    public long MemoryBytes { get; }

    /// <summary>Gets the time, in milliseconds, after which a client that does not read its responses is disconnected.</summary>
    public int OutputTimeoutMs { get; }

    /// <summary>Gets the time allowed for a connection to complete the TLS handshake and log in, in milliseconds.</summary>
    public int LoginTimeoutMs { get; }

    /// <summary>
    /// Gets the idle time after which TCP keep-alive probes are sent, in milliseconds. The value 0 disables the probes.
    /// </summary>
    public int KeepAliveMs { get; }

    /// <summary>
    /// Gets the time after which an idle client is disconnected, in milliseconds. The value 0 disables the timeout.
    /// </summary>
    public int IdleTimeoutMs { get; }

    /// <summary>Gets a value indicating whether the FLUSHALL command is allowed.</summary>
    public bool AllowsFlush { get; }

    private ListenAddress? ReadAdditionalListener(ConfigReader reader, string key)
    {
        var address = ListenAddress.Read(reader, key);
        if (address is not null && Listen is null)
            throw reader.InvalidSetting(key, address.Text, "requires firecloud.resp.listen.");
        return address;
    }

    private static string? ReadAdvertisedAddress(ConfigReader reader, string key)
    {
        var text = reader.ReadString(key);
        if (text.Length == 0)
            return null;
        var isValid = HostPort.ParseOrGetError(text, out var host, out var port) is null && HostPort.IsHost(host);
        if (host is "0.0.0.0" or "[::]")
            throw reader.InvalidSetting(key, text, "a wildcard address. Use the address to which clients connect.");
        return isValid
            ? $"{host}:{port}"
            : throw reader.InvalidSetting(key, text, "not a valid address. Use host:port, for example db1.example.com:7379.");
    }
}
