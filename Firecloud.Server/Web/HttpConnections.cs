// The server accepts every new connection, because it cannot know in advance whether the connection is a health probe. If the
// server is full, it closes another connection instead. A client that holds connections open therefore displaces only itself.
using System.Net;
using Firecloud.Actors.Settings;
using Firecloud.Server.Shared;
using Microsoft.AspNetCore.Connections;
using Microsoft.AspNetCore.Connections.Features;

namespace Firecloud.Server.Web;

/// <summary>The state of one HTTP connection, which its requests obtain as a feature.</summary>
/// <param name="context">The connection.</param>
internal sealed class HttpConnection(ConnectionContext context)
{
    public ConnectionContext Context => context;

    public IPAddress Address { get; } = ConnectionLimiter.NormalizeAddress((context.RemoteEndPoint as IPEndPoint)?.Address);

    /// <summary>Gets or sets the user of the latest authorized request, or null if no request has been authorized.</summary>
    public string? UserName { get; set; }

    /// <summary>Gets or sets a value indicating whether an authorized request, such as a watch, is in progress.</summary>
    public bool IsBusy { get; set; }

    /// <summary>Gets or sets the logical time of the accept, or of the start or end of the latest authorized request.</summary>
    public long LastUsed { get; set; }

    /// <summary>Gets or sets the credentials and the user of the latest login, or null if that login failed.</summary>
    public (string Credentials, Principal User)? Login { get; set; }
}

/// <summary>Limits the number of HTTP connections, and shares them fairly among users. This class is thread-safe.</summary>
/// <param name="capacity">The maximum number of connections.</param>
/// <param name="peerTimeoutMs">The time after which an unresponsive client is disconnected, in milliseconds.</param>
internal sealed class HttpConnections(int capacity, int peerTimeoutMs)
{
    private readonly Lock _lock = new();
    private readonly List<HttpConnection> _connections = [];
    private long _clock;

    public int Count
    {
        get
        {
            lock (_lock)
                return _connections.Count;
        }
    }

    /// <summary>Runs a connection. This method is a Kestrel connection middleware.</summary>
    public async Task RunAsync(ConnectionContext context, ConnectionDelegate next)
    {
        var socket = context.Features.Get<IConnectionSocketFeature>()?.Socket;
        TcpProgress.EnableKeepAlive(socket, peerTimeoutMs / 2);
        var connection = new HttpConnection(context);
        context.Features.Set(connection);
        Add(connection)?.Context.Abort();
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
            var evicted = _connections.Count < capacity ? null : SelectForEviction();
            if (evicted is not null)
                _connections.Remove(evicted);
            _connections.Add(connection);
            return evicted;
        }
    }

    /// <summary>Records the start or the end of an authorized request.</summary>
    public void RecordUse(HttpConnection connection, Principal user, bool isBusy)
    {
        lock (_lock)
            (connection.UserName, connection.IsBusy, connection.LastUsed) = (user.Name, isBusy, ++_clock);
    }

    // All unauthenticated connections count as one user, so that additional addresses gain nothing against the real users. The
    // addresses of a user are ranked by the total age of their connections, so that a few new connections outlast both many
    // connections from one address and single connections from many addresses. If no connection is idle, the newest request is
    // aborted, because it is the least likely to have started a write.
    private HttpConnection SelectForEviction() =>
        _connections
            .GroupBy(c => c.UserName)
            .MaxBy(user => user.Count())!
            .GroupBy(c => c.Address)
            .MaxBy(address => address.Sum(c => _clock - c.LastUsed))!
            .MinBy(c => (c.IsBusy, c.IsBusy ? -c.LastUsed : c.LastUsed))!;
}
