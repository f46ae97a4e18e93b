// Kestrel accepts the connections and handles TLS (see RespHost), and a RespConnection serves each of them.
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
using Firecloud.Server.Resp.Commands;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Push;
using Firecloud.Server.Resp.Switchovers;
using Firecloud.Storage;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Connections;
using Microsoft.AspNetCore.Hosting.Server;
using Microsoft.AspNetCore.Hosting.Server.Features;
using Microsoft.AspNetCore.Server.Kestrel.Core;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;

namespace Firecloud.Server.Resp.Connections;

/// <summary>The Redis protocol (RESP) server of a node.</summary>
internal sealed class RespServer : IAsyncDisposable
{
    private static readonly TimeSpan ShutdownTimeout = TimeSpan.FromSeconds(1);

    // The commands of the Sentinel listener access no keys, so the access level grants nothing else.
    private static readonly Principal AnonymousSentinelClient = new("(sentinel)", AccessLevel.Read, []) { IsAnonymous = true };

    private readonly CancellationTokenSource _stopping = new();
    private readonly WebApplication _web;
    private readonly ConnectionTimeouts _timeouts;
    private readonly ServerTls? _tls;
    private readonly ClientIds _ids = new(TimeProvider.System);
    private readonly ChannelHub _sentinelChannels;

    private RespServer(
        ActorSystem system,
        FirecloudNode node,
        UserRegistry users,
        IPEndPoint[] addresses,
        ServerTls? tls,
        TimeProvider time
    )
    {
        var settings = node.Settings.Resp;
        var limits = ClientAdmission.ComputeConnectionLimits(settings);
        Context = new ServerContext(system, node, users, time)
        {
            Clients = Clients,
            MaxClients = limits.Clients,
            FindCommand = CommandTable.Find,
            Stopping = _stopping.Token,
        };
        if (limits.Clients < settings.MaxClients)
        {
            Context.Log.Warning(
                "F304 The Redis protocol server is limited to {MaxClients} clients instead of the configured {ConfiguredMaxClients} (firecloud.resp.max-clients), because of the open-file limit of this process ({OpenFileLimit}) or its available memory ({AvailableBytes} bytes). "
                    + "Raise the limit (ulimit -n, or LimitNOFILE in systemd), add memory (see docs/operations/sizing.md), or lower max-clients",
                limits.Clients,
                settings.MaxClients,
                OpenFiles.GetLimit(),
                MemoryPlan.AvailableBytes
            );
        }
        Admission = new ClientAdmission(Context, limits);
        Switchover = new Switchover(this, new ConnectionDrain(node.Settings.IsDevelopment));
        _tls = tls;
        _sentinelChannels = new ChannelHub(Context.Work, node.Counters) { AnnouncedChannels = SentinelCommands.Channels };
        _web = RespHost.Create(addresses, settings, limits, (listen, index) =>
            ConfigurePipeline(listen, tls, GetListeners(settings)[index].Mode)
        );
        _timeouts = new ConnectionTimeouts(Context, Clients, Admission);
        _timeouts.Start();
    }

    /// <inheritdoc cref="ServerContext.Address"/>
    public IPEndPoint Address => Context.Address;

    /// <summary>Gets the endpoint of the Sentinel listener, or null if that listener is disabled.</summary>
    public IPEndPoint? SentinelAddress { get; private set; }

    /// <summary>Gets the endpoint of the Redis Cluster listener, or null if that listener is disabled.</summary>
    public IPEndPoint? ClusterAddress { get; private set; }

    public Switchover Switchover { get; }

    public ResumeOrder ResumeOrder { get; } = new();

    public ServerContext Context { get; }

    public ClientTable Clients { get; } = new();

    public ClientAdmission Admission { get; }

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
            node.SetSubscriptions(query => server.Context.Channels.Report(query, node.Settings.FrameSize));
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
    public ChannelHub GetChannels(RespSession session) => session.IsSentinel ? _sentinelChannels : Context.Channels;

    public async ValueTask DisposeAsync()
    {
        Context.Node.SetSubscribers(null);
        Context.Node.SetSubscriptions(null);
        await _timeouts.DisposeAsync();
        _tls?.Dispose();
        await _stopping.CancelAsync();
        foreach (var client in Clients.Active)
            client.Abort("The node is shutting down.");
        using var shutdownTimeout = new CancellationTokenSource(ShutdownTimeout);
        await _web.StopAsync(shutdownTimeout.Token);
        await _web.DisposeAsync();
        Context.StopServices();
        _stopping.Dispose();
    }

    /// <summary>Logs a rate-limited warning that a client sent an HTTP request to the Redis port.</summary>
    public void LogHttpRequestWarning(RespSession session) =>
        Context.Warnings.LogWarning(
            306,
            $"Disconnected client {session.RemoteEndPoint} because it sent an HTTP request to the Redis protocol port. No commands from the request were run. "
                + "A web page may be trying to reach this node through a user's browser"
        );

    /// <summary>Counts and logs the eviction of a client that was disconnected to free memory.</summary>
    public void RecordEviction(RespSession session)
    {
        Context.Counters.CountEvicted();
        Context.Warnings.LogWarning(
            309,
            $"Disconnected client {session.RemoteEndPoint} because clients used more than {Context.Settings.MemoryBytes} bytes in total (firecloud.resp.memory), "
                + $"and user {session.User?.Name ?? "(none)"} at this address was the largest consumer"
        );
    }

    /// <summary>Serves a connection until it closes. The connection must already hold a connection slot.</summary>
    public async Task ServeAsync(ConnectionContext context, ListenerMode mode = ListenerMode.Standalone)
    {
        var isSentinel = mode == ListenerMode.Sentinel;
        // Send no error, because some clients try the next node only after a connection has failed.
        if ((Switchover.IsClosing && !isSentinel) || (mode == ListenerMode.Cluster && Context.Topology is null))
            return;
        var session = new RespSession(Context.Time)
        {
            Mode = mode,
            Id = _ids.Next(),
            RemoteEndPoint = context.RemoteEndPoint,
            LocalEndPoint = context.LocalEndPoint,
            Anonymous =
                isSentinel && !Context.Settings.SentinelRequiresLogin
                    ? AnonymousSentinelClient
                    : Admission.GetAnonymousPrincipal((context.RemoteEndPoint as IPEndPoint)?.Address),
        };
        var slot = context.Features.Get<ConnectionSlot>()!;
        var connection = new RespConnection(this, context, slot, session);
        slot.Abort = connection.Abort;
        slot.GetActivity = () => (!connection.IsWaiting, connection.Notifications.IsListening, session.LastActivityMs);
        var refusal = Admission.GetRejectionReason((context.RemoteEndPoint as IPEndPoint)?.Address);
        if (refusal is not null)
        {
            Context.Counters.CountRejected();
            if (Context.Audit.Kind != AuditKind.Off)
                Context.Audit.LogCommand(user: null, session.RemoteEndPoint, "a connection", [], AuditWriter.WasRefused);
        }
        else if ((Admission.AuthenticateCertificate(context) ?? session.Anonymous) is { } user)
            refusal = connection.LogIn(user);
        if (refusal is not null)
        {
            await context.Transport.Output.WriteAsync(Encoding.UTF8.GetBytes($"-{refusal}\r\n"));
            return;
        }
        Clients.Add(connection);
        Context.Counters.CountConnection();
        try
        {
            await connection.RunAsync();
        }
        catch (ConnectionAbortedException e)
        {
            if (session.User is not null && !connection.Account.IsEvicted)
                Context.Warnings.LogWarning(308, $"Disconnected client {session.RemoteEndPoint}: {e.Message}");
            context.Abort(e);
        }
        catch (Exception e) when (e is OperationCanceledException or IOException)
        {
            // The client disconnected, or the node is shutting down.
        }
        catch (Exception e)
        {
            Context.Log.Error(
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
            Clients.Remove(connection);
        }
    }

    /// <inheritdoc cref="MessageDelivery"/>
    internal Task<int[]> DeliverAsync(string user, IReadOnlyList<ChannelMessage> messages, bool followsLoss)
    {
        if (followsLoss)
            _ = Context.Channels.DisconnectAfterLossAsync(user, Context.Users.Find(user));
        return Context.Channels.DeliverAsync(user, messages);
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

    private void OnListening()
    {
        var bound = _web.Services.GetRequiredService<IServer>().Features.Get<IServerAddressesFeature>()!.Addresses;
        var endPoints = bound.Select(text => new Uri(text)).Select(uri => new IPEndPoint(IPAddress.Parse(uri.Host), uri.Port));
        var byMode = GetListeners(Context.Settings).Select(listener => listener.Mode).Zip(endPoints).ToDictionary();
        Context.Address = byMode[ListenerMode.Standalone];
        SentinelAddress = byMode.GetValueOrDefault(ListenerMode.Sentinel);
        ClusterAddress = byMode.GetValueOrDefault(ListenerMode.Cluster);
        var server = GetAdvertised(Address, Context.Settings.Listen, Context.Settings.AdvertisedAddress);
        var sentinel = GetAdvertised(
            SentinelAddress,
            Context.Settings.SentinelListen,
            Context.Settings.AdvertisedSentinelAddress
        );
        var cluster = GetAdvertised(ClusterAddress, Context.Settings.ClusterListen, Context.Settings.AdvertisedClusterAddress);
        _ = Switchover.RunAsync(new RedisListeners(server, sentinel) { Cluster = cluster }, _stopping.Token);
        if (SentinelAddress is not null)
            _ = new SwitchAnnouncer(this).RunAsync(_stopping.Token);
        if (ClusterAddress is not null)
            _ = new TopologyTracker(this, cluster).RunAsync(_stopping.Token);

        string GetAdvertised(IPEndPoint? endPoint, ListenAddress? listen, string? configured) =>
            endPoint is null ? "" : configured ?? listen!.GetReachableAddress(Context.Node.Address.Host, endPoint.Port);
    }

    private void ConfigurePipeline(ListenOptions listen, ServerTls? tls, ListenerMode mode)
    {
        listen.Use(next => context => Admission.HoldSlotAsync(context, next));
        // The login timeout ends a slow handshake first. Kestrel's timeout would include the wait for a handshake thread.
        if (tls is not null)
            new TlsListener(tls, TimeSpan.FromHours(1), Context.Warnings).AddTo(listen);
        listen.Run(context => ServeAsync(context, mode));
    }
}
