// The Akka.Remote transport for addresses of the form akka.udp://system@host:port. Messages are opaque to the transport. Session
// provides reliability and ordering, and UdpNode owns the socket and the threads.
//
// Listen and Associate never throw synchronously and never hang. They return a faulted task with an actionable message. During a
// network partition, associations stay open and new messages are dropped, so that Akka quarantines no peer and communication
// resumes as soon as the partition heals.
using System.Diagnostics.CodeAnalysis;
using System.Net;
using System.Net.Sockets;
using System.Reflection;
using System.Runtime.CompilerServices;
using System.Text;
using Akka.Actor;
using Akka.Configuration;
using Akka.Event;
using Akka.Remote;
using Akka.Remote.Transport;
using Firecloud.Common.Addresses;
using Firecloud.Common.Dispatching;
using Firecloud.Common.Timing;
using Firecloud.Transport.Addresses;
using Firecloud.Transport.Datagrams;
using Firecloud.Transport.Links;
using Firecloud.Transport.Management;
using Firecloud.Transport.Remoting;
using Firecloud.Transport.Sealing;
using Firecloud.Transport.Settings;

namespace Firecloud.Transport;

/// <summary>
/// An Akka.Remote transport over UDP that delivers messages in order, without loss or duplication, while the peer is reachable.
/// </summary>
/// <remarks>
/// To enable the transport, set <c>akka.remote.enabled-transports = ["akka.remote.firecloud-udp"]</c> and use
/// <see cref="DefaultConfig"/> as a fallback configuration.
/// </remarks>
public sealed class UdpTransport : Akka.Remote.Transport.Transport
{
    /// <summary>The scheme identifier of the transport. The resulting Akka addresses start with akka.udp.</summary>
    public const string Scheme = TransportConstants.Scheme;

    private static readonly ConditionalWeakTable<ActorSystem, UdpTransport> Instances = [];

    private readonly UdpSettings _settings;
    private readonly ILoggingAdapter _log;
    private volatile UdpNode? _node;

    /// <summary>Initializes the transport. Akka calls this constructor.</summary>
    /// <param name="system">The actor system.</param>
    /// <param name="config">The transport's configuration section.</param>
    /// <exception cref="ConfigurationException">A setting is unknown or out of range.</exception>
    public UdpTransport(ActorSystem system, Config config)
    {
        ArgumentNullException.ThrowIfNull(system);
        ArgumentNullException.ThrowIfNull(config);
        System = system;
        Config = config;
        SchemeIdentifier = Scheme;
        _settings = new UdpSettings(system.Settings.Config, config);
        MaximumPayloadBytes = _settings.MaximumFrameBytes;
        var address = new Address("akka." + Scheme, system.Name, _settings.Hostname, ushort.MaxValue).ToString();
        if (address.Length > Hello.MaxAddressLength || !Ascii.IsValid(address))
        {
            throw new ConfigurationException(
                $"The address {address} must consist of at most {Hello.MaxAddressLength} ASCII characters. "
                    + "Change the hostname setting or the name of the actor system."
            );
        }
        _log = Logging.GetLogger(system, typeof(UdpTransport));
        Instances.AddOrUpdate(system, this);
    }

    /// <summary>Returns the default configuration, which defines all settings under akka.remote.firecloud-udp.</summary>
    public static Config DefaultConfig() => UdpSettings.LoadDefaults();

    /// <summary>
    /// Sends a management command, such as SetTextHandler or GetStatistics, to the transports of an actor system.
    /// </summary>
    /// <param name="system">An actor system that has remoting enabled.</param>
    /// <param name="command">The management command to send.</param>
    /// <returns>True if a transport handled the command, and false if none did or the actor system has terminated.</returns>
    internal static async Task<bool> Manage(ActorSystem system, object command)
    {
        ArgumentNullException.ThrowIfNull(system);
        try
        {
            var commandTask = ((IRemoteActorRefProvider)((ExtendedActorSystem)system).Provider).Transport.ManagementCommand(
                command
            );
            // Also wait for termination, because Akka would wait 30 s for a response if the actor system terminates in the
            // meantime.
            await Task.WhenAny(commandTask, system.WhenTerminated).ConfigureAwait(false);
            return commandTask.IsCompleted && await commandTask.ConfigureAwait(false);
        }
        catch (RemoteTransportException)
        {
            return false; // Remoting has already shut down.
        }
    }

    /// <summary>Returns a snapshot of the transport's statistics.</summary>
    /// <param name="system">An actor system that uses this transport.</param>
    /// <returns>The statistics, or null if the transport is not running.</returns>
    internal static async Task<TransportStatistics?> GetStatisticsAsync(ActorSystem system)
    {
        TransportStatistics? statistics = null;
        await Manage(system, new GetStatistics(snapshot => statistics = snapshot)).ConfigureAwait(false);
        return statistics;
    }

    /// <summary>
    /// Returns the authenticated identity of a peer. This method is thread-safe and performs only a dictionary lookup.
    /// </summary>
    /// <param name="system">An actor system that uses this transport.</param>
    /// <param name="address">
    /// The address of the peer, for example <c>Sender.Path.Address</c>. Unless the foreign-senders setting is on, a peer cannot
    /// forge the sender address of a message.
    /// </param>
    /// <returns>The identity, or null if the peer has no session or if peers with different secrets claim the address.</returns>
    [Experimental("FIRECLOUD001")]
    public static PeerIdentity? FindPeer(ActorSystem system, Address address)
    {
        ArgumentNullException.ThrowIfNull(system);
        ArgumentNullException.ThrowIfNull(address);
        return PeerDirectory.For(system).Find(address);
    }

    /// <inheritdoc cref="PeerDiscovery.DiscoverAsync"/>
    /// <remarks>The task can complete on a worker, whose thread the caller must not block.</remarks>
    internal static Task<string?> DiscoverAsync(ActorSystem system, string host, int port) =>
        Instances.TryGetValue(system, out var transport) && transport._node is { } node
            ? node.Discovery.DiscoverAsync(host, port)
            : Task.FromResult<string?>(null);

    /// <inheritdoc/>
    public override async Task<(Address, TaskCompletionSource<IAssociationEventListener>)> Listen()
    {
        if (DependencyCheck.FindError(typeof(UdpTransport).Assembly, Assembly.Load) is { } dependencyError)
        {
            throw new RemoteTransportException(dependencyError, null);
        }
        if (_settings.Ring is not null && !KeyPair.IsSupported())
        {
            throw new RemoteTransportException(
                "A secret is configured, but the cryptography library of this system does not support ECDH with the curve P-256, "
                    + "which encryption needs. Update the library, or use another system.",
                null
            );
        }
        var endpoint = $"{_settings.BindHostname}:{_settings.Port}";
        UdpNode node;
        try
        {
            var bindAddress = (await HostNames.ResolveAsync(_settings.BindHostname).ConfigureAwait(false))[0];
            _settings.RequireSecretUnlessLoopback(bindAddress);
            node = new UdpNode(_settings, System, bindAddress, _log);
        }
        catch (SocketException e) when (e.SocketErrorCode == SocketError.AddressAlreadyInUse)
        {
            throw new RemoteTransportException(
                $"UDP address {endpoint} is already in use. Stop the process that uses it (see ss -lunp), or configure "
                    + "another port in akka.remote.firecloud-udp.port (for a Firecloud node, in firecloud.members).",
                e
            );
        }
        catch (SocketException e)
        {
            throw new RemoteTransportException(
                $"Cannot bind UDP address {endpoint} ({e.SocketErrorCode}). Configure an IP address "
                    + "or host name of this machine in akka.remote.firecloud-udp.hostname (for a Firecloud node, in firecloud.members), "
                    + "or in akka.remote.firecloud-udp.bind-hostname if it differs from the advertised one.",
                e
            );
        }
        _node = node;
        ((ExtendedActorSystem)System).SystemActorOf(Props.Create<GateOpener>());
        var listener = new TaskCompletionSource<IAssociationEventListener>();
        _ = listener.Task.ContinueWith(
            ready => node.Listener = ready.Result,
            CancellationToken.None,
            TaskContinuationOptions.ExecuteSynchronously | TaskContinuationOptions.OnlyOnRanToCompletion,
            TaskScheduler.Default
        );
        // Akka now registers the transport with an Ask, which continues on the thread pool unless its response is immediate.
        if (node.Workers is DedicatedThread)
            InlineWorkQueue.RunNested();
        return (node.LocalAddress, listener);
    }

    /// <inheritdoc/>
    public override bool IsResponsibleFor(Address remote) => true;

    /// <inheritdoc/>
    public override async Task<AssociationHandle> Associate(Address remoteAddress)
    {
        ArgumentNullException.ThrowIfNull(remoteAddress);
        if (_node is not { IsStopped: false } node)
            throw CreateAssociationError(remoteAddress, "the transport has shut down");
        if (remoteAddress.Host is not { Length: > 0 } host || remoteAddress.Port is not (> 0 and <= 65_535))
        {
            throw CreateAssociationError(remoteAddress, "the address must have the form akka.udp://system@host:port");
        }
        var timeout = TimeSpan.FromMicroseconds(UdpSettings.ConnectTimeoutUs);
        IPEndPoint remote;
        try
        {
            remote = await ResolveAsync(node, host, remoteAddress.Port.Value)
                .WaitAsync(timeout, node.Workers.Timers)
                .ConfigureAwait(false);
        }
        catch (Exception e) when (e is SocketException or TimeoutException)
        {
            // Omit the inner exception, because Akka.Remote would log its stack trace on every connection attempt.
            var family = node.LocalEndPoint.AddressFamily == AddressFamily.InterNetwork ? "IPv4" : "IPv6";
            throw CreateAssociationError(
                remoteAddress,
                $"the host {host} cannot be resolved to an {family} address ({e.Message})"
            );
        }
        var link = node.Links.GetOrCreate(remote)
            ?? throw CreateAssociationError(
                remoteAddress,
                $"the limit of {_settings.MaxPeers} peers is reached. Increase the advanced.max-peers setting"
            );
        try
        {
            return await link.Associate(remoteAddress, MonotonicClock.NowUs).ConfigureAwait(false);
        }
        catch (InvalidAssociationException)
        {
            node.Discovery.OnAssociationFailed($"{host}:{remoteAddress.Port}", remote);
            throw;
        }
    }

    /// <inheritdoc/>
    public override async Task<bool> Shutdown()
    {
        if (_node is { } node)
            await node.ShutdownAsync().ConfigureAwait(false);
        return true;
    }

    /// <inheritdoc/>
    public override async Task<bool> ManagementCommand(object message)
    {
        if (_node is not { } node)
            return false;
        switch (message)
        {
            case SetTextHandler text:
                node.TextDatagrams.Handler = text.Handler;
                return true;
            case GetStatistics statistics:
                statistics.Callback(node.Snapshot());
                return true;
            case SetMembers members:
                node.SetMembers(members.Names);
                return true;
            case ReserveAddresses reserved:
                node.ReserveAddresses(reserved.Names);
                return true;
            case ShutDownEarly when !node.FastPath.HasBacklog:
                await node.ShutdownAsync(FrameEnvelope.ShutdownNotice).ConfigureAwait(false);
                return true;
            case Crash:
                node.Stop();
                return true;
            case SetLinkFault { Peer: { Host: { } host, Port: { } port } } set:
                node.SetFault(await ResolveAsync(node, host, port).ConfigureAwait(false), set.Fault);
                return true;
            case Inject { Peer: { Host: { } host, Port: { } port } } inject:
                node.Inject(await ResolveAsync(node, host, port).ConfigureAwait(false), inject.Datagram.Span);
                return true;
            case RenewSession { Peer: { Host: { } host, Port: { } port } }:
                node.Reconnect(await ResolveAsync(node, host, port).ConfigureAwait(false));
                return true;
            default:
                return false;
        }
    }

    /// <summary>
    /// Reads the client secrets from a configuration. The returned action applies them, and closes any session that authenticated
    /// with a secret that has been removed.
    /// </summary>
    /// <exception cref="ConfigurationException">A secret or its file is invalid.</exception>
    internal static Action PrepareClientSecrets(ActorSystem system, Config config)
    {
        if (!Instances.TryGetValue(system, out var transport) || transport._settings.Ring is not { } ring)
            return () => { };
        var next = Secrets.Read(config, ring.MemberSecrets)!;
        if (next.Clients.Count > 0)
            transport._settings.RequireClientRestrictions();
        return () =>
        {
            ring.ReplaceClients(next);
            foreach (var link in transport._node?.Links.All ?? [])
                link.EvictUnauthorizedClient(MonotonicClock.NowUs);
        };
    }

    /// <summary>Returns the checksum of the client secrets that an actor system accepts, or 0 if there are none.</summary>
    internal static uint GetClientSecretsChecksum(ActorSystem system) =>
        Instances.TryGetValue(system, out var transport) ? transport._settings.Ring?.ClientsChecksum ?? 0 : 0;

    private static InvalidAssociationException CreateAssociationError(Address remote, string reason) =>
        new($"Failed to associate with {remote}: {reason}.");

    private static async Task<IPEndPoint> ResolveAsync(UdpNode node, string host, int port) =>
        node.Discovery.FindEndPoint($"{host}:{port}")
        ?? new IPEndPoint((await node.ResolveAsync(host).ConfigureAwait(false))[0], port);
}
