using System.Net;
using Akka.Configuration;
using Firecloud.Actors.Settings;
using Firecloud.Common.Timing;
using Firecloud.Server.Access;
using Firecloud.Server.Limits;
using Firecloud.Server.Listeners;
using Firecloud.Server.Resp.Execution;
using Firecloud.Storage;
using Microsoft.AspNetCore.Connections;
using Microsoft.AspNetCore.Connections.Features;
using Microsoft.AspNetCore.Http.Features;

namespace Firecloud.Server.Resp.Connections;

/// <summary>Decides which Redis clients may connect and log in, and which connections make room for them.</summary>
/// <param name="server">The state that the clients share.</param>
/// <param name="quota">The numbers of connections that the process can afford.</param>
internal sealed class ClientAdmission(ServerContext server, ConnectionQuota quota)
{
    /// <summary>Gets the limiter for authenticated and unauthenticated connections.</summary>
    public ConnectionLimiter Limiter { get; } = new(quota);

    /// <summary>
    /// True if remote clients can connect. False if protected mode restricts the server to loopback connections.
    /// </summary>
    public bool AcceptsRemoteClients =>
        !server.Node.Settings.Security.IsProtected || server.Users.HasUsers || server.Node.Settings.Security.ClientCa.Length > 0;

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

    /// <summary>
    /// Counts a connection as authenticated. At the client limit, closes another user's connection to free a slot.
    /// </summary>
    /// <returns>False if all slots are in use and no other user holds more of them.</returns>
    public bool TryLogIn(ConnectionSlot slot, Principal user)
    {
        var isAdmitted = Limiter.TryLogIn(slot, user.Name, out var evicted);
        if (!isAdmitted)
            server.Counters.CountRejected();
        evicted?.Abort(
            $"All {server.MaxClients} client slots were in use (firecloud.resp.max-clients) when user {user.Name} logged in, and this "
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
        Limiter.LogOut(slot, server.Time.MonotonicMs(), out var evicted);
        CloseUnauthenticated(
            evicted,
            "too many clients are waiting to log in (firecloud.advanced.resp.max-unauthenticated-connections)"
        );
    }

    /// <summary>Connection middleware that holds a connection slot for the lifetime of the connection.</summary>
    /// <param name="context">The new connection, before the TLS handshake.</param>
    /// <param name="next">The next middleware in the pipeline.</param>
    public async Task HoldSlotAsync(ConnectionContext context, ConnectionDelegate next)
    {
        MappedAddresses.Unmap(context);
        TcpProgress.EnableKeepAlive(context.Features.Get<IConnectionSocketFeature>()?.Socket, server.Settings.KeepAliveMs);
        var slot = Limiter.Acquire(context, server.Time.MonotonicMs(), out var evicted);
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

    /// <summary>Returns the error with which a client at this address is rejected, or null if the client may connect.</summary>
    public string? GetRejectionReason(IPAddress? clientAddress)
    {
        if (AcceptsRemoteClients || (clientAddress is not null && IPAddress.IsLoopback(clientAddress)))
            return null;
        if (server.Node.Settings.Access.Anonymous.Level < AccessLevel.Read)
            return $"DENIED Authentication is required, and no user is configured. {AccessPolicy.Remedy}";
        return "DENIED Firecloud is running in protected mode and accepts only local connections, because no users or client certificates are configured. "
            + "Set firecloud.security.users or firecloud.security.tls.client-ca. On a trusted network, you can instead set "
            + "firecloud.security.protected-mode = off.";
    }

    /// <summary>
    /// Returns the principal for unauthenticated clients at the given address, or null if such clients must log in.
    /// </summary>
    public Principal? GetAnonymousPrincipal(IPAddress? clientAddress)
    {
        var anonymous = server.Node.Settings.Access.Anonymous;
        var isAdmitted =
            !server.Node.Settings.Security.IsProtected
            || server.Node.Settings.Security.ClientCa.Length > 0
            || (clientAddress is not null && IPAddress.IsLoopback(clientAddress));
        return isAdmitted && AccessPolicy.Authorize(anonymous, AccessLevel.Read) == AccessDecision.Allowed ? anonymous : null;
    }

    /// <summary>Returns the user that the client's certificate identifies, or null. The login is audited.</summary>
    public Principal? AuthenticateCertificate(ConnectionContext context)
    {
        if (
            !server.Node.Settings.Security.SubjectIsUser
            || context.Features.Get<ITlsConnectionFeature>()?.ClientCertificate is not { } certificate
            || ServerTls.GetCommonName(certificate) is not { } name
            || server.Users.Find(name) is not { } user
        )
            return null;
        server.Audit.LogLogin(context.RemoteEndPoint, name, new LoginResult(user, null, WasVerified: true));
        return user;
    }

    public void CloseUnauthenticated(ConnectionSlot? slot, string reason)
    {
        if (slot is null)
            return;
        server.Counters.CountRejected();
        server.Warnings.LogWarning(307, $"Closed an unauthenticated connection from {slot.Context.RemoteEndPoint}: {reason}");
        slot.Context.Abort(new ConnectionAbortedException(reason));
    }
}
