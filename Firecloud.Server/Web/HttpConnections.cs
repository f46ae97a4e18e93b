// The server accepts every new connection, because it cannot know in advance whether the connection is a health probe. If the
// server is full, it closes another connection instead. A client that holds connections open therefore displaces only itself.
// A connection that has submitted a write is never closed, because its client would not learn the outcome.
using System.Net;
using Firecloud.Actors.Settings;
using Firecloud.Client;
using Firecloud.Server.Limits;
using Firecloud.Server.Listeners;
using Microsoft.AspNetCore.Connections;
using Microsoft.AspNetCore.Connections.Features;

namespace Firecloud.Server.Web;

/// <summary>The state of one HTTP connection, which is available to requests through HttpContext.Features.</summary>
/// <param name="context">The connection.</param>
internal sealed class HttpConnection(ConnectionContext context)
{
    public ConnectionContext Context => context;

    /// <summary>Gets the client's presence, or null on a server that accepts no writes.</summary>
    public ClientPresence? Presence { get; init; }

    public IPAddress Address { get; } = ConnectionLimiter.NormalizeAddress((context.RemoteEndPoint as IPEndPoint)?.Address);

    /// <summary>Gets or sets the user of the latest authorized request, or null if no request has been authorized.</summary>
    public string? UserName { get; set; }

    /// <summary>Gets or sets a value indicating whether an authorized request, such as a watch, is in progress.</summary>
    public bool IsBusy { get; set; }

    /// <summary>Gets or sets a value indicating whether the current request may have submitted a write.</summary>
    public bool IsWriting { get; set; }

    /// <inheritdoc cref="Protocol.Fairness.Flow.Backpressure"/>
    public Task Backpressure { get; set; } = Task.CompletedTask;

    /// <summary>
    /// Gets or sets the logical time of the last activity, which is when the connection was accepted or an authorized request
    /// started or ended.
    /// </summary>
    public long LastUsed { get; set; }

    /// <summary>Gets or sets the credentials and the user of the latest login, or null if that login failed.</summary>
    public (string Credentials, Principal User)? Login { get; set; }

    /// <summary>Closes the connection, even if it is waiting for processor time.</summary>
    public void Abort()
    {
        context.Features.Get<ClientAccount>()?.Flow.Close();
        context.Abort();
    }
}

/// <summary>Limits the number of HTTP connections, and shares them fairly among users. This class is thread-safe.</summary>
/// <param name="capacity">The maximum number of connections.</param>
/// <param name="peerTimeoutMs">The time after which an unresponsive client is disconnected, in milliseconds.</param>
internal sealed class HttpConnections(int capacity, int peerTimeoutMs)
{
    // A write is refused if its user's in-flight writes exceed this multiple of the connections still available for writes.
    private const int WritesPerFreeSlot = 8;

    // The number of connection slots reserved for clients that have not sent a request yet, such as health probes.
    private readonly int _newcomerSlots = capacity / 8;
    private readonly Lock _lock = new();
    private readonly List<HttpConnection> _connections = [];
    private long _clock;

    /// <summary>Gets the function that creates the <see cref="HttpConnection.Presence"/> of a new connection, or null.</summary>
    public Func<ConnectionContext, ClientPresence>? CreatePresence { get; init; }

    /// <summary>Gets the resources to which the input of a connection is charged, or null to charge nothing.</summary>
    public ClientBudget? Budget { get; init; }

    public int Count
    {
        get
        {
            lock (_lock)
                return _connections.Count;
        }
    }

    /// <summary>Gets the number of connections that have a write in progress.</summary>
    public int WriteCount
    {
        get
        {
            lock (_lock)
                return _connections.Count(c => c.IsWriting);
        }
    }

    /// <summary>Runs a connection. This method is a Kestrel connection middleware.</summary>
    public async Task RunAsync(ConnectionContext context, ConnectionDelegate next)
    {
        MappedAddresses.Unmap(context);
        var socket = context.Features.Get<IConnectionSocketFeature>()?.Socket;
        TcpProgress.EnableKeepAlive(socket, peerTimeoutMs / 2);
        var connection = new HttpConnection(context) { Presence = CreatePresence?.Invoke(context) };
        context.Features.Set(connection);
        // The input is charged to the address, because each request on a connection can belong to another user.
        if (Budget is not null)
            context.Features.Set(new ClientAccount(Budget, connection.Address, $"{connection.Address}"));
        Add(connection)?.Abort();
        try
        {
            await next(context);
        }
        finally
        {
            lock (_lock)
                _connections.Remove(connection);
        }
    }

    /// <summary>Adds a connection, and returns the connection that the caller must close to make space for it, or null.</summary>
    public HttpConnection? Add(HttpConnection connection)
    {
        lock (_lock)
        {
            connection.LastUsed = ++_clock;
            var evicted = _connections.Count < capacity ? null : SelectForEviction() ?? connection;
            _connections.Add(connection);
            if (evicted is not null)
                _connections.Remove(evicted);
            return evicted;
        }
    }

    /// <summary>Records the start or the end of an authorized request.</summary>
    public void RecordUse(HttpConnection connection, Principal user, bool isBusy)
    {
        lock (_lock)
        {
            connection.UserName = user.Name;
            connection.LastUsed = ++_clock;
            connection.IsBusy = isBusy;
            connection.IsWriting = false;
        }
    }

    /// <summary>Protects a connection from eviction until its current request ends.</summary>
    /// <exception cref="FirecloudRefusedException">The connection was evicted, or its user has too many writes.</exception>
    public void BeginWrite(HttpConnection connection)
    {
        lock (_lock)
        {
            if (!_connections.Contains(connection))
                throw new FirecloudRefusedException(RefusalReason.Busy, "The connection was closed. Nothing was written.");
            var writes = _connections.Count(c => c.IsWriting && c.UserName == connection.UserName);
            var freeSlots = Math.Max(0, capacity - _newcomerSlots - _connections.Count(c => c.IsWriting));
            if (writes > WritesPerFreeSlot * freeSlots)
            {
                throw new FirecloudRefusedException(
                    RefusalReason.Busy,
                    $"User {connection.UserName} has {writes} writes in progress, which exhausts that user's share of the "
                        + $"{capacity} HTTP connections. Nothing was written. Send fewer requests at a time."
                );
            }
            connection.IsWriting = true;
        }
    }

    // Unauthenticated connections are closed first, unless so few remain that a probe would be closed before its response.
    // Otherwise, the user with the most connections loses one, an idle one if possible. Addresses are ranked by the total age of
    // their connections, so that a few new connections outlast both many connections from one address and single connections
    // from many addresses. Among requests in progress, the newest is aborted, because it loses the least work.
    private HttpConnection? SelectForEviction()
    {
        var largest = _connections
            .GroupBy(c => c.UserName)
            .Where(user => user.Any(c => !c.IsWriting))
            .MaxBy(user =>
                user.Key is not null ? user.Count()
                : user.Count() >= _newcomerSlots ? int.MaxValue
                : 0
            );
        if (largest is null)
            return null;
        var candidates = largest.Where(c => !c.IsWriting).ToList();
        // Exempt the oldest connections, because a reconnect storm would otherwise evict each one before its first request.
        if (largest.Key is null)
            candidates = ConnectionLimiter.GetEvictionCandidates(candidates);
        return candidates
            .GroupBy(c => (c.IsBusy, c.Address))
            .MaxBy(group => (!group.Key.IsBusy, group.Sum(c => _clock - c.LastUsed)))!
            .MinBy(c => c.IsBusy ? -c.LastUsed : c.LastUsed);
    }
}
