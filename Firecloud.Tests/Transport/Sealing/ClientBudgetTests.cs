// Tests that per-client resource limits prevent a greedy client from affecting other clients.
using System.Net;
using System.Net.Sockets;
using Akka.Actor;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Firecloud.Transport.Budgets;
using Firecloud.Transport.Datagrams;
using Firecloud.Transport.Management;
using Firecloud.Transport.Remoting;
using Firecloud.Transport.Sealing;
using Firecloud.Transport.Sessions;
using Xunit;

namespace Firecloud.Tests.Transport.Sealing;

public class ClientBudgetTests
{
    [Fact]
    public void Other_clients_still_get_a_fair_share_of_memory_after_one_client_exhausts_the_limit()
    {
        var budgets = new PeerMemoryLimit(limitBytes: 1_000);
        var owners = Enumerable.Range(0, 2).Select(i => new KeyOwner($"c{i}", isClient: true)).ToArray();
        var (greedy, modest, other) = (
            budgets.GetOrAddGroup(owners[0], 1),
            budgets.GetOrAddGroup(owners[0], 2),
            budgets.GetOrAddGroup(owners[1], 1)
        );
        Assert.Same(greedy, budgets.GetOrAddGroup(owners[0], 1));
        for (var i = 0; i < 10; i++)
            Assert.True(budgets.TryReserve(greedy, 100));
        Assert.False(budgets.TryReserve(greedy, 1));
        Assert.False(budgets.CanReserve(greedy, 1));
        Assert.True(budgets.TryReserve(modest, 333));
        Assert.False(budgets.TryReserve(modest, 1));
        Assert.True(budgets.TryReserve(other, 300));
        Assert.Equal((1_633, 1_000, 333, 300), (budgets.Bytes, greedy.Bytes, modest.Bytes, other.Bytes));
        budgets.Release(greedy, 1_000);
        Assert.True(budgets.TryReserve(modest, 300));
        budgets.Release(modest, 633);
        budgets.Release(other, 300);
        Assert.Equal(0, budgets.Bytes);
        budgets.RemoveEmptyGroups();
        Assert.NotSame(greedy, budgets.GetOrAddGroup(owners[0], 1));
    }

    [Fact]
    public void ClientGroup_limits_the_rate_of_handshakes()
    {
        var group = new ClientGroup(new KeyOwner("c", isClient: true), 1);
        Assert.Equal(100, Enumerable.Range(0, 1_000).Count(_ => group.TryAcquireHandshake(5)));
        Assert.Equal(50, Enumerable.Range(0, 1_000).Count(_ => group.TryAcquireHandshake(500_005)));
    }

    [Fact]
    public void SessionAccount_releases_all_bytes_when_closed_and_rejects_later_reservations()
    {
        var budgets = new PeerMemoryLimit(limitBytes: 1_000);
        var group = budgets.GetOrAddGroup(new KeyOwner("c", isClient: true), 1);
        var account = new SessionAccount(budgets, group);
        Assert.True(account.TryReserve(900));
        account.Release(100);
        Assert.False(account.TryReserve(300));
        Assert.True(account.IsExceeded);
        account.Close();
        account.Close();
        account.Release(800);
        Assert.False(account.TryReserve(1));
        Assert.Equal((0, 0), (budgets.Bytes, group.Bytes));
    }

    [Fact]
    public void StreamReceiver_reserves_memory_for_received_bytes_and_not_for_the_announced_length()
    {
        const int Length = 4 << 20;
        var budgets = new PeerMemoryLimit(limitBytes: 1 << 30);
        var account = new SessionAccount(budgets, budgets.GetOrAddGroup(new KeyOwner("c", isClient: true), 1));
        var receiver = new StreamReceiver(2 << 20, Length, new ReceiveSlab(), account);
        var completed = new List<ReadOnlyMemory<byte>>();
        var prefix = new byte[8];
        var prefixLength = Varint.Write(prefix, Length);
        Assert.True(receiver.TryReceive(0, prefix.AsSpan(0, prefixLength), completed));
        Assert.Equal(0, budgets.Bytes);
        var body = new byte[Length];
        new Random(3).NextBytes(body);
        for (var sent = 0; sent < Length; sent += 10_000)
        {
            Assert.True(receiver.TryReceive(prefixLength + sent, body.AsSpan(sent, Math.Min(10_000, Length - sent)), completed));
            Assert.True(budgets.Bytes <= Math.Max(2 * (sent + 10_000), ReceiveSlab.Size));
            if (sent + 10_000 < Length)
                Assert.True(budgets.Bytes >= sent + 10_000);
        }
        Assert.Equal(body, Assert.Single(completed).ToArray());
        Assert.Equal(0, budgets.Bytes);
        Assert.True(receiver.TryReceive(prefixLength + Length + 1_000_000, [1], completed));
        Assert.True(budgets.Bytes >= 1 << 20);
        receiver.Release();
        Assert.Equal(0, budgets.Bytes);
    }

    [Theory]
    [InlineData(100_000, 10_000, true)]
    [InlineData(100_000, 200_000, false)]
    public void StreamReceiver_rejects_out_of_order_data_that_exceeds_the_client_budget(int limit, int bytes, bool fits)
    {
        var budgets = new PeerMemoryLimit(limit);
        var account = new SessionAccount(budgets, budgets.GetOrAddGroup(new KeyOwner("c", isClient: true), 1));
        var receiver = new StreamReceiver(2 << 20, 4 << 20, new ReceiveSlab(), account);
        Assert.Equal(fits, receiver.TryReceive(bytes, new byte[100], []));
        Assert.Equal(!fits, account.IsExceeded);
    }

    [Fact]
    public void StreamReceiver_limits_the_number_of_out_of_order_fragments_that_it_buffers()
    {
        var receiver = new StreamReceiver(2 << 20, 4 << 20, new ReceiveSlab());
        var bufferedCount = 0;
        while (bufferedCount < 100_000 && receiver.TryReceive(1 + (2 * bufferedCount), [1], []))
            bufferedCount++;
        Assert.Equal(StreamReceiver.MaxGaps, bufferedCount);
    }

    // The client never acknowledges the large responses, so the node buffers them until the client-buffers limit is reached. The
    // node then closes only the session of that client.
    [Fact]
    public async Task Transport_disconnects_only_the_client_that_stops_acknowledging_responses()
    {
        var log = new CapturedLog();
        await using var node = UdpSystem.Start(
            hocon: log.Config
                + ClientSecretTests.NodeHocon(("one", TestSecrets.Old), ("two", TestSecrets.New))
                + "akka.remote.firecloud-udp.advanced { client-buffers = 4 MiB\nunreachable-after = 30 s\nsuspect-after = 20 s }\n"
        );
        await using var greedy = UdpSystem.Start(hocon: ClientSecretTests.ClientHocon(TestSecrets.Old));
        await using var neighbour = UdpSystem.Start(hocon: ClientSecretTests.ClientHocon(TestSecrets.Old, "127.0.0.2"));
        await using var other = UdpSystem.Start(hocon: ClientSecretTests.ClientHocon(TestSecrets.New));
        foreach (var client in new[] { greedy, neighbour, other })
            await ClientSecretTests.AssertServed(client, node);
        await greedy.SetFault(node, new LinkFault { DropIn = 1 });
        // Flood the greedy client with large frames from the node, bypassing flow control.
        var to = ((ExtendedActorSystem)node.System).Provider.ResolveActorRef($"{greedy.Address}/user/recorder");
        for (var i = 0; i < 100; i++)
            to.Tell(new Frame(new byte[200_000]));
        await Polling.UntilAsync(
            () =>
                log.Lines.Any(l =>
                    l.Contains("client one at", StringComparison.Ordinal)
                    && l.Contains("advanced.client-buffers", StringComparison.Ordinal)
                ),
            "the node logs that it disconnected the greedy client"
        );
        await Polling.UntilAsync(
            () => node.Statistics().Result.ClientBytes < 1 << 20,
            "the buffers of the greedy client are released"
        );
        foreach (var client in new[] { neighbour, other })
        {
            await ClientSecretTests.AssertServed(client, node);
            Assert.Equal(1, (await node.GetPeerStatistics(client)).Sessions);
        }
    }

    [Fact]
    public async Task Transport_at_its_connection_limit_evicts_from_the_client_with_the_most_connections()
    {
        await using var node = UdpSystem.Start(
            hocon: ClientSecretTests.NodeHocon(("one", TestSecrets.Old), ("two", TestSecrets.New))
                + "akka.remote.firecloud-udp.advanced.max-peers = 4\n"
        );
        await using var modest = UdpSystem.Start(hocon: ClientSecretTests.ClientHocon(TestSecrets.Old, "127.0.0.2"));
        await ClientSecretTests.AssertServed(modest, node);
        var greedy = new List<UdpSystem>();
        try
        {
            for (var i = 0; i < 4; i++)
            {
                greedy.Add(UdpSystem.Start(hocon: ClientSecretTests.ClientHocon(TestSecrets.Old)));
                await ClientSecretTests.AssertServed(greedy[^1], node);
            }
            await using var late = UdpSystem.Start(hocon: ClientSecretTests.ClientHocon(TestSecrets.New, "127.0.0.3"));
            await ClientSecretTests.AssertServed(late, node);
            await ClientSecretTests.AssertServed(modest, node);
            Assert.Equal(
                (1, 1),
                ((await node.GetPeerStatistics(modest)).Sessions, (await node.GetPeerStatistics(late)).Sessions)
            );
            Assert.True((await node.Statistics()).Peers.Count <= 4);
        }
        finally
        {
            foreach (var system in greedy)
                await system.DisposeAsync();
        }
    }

    // An evicted link must not be able to finish its handshake. The resulting session would have no timer and would escape both
    // the client's memory budget and the max-peers limit.
    [Fact]
    public async Task Link_evicted_during_a_handshake_cannot_establish_a_session()
    {
        await using var node = UdpSystem.Start(
            hocon: ClientSecretTests.NodeHocon(("one", TestSecrets.Old)) + "akka.remote.firecloud-udp.advanced.max-peers = 1\n"
        );
        var (ring, timeout) = (SealTests.CreateKeyRing(TestSecrets.Old), UdpSystem.Timeout);
        var seal = new HandshakeSeal(ring);
        using var requester = new UdpClient(new IPEndPoint(IPAddress.Loopback, 0));
        using var pair = new KeyPair();
        var address = $"akka.udp://test@{requester.Client.LocalEndPoint}";
        var hello = new Hello(7, 8, 0, 0, 65_536, address) { Key = pair.Public }.WithDigest();
        var response = default(Hello);
        for (var i = 0; i < 2; i++)
        {
            var request = SecrecyTests.CreateHandshakeDatagram(seal, DatagramKind.Hello, hello with { Cookie = response.Cookie });
            await requester.SendAsync(request, "127.0.0.1", node.Address.Port!.Value);
            var read = (await requester.ReceiveAsync().WaitAsync(timeout)).Buffer;
            Assert.Equal(DatagramError.None, DatagramHeader.TryRead(read, seal, out _, out var payload));
            Assert.True(Hello.TryRead(payload, out response));
        }
        await using var other = UdpSystem.Start(hocon: ClientSecretTests.ClientHocon(TestSecrets.Old, "127.0.0.2"));
        await ClientSecretTests.AssertServed(other, node);

        var token = Hello.DeriveToken(hello.BootId, hello.Nonce, response.BootId, response.Nonce);
        using var session = SealTests.CreateSessionSeal(
            ring,
            new KeyAgreement(pair.DeriveSharedSecret(response.Key)!, hello.Digest, response.Digest)
        );
        var data = new byte[100];
        DatagramHeader.Direct(DatagramKind.Data, token, 1).Write(data);
        session.Seal(data);
        await requester.SendAsync(data, "127.0.0.1", node.Address.Port!.Value);
        Assert.Equal((byte)DatagramKind.Reset, (await requester.ReceiveAsync().WaitAsync(timeout)).Buffer[1]);
    }

    [Fact]
    public async Task Transport_charges_the_associations_of_a_client_to_the_client_memory_budget()
    {
        await using var node = UdpSystem.Start(
            hocon: ClientSecretTests.NodeHocon(("one", TestSecrets.Old))
                + "akka.remote.firecloud-udp.advanced.client-max-associations = 2\n"
        );
        await using var client = UdpSystem.Start(hocon: ClientSecretTests.ClientHocon(TestSecrets.Old));
        await ClientSecretTests.AssertServed(client, node);
        Assert.InRange((await node.GetPeerStatistics(client)).Associations, 1, 2);
        Assert.True((await node.Statistics()).ClientBytes >= PeerMemoryLimit.SessionBytes + PeerMemoryLimit.AssociationBytes);
    }
}
