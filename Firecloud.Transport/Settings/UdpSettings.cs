// The validated settings of the transport. Every validation error states the key, the value and the allowed range.
using System.Globalization;
using System.Net;
using Akka.Actor;
using Akka.Configuration;
using Firecloud.Transport.Budgets;
using Firecloud.Transport.Common;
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
    private IReadOnlyList<string> _members = [];

    public const string Section = TransportConstants.Section;
    private static readonly Config Defaults = LoadDefaults().GetConfig(Section);
    private readonly Config _config;

    /// <summary>Reads and validates the transport's configuration section.</summary>
    /// <param name="config">The transport's configuration section, as Akka passes it to the transport.</param>
    /// <param name="memberSecrets">The member secrets, or null to read them from the section.</param>
    /// <exception cref="ConfigurationException">A setting is missing, malformed or out of range.</exception>
    public UdpSettings(Config config, IReadOnlyList<string>? memberSecrets = null)
    {
        SettingTypes.Check(config, Defaults, Section);
        _config = config;
        Hostname = HostPort.Normalize(ReadString("hostname"));
        if (Hostname.Length is 0 or > 253)
            throw InvalidSetting("hostname", Hostname, "must be an IP address or a host name");
        Port = (int)ReadInteger("port", 0, 65_535);
        MaximumFrameBytes = (int)ReadByteSize("maximum-frame-size", 32 * 1024, 64 << 20);
        MaxDatagramBytes = (int)ReadByteSize("max-datagram", 1_200, DatagramHeader.MaxDatagramSize);
        MaxDatagramLoopbackBytes = (int)ReadByteSize("max-datagram-loopback", 1_200, DatagramHeader.MaxDatagramSize);
        SendWindowBytes = ReadByteSize("send-window", 16 * 1024, 1L << 30);
        InitialWindowBytes = ReadByteSize("initial-window", 2_400, SendWindowBytes);
        ReceiveWindowBytes = (int)ReadByteSize("receive-window", 64 * 1024, 64 << 20);
        QueueCapBytes = ReadMemorySize(
            "queue-cap",
            MaximumFrameBytes,
            4L << 30,
            defaultBytes: Math.Max(MaximumFrameBytes, AvailableMemory.GetFraction(64 << 20, divisor: 16))
        );
        MaxAssociations = (int)ReadInteger("max-associations", 2, 10_000);
        MaxPeers = (int)ReadInteger("max-peers", 1, 1_000_000);
        AckDelayUs = ReadDurationUs("ack-delay", 0, 100);
        MinProbeUs = ReadDurationUs("min-probe-timeout", 1, 10_000);
        MaxProbeUs = ReadDurationUs("max-probe-timeout", MinProbeUs / 1_000, 10_000);
        InitialProbeUs = ReadDurationUs("initial-probe-timeout", 1, 10_000);
        KeepaliveUs = ReadDurationUs("keepalive-interval", 5, 60_000);
        UnreachableAfterUs = ReadDurationUs("unreachable-after", 3 * KeepaliveUs / 1_000, 600_000);
        SuspectAfterUs = ReadDurationUs("suspect-after", Math.Min(20, UnreachableAfterUs / 1_000), UnreachableAfterUs / 1_000);
        ConnectTimeoutUs = ReadDurationUs("connect-timeout", 10, 1_000);
        LingerUs = ReadDurationUs("linger", 0, 600_000);
        UnclaimedAfterUs = ReadDurationUs("unclaimed-after", 100, 3_600_000);
        IdleReapUs = ReadDurationUs("idle-session-reap", 100, 30L * 86_400_000);
        ShutdownFlushUs = ReadDurationUs("shutdown-flush", 0, 10_000);
        ReceiveBufferBytes = (int)ReadByteSize("receive-buffer", 64 * 1024, 1 << 30);
        SendBufferBytes = (int)ReadByteSize("send-buffer", 64 * 1024, 1 << 30);
        DatagramsPerCall = (int)ReadInteger("datagrams-per-call", 1, SendBatch.MaxDatagrams);
        FastPath = ReadBoolean("fast-path");
        FaultSeed = (int)ReadInteger("fault-seed", 0, int.MaxValue);
        Members = [.. ReadStrings("members").Select(NormalizeMember)];
        if (Members.Count > ProbePayload.MaxMembers)
        {
            throw InvalidSetting("members", $"{Members.Count} entries", $"must have at most {ProbePayload.MaxMembers} entries");
        }
        foreach (var duplicate in Members.GroupBy(m => m).Where(g => g.Count() > 1))
            throw InvalidSetting("members", duplicate.Key, "each member must be listed only once");
        var intervalUs = ReadDurationUs("probe-interval", 10, 1_000);
        Routes = new RouteSettings(
            intervalUs,
            ReadDurationUs("link-timeout", 3 * intervalUs / 1_000, 10_000),
            ReadDurationUs("hold-down", 100, 60_000)
        );
        RelayBytesPerSecond = ReadByteSize("relay-rate", 0, 16L << 30);
        AllowInsecure = ReadBoolean("allow-insecure");
        Ring = Secrets.Read(config, ReadBoolean("derived-client-secret"), memberSecrets);
        ClientBufferBytes = ReadMemorySize(
            "client-buffers",
            1 << 20,
            1L << 40,
            AvailableMemory.GetFraction(256 << 20, divisor: 4)
        );
        MaxClientAssociations = (int)ReadInteger("client-max-associations", 2, 10_000);
        ClientPermissions = new MessagePermissions(ReadStrings("client-paths"), ReadIntegers("client-serializers"), []);
        MemberPermissions = new MessagePermissions([], ReadIntegers("member-serializers"), ReadStrings("member-manifests"))
        {
            AllowsSystemMessages = ReadBoolean("system-messages"),
            AllowsForeignSenders = ReadBoolean("foreign-senders"),
        };
        if (Ring is { Clients.Count: > 0 })
            RequireClientRestrictions();
        if (IPAddress.TryParse(Hostname, out var bindAddress))
            RequireSecretUnlessLoopback(bindAddress);
    }

    /// <summary>Loads the default configuration, which defines all settings under <see cref="Section"/>.</summary>
    public static Config LoadDefaults() =>
        ConfigurationFactory.FromResource("Firecloud.Transport.udp-transport.conf", typeof(UdpSettings).Assembly);

    /// <summary>Verifies that a secret is configured if the transport listens on a non-loopback address.</summary>
    /// <param name="bindAddress">The IP address to which <see cref="Hostname"/> resolves.</param>
    /// <exception cref="ConfigurationException">
    /// The address is not a loopback address, no secret is configured, and allow-insecure is off.
    /// </exception>
    public void RequireSecretUnlessLoopback(IPAddress bindAddress)
    {
        if (Ring is not null || AllowInsecure || IPAddress.IsLoopback(bindAddress))
            return;
        throw new ConfigurationException(
            $"{Section}.hostname = {Hostname}: without a secret, the transport may only listen on a loopback address "
                + "(127.0.0.1), because anyone who can reach the port could read and write all data. "
                + $"Set {Section}.secrets = [\"file:PATH\"] "
                + "with the same secret on all nodes (generate one with: firecloud new-secret), or set allow-insecure = on if the network "
                + "is trusted. See docs/operations/deployment.md, Secrets."
        );
    }

    public string Hostname { get; }
    public int Port { get; }
    public int MaximumFrameBytes { get; }
    public int MaxDatagramBytes { get; }
    public int MaxDatagramLoopbackBytes { get; }
    public long SendWindowBytes { get; }
    public long InitialWindowBytes { get; }
    public int ReceiveWindowBytes { get; }
    public long QueueCapBytes { get; }
    public int MaxAssociations { get; }
    public int MaxPeers { get; }
    public int ReceiveBufferBytes { get; }
    public int SendBufferBytes { get; }
    public int DatagramsPerCall { get; }
    public int FaultSeed { get; }

    /// <summary>Gets whether frames may bypass the mailboxes of Akka.Remote.</summary>
    public bool FastPath { get; }

    /// <summary>Gets or sets the lowercase "host:port" names of the cluster members, indexed by member ID.</summary>
    /// <remarks>The list is replaced when the cluster membership changes.</remarks>
    public IReadOnlyList<string> Members
    {
        get => Volatile.Read(ref _members);
        set => Volatile.Write(ref _members, value);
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
            if (ReadStrings(key).Count == 0)
                throw InvalidSetting(
                    key,
                    "[]",
                    "must not be empty when client secrets are accepted; list the values that clients may use"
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

    /// <summary>Gets the maximum number of associations in the session of a client.</summary>
    public int MaxClientAssociations { get; }

    // The following durations are in microseconds.
    public long AckDelayUs { get; }
    public long InitialProbeUs { get; }
    public long MinProbeUs { get; }
    public long MaxProbeUs { get; }
    public long KeepaliveUs { get; }
    public long UnreachableAfterUs { get; }
    public long SuspectAfterUs { get; }
    public long ConnectTimeoutUs { get; }
    public long LingerUs { get; }
    public long UnclaimedAfterUs { get; }
    public long IdleReapUs { get; }
    public long ShutdownFlushUs { get; }

    /// <summary>
    /// The number of bytes by which a message may exceed the maximum frame size. The margin covers the envelope that Akka adds
    /// after its own size check.
    /// </summary>
    public const int FrameSlackBytes = 64;

    /// <summary>Creates the session settings for a peer.</summary>
    /// <param name="peer">The IP address of the peer.</param>
    /// <param name="isPersistent">
    /// True if the peer is one of the <see cref="Members"/>, whose sessions are kept alive permanently.
    /// </param>
    /// <param name="canDiscoverPathMtu">True if IP fragmentation is disabled, which path MTU discovery requires.</param>
    /// <param name="account">The memory account of the session, or null if the peer is not a client.</param>
    public SessionSettings ForPeer(IPAddress peer, bool isPersistent, bool canDiscoverPathMtu, IByteAccount? account = null) =>
        new()
        {
            Account = account,
            MaxDatagramBytes =
                IPAddress.IsLoopback(peer) ? MaxDatagramLoopbackBytes
                : canDiscoverPathMtu ? MaxDatagramBytes
                : PathMtu.BaseSize,
            InitialWindowBytes = InitialWindowBytes,
            SendWindowBytes = SendWindowBytes,
            ReceiveWindowBytes = ReceiveWindowBytes,
            QueueCapBytes = QueueCapBytes,
            MaxMessageBytes = MaximumFrameBytes + FrameSlackBytes,
            MaxAssociations = account is null ? MaxAssociations : MaxClientAssociations,
            AckDelayUs = AckDelayUs,
            InitialProbeUs = InitialProbeUs,
            MinProbeUs = MinProbeUs,
            MaxProbeUs = MaxProbeUs,
            KeepaliveUs = KeepaliveUs,
            UnreachableAfterUs = UnreachableAfterUs,
            SuspectAfterUs = SuspectAfterUs,
            LingerUs = LingerUs,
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

    /// <summary>Gets or sets the host:port names of the peers that are not members but have the members' secret.</summary>
    public IReadOnlySet<string> ReservedAddresses
    {
        get => Volatile.Read(ref field);
        set => Volatile.Write(ref field, value);
    } = new HashSet<string>();

    /// <summary>Returns true if no client may use a peer's address, because it is a member's address or is reserved.</summary>
    /// <inheritdoc cref="IsMember"/>
    public bool IsReserved(Address? peer, IPEndPoint remote) =>
        IsMember(peer, remote)
        || (
            ReservedAddresses is { Count: > 0 } reserved
            && ((peer is not null && reserved.Contains($"{peer.Host}:{peer.Port}")) || reserved.Contains(remote.ToString()))
        );

    private string NormalizeMember(string text) =>
        HostPort.ParseOrGetError(text, out var host, out var port) is null
            ? $"{host}:{port}"
            : throw InvalidSetting("members", text, "each entry must have the form host:port");

    private string ReadString(string key) =>
        _config.GetString(key, null)
        ?? throw InvalidSetting(
            key,
            "(missing)",
            "must be set; use UdpTransport.DefaultConfig() as a fallback to get the defaults"
        );

    private List<string> ReadStrings(string key) => SettingTypes.GetStrings(_config, key);

    private IEnumerable<int> ReadIntegers(string key) =>
        ReadStrings(key)
            .Select(text =>
                int.TryParse(text, CultureInfo.InvariantCulture, out var value)
                    ? value
                    : throw InvalidSetting(key, text, "must be a list of integers")
            );

    private bool ReadBoolean(string key) =>
        ReadString(key) switch
        {
            "on" or "true" => true,
            "off" or "false" => false,
            var text => throw InvalidSetting(key, text, "must be on or off"),
        };

    private long ReadInteger(string key, long min, long max)
    {
        var text = ReadString(key);
        if (!long.TryParse(text, NumberStyles.AllowLeadingSign, CultureInfo.InvariantCulture, out var value))
        {
            throw InvalidSetting(key, text, "must be an integer");
        }
        return value >= min && value <= max ? value : throw InvalidSetting(key, text, $"must be {min} to {max}");
    }

    private long ReadByteSize(string key, long min, long max)
    {
        var text = ReadString(key);
        long? value;
        try
        {
            value = _config.GetByteSize(key, null);
        }
        catch (Exception e) when (e is FormatException or OverflowException or ArgumentException)
        {
            value = null;
        }
        return value >= min && value <= max ? value.Value : throw InvalidSetting(key, text, $"must be {min} to {max} bytes");
    }

    private long ReadMemorySize(string key, long min, long max, long defaultBytes) =>
        ReadByteSize(key, 0, max) switch
        {
            0 => defaultBytes,
            var bytes when bytes >= min => bytes,
            var bytes => throw InvalidSetting(key, $"{bytes}", $"must be 0, or {min} to {max} bytes"),
        };

    // Reads a duration, checks it against limits given in milliseconds, and returns it in microseconds.
    private long ReadDurationUs(string key, long minMs, long maxMs)
    {
        var text = ReadString(key);
        TimeSpan value;
        try
        {
            value = _config.GetTimeSpan(key, null, allowInfinite: false);
        }
        catch (Exception e) when (e is FormatException or OverflowException or ArgumentException)
        {
            throw InvalidSetting(key, text, "must be a duration, for example 100 ms");
        }
        var inRange = value >= TimeSpan.FromMilliseconds(minMs) && value <= TimeSpan.FromMilliseconds(maxMs);
        return inRange ? (long)value.TotalMicroseconds : throw InvalidSetting(key, text, $"must be {minMs} ms to {maxMs} ms");
    }

    private static ConfigurationException InvalidSetting(string key, string value, string requirement) =>
        new($"{Section}.{key} = {value}: {requirement}.");
}
