using System.Globalization;
using System.IO.Hashing;
using System.Text;
using Akka.Configuration;
using Firecloud.Protocol;
using Firecloud.Transport;

namespace Firecloud.Actors.Settings;

/// <summary>One node's settings, read and checked once at start.</summary>
public sealed class NodeSettings
{
    private NodeSettings(ConfigReader reader, bool hasSecret)
    {
        Configuration = ReadConfiguration(reader);
        var members = Configuration.Members.Count;
        Self = reader.Int("node", -1, Votes.MaxMembers - 1);
        if (Self < 0)
            throw reader.Wrong("node", "-1", $"not set; say which member this node is, 0 to {members - 1}.");
        if (Self >= members)
            throw reader.Wrong("node", $"{Self}", $"there are {members} members; 0 to {members - 1} are allowed.");
        Storage = new StorageSettings(reader.Section("storage"), Self, Address);
        Limits = new SizeLimits(reader.Bytes("limits.key", 1, 65536), reader.Bytes("limits.value", 1, 8 << 20));
        RequestTimeoutMs = reader.Milliseconds("request-timeout", 10, 600_000);
        Gateway = ReadGatewayLimits(reader);
        Proposer = new ProposerLimits(
            reader.Int("coordinator.max-inflight-calls", 16, 10_000_000),
            reader.Int("coordinator.max-cached-keys", 16, 100_000_000),
            reader.Int("coordinator.max-retransmit-backlog", 0, 10_000_000),
            reader.Milliseconds("coordinator.retransmit-after", 20, 60_000),
            reader.Milliseconds("coordinator.read-quorum-timeout", 1, 10_000),
            reader.Milliseconds("coordinator.blind-write-delay", 0, 60_000),
            reader.Milliseconds("coordinator.tombstone-purge-delay", 0, 600_000)
        )
        {
            MaxValue = Limits.Value,
            MaxBatches = reader.Int("coordinator.max-batches", 1, 1000),
            HedgeAfterMs = reader.Milliseconds("coordinator.hedge-after", 0, 10_000),
            ReclaimAfterGets = reader.Int("coordinator.reclaim-after-gets", 0, 1_000_000),
            Memory = reader.MemoryBytes("coordinator.memory", 256 << 20),
        };
        TickMs = reader.Milliseconds("coordinator.tick-interval", 5, 1000);
        AnnounceMs = reader.Milliseconds("coordinator.announce-interval", 10, 60_000);
        MaxGateways = reader.Int("coordinator.max-gateways", 16, 10_000_000);
        FrameSize = reader.Bytes("frame-size", 1024, 1 << 20);
        CompareMs = reader.Milliseconds("anti-entropy-interval", 20, 3_600_000);
        HelloMs = reader.Milliseconds("heartbeat-interval", 20, 60_000);
        Kv739 = reader.Text("kv739") == "auto" ? null : reader.OnOff("kv739");
        Kv739MaxIds = reader.Int("kv739-max-ids", 16, 10_000_000);
        JoinsCluster = reader.OnOff("cluster");
        LogFormat = reader.Text("log-format") switch
        {
            "auto" => LogFormat.Auto,
            "text" => LogFormat.Text,
            "json" => LogFormat.Json,
            var other => throw reader.Wrong("log-format", other, "write auto, text or json."),
        };
        Resp = new RespSettings(reader.Section("resp"));
        Http = reader.Listen("http.listen");
        AccessLevel? anonymous = reader.Text("anonymous-access") switch
        {
            "auto" => null,
            "none" => AccessLevel.None,
            "status" => AccessLevel.Status,
            "read" => AccessLevel.Read,
            "write" => AccessLevel.Write,
            "admin" => AccessLevel.Admin,
            var other => throw reader.Wrong("anonymous-access", other, "must be auto, none, status, read, write or admin."),
        };
        Access = new AccessPolicy(anonymous, Kv739, hasSecret, Resp);
    }

    /// <summary>Members, votes, shards.</summary>
    public Configuration Configuration { get; }

    /// <summary>Which member this node is.</summary>
    public int Self { get; }

    /// <summary>Where records are kept.</summary>
    public StorageSettings Storage { get; }

    /// <summary>Longest key and value.</summary>
    public SizeLimits Limits { get; }

    /// <summary>Time for a request whose caller names none, in milliseconds.</summary>
    public int RequestTimeoutMs { get; }

    /// <summary>Bounds of the gateway.</summary>
    public GatewayLimits Gateway { get; }

    /// <summary>Bounds of the coordinator.</summary>
    public ProposerLimits Proposer { get; }

    /// <summary>Milliseconds between two looks at time-outs.</summary>
    public int TickMs { get; }

    /// <summary>Milliseconds between two announcements.</summary>
    public int AnnounceMs { get; }

    /// <summary>Gateways whose order is remembered.</summary>
    public int MaxGateways { get; }

    /// <summary>About how many bytes are packed into one frame.</summary>
    public int FrameSize { get; }

    /// <summary>Milliseconds between two comparisons with another replica that found nothing.</summary>
    public int CompareMs { get; }

    /// <summary>Milliseconds between two greetings.</summary>
    public int HelloMs { get; }

    /// <summary>
    /// Milliseconds without an answer to a greeting after which a session begins anew though datagrams pass: at least three
    /// greetings.
    /// </summary>
    public int DeafAfterMs => Math.Max(2000, 3 * HelloMs);

    /// <summary>Answer kv739 datagrams; null: where nobody needs a secret or a password.</summary>
    public bool? Kv739 { get; }

    /// <summary>kv739 ids remembered.</summary>
    public int Kv739MaxIds { get; }

    /// <summary>Join Akka.Cluster.</summary>
    public bool JoinsCluster { get; }

    /// <summary>The form of the log's lines.</summary>
    public LogFormat LogFormat { get; }

    /// <summary>The Redis protocol.</summary>
    public RespSettings Resp { get; }

    /// <summary>Where the page, metrics and health are served; null: nowhere.</summary>
    public ListenAddress? Http { get; }

    /// <summary>The authorization policy of all listeners.</summary>
    internal AccessPolicy Access { get; }

    /// <summary>The address of this node's own UDP socket.</summary>
    public Member Address => Configuration.Members[Self];

    /// <summary>Every default, as in reference.conf.</summary>
    public static Config Reference { get; } = ConfigurationFactory.FromResource<NodeSettings>("Firecloud.Actors.reference.conf");

    /// <summary>Reads and checks the section <c>firecloud</c>.</summary>
    /// <param name="config">A user's configuration; the defaults are added here.</param>
    /// <exception cref="ConfigurationException">A value can't work; the message names key, value, limit and remedy.</exception>
    public static NodeSettings From(Config config)
    {
        var transport = UdpTransport.DefaultConfig();
        SettingTypes.Check(config, Reference);
        SettingTypes.Check(config, transport);
        UnknownKeys.Refuse(config, Reference, "firecloud");
        UnknownKeys.Refuse(config, transport, UdpSettings.Section);
        return new NodeSettings(
            new ConfigReader(config.WithFallback(Reference).GetConfig("firecloud"), "firecloud"),
            hasSecret: SettingTypes.Strings(config, $"{UdpSettings.Section}.secrets").Count > 0
        );
    }

    /// <summary>Equal on nodes that fit together: members, votes, shards.</summary>
    /// <param name="configuration">What the node works by.</param>
    public static ulong Fingerprint(Configuration configuration)
    {
        var text = new StringBuilder().Append(CultureInfo.InvariantCulture, $"{configuration.Shards}");
        for (var i = 0; i < configuration.Members.Count; i++)
        {
            text.Append(CultureInfo.InvariantCulture, $" {configuration.Members[i]}={configuration.Votes[i]}");
        }
        return XxHash3.HashToUInt64(Encoding.UTF8.GetBytes(text.ToString()));
    }

    private static GatewayLimits ReadGatewayLimits(ConfigReader reader) =>
        new(
            reader.Int("gateway.max-pending", 1, 1_000_000),
            reader.Milliseconds("gateway.attempt-timeout", 20, 60_000),
            reader.Milliseconds("gateway.backoff", 1, 10_000),
            reader.Milliseconds("gateway.quorum-grace", 0, 10_000)
        )
        {
            MaxBatches = reader.Int("gateway.max-batches", 1, 1000),
            Memory = reader.MemoryBytes("gateway.memory", 128 << 20),
        };

    private static Configuration ReadConfiguration(ConfigReader reader)
    {
        var members = new List<Member>();
        foreach (var text in reader.Texts("members"))
        {
            if (HostPort.WhyNone(text, out var host, out var port) is { } wrong)
                throw reader.Wrong("members", $"\"{text}\"", wrong);
            var member = new Member(host, port);
            if (members.Contains(member))
                throw reader.Wrong(
                    "members",
                    $"\"{text}\"",
                    $"Two members have the address {member}; every member needs its own."
                );
            members.Add(member);
        }
        if (members.Count == 0)
            throw reader.Wrong("members", "[]", "not set; list every member as host:port, in the same order on all nodes.");
        var shards = reader.Int("shards", 1, 65536);
        var votes = reader.Ints("votes");
        try
        {
            return new Configuration(members, new Votes(votes), shards);
        }
        catch (ArgumentException e)
        {
            throw reader.Wrong("votes", $"[{string.Join(", ", votes)}]", e.Message);
        }
    }
}
