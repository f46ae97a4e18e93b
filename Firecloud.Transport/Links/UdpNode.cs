// Composes the parts of a transport and runs its timer thread.
//
// DatagramReceiver reads datagrams and dispatches them through LinkTable to a PeerLink, or to the HandshakeListener.
// RoutedNetwork sends datagrams over the routes that RouteManager maintains. Alarm wakes the timer thread.
//
// The receive thread and the timer thread are dedicated threads, so that a busy thread pool cannot make peers appear unreachable.
using System.Net;
using Akka.Actor;
using Akka.Event;
using Akka.Remote.Transport;
using Firecloud.Common.Addresses;
using Firecloud.Common.Dispatching;
using Firecloud.Common.Runtime;
using Firecloud.Common.Timing;
using Firecloud.Transport.Addresses;
using Firecloud.Transport.Budgets;
using Firecloud.Transport.Datagrams;
using Firecloud.Transport.Handshakes;
using Firecloud.Transport.Management;
using Firecloud.Transport.Remoting;
using Firecloud.Transport.Routing;
using Firecloud.Transport.Sealing;
using Firecloud.Transport.Settings;
using Firecloud.Transport.Sockets;

namespace Firecloud.Transport.Links;

/// <summary>Runs one instance of the transport, including its socket and the links to its peers.</summary>
internal sealed class UdpNode
{
    private const long CleanupIntervalUs = 10_000_000;

    private readonly UdpSocket _socket;
    private readonly LinkFaults _faults = new();
    private readonly KernelBuffers _buffers;
    private readonly DatagramReceiver _receiver;
    private long _nextCleanupAtUs;
    private volatile RouteManager? _routes;
    private volatile AddressClaimValidator _addressValidator;
    private volatile bool _isClosing;

    /// <summary>
    /// Binds the socket and starts receiving. Incoming associations are accepted only after <see cref="Listener"/> is set.
    /// </summary>
    /// <exception cref="System.Net.Sockets.SocketException">The address cannot be bound.</exception>
    public UdpNode(UdpSettings settings, ActorSystem system, IPAddress bindAddress, ILoggingAdapter log)
    {
        Settings = settings;
        Log = log;
        Workers = Workers.Of(system.Scheduler);
        _socket = new UdpSocket(
            new IPEndPoint(bindAddress, settings.Port),
            settings.ReceiveBufferBytes,
            settings.SendBufferBytes
        );
        LocalEndPoint = _socket.Local;
        LocalAddress = new Address(TransportConstants.Scheme, system.Name, settings.Hostname, LocalEndPoint.Port);
        Rejections = new RejectionTracker(log, settings.Ring is not null);
        Peers = PeerDirectory.For(system);
        Clients = settings.Ring is null
            ? null
            : new PeerMemoryLimit(settings.ClientBufferBytes)
            {
                GetMaxMessageBytes = name => Peers.GetMaxClientMessageBytes(name),
            };
        FastPath = FrameFastPath.For(system);
        if (settings.FastPath)
            FastPath.Enable(log);
        Events = new PeerEventPublisher(system, log, settings);
        Links = new LinkTable(this);
        Discovery = new PeerDiscovery(this);
        var sender = new DatagramSender(_socket, _faults, Alarm, settings.DatagramsPerCall);
        TextDatagrams = new TextDatagrams(settings, sender, Rejections, log);
        Network = new RoutedNetwork(sender);
        _addressValidator = new AddressClaimValidator(members: null);
        SetMembers(settings.Members);
        Versions = VersionRange.Advertised(system.Settings.Config);
        Handshakes = new HandshakeDatagrams(settings, Versions, BootId, AkkaAddress.ToString(), Network);
        _buffers = new KernelBuffers(_socket, log);
        _receiver = new DatagramReceiver(this, _socket, _faults);
        _receiver.Start();
        new Thread(TimerLoop) { IsBackground = true, Name = "firecloud-udp-timer" }.Start();
        log.Info(
            "F115 UDP transport is listening on {Address} (receive buffer {ReceiveBufferKiB} KiB, send buffer {SendBufferKiB} KiB, {Security}).",
            LocalAddress,
            _buffers.ReceiveBytes / 1024,
            _buffers.SendBytes / 1024,
            settings.Ring is null ? "unencrypted" : "encrypted and authenticated"
        );
        if (_buffers.ReceiveBytes < settings.ReceiveBufferBytes)
        {
            log.Warning("F116 {Warning}", UdpSocket.FormatSmallBufferWarning(_buffers.ReceiveBytes, settings.ReceiveBufferBytes));
        }
    }

    public UdpSettings Settings { get; }

    /// <summary>Gets the protocol versions that this process advertises in handshakes.</summary>
    public VersionRange Versions { get; }

    public ILoggingAdapter Log { get; }

    public Workers Workers { get; }

    public Address LocalAddress { get; }

    /// <summary>Gets the IP address and port to which the socket is bound.</summary>
    public IPEndPoint LocalEndPoint { get; }

    /// <summary>Gets the local address with the "akka." scheme prefix, as it appears in actor paths.</summary>
    public Address AkkaAddress => LocalAddress.WithProtocol("akka." + TransportConstants.Scheme);

    /// <summary>Gets the random ID that distinguishes this process from earlier processes at the same address.</summary>
    public ulong BootId { get; } = RandomId.Next();

    public Alarm Alarm { get; } = new(KernelTimer.TryCreate());

    public LocalHealth Health { get; } = new(MonotonicClock.NowUs);

    public LinkTable Links { get; }

    public PeerDiscovery Discovery { get; }

    public RoutedNetwork Network { get; }

    /// <summary>Gets the route manager, or null if this node is not a cluster member.</summary>
    public RouteManager? Routes => _routes;

    public HandshakeDatagrams Handshakes { get; }

    public TextDatagrams TextDatagrams { get; }

    public PeerEventPublisher Events { get; }

    /// <summary>
    /// Gets the memory budget of the clients, or null if no secret is configured and clients cannot be identified.
    /// </summary>
    public PeerMemoryLimit? Clients { get; }

    /// <summary>Gets the directory of the peers that have a session.</summary>
    public PeerDirectory Peers { get; }

    /// <summary>Gets the component that sends and delivers messages directly, bypassing the mailboxes of Akka.Remote.</summary>
    public FrameFastPath FastPath { get; }

    /// <summary>Gets the validator for the addresses that peers claim in their handshakes.</summary>
    public AddressClaimValidator AddressValidator => _addressValidator;

    public RejectionTracker Rejections { get; }

    public IAssociationEventListener? Listener { get; set; }

    /// <summary>Gets whether path MTU discovery is possible, which requires IP fragmentation to be disabled.</summary>
    public bool CanDiscoverPathMtu => _socket.IsFragmentationDisabled;

    /// <summary>Gets whether any received datagrams are unread or are still being processed.</summary>
    public bool HasPendingDatagrams => _receiver.HasPending;

    public bool IsStopped => _isClosing || Alarm.IsOff;

    /// <summary>
    /// Returns the multiplier for a peer's failure detection timeouts: the larger of the local multiplier and the one that the
    /// peer reports. This method is thread-safe.
    /// </summary>
    /// <param name="member">The peer's member ID, or -1 if the peer is not a member and therefore reports no multiplier.</param>
    public int GetTimeoutMultiplier(int member) => Math.Max(Health.Multiplier, Routes?.GetReportedMultiplier(member) ?? 1);

    /// <inheritdoc cref="Management.ReserveAddresses"/>
    public void ReserveAddresses(IReadOnlySet<string> names)
    {
        if (names.SetEquals(Settings.ReservedAddresses))
            return;
        Settings.ReservedAddresses = names;
        EvictClientsAtReservedAddresses();
    }

    /// <summary>
    /// Replaces the list of cluster members and recomputes all routes. Sessions are kept, except those of clients that use the
    /// address of a member.
    /// </summary>
    /// <param name="names">The lowercase "host:port" names, indexed by member ID. An unused ID has an empty name.</param>
    public void SetMembers(IReadOnlyList<string> names)
    {
        Settings.Members = names;
        EvictClientsAtReservedAddresses();
        var members = MemberTable.TryCreate(names, $"{LocalAddress.Host}:{LocalAddress.Port}", LocalEndPoint.AddressFamily);
        _addressValidator = new AddressClaimValidator(members);
        if (members is null)
        {
            Network.Overlay = null;
            _routes = null;
            return;
        }
        // DNS may still return the previous address of this node, which another node may get next.
        members.SetAddress(members.Self, LocalEndPoint.Address);
        // IP addresses resolve synchronously. Host names resolve in the background, and the timer retries failed lookups.
        _ = members.ResolveAsync(skipMask: 0);
        var router = new Router(
            members.Self,
            members.Count,
            Settings.Routes,
            (ulong)TimeProvider.System.GetUtcNow().Ticks,
            new Random(unchecked((int)BootId)),
            MonotonicClock.NowUs
        );
        Network.Overlay = new Overlay(members, router, Settings.RelayBytesPerSecond);
        _routes = new RouteManager(this, members, router);
        Alarm.Set(MonotonicClock.NowUs);
    }

    public void SetFault(IPEndPoint peer, LinkFault? fault) => _faults.Set(PeerKey.From(peer), fault);

    public void Inject(IPEndPoint peer, ReadOnlySpan<byte> datagram) => _socket.Send(datagram, peer.Serialize());

    /// <summary>Closes the session with a peer and establishes a new session. Does nothing if there is no session.</summary>
    public void Reconnect(IPEndPoint peer) => Links.FindByKey(PeerKey.From(peer))?.Reconnect();

    /// <summary>Returns the addresses of a host in the socket's address family. The task completes on a worker.</summary>
    public Task<IPAddress[]> ResolveAsync(string host) =>
        new WorkerCompletion<IPAddress[]>(Workers).Follow(HostNames.ResolveAsync(host, LocalEndPoint.AddressFamily));

    /// <summary>Flushes the queued data for a limited time, notifies all peers and closes the socket.</summary>
    /// <param name="lastMessage">A message to send on each open association before it closes, or null to send none.</param>
    public async Task ShutdownAsync(byte[]? lastMessage = null)
    {
        _isClosing = true;
        foreach (var link in Links.All)
            link.BeginShutdown(lastMessage);
        var deadlineUs = MonotonicClock.NowUs + Settings.ShutdownFlushUs;
        while (MonotonicClock.NowUs < deadlineUs && !Alarm.IsOff && Links.All.Any(link => !link.IsFlushed))
            await Task.Delay(2);
        Events.Stop(); // The sessions that this node ends are not outages of its peers.
        foreach (var link in Links.All)
            link.EndShutdown();
        Stop();
    }

    /// <summary>Closes the socket immediately without notifying the peers.</summary>
    public void Stop()
    {
        Events.Stop();
        Alarm.TurnOff();
        _socket.Dispose();
    }

    /// <summary>Returns a snapshot of all transport statistics.</summary>
    public TransportStatistics Snapshot() =>
        new(AkkaAddress, [.. Links.All.Select(link => Network.WithRoute(link.Snapshot(), link.Key))])
        {
            DatagramsIn = _receiver.Datagrams,
            DatagramsOut = Network.Sender.Datagrams,
            BytesIn = _receiver.Bytes,
            BytesOut = Network.Sender.Bytes,
            Malformed = Rejections.GetCount(DatagramError.Malformed),
            WrongChecksum = Rejections.GetCount(DatagramError.Checksum),
            WrongKey = Rejections.GetCount(DatagramError.WrongKey),
            Forged = Rejections.GetCount(DatagramError.Forged),
            Replayed = Rejections.GetCount(DatagramError.Replayed),
            Unsealed = Rejections.GetCount(DatagramError.Unsealed),
            MessagesRefused = Rejections.RejectedMessages,
            WrongVersion = Rejections.VersionMismatches,
            ClientBytes = Clients?.Bytes ?? 0,
            UnknownSession = _receiver.UnknownSessions,
            TextDatagrams = TextDatagrams.Count,
            TextHandlerErrors = TextDatagrams.HandlerErrors,
            SendErrors = _socket.SendErrors,
            SendCalls = _socket.SendCalls,
            ReceiveCalls = _socket.ReceiveCalls,
            Relayed = Interlocked.Read(ref Network.Counters.Relayed),
            RelayRefused = Interlocked.Read(ref Network.Counters.Rejected),
            RelayRateLimited = Interlocked.Read(ref Network.Counters.RateLimited),
            ArrivedByRelay = Interlocked.Read(ref Network.Counters.ReceivedViaRelay),
            RedundantCopies = Interlocked.Read(ref Network.Counters.RedundantCopies),
            RouteChanges = Routes?.Changes ?? 0,
            Suspicions = Events.Suspicions,
            InternalErrors = Events.InternalErrors,
            KernelDrops = _buffers.Drops,
            ReceiveBuffer = _buffers.ReceiveBytes,
            SendBuffer = _buffers.SendBytes,
        };

    private void TimerLoop()
    {
        while (true)
        {
            var (nowUs, lateUs) = Alarm.Wait();
            if (Alarm.IsOff)
                return;
            try
            {
                OnTimer(nowUs, lateUs);
            }
            catch (Exception e)
            {
                Events.OnInternalError(e, "timer");
            }
        }
    }

    private void OnTimer(long nowUs, long lateUs)
    {
        var pauseUs = Health.OnTimer(nowUs, lateUs, _receiver.CheckStalled());
        Peers.RecordPause(lateUs);
        Health.IsOverloaded = Peers.IsOverloaded;
        Events.OnLocalHealth(Health.PauseMultiplier);
        _faults.Flush(_socket, nowUs);
        _buffers.WarnIfDropped(nowUs);
        Events.WarnIfStillRelayed(nowUs);
        if (nowUs >= _nextCleanupAtUs)
        {
            _nextCleanupAtUs = nowUs + CleanupIntervalUs;
            Clients?.RemoveEmptyGroups();
        }
        var nextUs = Math.Min(_faults.NextDueUs, Routes?.OnTimer(nowUs, pauseUs) ?? long.MaxValue);
        Alarm.Set(Math.Min(nextUs, Links.OnTimer(nowUs, pauseUs)));
        Peers.TimeoutMultiplier = Math.Max(Health.Multiplier, Routes?.HighestMultiplier ?? 1);
    }

    private void EvictClientsAtReservedAddresses()
    {
        foreach (var link in Links.All)
            link.EvictUnauthorizedClient(MonotonicClock.NowUs);
        foreach (var link in Links.All)
            link.RestoreMemberReachability();
    }
}
