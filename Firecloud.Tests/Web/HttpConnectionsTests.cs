using System.Net;
using Firecloud.Actors.Settings;
using Firecloud.Client;
using Firecloud.Server.Web;
using Microsoft.AspNetCore.Connections;
using Xunit;

namespace Firecloud.Tests.Web;

public sealed class HttpConnectionsTests
{
    private const int Capacity = 256;

    private readonly HttpConnections _connections = new(Capacity, peerTimeoutMs: 30_000);
    private readonly List<HttpConnection> _evicted = [];

    // The health probes connect from address 0, which the attacker also uses.
    [Theory]
    [InlineData(1)]
    [InlineData(4)]
    [InlineData(10_000)]
    public void Unauthenticated_flood_evicts_neither_logged_in_users_nor_new_health_probes(int addresses)
    {
        var users = Enumerable.Range(0, 20).Select(_ => Connect(0, "ann")).ToArray();
        for (var i = 0; i < 1000; i++)
            Connect(i % addresses);
        HttpConnection[] probes = [Connect(0), Connect(0)];
        for (var i = 1000; i < 1100; i++)
            Connect(i % addresses);
        Assert.Empty(_evicted.Intersect([.. users, .. probes]));
        Assert.Equal(Capacity, _connections.Count);
    }

    [Fact]
    public void Full_server_evicts_from_the_user_with_the_most_connections_and_prefers_idle_ones_to_watches()
    {
        Connect(0, "ann");
        var watches = Enumerable.Range(0, Capacity - 2).Select(_ => Connect(0, "bob", isBusy: true)).ToArray();
        var idle = Connect(0, "bob");
        Connect(0);
        Connect(0);
        Assert.Equal([idle, watches[^1]], _evicted);
    }

    [Fact]
    public void Full_server_evicts_unauthenticated_connections_first_even_if_a_user_has_more_connections()
    {
        _ = Enumerable.Range(0, 200).Select(_ => Connect(0, "bob", isBusy: true)).ToArray();
        var sockets = Enumerable.Range(0, 57).Select(_ => Connect(1)).ToArray();
        Assert.Contains(Assert.Single(_evicted), sockets);
    }

    [Theory]
    [InlineData(1)]
    [InlineData(10_000)]
    public void Reconnect_storm_does_not_evict_the_oldest_unauthenticated_connections(int addresses)
    {
        var storm = Enumerable.Range(0, 1000).Select(i => Connect(i % addresses)).ToArray();
        Assert.Equal(storm[(Capacity / 8)..^(Capacity * 7 / 8)], _evicted);
    }

    [Fact]
    public void Connections_with_a_pending_write_are_never_evicted_but_leave_capacity_for_other_users()
    {
        var writes = Enumerable.Range(0, Capacity).Select(_ => Connect(0, "bob", isBusy: true)).ToArray();
        Array.ForEach(writes[^200..], _connections.BeginWrite);
        Assert.Throws<FirecloudRefusedException>(() => _connections.BeginWrite(writes[0]));
        _connections.BeginWrite(Connect(0, "ann", isBusy: true));
        for (var i = 0; i < 1000; i++)
            Connect(0, i % 2 == 0 ? "bob" : null);
        Assert.Equal(201, _connections.WriteCount);
        Assert.Equal(Capacity, _connections.Count);
    }

    [Fact]
    public void Evicted_connection_cannot_begin_a_write()
    {
        for (var i = 0; i <= Capacity; i++)
            Connect(0, "bob", isBusy: true);
        Assert.Throws<FirecloudRefusedException>(() => _connections.BeginWrite(Assert.Single(_evicted)));
    }

    private HttpConnection Connect(int host, string? user = null, bool isBusy = false)
    {
        var address = new IPAddress([10, 0, (byte)(host >> 8), (byte)host]);
        var connection = new HttpConnection(new DefaultConnectionContext { RemoteEndPoint = new IPEndPoint(address, 1) });
        if (_connections.Add(connection) is { } evicted)
            _evicted.Add(evicted);
        if (user is not null)
            _connections.RecordUse(connection, new Principal(user, AccessLevel.Read, []), isBusy);
        return connection;
    }
}
