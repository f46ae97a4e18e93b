using Firecloud.Bench.Load;
using Firecloud.Bench.Stores;
using Firecloud.TestSupport.Clients;

namespace Firecloud.Bench.Fairness;

/// <summary>One kind of small request that the victim of an attack sends to measure the attack's effect.</summary>
/// <param name="Name">The description in the report.</param>
/// <param name="SendAsync">Sends one request and returns its outcome.</param>
internal sealed record Probe(string Name, Func<VictimSession, CancellationToken, Task<string>> SendAsync)
{
    private static readonly string Value = new('v', 100);

    public static Probe HttpGet { get; } = Http("HTTP get", key => $"GET /api/v1/keys/{key}", User.Victim);

    public static Probe HttpPut { get; } = Http("HTTP put", key => $"PUT /api/v1/keys/{key}", User.Victim, Value.Length);

    public static Probe HttpWatch { get; } = Http("HTTP watch start", _ => "GET /api/v1/watch?prefix=idle:", User.Victim);

    public static Probe Livez { get; } = Http("/livez", _ => "GET /livez", null);

    /// <summary>Gets the probe that caches a key, writes the key at another node, and waits for the invalidation.</summary>
    public static Probe Invalidation { get; } = new("invalidation", InvalidateAsync);

    public static Probe Get(int node) => Resp("get", node, key => ["GET", key]);

    public static Probe Put(int node) => Resp("put", node, key => ["SET", key, Value]);

    private static Probe Resp(string name, int node, Func<string, string[]> getCommand) =>
        new(node == Attacker.Node ? name : $"{name} at another node", async (session, cancellationToken) =>
        {
            var client = await session.GetClientAsync(node, cancellationToken);
            return Attacker.GetOutcome(await client.ExecuteAsync(getCommand(session.Key), cancellationToken));
        });

    // Each request opens a new connection, as a health check does. Reusing a connection would hide that the node has reached its
    // connection limit.
    private static Probe Http(string name, Func<string, string> getRequest, User? user, int bodyBytes = 0) =>
        new(name, async (session, cancellationToken) =>
        {
            using var connection = await session.OpenHttpAsync(cancellationToken);
            await connection.SendHeadersAsync(getRequest(session.Key), user, bodyBytes, cancellationToken);
            if (bodyBytes > 0)
                await connection.SendAsync(new byte[bodyBytes], cancellationToken);
            return await connection.ReadOutcomeAsync(cancellationToken);
        });

    private static async Task<string> InvalidateAsync(VictimSession session, CancellationToken cancellationToken)
    {
        var cache = await session.GetClientAsync(Attacker.Node, cancellationToken, tracksKeys: true);
        var writer = await session.GetClientAsync(Attacker.Node + 1, cancellationToken);
        var reply = await cache.ExecuteAsync(["GET", session.Key], cancellationToken);
        while (reply.Kind == '>') // Skip any late invalidation of an earlier write.
            reply = await ReadAsync(cache, cancellationToken);
        if (!reply.IsError)
            reply = await writer.ExecuteAsync(["SET", session.Key, Value], cancellationToken);
        if (reply.IsError)
            return reply.Text;
        return (await ReadAsync(cache, cancellationToken)).Kind == '>' ? OutcomeCounts.Ok : "unexpected";
    }

    private static async Task<RespReply> ReadAsync(RespClient client, CancellationToken cancellationToken) =>
        await client.ReadAsync(cancellationToken) ?? throw new IOException("The node closed the connection.");
}

/// <summary>The key and the connections that the victim of an attack uses to send one request at a time.</summary>
internal sealed class VictimSession(MultiUserCluster cluster, string key) : IAsyncDisposable
{
    private readonly Dictionary<int, RespClient> _clients = [];

    public string Key => key;

    /// <summary>Returns the connection to a node, and opens it if necessary.</summary>
    /// <exception cref="IOException">The node refused the login or the CLIENT TRACKING command.</exception>
    public async Task<RespClient> GetClientAsync(int node, CancellationToken cancellationToken, bool tracksKeys = false)
    {
        if (_clients.TryGetValue(node, out var client))
            return client;
        _clients[node] = client = await cluster.LogInAsync(node, User.Victim, cancellationToken);
        foreach (
            var command in (string[][])(
                tracksKeys
                    ?
                    [
                        ["HELLO", "3"],
                        ["CLIENT", "TRACKING", "ON"],
                    ]
                    : []
            )
        )
        {
            if (await client.ExecuteAsync(command, cancellationToken) is { IsError: true } error)
                throw new LoginRefusedException(error.Text);
        }
        return client;
    }

    public Task<HttpConnection> OpenHttpAsync(CancellationToken cancellationToken) =>
        HttpConnection.OpenAsync(cluster.HttpPorts[Attacker.Node], source: 1, cancellationToken);

    /// <summary>Closes the connections. The next request opens new ones.</summary>
    public async ValueTask DisposeAsync()
    {
        foreach (var client in _clients.Values)
            await client.DisposeAsync();
        _clients.Clear();
    }
}
