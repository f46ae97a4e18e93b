using Akka.Configuration;
using Firecloud.Common.Runtime;
using Firecloud.Common.Settings;
using Firecloud.Protocol.Coordinators.Throttling;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Health;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Watch;
using Firecloud.Transport.Settings;

namespace Firecloud.Actors.Settings;

/// <summary>Contains the settings of a node, which are read and validated once at startup.</summary>
internal sealed class NodeSettings
{
    private NodeSettings(Config config)
    {
        var reader = new ConfigReader(config.WithFallback(Reference).GetConfig("firecloud"), "firecloud");
        Join = JoinSettings.Read(reader);
        Control = new ControlSettings(reader);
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
        Storage = new StorageSettings(reader, Configuration, Self, isSpare: Join is not null);
        Limits = new SizeLimits(reader.ReadBytes("limits.key", 1, 65536), reader.ReadBytes("limits.value", 1, 8 << 20))
        {
            MaxCommitBytes = reader.ReadBytesOrAuto("limits.transaction", 64 << 10, 48 << 20, Memory.CommitBytes),
        };
        RequestTimeoutMs = reader.ReadMilliseconds("request-timeout", 10, 600_000);
        SlowLogThreshold = TimeSpan.FromMilliseconds(reader.ReadMilliseconds("slow-log-threshold", 0, 600_000));
        Gateway = ReadGatewayLimits(reader);
        var hasMemoryLimit = reader.ReadLongBytes("advanced.coordinator.memory", 0, 1L << 40) > 0;
        var cacheScale = hasMemoryLimit ? 1 : Memory.CacheScale;
        var maxCachedKeys = reader.ReadInt("advanced.coordinator.max-cached-keys", 0, 100_000_000);
        Proposer = new ProposerLimits(
            MaxInFlightCalls: 65_536,
            maxCachedKeys == 0 ? 100_000 * cacheScale : maxCachedKeys,
            reader.ReadInt("advanced.coordinator.max-retransmit-backlog", 0, 10_000_000),
            reader.ReadMilliseconds("advanced.coordinator.retransmit-after", 20, 60_000),
            ReadQuorumTimeoutMs: 30,
            BlindWriteDelayMs: 2000, // The delay outlasts the retries of the requests that a failover interrupts.
            reader.ReadMilliseconds("advanced.coordinator.tombstone-purge-delay", 0, 600_000)
        )
        {
            MaxValueBytes = Limits.MaxValueBytes,
            AcceptDelayMs = reader.ReadMilliseconds("advanced.coordinator.accept-delay", 0, 100),
            HedgeAfterMs = reader.ReadMilliseconds("advanced.coordinator.hedge-after", 0, 10_000),
            HandOverTimeoutMs = Gateway.AttemptTimeoutMs / 2, // A held request must not be retried.
            MaxMemoryBytes = reader.ReadMemoryLimit("advanced.coordinator.memory", Memory.OwnerBytes),
            CacheScale = cacheScale,
        };
        MaxGateways = reader.ReadInt("advanced.coordinator.max-gateways", 16, 10_000_000);
        FrameSize = reader.ReadBytes("advanced.frame-size", 1024, 1 << 20);
        AntiEntropyIntervalMs = reader.ReadMilliseconds("advanced.anti-entropy-interval", 20, 3_600_000);
        IsDevelopment = reader.ReadBoolean("advanced.development");
        Health = new HealthLimits(
            UnlimitedIfZero(reader.ReadMilliseconds("advanced.health.slow-margin", 0, 10_000)),
            UnlimitedIfZero(reader.ReadMilliseconds("advanced.health.max-clock-skew", 0, 3_600_000))
        );
        bool? kv739 = reader.ReadString("kv739") == "auto" ? null : reader.ReadBoolean("kv739");
        LogFormat = reader.ReadChoice<LogFormat>("log-format", "auto, text or json");
        Resp = new RespSettings(reader, Memory);
        Http = ListenAddress.Read(reader, "http.listen");
        HttpMemoryBytes = reader.ReadMemoryLimit("http.memory", Memory.HttpBytes);
        HttpPeerTimeoutMs = reader.ReadMilliseconds("advanced.http.peer-timeout", 2000, 3_600_000);
        var watchBytes = reader.ReadMemoryLimit("advanced.watch.memory", Memory.WatchBytes);
        Watches = WatchLimits.ForMemory(watchBytes) with { MaxPrefixBytes = Limits.MaxKeyBytes };
        var hasUserList = SettingTypes.Find(config, "firecloud.security.users") is not null;
        Security = new SecuritySettings(reader.GetSection("security"), hasUserList);
        var hasSecret = Secrets.GetEntries(config).Count > 0;
        Security.ThrowIfBypassed(hasSecret, servesKv739: kv739 == true);
        Access = new AccessPolicy(kv739, hasSecret, Security);

        static long UnlimitedIfZero(long ms) => ms == 0 ? long.MaxValue : ms;
    }

    /// <summary>
    /// Gets the initial cluster configuration, which defines the members, their votes and the number of shards.
    /// </summary>
    public Configuration Configuration { get; }

    /// <summary>
    /// Gets the value of <c>firecloud.cluster-id</c>, which declares that a member of cell 0 belongs to an existing cluster. The
    /// value is 0 for a new cluster.
    /// </summary>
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

    /// <summary>Gets the minimum duration of a request in the slow log.</summary>
    public TimeSpan SlowLogThreshold { get; }

    /// <summary>Gets the storage settings.</summary>
    public StorageSettings Storage { get; }

    /// <summary>Gets the planned limits of the queues and caches. A setting overrides its planned limit.</summary>
    public MemoryPlan Memory => Storage.Memory;

    /// <summary>Gets the maximum sizes of keys and values.</summary>
    public SizeLimits Limits { get; }

    /// <summary>Gets the timeout, in milliseconds, for requests that do not specify their own.</summary>
    public int RequestTimeoutMs { get; }

    /// <summary>Gets the resource limits and timeouts of the gateway, which routes client requests to shard owners.</summary>
    public GatewayLimits Gateway { get; }

    /// <summary>Gets the resource limits and timeouts of the coordinator.</summary>
    public ProposerLimits Proposer { get; }

    /// <summary>
    /// Gets the maximum number of request senders (other nodes and client libraries) for which this node keeps the state that is
    /// needed to execute each sender's requests in order.
    /// </summary>
    public int MaxGateways { get; }

    /// <summary>Gets the approximate number of bytes that are batched into one frame.</summary>
    public int FrameSize { get; }

    /// <summary>Gets the interval between anti-entropy rounds while no differences are found, in milliseconds.</summary>
    public int AntiEntropyIntervalMs { get; }

    /// <summary>
    /// Gets a value indicating whether the node runs in development mode, which skips background work such as warm-up.
    /// </summary>
    public bool IsDevelopment { get; }

    /// <summary>Gets the thresholds above which the node is unhealthy.</summary>
    public HealthLimits Health { get; }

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

    /// <summary>Gets the limits for the watches on this node.</summary>
    public WatchLimits Watches { get; }

    /// <summary>Gets the security settings at startup. <see cref="SettingsReloader"/> delivers later versions.</summary>
    public SecuritySettings Security { get; }

    /// <summary>Gets the authorization policy that all listeners use.</summary>
    internal AccessPolicy Access { get; }

    /// <summary>Gets the address of this node's UDP socket.</summary>
    public Member Address => Configuration.Members[Self];

    /// <summary>Gets the defaults of all settings of the node and its transport.</summary>
    public static Config Reference { get; } =
        ConfigurationFactory.FromResource<NodeSettings>("Firecloud.Actors.reference.conf").WithFallback(UdpSettings.Reference);

    /// <summary>Reads and validates the <c>firecloud</c> configuration section.</summary>
    /// <param name="config">The user's configuration. This method adds the defaults.</param>
    /// <exception cref="ConfigurationException">
    /// A setting is invalid. The message names the setting, its value, the allowed range and the remedy.
    /// </exception>
    public static NodeSettings From(Config config)
    {
        SettingTypes.Check(config, Reference);
        UnknownKeys.ThrowIfUnknown(UnknownKeys.GetPaths(config, "firecloud"), Reference);
        UnknownKeys.ThrowIfUnknown(UnknownKeys.GetPaths(config, UdpSettings.Section), Reference);
        return new NodeSettings(config);
    }

    private GatewayLimits ReadGatewayLimits(ConfigReader reader) =>
        new(
            reader.ReadInt("advanced.gateway.max-pending", 1, 1_000_000),
            reader.ReadMilliseconds("advanced.gateway.attempt-timeout", 20, 60_000),
            BackoffMs: 20,
            reader.ReadMilliseconds("advanced.gateway.quorum-grace", 0, 10_000)
        )
        {
            MaxBatches = 1,
            MaxPendingBytes = reader.ReadMemoryLimit("advanced.gateway.memory", Memory.GatewayBytes),
            WindowBytes = reader.ReadBytes("advanced.gateway.window", 64 << 10, 1 << 30),
        };

    private static Configuration ReadConfiguration(ConfigReader reader)
    {
        var members = reader.ReadMembers("members").ConvertAll(member => new Member(member.Host, member.Port));
        if (members.Count == 0)
            throw reader.InvalidSetting(
                "members",
                "[]",
                "not set. List every member as host:port, in the same order on all nodes."
            );
        var shards = reader.ReadInt("shards", 1, HashSlots.Count);
        var votes = reader.ReadInts("votes");
        var cell = reader.ReadInt("advanced.cell", 0, int.MaxValue);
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
