// Kestrel accepts the connections and handles TLS (see RespHost), and a RespConnection serves each of them.
using System.Collections.Concurrent;
using System.Net;
using System.Net.Sockets;
using System.Text;
using Akka.Actor;
using Akka.Configuration;
using Akka.Event;
using Firecloud.Actors.Access;
using Firecloud.Actors.Node;
using Firecloud.Actors.Settings;
using Firecloud.Common.Runtime;
using Firecloud.Common.Timing;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.PubSub;
using Firecloud.Server.Access;
using Firecloud.Server.Limits;
using Firecloud.Server.Listeners;
using Firecloud.Server.Resp.Commands;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Push;
using Firecloud.Server.Resp.Switchovers;
using Firecloud.Storage;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Connections;
using Microsoft.AspNetCore.Connections.Features;
using Microsoft.AspNetCore.Hosting.Server;
using Microsoft.AspNetCore.Hosting.Server.Features;
using Microsoft.AspNetCore.Http.Features;
using Microsoft.AspNetCore.Server.Kestrel.Core;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;

namespace Firecloud.Server.Resp.Connections;

/// <summary>The Redis protocol (RESP) server of a node.</summary>
internal sealed class RespServer : ServerContext, IAsyncDisposable
{
    private static readonly TimeSpan ShutdownTimeout = TimeSpan.FromSeconds(1);
    private static readonly TimeSpan TimeoutCheckInterval = TimeSpan.FromSeconds(1);

    // The commands of the Sentinel listener access no keys, so the access level grants nothing else.
    private static readonly Principal AnonymousSentinelClient = new("(sentinel)", AccessLevel.Read, []) { IsAnonymous = true };

    private readonly ConcurrentDictionary<long, RespConnection> _clients = new();
    private readonly CancellationTokenSource _stopping = new();
    private readonly WebApplication _web;
    private readonly ITimer _timeoutTimer;
    private readonly ServerTls? _tls;
    private readonly ClientIds _ids = new(TimeProvider.System);
    private readonly ChannelHub _sentinelChannels;
    private long _lastTimeoutCheckMs;

    private RespServer(
        ActorSystem system,
        FirecloudNode node,
        UserRegistry users,
        IPEndPoint[] addresses,
        ServerTls? tls,
        TimeProvider time
    )
        : base(system, node, users, time)
    {
        var settings = Settings;
        var limits = ComputeConnectionLimits(settings);
        if (limits.Clients < settings.MaxClients)
        {
            Log.Warning(
                "F304 The Redis protocol server is limited to {MaxClients} clients instead of the configured {ConfiguredMaxClients} (firecloud.resp.max-clients), because of the open-file limit of this process ({OpenFileLimit}) or its available memory ({AvailableBytes} bytes). "
                    + "Raise the limit (ulimit -n, or LimitNOFILE in systemd), provide 2 GiB of memory for each 10,000 clients, or lower max-clients",
                limits.Clients,
                settings.MaxClients,
                OpenFiles.GetLimit(),
                MemoryPlan.AvailableBytes
            );
        }
        MaxClients = limits.Clients;
        Limiter = new ConnectionLimiter(limits);
        // Cap the pools at 16 MiB. Admitting more large commands would only make them queue later and lengthen GC pauses.
        var poolBytes = Math.Min(settings.MemoryBytes / 4, 16 << 20);
        InputReservations = MemoryReservation.CreatePool(poolBytes, Time);
        KeyReservations = MemoryReservation.CreatePool(poolBytes, Time);
        CommandReservations = MemoryReservation.CreatePool(4L * settings.MaxPipeline, Time);
        Switchover = new Switchover(this, new ConnectionDrain(node.Settings.IsDevelopment));
        _tls = tls;
        _sentinelChannels = new ChannelHub(Work, node.Counters) { AnnouncedChannels = SentinelCommands.Channels };
        _web = RespHost.Create(addresses, settings, limits, (listen, index) =>
            ConfigurePipeline(listen, tls, GetListeners(settings)[index].Mode)
        );
        _timeoutTimer = Time.CreateTimer(_ => OnTimer(), null, Timeout.InfiniteTimeSpan, Timeout.InfiniteTimeSpan);
        ScheduleTimeoutCheck();
    }

    /// <summary>Gets the endpoint of the Sentinel listener, or null if that listener is disabled.</summary>
    public IPEndPoint? SentinelAddress { get; private set; }

    /// <summary>Gets the endpoint of the Redis Cluster listener, or null if that listener is disabled.</summary>
    public IPEndPoint? ClusterAddress { get; private set; }

    public Switchover Switchover { get; }

    public ResumeOrder ResumeOrder { get; } = new();

    public override IEnumerable<RespConnection> Connections => _clients.Select(pair => pair.Value);

    /// <summary>Gets the limiter for authenticated and unauthenticated connections.</summary>
    public ConnectionLimiter Limiter { get; }

    /// <summary>Gets the pool from which connections reserve memory to read large commands.</summary>
    public FairSemaphore InputReservations { get; }

    /// <summary>Gets the pool that limits the number of parsed commands in long pipelines.</summary>
    public FairSemaphore CommandReservations { get; }

    /// <summary>Gets the pool from which connections reserve memory for the requests of commands with many keys.</summary>
    public FairSemaphore KeyReservations { get; }

    public override CancellationToken Stopping => _stopping.Token;

    /// <summary>
    /// True if remote clients can connect. False if protected mode restricts the server to loopback connections.
    /// </summary>
    public bool AcceptsRemoteClients =>
        !Node.Settings.Security.IsProtected || Users.HasUsers || Node.Settings.Security.ClientCa.Length > 0;

    public override IEnumerable<RespConnection> Clients => _clients.Values.Where(c => !c.IsAborted).OrderBy(c => c.Session.Id);

    public override int ClientCount => _clients.Count;

    /// <summary>Computes how many connections the open-file limit and the memory of this process allow.</summary>
    /// <exception cref="ConfigurationException">The limit is too low for any client.</exception>
    public static ConnectionQuota ComputeConnectionLimits(RespSettings settings)
    {
        var quota = ConnectionQuota.Compute(
            settings,
            OpenFiles.GetLimit(),
            OpenFiles.CountOpen() + OpenFiles.StoreLimit + ConnectionQuota.MaxHttpConnections
        );
        var clients = Math.Min(quota.Clients, ClientOverhead.GetMaxClients(settings.ConnectionBytes));
        var unauthenticated = Math.Min(quota.Unauthenticated, ClientOverhead.GetMaxUnauthenticated(settings.ConnectionBytes));
        return new ConnectionQuota(clients, unauthenticated, Math.Min(quota.Total, clients + unauthenticated), quota.Closing);
    }

    /// <summary>Starts listening on the address in the node's settings.</summary>
    /// <param name="system">The actor system, which provides the log.</param>
    /// <param name="node">The node, whose settings must contain a listen address.</param>
    /// <exception cref="ConfigurationException">The address or the certificates cannot be used.</exception>
    /// <param name="users">The users shared with the node's other listeners, or null to load them from the settings.</param>
    /// <param name="time">The clock of the server, or null to use the clock of the actor system.</param>
    public static async Task<RespServer> StartAsync(
        ActorSystem system,
        FirecloudNode node,
        UserRegistry? users = null,
        TimeProvider? time = null
    )
    {
        time ??= system.Time();
        var settings = node.Settings.Resp;
        var tls = ServerTls.LoadAndFollow(node);
        var listeners = GetListeners(settings);
        var server = new RespServer(
            system,
            node,
            users ?? new UserRegistry(node.Settings.Access.Users, time),
            await Task.WhenAll(listeners.Select(listener => listener.Address.ResolveAsync())),
            tls,
            time
        );
        try
        {
            node.SetSubscribers(server.DeliverAsync);
            node.SetSubscriptions(query => server.Channels.Report(query, node.Settings.FrameSize));
            await server._web.StartAsync();
            server.OnListening();
            return server;
        }
        catch (Exception e) when (e is IOException or SocketException)
        {
            await server.DisposeAsync();
            var addresses = string.Join(" and ", listeners.Select(listener => $"{listener.Address} ({listener.Setting})"));
            throw new ConfigurationException($"Cannot listen on TCP {addresses}: {e.Message}", e);
        }
    }

    /// <summary>Returns the subscriptions of a listener. Sentinel clients must not receive application messages.</summary>
    public ChannelHub GetChannels(RespSession session) => session.IsSentinel ? _sentinelChannels : Channels;

    public async ValueTask DisposeAsync()
    {
        Node.SetSubscribers(null);
        Node.SetSubscriptions(null);
        await _timeoutTimer.DisposeAsync();
        _tls?.Dispose();
        await _stopping.CancelAsync();
        foreach (var client in Clients)
            client.Abort("The node is shutting down.");
        using var shutdownTimeout = new CancellationTokenSource(ShutdownTimeout);
        await _web.StopAsync(shutdownTimeout.Token);
        await _web.DisposeAsync();
        StopServices();
        _stopping.Dispose();
    }

    public override CommandSpec? FindCommand(ReadOnlySpan<byte> name) => CommandTable.Find(name);

    /// <summary>
    /// Counts a connection as authenticated. At the client limit, closes another user's connection to free a slot.
    /// </summary>
    /// <returns>False if all slots are in use and no other user holds more of them.</returns>
    public bool TryLogIn(ConnectionSlot slot, Principal user)
    {
        var isAdmitted = Limiter.TryLogIn(slot, user.Name, out var evicted);
        if (!isAdmitted)
            Counters.CountRejected();
        evicted?.Abort(
            $"All {MaxClients} client slots were in use (firecloud.resp.max-clients) when user {user.Name} logged in, and this "
                + "client's user held the most. Open fewer connections, or raise the limit."
        );
        return isAdmitted;
    }

    /// <summary>
    /// Moves a client that has logged out back to the pool of unauthenticated connections. If that pool is full, one of its
    /// connections is closed.
    /// </summary>
    public void LogOut(ConnectionSlot slot)
    {
        Limiter.LogOut(slot, Time.MonotonicMs(), out var evicted);
        CloseUnauthenticated(
            evicted,
            "too many clients are waiting to log in (firecloud.advanced.resp.max-unauthenticated-connections)"
        );
    }

    /// <summary>Logs a rate-limited warning that a client sent an HTTP request to the Redis port.</summary>
    public void LogHttpRequestWarning(RespSession session) =>
        Warnings.LogWarning(
            306,
            $"Disconnected client {session.RemoteEndPoint} because it sent an HTTP request to the Redis protocol port. No commands from the request were run. "
                + "A web page may be trying to reach this node through a user's browser"
        );

    /// <summary>Counts and logs the eviction of a client that was disconnected to free memory.</summary>
    public void RecordEviction(RespSession session)
    {
        Counters.CountEvicted();
        Warnings.LogWarning(
            309,
            $"Disconnected client {session.RemoteEndPoint} because clients used more than {Settings.MemoryBytes} bytes in total (firecloud.resp.memory), "
                + $"and user {session.User?.Name ?? "(none)"} at this address was the largest consumer"
        );
    }

    /// <summary>Connection middleware that holds a connection slot for the lifetime of the connection.</summary>
    /// <param name="context">The new connection, before the TLS handshake.</param>
    /// <param name="next">The next middleware in the pipeline.</param>
    public async Task HoldSlotAsync(ConnectionContext context, ConnectionDelegate next)
    {
        MappedAddresses.Unmap(context);
        TcpProgress.EnableKeepAlive(context.Features.Get<IConnectionSocketFeature>()?.Socket, Settings.KeepAliveMs);
        var slot = Limiter.Acquire(context, Time.MonotonicMs(), out var evicted);
        CloseUnauthenticated(
            evicted,
            "too many clients are waiting to log in (firecloud.advanced.resp.max-unauthenticated-connections)"
        );
        context.Features.Set(slot);
        try
        {
            await next(context);
        }
        finally
        {
            Limiter.Release(slot);
        }
    }

    /// <summary>Serves a connection until it closes. The connection must already hold a connection slot.</summary>
    public async Task ServeAsync(ConnectionContext context, ListenerMode mode = ListenerMode.Standalone)
    {
        var isSentinel = mode == ListenerMode.Sentinel;
        // Send no error, because some clients try the next node only after a connection has failed.
        if ((Switchover.IsClosing && !isSentinel) || (mode == ListenerMode.Cluster && Topology is null))
            return;
        var session = new RespSession(Time)
        {
            Mode = mode,
            Id = _ids.Next(),
            RemoteEndPoint = context.RemoteEndPoint,
            LocalEndPoint = context.LocalEndPoint,
            Anonymous =
                isSentinel && !Settings.SentinelRequiresLogin
                    ? AnonymousSentinelClient
                    : GetAnonymousPrincipal((context.RemoteEndPoint as IPEndPoint)?.Address),
        };
        var slot = context.Features.Get<ConnectionSlot>()!;
        var connection = new RespConnection(this, context, slot, session);
        slot.Abort = connection.Abort;
        slot.GetActivity = () => (!connection.IsWaiting, connection.Notifications.IsListening, session.LastActivityMs);
        var refusal = GetRejectionReason((context.RemoteEndPoint as IPEndPoint)?.Address);
        if (refusal is not null)
        {
            Counters.CountRejected();
            if (Audit.Kind != AuditKind.Off)
                Audit.LogCommand(user: null, session.RemoteEndPoint, "a connection", [], AuditWriter.WasRefused);
        }
        else if ((AuthenticateCertificate(context) ?? session.Anonymous) is { } user)
            refusal = connection.LogIn(user);
        if (refusal is not null)
        {
            await context.Transport.Output.WriteAsync(Encoding.UTF8.GetBytes($"-{refusal}\r\n"));
            return;
        }
        _clients[session.Id] = connection;
        Counters.CountConnection();
        try
        {
            await connection.RunAsync();
        }
        catch (ConnectionAbortedException e)
        {
            if (session.User is not null && !connection.Account.IsEvicted)
                Warnings.LogWarning(308, $"Disconnected client {session.RemoteEndPoint}: {e.Message}");
            context.Abort(e);
        }
        catch (Exception e) when (e is OperationCanceledException or IOException)
        {
            // The client disconnected, or the node is shutting down.
        }
        catch (Exception e)
        {
            Log.Error(
                e,
                "F305 Disconnected client {ClientAddress} because of an internal error in command {Command}. Please report this bug",
                session.RemoteEndPoint,
                session.LastCommand
            );
            context.Abort(new ConnectionAbortedException(e.Message));
        }
        finally
        {
            session.IgnoreRevocation();
            _clients.TryRemove(session.Id, out _);
        }
    }

    /// <summary>Returns the error with which a client at this address is rejected, or null if the client may connect.</summary>
    internal string? GetRejectionReason(IPAddress? clientAddress)
    {
        if (AcceptsRemoteClients || (clientAddress is not null && IPAddress.IsLoopback(clientAddress)))
            return null;
        if (Node.Settings.Access.Anonymous.Level < AccessLevel.Read)
            return $"DENIED Authentication is required, and no user is configured. {AccessPolicy.Remedy}";
        return "DENIED Firecloud is running in protected mode and accepts only local connections, because no users or client certificates are configured. "
            + "Set firecloud.security.users or firecloud.security.tls.client-ca. On a trusted network, you can instead set "
            + "firecloud.security.protected-mode = off.";
    }

    /// <summary>
    /// Returns the principal for unauthenticated clients at the given address, or null if such clients must log in.
    /// </summary>
    internal Principal? GetAnonymousPrincipal(IPAddress? clientAddress)
    {
        var anonymous = Node.Settings.Access.Anonymous;
        var isAdmitted =
            !Node.Settings.Security.IsProtected
            || Node.Settings.Security.ClientCa.Length > 0
            || (clientAddress is not null && IPAddress.IsLoopback(clientAddress));
        return isAdmitted && AccessPolicy.Authorize(anonymous, AccessLevel.Read) == AccessDecision.Allowed ? anonymous : null;
    }

    /// <inheritdoc cref="MessageDelivery"/>
    internal Task<int[]> DeliverAsync(string user, IReadOnlyList<ChannelMessage> messages, bool followsLoss)
    {
        if (followsLoss)
            _ = Channels.DisconnectAfterLossAsync(user, Users.Find(user));
        return Channels.DeliverAsync(user, messages);
    }

    private static List<(ListenerMode Mode, ListenAddress Address, string Setting)> GetListeners(RespSettings settings)
    {
        List<(ListenerMode, ListenAddress, string)> listeners =
        [
            (ListenerMode.Standalone, settings.Listen!, "firecloud.resp.listen"),
        ];
        if (settings.SentinelListen is { } sentinel)
            listeners.Add((ListenerMode.Sentinel, sentinel, "firecloud.resp.sentinel.listen"));
        if (settings.ClusterListen is { } cluster)
            listeners.Add((ListenerMode.Cluster, cluster, "firecloud.resp.cluster.listen"));
        return listeners;
    }

    // Returns the user that the client's certificate identifies, or null. The login is audited.
    private Principal? AuthenticateCertificate(ConnectionContext context)
    {
        if (
            !Node.Settings.Security.SubjectIsUser
            || context.Features.Get<ITlsConnectionFeature>()?.ClientCertificate is not { } certificate
            || ServerTls.GetCommonName(certificate) is not { } name
            || Users.Find(name) is not { } user
        )
            return null;
        Audit.LogLogin(context.RemoteEndPoint, name, new LoginResult(user, null, WasVerified: true));
        return user;
    }

    private void OnListening()
    {
        var bound = _web.Services.GetRequiredService<IServer>().Features.Get<IServerAddressesFeature>()!.Addresses;
        var endPoints = bound.Select(text => new Uri(text)).Select(uri => new IPEndPoint(IPAddress.Parse(uri.Host), uri.Port));
        var byMode = GetListeners(Settings).Select(listener => listener.Mode).Zip(endPoints).ToDictionary();
        Address = byMode[ListenerMode.Standalone];
        SentinelAddress = byMode.GetValueOrDefault(ListenerMode.Sentinel);
        ClusterAddress = byMode.GetValueOrDefault(ListenerMode.Cluster);
        var server = GetAdvertised(Address, Settings.Listen, Settings.AdvertisedAddress);
        var sentinel = GetAdvertised(SentinelAddress, Settings.SentinelListen, Settings.AdvertisedSentinelAddress);
        var cluster = GetAdvertised(ClusterAddress, Settings.ClusterListen, Settings.AdvertisedClusterAddress);
        _ = Switchover.RunAsync(new RedisListeners(server, sentinel) { Cluster = cluster }, Stopping);
        if (SentinelAddress is not null)
            _ = new SwitchAnnouncer(this).RunAsync(Stopping);
        if (ClusterAddress is not null)
            _ = new TopologyTracker(this, cluster).RunAsync(Stopping);

        string GetAdvertised(IPEndPoint? endPoint, ListenAddress? listen, string? configured) =>
            endPoint is null ? "" : configured ?? listen!.GetReachableAddress(Node.Address.Host, endPoint.Port);
    }

    private void OnTimer()
    {
        Counters.Sample(Time.MonotonicMs() - StartedMs, Node.Space.UsedBytes);
        Node.Counters.RedisClients = ClientCount;
        Node.Counters.RejectedConnections = Counters.Rejected;
        CloseTimedOutConnections();
        if (Node.LastingOutage is null)
            return;
        // Redis clients look for another server only when their connection ends. New connections stay open for a moment, so
        // that an operator can inspect the node.
        var cutoffMs = Time.MonotonicMs() - (long)TimeoutCheckInterval.TotalMilliseconds;
        foreach (var client in _clients.Values.Where(client => client.Session.ConnectedMs < cutoffMs))
            client.Drain();
    }

    // The timer is not periodic, because an overdue periodic timer fires twice in quick succession.
    private void ScheduleTimeoutCheck() => _timeoutTimer.Change(TimeoutCheckInterval, Timeout.InfiniteTimeSpan);

    private void CloseTimedOutConnections()
    {
        // Close only the connections that had timed out at the previous check, at least one interval ago. After a process
        // pause, this leaves time to read the commands that arrived during the pause.
        ScheduleTimeoutCheck();
        var nowMs = Time.MonotonicMs();
        var checkMs = Interlocked.Exchange(ref _lastTimeoutCheckMs, nowMs);
        foreach (var slot in Limiter.CheckLoginTimeouts(checkMs - Settings.LoginTimeoutMs, nowMs))
            CloseUnauthenticated(
                slot,
                $"the client did not log in within {Settings.LoginTimeoutMs} ms (firecloud.advanced.resp.login-timeout)"
            );
        if (Settings.IdleTimeoutMs == 0)
            return;
        foreach (
            var client in _clients.Values.Where(c => c.IsWaiting && c.Session.LastActivityMs < checkMs - Settings.IdleTimeoutMs)
        )
        {
            if (!client.Notifications.IsListening)
                client.Abort($"The connection was idle for over {Settings.IdleTimeoutMs} ms (firecloud.resp.idle-timeout).");
        }
    }

    private void CloseUnauthenticated(ConnectionSlot? slot, string reason)
    {
        if (slot is null)
            return;
        Counters.CountRejected();
        Warnings.LogWarning(307, $"Closed an unauthenticated connection from {slot.Context.RemoteEndPoint}: {reason}");
        slot.Context.Abort(new ConnectionAbortedException(reason));
    }

    private void ConfigurePipeline(ListenOptions listen, ServerTls? tls, ListenerMode mode)
    {
        listen.Use(next => context => HoldSlotAsync(context, next));
        // The login timeout ends a slow handshake first. Kestrel's timeout would include the wait for a handshake thread.
        if (tls is not null)
            new TlsListener(tls, TimeSpan.FromHours(1), Warnings).AddTo(listen);
        listen.Run(context => ServeAsync(context, mode));
    }
}
