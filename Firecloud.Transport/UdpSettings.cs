// The validated settings of the transport. Every validation error states the key, the value and the allowed range.
using System.Globalization;
using System.Net;
using Akka.Actor;
using Akka.Configuration;
using Firecloud.Transport.Congestion;
using Firecloud.Transport.Datagrams;
using Firecloud.Transport.Links;
using Firecloud.Transport.Remoting;
using Firecloud.Transport.Routing;
using Firecloud.Transport.Sealing;
using Firecloud.Transport.Sessions;
using Firecloud.Transport.Sockets;

namespace Firecloud.Transport;

internal sealed class UdpSettings
{
    private IReadOnlyList<string> _members = [];

    public const string Section = "akka.remote.firecloud-udp";
    private static readonly Config Defaults = UdpTransport.DefaultConfig().GetConfig(Section);
    private readonly Config _config;

    /// <summary>Reads and validates the transport's configuration section.</summary>
    /// <param name="config">The transport's configuration section, as Akka passes it to the transport.</param>
    /// <exception cref="ConfigurationException">A setting is missing, malformed or out of range.</exception>
    public UdpSettings(Config config)
    {
        SettingTypes.Check(config, Defaults, Section);
        _config = config;
        Hostname = Text("hostname");
        if (Hostname.Length is 0 or > 253)
            throw Bad("hostname", Hostname, "must be an IPv4 address or a host name");
        Port = (int)Whole("port", 0, 65_535);
        MaximumFrameBytes = (int)Bytes("maximum-frame-size", 32 * 1024, 64 << 20);
        MaxDatagramBytes = (int)Bytes("max-datagram", 1_200, DatagramHeader.MaxDatagram);
        MaxDatagramLoopbackBytes = (int)Bytes("max-datagram-loopback", 1_200, DatagramHeader.MaxDatagram);
        SendWindowBytes = Bytes("send-window", 16 * 1024, 1L << 30);
        InitialWindowBytes = Bytes("initial-window", 2_400, SendWindowBytes);
        ReceiveWindowBytes = (int)Bytes("receive-window", 64 * 1024, 64 << 20);
        QueueCapBytes = Memory(
            "queue-cap",
            MaximumFrameBytes,
            4L << 30,
            unset: Math.Max(MaximumFrameBytes, AvailableMemory.Share(64 << 20, part: 16))
        );
        MaxAssociations = (int)Whole("max-associations", 2, 10_000);
        MaxPeers = (int)Whole("max-peers", 1, 1_000_000);
        AckDelayUs = TimeUs("ack-delay", 0, 100);
        MinProbeUs = TimeUs("min-probe-timeout", 1, 10_000);
        MaxProbeUs = TimeUs("max-probe-timeout", MinProbeUs / 1_000, 10_000);
        InitialProbeUs = TimeUs("initial-probe-timeout", 1, 10_000);
        KeepaliveUs = TimeUs("keepalive-interval", 5, 60_000);
        UnreachableAfterUs = TimeUs("unreachable-after", 3 * KeepaliveUs / 1_000, 600_000);
        SuspectAfterUs = TimeUs("suspect-after", Math.Min(20, UnreachableAfterUs / 1_000), UnreachableAfterUs / 1_000);
        ConnectTimeoutUs = TimeUs("connect-timeout", 10, 1_000);
        LingerUs = TimeUs("linger", 0, 600_000);
        UnclaimedAfterUs = TimeUs("unclaimed-after", 100, 3_600_000);
        IdleReapUs = TimeUs("idle-session-reap", 100, 30L * 86_400_000);
        ShutdownFlushUs = TimeUs("shutdown-flush", 0, 10_000);
        ReceiveBufferBytes = (int)Bytes("receive-buffer", 64 * 1024, 1 << 30);
        SendBufferBytes = (int)Bytes("send-buffer", 64 * 1024, 1 << 30);
        DatagramsPerCall = (int)Whole("datagrams-per-call", 1, SendBatch.Most);
        FastPath = OnOff("fast-path");
        FaultSeed = (int)Whole("fault-seed", 0, int.MaxValue);
        Members = [.. Strings("members").Select(CheckedPeer)];
        if (Members.Count > ProbePayload.MaxMembers)
        {
            throw Bad("members", $"{Members.Count} entries", $"must have at most {ProbePayload.MaxMembers} entries");
        }
        foreach (var twice in Members.GroupBy(m => m).Where(g => g.Count() > 1))
            throw Bad("members", twice.Key, "each member must be listed only once");
        var intervalUs = TimeUs("probe-interval", 10, 1_000);
        Routes = new RouteSettings(
            intervalUs,
            TimeUs("link-timeout", 3 * intervalUs / 1_000, 10_000),
            TimeUs("hold-down", 100, 60_000)
        );
        RelayBytesPerSecond = Bytes("relay-rate", 0, 16L << 30);
        AllowInsecure = OnOff("allow-insecure");
        Ring = Secrets.Read(config, OnOff("derived-client-secret"));
        ClientBufferBytes = Memory("client-buffers", 1 << 20, 1L << 40, AvailableMemory.Share(256 << 20, part: 4));
        MaxClientAssociations = (int)Whole("client-max-associations", 2, 10_000);
        ClientRights = new MessageRights(Strings("client-paths"), Integers("client-serializers"), []);
        MemberRights = new MessageRights([], Integers("member-serializers"), Strings("member-manifests"))
        {
            SystemMessages = OnOff("system-messages"),
            ForeignSenders = OnOff("foreign-senders"),
        };
        foreach (var key in (string[])["client-paths", "client-serializers"])
        {
            // Reject an empty list, because it disables the restriction and would give clients the same access as members.
            if (Ring is { Clients.Count: > 0 } && Strings(key).Count == 0)
                throw Bad(key, "[]", "must not be empty when client secrets are accepted; list the values that clients may use");
        }
        if (IPAddress.TryParse(Hostname, out var bound))
            RequireSecretBeyond(bound);
    }

    /// <summary>Verifies that a secret is configured if the transport listens on a non-loopback address.</summary>
    /// <param name="bound">The IP address to which <see cref="Hostname"/> resolves.</param>
    /// <exception cref="ConfigurationException">
    /// The address is not a loopback address, no secret is configured, and allow-insecure is off.
    /// </exception>
    public void RequireSecretBeyond(IPAddress bound)
    {
        if (Ring is not null || AllowInsecure || IPAddress.IsLoopback(bound))
            return;
        throw new ConfigurationException(
            $"{Section}.hostname = {Hostname}: without a secret, the transport may only listen on a loopback address "
                + "(127.0.0.1), because anyone who can reach the port could read and write all data. "
                + $"Set {Section}.secrets = [\"file:PATH\"] "
                + "with the same secret on all nodes (generate one with: firecloud new-secret), or set allow-insecure = on if the network "
                + "is trusted. See docs/operations.md, Secrets."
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

    /// <summary>
    /// Gets whether the transport may listen on a non-loopback address without a secret. If a secret is configured, this setting
    /// allows text datagrams from other machines.
    /// </summary>
    public bool AllowInsecure { get; }

    /// <summary>
    /// Gets the permissions of peers that authenticated with a member secret. If no secret is configured, these permissions apply
    /// to all peers.
    /// </summary>
    public MessageRights MemberRights { get; }

    /// <summary>Gets the permissions of peers that authenticated with a client secret.</summary>
    public MessageRights ClientRights { get; }

    /// <summary>Gets the total number of bytes that clients may use before each client is limited to its fair share.</summary>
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
    /// The allowance, in bytes, for the envelope that Akka adds after checking a payload against the maximum frame size.
    /// </summary>
    public const int FrameSlackBytes = 64;

    /// <summary>Creates the session settings for a peer.</summary>
    /// <param name="peer">The IP address of the peer.</param>
    /// <param name="kept">
    /// True if the peer is one of the <see cref="Members"/>, whose sessions are kept alive permanently.
    /// </param>
    /// <param name="mayProbe">True if IP fragmentation is disabled, which path MTU discovery requires.</param>
    /// <param name="account">The memory account of the session, or null if the peer is not a client.</param>
    public SessionSettings ForPeer(IPAddress peer, bool kept, bool mayProbe, IByteAccount? account = null) =>
        new()
        {
            Account = account,
            MaxDatagramBytes =
                IPAddress.IsLoopback(peer) ? MaxDatagramLoopbackBytes
                : mayProbe ? MaxDatagramBytes
                : PathMtu.Base,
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
            Kept = kept,
        };

    /// <summary>
    /// Returns true if a peer's address is listed in <see cref="Members"/>, regardless of the secret that the peer uses.
    /// </summary>
    /// <param name="peer">The Akka address that the peer advertised, or null before the handshake.</param>
    /// <param name="remote">The IP endpoint of the peer.</param>
    public bool IsMember(Address? peer, IPEndPoint remote) =>
        Members.Count > 0
        && ((peer is not null && Members.Contains($"{peer.Host}:{peer.Port}")) || Members.Contains(remote.ToString()));

    private string CheckedPeer(string text) =>
        HostPort.WhyNone(text, out var host, out var port) is null
            ? $"{host}:{port}"
            : throw Bad("members", text, "each entry must have the form host:port");

    private string Text(string key) =>
        _config.GetString(key, null) ?? throw Bad(key, "(missing)", "must be set; use UdpTransport.DefaultConfig() as a fallback to get the defaults");

    private List<string> Strings(string key) => SettingTypes.Strings(_config, key);

    private IEnumerable<int> Integers(string key) =>
        Strings(key)
            .Select(text =>
                int.TryParse(text, CultureInfo.InvariantCulture, out var value)
                    ? value
                    : throw Bad(key, text, "must be a list of integers")
            );

    private bool OnOff(string key) =>
        Text(key) switch
        {
            "on" or "true" => true,
            "off" or "false" => false,
            var text => throw Bad(key, text, "must be on or off"),
        };

    private long Whole(string key, long min, long max)
    {
        var text = Text(key);
        if (!long.TryParse(text, NumberStyles.AllowLeadingSign, CultureInfo.InvariantCulture, out var value))
        {
            throw Bad(key, text, "must be an integer");
        }
        return value >= min && value <= max ? value : throw Bad(key, text, $"must be {min} to {max}");
    }

    private long Bytes(string key, long min, long max)
    {
        var text = Text(key);
        long? value;
        try
        {
            value = _config.GetByteSize(key, null);
        }
        catch (Exception e) when (e is FormatException or OverflowException or ArgumentException)
        {
            value = null;
        }
        return value >= min && value <= max ? value.Value : throw Bad(key, text, $"must be {min} to {max} bytes");
    }

    private long Memory(string key, long min, long max, long unset) =>
        Bytes(key, 0, max) switch
        {
            0 => unset,
            var bytes when bytes >= min => bytes,
            var bytes => throw Bad(key, $"{bytes}", $"must be 0, or {min} to {max} bytes"),
        };

    // Reads a duration, checks it against limits given in milliseconds, and returns it in microseconds.
    private long TimeUs(string key, long minMs, long maxMs)
    {
        var text = Text(key);
        TimeSpan value;
        try
        {
            value = _config.GetTimeSpan(key, null, allowInfinite: false);
        }
        catch (Exception e) when (e is FormatException or OverflowException or ArgumentException)
        {
            throw Bad(key, text, "must be a duration, for example 100 ms");
        }
        var inRange = value >= TimeSpan.FromMilliseconds(minMs) && value <= TimeSpan.FromMilliseconds(maxMs);
        return inRange ? (long)value.TotalMicroseconds : throw Bad(key, text, $"must be {minMs} ms to {maxMs} ms");
    }

    private static ConfigurationException Bad(string key, string value, string limit) =>
        new($"{Section}.{key} = {value}: {limit}.");
}
