// UdpNode.cs - all that one transport consists of, put together, and its timer thread.
//
// PARTS    DatagramReceiver reads datagrams, on a thread of its own, and hands them to a link (PeerLink) by LinkTable, or to the
//          Doorkeeper. RoutedNetwork carries those that leave, RouteKeeper finds their ways. Alarm wakes the timer thread.
// THREADS  both are threads of their own, because a busy thread pool must not make peers look dead.
using System.Net;
using Akka.Actor;
using Akka.Event;
using Akka.Remote.Transport;
using Firecloud.Transport.Datagrams;
using Firecloud.Transport.Handshakes;
using Firecloud.Transport.Links;
using Firecloud.Transport.Routing;
using Firecloud.Transport.Sealing;
using Firecloud.Transport.Sockets;
using Firecloud.Transport.Timing;

namespace Firecloud.Transport;

/// <summary>Runs one transport: from its socket to the links with its peers.</summary>
internal sealed class UdpNode
{
    private const long TidyIntervalUs = 10_000_000;

    private readonly UdpSocket _socket;
    private readonly LinkFaults _faults;
    private readonly KernelBuffers _buffers;
    private readonly DatagramReceiver _receiver;
    private long _tidyAtUs;
    private volatile RouteKeeper? _routes;
    private volatile PeerClaim _claim;
    private volatile bool _isClosing;

    /// <summary>Binds and starts to receive; no association comes in before <see cref="Listener"/> is set.</summary>
    /// <exception cref="System.Net.Sockets.SocketException">The address can't be bound.</exception>
    public UdpNode(UdpSettings settings, ActorSystem system, IPAddress bind, ILoggingAdapter log)
    {
        (Settings, Log) = (settings, log);
        _socket = new UdpSocket(new IPEndPoint(bind, settings.Port), settings.ReceiveBufferBytes, settings.SendBufferBytes);
        LocalAddress = new Address(UdpTransport.Scheme, system.Name, settings.Hostname, _socket.Local.Port);
        Refusals = new Refusals(log, settings.Ring is not null);
        Clients = settings.Ring is null ? null : new ClientBudgets(settings.ClientBufferBytes);
        Peers = PeerDirectory.Of(system);
        Frames = FrameWays.Of(system);
        if (settings.FastPath)
            Frames.Enable(log);
        News = new PeerNews(system, log, settings);
        Links = new LinkTable(this);
        _faults = new LinkFaults(settings.FaultSeed);
        var sender = new DatagramSender(_socket, _faults, Alarm, settings.DatagramsPerCall);
        Texts = new TextDatagrams(settings, sender, Refusals, log);
        Network = new RoutedNetwork(sender);
        _claim = new PeerClaim(settings, members: null);
        SetMembers(settings.Members);
        Versions = VersionRange.Advertised(system.Settings.Config);
        Handshakes = new HandshakeDatagrams(settings, Versions, Boot, AkkaAddress.ToString(), Network);
        if (settings.Ring is not null)
            ThreadPool.UnsafeQueueUserWorkItem(static _ => KeyPair.WarmUp(), null);
        _buffers = new KernelBuffers(_socket, log);
        _receiver = new DatagramReceiver(this, _socket, _faults);
        _receiver.Start();
        new Thread(TimerLoop) { IsBackground = true, Name = "firecloud-udp-timer" }.Start();
        log.Info(
            "F115 UDP transport on {0}, {3}, kernel buffers {1} KiB to receive and {2} KiB to send",
            LocalAddress,
            _buffers.ReceiveBytes / 1024,
            _buffers.SendBytes / 1024,
            settings.Ring is null ? "not sealed" : "sealed"
        );
        if (_buffers.ReceiveBytes < settings.ReceiveBufferBytes)
        {
            log.Warning("F116 {0}", UdpSocket.TooSmall(_buffers.ReceiveBytes, settings.ReceiveBufferBytes));
        }
    }

    public UdpSettings Settings { get; }

    /// <summary>The protocol versions that this process advertises in handshakes.</summary>
    public VersionRange Versions { get; }

    public ILoggingAdapter Log { get; }

    public Address LocalAddress { get; }

    /// <summary>The same as others know it.</summary>
    public Address AkkaAddress => LocalAddress.WithProtocol("akka." + UdpTransport.Scheme);

    /// <summary>This process's incarnation.</summary>
    public ulong Boot { get; } = RandomId.Draw();

    public Alarm Alarm { get; } = new();

    public LinkTable Links { get; }

    public RoutedNetwork Network { get; }

    /// <summary>Null for a node that is no member.</summary>
    public RouteKeeper? Routes => _routes;

    public HandshakeDatagrams Handshakes { get; }

    public TextDatagrams Texts { get; }

    public PeerNews News { get; }

    /// <summary>What clients hold; null without a secret, where nobody can be told from another.</summary>
    public ClientBudgets? Clients { get; }

    /// <summary>Who has a session.</summary>
    public PeerDirectory Peers { get; }

    /// <summary>Which frames need not go by Akka.</summary>
    public FrameWays Frames { get; }

    /// <summary>Judges what peers call themselves.</summary>
    public PeerClaim Claim => _claim;

    public Refusals Refusals { get; }

    public IAssociationEventListener? Listener { get; set; }

    /// <summary>Whether datagrams are never fragmented, so that probes can find out what a path carries.</summary>
    public bool MayProbeSizes => _socket.NeverFragments;

    /// <summary>Whether datagrams wait to be read, or were read and wait to be taken.</summary>
    public bool HasDatagramsWaiting => _receiver.HasWaiting;

    public bool IsStopped => _isClosing || Alarm.IsOff;

    /// <summary>Others are members from now on. Sessions go on; the ways are looked for anew.</summary>
    /// <param name="names">"host:port" in lower case, by number; empty where no member is.</param>
    public void SetMembers(IReadOnlyList<string> names)
    {
        Settings.Members = names;
        var members = Members.Of(names, $"{LocalAddress.Host}:{LocalAddress.Port}");
        _claim = new PeerClaim(Settings, members);
        if (members is null)
        {
            (Network.Overlay, _routes) = (null, null);
            return;
        }
        // Addresses need no waiting; names are looked up by the timer.
        _ = members.ResolveAsync(heard: 0);
        var router = new Router(
            members.Self,
            members.Count,
            Settings.Routes,
            (ulong)TimeProvider.System.GetUtcNow().Ticks,
            new Random(unchecked((int)Boot)),
            MonotonicClock.NowUs
        );
        Network.Overlay = new Overlay(members, router, Settings.RelayBytesPerSecond);
        _routes = new RouteKeeper(this, members, router);
        Alarm.Set(MonotonicClock.NowUs);
    }

    public void SetFault(IPEndPoint peer, LinkFault? fault) => _faults.Set(PeerKey.Of(peer), fault);

    public void Inject(IPEndPoint peer, ReadOnlySpan<byte> datagram) => _socket.Send(datagram, peer.Serialize());

    /// <summary>Ends the session with a peer and begins a new one; nothing where there is none.</summary>
    public void Renew(IPEndPoint peer) => Links.ByKey(PeerKey.Of(peer))?.Renew();

    /// <summary>Flushes for a bounded time, says goodbye, closes.</summary>
    public async Task ShutdownAsync()
    {
        _isClosing = true;
        foreach (var link in Links.All)
            link.BeginShutdown();
        var untilUs = MonotonicClock.NowUs + Settings.ShutdownFlushUs;
        while (MonotonicClock.NowUs < untilUs && !Alarm.IsOff && Links.All.Any(link => !link.IsFlushed))
            await Task.Delay(2);
        foreach (var link in Links.All)
            link.EndShutdown();
        Stop();
    }

    /// <summary>Closes the socket at once.</summary>
    public void Stop()
    {
        News.End();
        Alarm.TurnOff();
        _socket.Dispose();
    }

    /// <summary>A snapshot of all counters.</summary>
    public TransportStatistics Snapshot() =>
        new(AkkaAddress, [.. Links.All.Select(link => Network.WithRoute(link.Snapshot(), link.Key))])
        {
            DatagramsIn = _receiver.Datagrams,
            DatagramsOut = Network.Sender.Datagrams,
            BytesIn = _receiver.Bytes,
            BytesOut = Network.Sender.Bytes,
            Malformed = Refusals.Of(DatagramError.Malformed),
            WrongChecksum = Refusals.Of(DatagramError.Checksum),
            WrongKey = Refusals.Of(DatagramError.WrongKey),
            Forged = Refusals.Of(DatagramError.Forged),
            Replayed = Refusals.Of(DatagramError.Replayed),
            Unsealed = Refusals.Of(DatagramError.Unsealed),
            MessagesRefused = Refusals.Messages,
            WrongVersion = Refusals.Versions,
            ClientBytes = Clients?.Bytes ?? 0,
            UnknownSession = _receiver.UnknownSessions,
            TextDatagrams = Texts.Count,
            TextHandlerErrors = Texts.HandlerErrors,
            SendErrors = _socket.SendErrors,
            SendCalls = _socket.SendCalls,
            ReceiveCalls = _socket.ReceiveCalls,
            Relayed = Interlocked.Read(ref Network.Counters.Relayed),
            RelayRefused = Interlocked.Read(ref Network.Counters.Refused),
            RelayOverRate = Interlocked.Read(ref Network.Counters.OverRate),
            ArrivedByRelay = Interlocked.Read(ref Network.Counters.Arrived),
            SentByRelay = Interlocked.Read(ref Network.Counters.Sent),
            SecondPaths = Interlocked.Read(ref Network.Counters.SecondPaths),
            RouteChanges = Routes?.Changes ?? 0,
            Suspicions = News.Suspicions,
            InternalErrors = News.InternalErrors,
            KernelDrops = _buffers.Drops,
            ReceiveBuffer = _buffers.ReceiveBytes,
            SendBuffer = _buffers.SendBytes,
        };

    private void TimerLoop()
    {
        while (!Alarm.IsOff)
        {
            var (nowUs, excuseUs) = Alarm.Wait();
            if (Alarm.IsOff)
                return;
            try
            {
                OnTimer(nowUs, excuseUs);
            }
            catch (Exception e)
            {
                News.OnInternalError(e, "timer");
            }
        }
    }

    private void OnTimer(long nowUs, long excuseUs)
    {
        _faults.Flush(_socket, nowUs);
        _buffers.WarnOfDrops(nowUs);
        if (nowUs >= _tidyAtUs)
        {
            _tidyAtUs = nowUs + TidyIntervalUs;
            Clients?.Tidy();
        }
        var nextUs = Math.Min(_faults.NextDueUs, Routes?.OnTimer(nowUs, excuseUs) ?? long.MaxValue);
        Alarm.Set(Math.Min(nextUs, Links.OnTimer(nowUs, excuseUs)));
    }
}
