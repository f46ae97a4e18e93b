using System.Globalization;
using System.IO.Hashing;
using System.Text;
using Akka.Configuration;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Owner;
using Firecloud.Transport;
using Firecloud.Transport.Common;
using Firecloud.Transport.Settings;

namespace Firecloud.Actors.Settings;

/// <summary>Contains the settings of a node, which are read and validated once at startup.</summary>
internal sealed class NodeSettings
{
    private NodeSettings(ConfigReader reader, bool hasSecret)
    {
        (Join, Control) = (JoinSettings.Read(reader), new ControlSettings(reader));
        Configuration = Join is null ? ReadConfiguration(reader) : new Configuration([Join.Address], new Votes([1]), shards: 1);
        var members = Configuration.Members.Count;
        Self = Join is null ? reader.ReadInt("node", -1, Votes.MaxMembers - 1) : 0;
        if (Self < 0)
            throw reader.InvalidSetting(
                "node",
                "-1",
                $"not set. Specify this node's index in the member list, from 0 to {members - 1}."
            );
        if (Self >= members)
            throw reader.InvalidSetting(
                "node",
                $"{Self}",
                $"out of range. There are {members} members, so the allowed range is 0 to {members - 1}."
            );
        DeclaredClusterId = ClusterIdSetting.Read(reader) is var id && Configuration.Placement.Cell == 0 ? id : 0;
        Storage = new StorageSettings(reader.GetSection("storage"), Join is null ? Self : null, Address);
        Limits = new SizeLimits(reader.ReadBytes("limits.key", 1, 65536), reader.ReadBytes("limits.value", 1, 8 << 20));
        RequestTimeoutMs = reader.ReadMilliseconds("request-timeout", 10, 600_000);
        Gateway = ReadGatewayLimits(reader);
        Proposer = new ProposerLimits(
            reader.ReadInt("coordinator.max-inflight-calls", 16, 10_000_000),
            reader.ReadInt("coordinator.max-cached-keys", 16, 100_000_000),
            reader.ReadInt("coordinator.max-retransmit-backlog", 0, 10_000_000),
            reader.ReadMilliseconds("coordinator.retransmit-after", 20, 60_000),
            reader.ReadMilliseconds("coordinator.read-quorum-timeout", 1, 10_000),
            reader.ReadMilliseconds("coordinator.blind-write-delay", 0, 60_000),
            reader.ReadMilliseconds("coordinator.tombstone-purge-delay", 0, 600_000)
        )
        {
            MaxValueBytes = Limits.MaxValueBytes,
            MaxBatches = reader.ReadInt("coordinator.max-batches", 1, 1000),
            AcceptDelayMs = reader.ReadMilliseconds("coordinator.accept-delay", 0, 100),
            HedgeAfterMs = reader.ReadMilliseconds("coordinator.hedge-after", 0, 10_000),
            ReclaimAfterGets = reader.ReadInt("coordinator.reclaim-after-gets", 0, 1_000_000),
            MaxMemoryBytes = reader.ReadMemoryLimit("coordinator.memory", 256 << 20),
        };
        TickMs = reader.ReadMilliseconds("coordinator.tick-interval", 5, 1000);
        AnnounceMs = reader.ReadMilliseconds("coordinator.announce-interval", 10, 60_000);
        MaxGateways = reader.ReadInt("coordinator.max-gateways", 16, 10_000_000);
        FrameSize = reader.ReadBytes("frame-size", 1024, 1 << 20);
        AntiEntropyIntervalMs = reader.ReadMilliseconds("anti-entropy-interval", 20, 3_600_000);
        HeartbeatIntervalMs = reader.ReadMilliseconds("heartbeat-interval", 20, 60_000);
        Kv739 = reader.ReadString("kv739") == "auto" ? null : reader.ReadBoolean("kv739");
        Kv739MaxIds = reader.ReadInt("kv739-max-ids", 16, 10_000_000);
        LogFormat = reader.ReadString("log-format") switch
        {
            "auto" => LogFormat.Auto,
            "text" => LogFormat.Text,
            "json" => LogFormat.Json,
            var other => throw reader.InvalidSetting("log-format", other, "must be auto, text or json."),
        };
        Resp = new RespSettings(reader.GetSection("resp"));
        Http = reader.ReadListenAddress("http.listen");
        HttpMemoryBytes = reader.ReadMemoryLimit("http.memory", 128 << 20);
        HttpPeerTimeoutMs = reader.ReadMilliseconds("http.peer-timeout", 2000, 3_600_000);
        Security = new SecuritySettings(reader.GetSection("security"));
        Access = new AccessPolicy(Kv739, hasSecret, Security);
    }

    /// <summary>
    /// Gets the initial cluster configuration, which defines the members, their votes and the number of shards.
    /// </summary>
    public Configuration Configuration { get; }

    /// <summary>Gets the ID of the existing cluster to which a member of cell 0 belongs, or 0 for a new cluster.</summary>
    public ulong DeclaredClusterId { get; }

    /// <summary>Gets the index of this node in the member list.</summary>
    public int Self { get; }

    /// <summary>
    /// Gets the settings of a spare, or null if the node is a member. The <see cref="Configuration"/> of a spare is a placeholder
    /// that contains only its own address.
    /// </summary>
    public JoinSettings? Join { get; }

    /// <summary>Gets the settings of the control plane.</summary>
    public ControlSettings Control { get; }

    /// <summary>Gets the storage settings.</summary>
    public StorageSettings Storage { get; }

    /// <summary>Gets the maximum sizes of keys and values.</summary>
    public SizeLimits Limits { get; }

    /// <summary>Gets the timeout, in milliseconds, for requests that do not specify their own.</summary>
    public int RequestTimeoutMs { get; }

    /// <summary>Gets the resource limits and timeouts of the gateway, which routes client requests to shard owners.</summary>
    public GatewayLimits Gateway { get; }

    /// <summary>Gets the resource limits and timeouts of the coordinator.</summary>
    public ProposerLimits Proposer { get; }

    /// <summary>Gets the interval at which the coordinator checks for timeouts, in milliseconds.</summary>
    public int TickMs { get; }

    /// <summary>Gets the interval at which the coordinator announces the shards that it owns, in milliseconds.</summary>
    public int AnnounceMs { get; }

    /// <summary>
    /// Gets the maximum number of request senders (other nodes and client libraries) for which this node keeps the state that is
    /// needed to execute each sender's requests in order.
    /// </summary>
    public int MaxGateways { get; }

    /// <summary>Gets the approximate number of bytes that are batched into one frame.</summary>
    public int FrameSize { get; }

    /// <summary>Gets the interval between anti-entropy rounds while no differences are found, in milliseconds.</summary>
    public int AntiEntropyIntervalMs { get; }

    /// <summary>Gets the interval between heartbeats, in milliseconds.</summary>
    public int HeartbeatIntervalMs { get; }

    /// <summary>
    /// Gets the time to wait for a heartbeat response, in milliseconds. After this time the session with the member is reset,
    /// even if other datagrams from the member still arrive.
    /// </summary>
    public int UnresponsiveTimeoutMs => Math.Max(2000, 3 * HeartbeatIntervalMs);

    /// <summary>
    /// Gets a value indicating whether the node serves the kv739 text protocol. If the value is null, the protocol is enabled
    /// only on a node that requires no authentication.
    /// </summary>
    public bool? Kv739 { get; }

    /// <summary>Gets the maximum number of request IDs that the UDP text protocol (kv739) retains for deduplication.</summary>
    public int Kv739MaxIds { get; }

    /// <summary>Gets the format of the log output.</summary>
    public LogFormat LogFormat { get; }

    /// <summary>Gets the settings of the Redis protocol (RESP) listener.</summary>
    public RespSettings Resp { get; }

    /// <summary>
    /// Gets the address of the HTTP listener for the status page, metrics and health checks, or null if the listener is disabled.
    /// </summary>
    public ListenAddress? Http { get; }

    /// <summary>Gets the memory limit for the request bodies and responses of all HTTP clients, in bytes.</summary>
    public long HttpMemoryBytes { get; }

    /// <summary>Gets the time after which an unresponsive HTTP client is disconnected, in milliseconds.</summary>
    public int HttpPeerTimeoutMs { get; }

    /// <summary>Gets the security settings at startup. <see cref="SettingsReloader"/> delivers later versions.</summary>
    public SecuritySettings Security { get; }

    /// <summary>Gets the authorization policy that all listeners use.</summary>
    internal AccessPolicy Access { get; }

    /// <summary>Gets the address of this node's UDP socket.</summary>
    public Member Address => Configuration.Members[Self];

    /// <summary>Gets the default settings from reference.conf.</summary>
    public static Config Reference { get; } = ConfigurationFactory.FromResource<NodeSettings>("Firecloud.Actors.reference.conf");

    /// <summary>Reads and validates the <c>firecloud</c> configuration section.</summary>
    /// <param name="config">The user's configuration. This method adds the defaults.</param>
    /// <exception cref="ConfigurationException">
    /// A setting is invalid. The message names the setting, its value, the allowed range and the remedy.
    /// </exception>
    public static NodeSettings From(Config config)
    {
        var transport = UdpTransport.DefaultConfig();
        SettingTypes.Check(config, Reference);
        SettingTypes.Check(config, transport);
        UnknownKeys.ThrowIfUnknown(config, Reference, "firecloud");
        UnknownKeys.ThrowIfUnknown(config, transport, UdpSettings.Section);
        return new NodeSettings(
            new ConfigReader(config.WithFallback(Reference).GetConfig("firecloud"), "firecloud"),
            hasSecret: SettingTypes.GetStrings(config, $"{UdpSettings.Section}.secrets").Count > 0
        );
    }

    /// <summary>
    /// Computes a hash of the members, votes and shard count, which nodes compare to detect mismatched configurations.
    /// </summary>
    /// <param name="configuration">The cluster configuration to hash.</param>
    public static ulong Fingerprint(Configuration configuration)
    {
        var text = new StringBuilder().Append(CultureInfo.InvariantCulture, $"{configuration.Shards}");
        if (configuration.Placement is { Cell: > 0 and var cell })
            text.Append(CultureInfo.InvariantCulture, $" cell {cell}");
        for (var i = 0; i < configuration.Members.Count; i++)
        {
            text.Append(CultureInfo.InvariantCulture, $" {configuration.Members[i]}={configuration.Votes[i]}");
        }
        return XxHash3.HashToUInt64(Encoding.UTF8.GetBytes(text.ToString()));
    }

    private static GatewayLimits ReadGatewayLimits(ConfigReader reader) =>
        new(
            reader.ReadInt("gateway.max-pending", 1, 1_000_000),
            reader.ReadMilliseconds("gateway.attempt-timeout", 20, 60_000),
            reader.ReadMilliseconds("gateway.backoff", 1, 10_000),
            reader.ReadMilliseconds("gateway.quorum-grace", 0, 10_000)
        )
        {
            MaxBatches = reader.ReadInt("gateway.max-batches", 1, 1000),
            MaxPendingBytes = reader.ReadMemoryLimit("gateway.memory", 128 << 20),
            WindowBytes = reader.ReadBytes("gateway.window", 64 << 10, 1 << 30),
        };

    private static Configuration ReadConfiguration(ConfigReader reader)
    {
        var members = new List<Member>();
        foreach (var text in reader.ReadStrings("members"))
        {
            if (HostPort.ParseOrGetError(text, out var host, out var port) is { } error)
                throw reader.InvalidSetting("members", $"\"{text}\"", error);
            var member = new Member(host, port);
            if (members.Contains(member))
                throw reader.InvalidSetting(
                    "members",
                    $"\"{text}\"",
                    $"Two members have the address {member}. Each member must have a unique address."
                );
            members.Add(member);
        }
        if (members.Count == 0)
            throw reader.InvalidSetting(
                "members",
                "[]",
                "not set. List every member as host:port, in the same order on all nodes."
            );
        var shards = reader.ReadInt("shards", 1, 65536);
        var votes = reader.ReadInts("votes");
        var cell = reader.ReadInt("cell", 0, int.MaxValue);
        try
        {
            var configuration = new Configuration(members, new Votes(votes), shards);
            return cell == 0 ? configuration : configuration.WithPlacement(Placement.CreateEmpty(cell, configuration));
        }
        catch (ArgumentException e)
        {
            throw reader.InvalidSetting("votes", $"[{string.Join(", ", votes)}]", e.Message);
        }
    }
}
