// The validated settings of the transport. Every validation error states the key, the value and the allowed range.
using System.Net;
using Akka.Actor;
using Akka.Configuration;
using Firecloud.Common.Addresses;
using Firecloud.Common.Runtime;
using Firecloud.Common.Settings;
using Firecloud.Transport.Addresses;
using Firecloud.Transport.Budgets;
using Firecloud.Transport.Congestion;
using Firecloud.Transport.Datagrams;
using Firecloud.Transport.Remoting;
using Firecloud.Transport.Routing;
using Firecloud.Transport.Sealing;
using Firecloud.Transport.Sessions;
using Firecloud.Transport.Sockets;

namespace Firecloud.Transport.Settings;

internal sealed class UdpSettings
{
    public const string Section = TransportConstants.Section;

    /// <summary>The time allowed for opening an association, in microseconds.</summary>
    public const long ConnectTimeoutUs = 1_000_000;

    private readonly ConfigReader _advanced;

    /// <summary>Reads and validates the settings of the transport.</summary>
    /// <param name="config">The configuration of the actor system.</param>
    /// <param name="section">The section that Akka has passed to the transport, or null to use <see cref="Section"/>.</param>
    /// <exception cref="ConfigurationException">A setting is unknown, malformed or out of range.</exception>
    public UdpSettings(Config config, Config? section = null)
    {
        section ??= config.GetConfig(Section);
        var defaults = Reference.GetConfig(Section);
        SettingTypes.Check(section, defaults, Section);
        UnknownKeys.ThrowIfUnknown(UnknownKeys.GetPaths(section.Root, Section), Reference);
        var reader = new ConfigReader(section.WithFallback(defaults), Section);
        Hostname = HostPort.Normalize(reader.ReadString("hostname"));
        if (Hostname.Length is 0 or > 253)
            throw reader.InvalidSetting("hostname", Hostname, "must be an IP address or a host name.");
        BindHostname = reader.ReadString("bind-hostname") is { Length: > 0 } bind ? HostPort.Normalize(bind) : Hostname;
        if (BindHostname.Length is 0 or > 253)
            throw reader.InvalidSetting("bind-hostname", BindHostname, "must be an IP address or a host name.");
        Port = reader.ReadInt("port", 0, 65_535);
        Members = [.. reader.ReadMembers("members").Select(member => $"{member.Host}:{member.Port}")];
        if (Members.Count > ProbePayload.MaxMembers)
            throw reader.InvalidSetting("members", $"{Members.Count} entries", $"must have at most {ProbePayload.MaxMembers}.");

        var advanced = reader.GetSection("advanced");
        _advanced = advanced;
        FastPath = advanced.ReadBoolean("fast-path");
        MaximumFrameBytes = advanced.ReadBytes("maximum-frame-size", 32 * 1024, 64 << 20);
        Session = ReadSession(advanced, MaximumFrameBytes);
        MaxDatagramLoopbackBytes = advanced.ReadBytes("max-datagram-loopback", 1_200, DatagramHeader.MaxDatagramSize);
        MaxPeers = advanced.ReadInt("max-peers", 1, 1_000_000);
        UnclaimedAfterUs = advanced.ReadMicroseconds("unclaimed-after", 100, 3_600_000);
        IdleReapUs = advanced.ReadMicroseconds("idle-session-reap", 100, 20 * 86_400_000);
        ShutdownFlushUs = advanced.ReadMicroseconds("shutdown-flush", 0, 10_000);
        ReceiveBufferBytes = advanced.ReadBytes("receive-buffer", 64 * 1024, 1 << 30);
        SendBufferBytes = advanced.ReadBytes("send-buffer", 64 * 1024, 1 << 30);
        DatagramsPerCall = advanced.ReadInt("datagrams-per-call", 1, SendBatch.MaxDatagrams);
        var linkProbeIntervalMs = advanced.ReadMilliseconds("link-probe-interval", 25, 1000);
        Routes = new RouteSettings(
            linkProbeIntervalMs * 1_000,
            advanced.ReadMicroseconds("link-timeout", 3 * linkProbeIntervalMs, 10_000),
            advanced.ReadMicroseconds("hold-down", 100, 60_000)
        );
        RelayBytesPerSecond = advanced.ReadLongBytes("relay-rate", 0, 16L << 30);
        ClientBufferBytes = advanced.ReadMemoryLimit("client-buffers", MemoryPlan.OnDisk.SessionBytes);
        MaxClientAssociations = advanced.ReadInt("client-max-associations", 2, 10_000);
        ClientPermissions = new(advanced.ReadStrings("client-paths"), advanced.ReadInts("client-serializers"), [])
        {
            IsClient = true,
        };
        MemberPermissions = new([], advanced.ReadInts("member-serializers"), advanced.ReadStrings("member-manifests"))
        {
            AllowsSystemMessages = advanced.ReadBoolean("system-messages"),
            AllowsForeignSenders = advanced.ReadBoolean("foreign-senders"),
        };

        AllowInsecure = Secrets.AllowsInsecure(config);
        Ring = Secrets.Read(config);
        if (Ring is { Clients.Count: > 0 })
            RequireClientRestrictions();
        if (IPAddress.TryParse(BindHostname, out var bindAddress))
            RequireSecretUnlessLoopback(bindAddress);
    }

    /// <summary>Gets the defaults of all settings that the transport reads, including the secrets.</summary>
    public static Config Reference { get; } = LoadDefaults().WithFallback(Secrets.Defaults);

    /// <summary>Loads the default configuration, which defines all settings under <see cref="Section"/>.</summary>
    public static Config LoadDefaults() =>
        ConfigurationFactory.FromResource("Firecloud.Transport.udp-transport.conf", typeof(UdpSettings).Assembly);

    /// <summary>Verifies that a secret is configured if the transport listens on a non-loopback address.</summary>
    /// <param name="bindAddress">The IP address to which <see cref="BindHostname"/> resolves.</param>
    /// <exception cref="ConfigurationException">
    /// The address is not a loopback address, no secret is configured, and allow-insecure is off.
    /// </exception>
    public void RequireSecretUnlessLoopback(IPAddress bindAddress)
    {
        if (Ring is not null || AllowInsecure || IPAddress.IsLoopback(bindAddress))
            return;
        throw new ConfigurationException(
            $"{Section}.{BindSetting} = {BindHostname}: without a secret, the transport may only listen on a loopback address "
                + "(127.0.0.1), because anyone who can reach the port could read and write all data. "
                + $"Set {Secrets.Section}.secrets = [\"file:PATH\"] "
                + "with the same secret on all nodes (generate one with: firecloud new-secret), or set allow-insecure = on if the network "
                + "is trusted. See docs/operations/security.md, Secrets."
        );
    }

    /// <summary>Gets the name of the setting that has supplied <see cref="BindHostname"/>.</summary>
    public string BindSetting => BindHostname == Hostname ? "hostname" : "bind-hostname";

    public string Hostname { get; }
    public string BindHostname { get; }
    public int Port { get; }
    public int MaximumFrameBytes { get; }
    public int MaxDatagramLoopbackBytes { get; }
    public int MaxPeers { get; }
    public int ReceiveBufferBytes { get; }
    public int SendBufferBytes { get; }
    public int DatagramsPerCall { get; }

    /// <summary>Gets the session settings that <see cref="ForPeer"/> adapts to each peer.</summary>
    public SessionSettings Session { get; }

    /// <summary>Gets whether encoded actor messages (frames) may bypass the Akka.Remote mailboxes.</summary>
    public bool FastPath { get; }

    /// <summary>Gets or sets the lowercase "host:port" names of the cluster members, indexed by member ID.</summary>
    /// <remarks>The list is replaced when the cluster membership changes.</remarks>
    public IReadOnlyList<string> Members
    {
        get => Volatile.Read(ref field);
        set => Volatile.Write(ref field, value);
    }

    /// <summary>Gets the timing parameters of link probing and routing.</summary>
    public RouteSettings Routes { get; }

    /// <summary>Gets the maximum rate at which this node relays data for other members, in bytes per second.</summary>
    public long RelayBytesPerSecond { get; }

    /// <summary>Gets the key ring, or null if no secret is configured.</summary>
    public KeyRing? Ring { get; }

    /// <summary>Throws unless the settings restrict the messages that clients may send.</summary>
    public void RequireClientRestrictions()
    {
        foreach (var key in (string[])["client-paths", "client-serializers"])
        {
            // Reject an empty list, because it disables the restriction and would give clients the same access as members.
            if (_advanced.ReadStrings(key).Count == 0)
                throw _advanced.InvalidSetting(
                    key,
                    "[]",
                    "must not be empty when client secrets are accepted; list the values that clients may use."
                );
        }
    }

    /// <summary>
    /// Gets whether the transport may listen on a non-loopback address without a secret. If a secret is configured, this setting
    /// instead allows unauthenticated plain-text requests from other machines.
    /// </summary>
    public bool AllowInsecure { get; }

    /// <summary>
    /// Gets the permissions of peers that authenticated with a member secret. If no secret is configured, these permissions apply
    /// to all peers.
    /// </summary>
    public MessagePermissions MemberPermissions { get; }

    /// <summary>Gets the permissions of peers that authenticated with a client secret.</summary>
    public MessagePermissions ClientPermissions { get; }

    /// <summary>
    /// Gets the buffer memory that all clients share, in bytes. When it is used up, each client is limited to its fair share.
    /// </summary>
    public long ClientBufferBytes { get; }

    /// <summary>Gets the maximum number of Akka associations per client session.</summary>
    public int MaxClientAssociations { get; }

    // The following durations are in microseconds.
    public long UnclaimedAfterUs { get; }
    public long IdleReapUs { get; }
    public long ShutdownFlushUs { get; }

    /// <summary>
    /// The number of bytes by which a message may exceed the maximum frame size. The margin covers the envelope that Akka adds
    /// after its own size check.
    /// </summary>
    private const int FrameSlackBytes = 64;

    /// <summary>Creates the session settings for a peer.</summary>
    /// <param name="peer">The IP address of the peer.</param>
    /// <param name="isPersistent">
    /// True if the peer is one of the <see cref="Members"/>, whose sessions are kept alive permanently.
    /// </param>
    /// <param name="canDiscoverPathMtu">True if IP fragmentation is disabled, which path MTU discovery requires.</param>
    /// <param name="account">The memory account of the session, or null if the peer is not a client.</param>
    public SessionSettings ForPeer(IPAddress peer, bool isPersistent, bool canDiscoverPathMtu, IByteAccount? account = null) =>
        Session with
        {
            Account = account,
            MaxDatagramBytes =
                IPAddress.IsLoopback(peer) ? MaxDatagramLoopbackBytes
                : canDiscoverPathMtu ? Session.MaxDatagramBytes
                : PathMtu.BaseSize,
            MaxAssociations = account is null ? Session.MaxAssociations : MaxClientAssociations,
            IsPersistent = isPersistent,
        };

    /// <summary>
    /// Returns true if a peer's address is listed in <see cref="Members"/>, regardless of the secret that the peer uses.
    /// </summary>
    /// <param name="peer">The Akka address that the peer advertised, or null before the handshake.</param>
    /// <param name="remote">The IP endpoint of the peer.</param>
    public bool IsMember(Address? peer, IPEndPoint remote) =>
        Members.Count > 0
        && ((peer is not null && Members.Contains($"{peer.Host}:{peer.Port}")) || Members.Contains(remote.ToString()));

    /// <summary>
    /// Gets or sets the host:port addresses of non-member peers that hold the member secret. Clients may not use these addresses.
    /// </summary>
    public IReadOnlySet<string> ReservedAddresses
    {
        get => Volatile.Read(ref field);
        set => Volatile.Write(ref field, value);
    } = new HashSet<string>();

    /// <summary>
    /// Returns true if clients are forbidden to use the given address, because it belongs to a member or is reserved.
    /// </summary>
    /// <inheritdoc cref="IsMember"/>
    public bool IsReserved(Address? peer, IPEndPoint remote) =>
        IsMember(peer, remote)
        || (
            ReservedAddresses is { Count: > 0 } reserved
            && ((peer is not null && reserved.Contains($"{peer.Host}:{peer.Port}")) || reserved.Contains(remote.ToString()))
        );

    private static SessionSettings ReadSession(ConfigReader advanced, int maxFrameBytes)
    {
        var sendWindowBytes = advanced.ReadBytes("send-window", 16 * 1024, 1 << 30);
        var keepaliveMs = advanced.ReadMilliseconds("keepalive-interval", 5, 60_000);
        var unreachableAfterMs = advanced.ReadMilliseconds("unreachable-after", 3 * keepaliveMs, 600_000);
        return new SessionSettings
        {
            MaxDatagramBytes = advanced.ReadBytes("max-datagram", 1_200, DatagramHeader.MaxDatagramSize),
            SendWindowBytes = sendWindowBytes,
            ReceiveWindowBytes = 2 << 20,
            QueueCapBytes = MemoryPlan.OnDisk.LinkBytes,
            MaxMessageBytes = maxFrameBytes + FrameSlackBytes,
            MaxAssociations = 64, // Two nodes normally need two, and restarted associations temporarily need more.
            MaxProbeUs = advanced.ReadMicroseconds("max-probe-timeout", SessionSettings.MinProbeUs / 1_000, 10_000),
            KeepaliveUs = keepaliveMs * 1_000L,
            UnreachableAfterUs = unreachableAfterMs * 1_000L,
            SuspectAfterUs = advanced.ReadMicroseconds("suspect-after", Math.Min(20, unreachableAfterMs), unreachableAfterMs),
            IsPersistent = false,
        };
    }
}
