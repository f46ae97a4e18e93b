// Tests that per-client resource limits prevent a greedy client from affecting other clients.
using System.Net;
using System.Net.Sockets;
using Akka.Actor;
using Firecloud.Transport;
using Firecloud.Transport.Datagrams;
using Firecloud.Transport.Links;
using Firecloud.Transport.Sealing;
using Firecloud.Transport.Sessions;
using Xunit;

namespace Firecloud.Tests.Transport.Sealing;

public class ClientBudgetTests
{
    [Fact]
    public void Whoever_fills_the_limit_gets_no_more_and_each_other_one_its_share()
    {
        var budgets = new ClientBudgets(limitBytes: 1_000);
        var owners = Enumerable.Range(0, 2).Select(i => new KeyOwner($"c{i}", isClient: true)).ToArray();
        var (greedy, modest, other) = (
            budgets.GroupOf(owners[0], 1),
            budgets.GroupOf(owners[0], 2),
            budgets.GroupOf(owners[1], 1)
        );
        Assert.Same(greedy, budgets.GroupOf(owners[0], 1));
        for (var i = 0; i < 10; i++)
            Assert.True(budgets.TryTake(greedy, 100));
        Assert.False(budgets.TryTake(greedy, 1));
        Assert.False(budgets.HasRoomFor(greedy, 1));
        Assert.True(budgets.TryTake(modest, 333));
        Assert.False(budgets.TryTake(modest, 1));
        Assert.True(budgets.TryTake(other, 300));
        Assert.Equal((1_633, 1_000, 333, 300), (budgets.Bytes, greedy.Bytes, modest.Bytes, other.Bytes));
        budgets.Give(greedy, 1_000);
        Assert.True(budgets.TryTake(modest, 300));
        budgets.Give(modest, 633);
        budgets.Give(other, 300);
        Assert.Equal(0, budgets.Bytes);
        budgets.Tidy();
        Assert.NotSame(greedy, budgets.GroupOf(owners[0], 1));
    }

    [Fact]
    public void Handshakes_of_a_group_have_a_rate()
    {
        var group = new ClientGroup(new KeyOwner("c", isClient: true), 1);
        Assert.Equal(100, Enumerable.Range(0, 1_000).Count(_ => group.MayHandshake(5)));
        Assert.Equal(50, Enumerable.Range(0, 1_000).Count(_ => group.MayHandshake(500_005)));
    }

    [Fact]
    public void An_account_gives_everything_back_at_its_end_and_takes_nothing_afterwards()
    {
        var budgets = new ClientBudgets(limitBytes: 1_000);
        var group = budgets.GroupOf(new KeyOwner("c", isClient: true), 1);
        var account = new ClientAccount(budgets, group);
        Assert.True(account.TryTake(900));
        account.Give(100);
        Assert.False(account.TryTake(300));
        Assert.True(account.IsExceeded);
        account.Close();
        account.Close();
        account.Give(800);
        Assert.False(account.TryTake(1));
        Assert.Equal((0, 0), (budgets.Bytes, group.Bytes));
    }

    [Fact]
    public void An_announced_message_costs_nothing_until_its_bytes_come()
    {
        const int Length = 4 << 20;
        var budgets = new ClientBudgets(limitBytes: 1 << 30);
        var account = new ClientAccount(budgets, budgets.GroupOf(new KeyOwner("c", isClient: true), 1));
        var receiver = new StreamReceiver(2 << 20, Length, new ReceiveSlab(), account);
        var completed = new List<ReadOnlyMemory<byte>>();
        var prefix = new byte[8];
        var at = Varint.Write(prefix, Length);
        Assert.True(receiver.TryReceive(0, prefix.AsSpan(0, at), completed));
        Assert.Equal(0, budgets.Bytes);
        var body = new byte[Length];
        new Random(3).NextBytes(body);
        for (var sent = 0; sent < Length; sent += 10_000)
        {
            Assert.True(receiver.TryReceive(at + sent, body.AsSpan(sent, Math.Min(10_000, Length - sent)), completed));
            Assert.True(budgets.Bytes <= Math.Max(2 * (sent + 10_000), ReceiveSlab.Size));
            if (sent + 10_000 < Length)
                Assert.True(budgets.Bytes >= sent + 10_000);
        }
        Assert.Equal(body, Assert.Single(completed).ToArray());
        Assert.Equal(0, budgets.Bytes);
        Assert.True(receiver.TryReceive(at + Length + 1_000_000, [1], completed));
        Assert.True(budgets.Bytes >= 1 << 20);
        receiver.Release();
        Assert.Equal(0, budgets.Bytes);
    }

    [Theory]
    [InlineData(100_000, 10_000, true)]
    [InlineData(100_000, 200_000, false)]
    public void A_message_or_a_gap_that_the_client_can_t_pay_for_ends_its_session(int limit, int bytes, bool fits)
    {
        var budgets = new ClientBudgets(limit);
        var account = new ClientAccount(budgets, budgets.GroupOf(new KeyOwner("c", isClient: true), 1));
        var receiver = new StreamReceiver(2 << 20, 4 << 20, new ReceiveSlab(), account);
        Assert.Equal(fits, receiver.TryReceive(bytes, new byte[100], []));
        Assert.Equal(!fits, account.IsExceeded);
    }

    [Fact]
    public void Single_bytes_with_gaps_are_not_kept_without_bound()
    {
        var receiver = new StreamReceiver(2 << 20, 4 << 20, new ReceiveSlab());
        var kept = 0;
        while (kept < 100_000 && receiver.TryReceive(1 + (2 * kept), [1], []))
            kept++;
        Assert.Equal(StreamReceiver.MaxGaps, kept);
    }

    // The client never acknowledges the large responses, so the node buffers them until the client-buffers limit is reached. The
    // node then closes only the session of that client.
    [Fact]
    public async Task A_client_that_takes_no_answers_is_cut_off_and_others_are_served()
    {
        var log = new LogOf();
        await using var node = UdpSystem.Start(
            hocon: log.Config
                + ClientSecretTests.Node(("one", TestSecrets.Old), ("two", TestSecrets.New))
                + "akka.remote.firecloud-udp { client-buffers = 4 MiB\nunreachable-after = 30 s\nsuspect-after = 20 s }\n"
        );
        await using var greedy = UdpSystem.Start(hocon: ClientSecretTests.Client(TestSecrets.Old));
        await using var neighbour = UdpSystem.Start(hocon: ClientSecretTests.Client(TestSecrets.Old, "127.0.0.2"));
        await using var other = UdpSystem.Start(hocon: ClientSecretTests.Client(TestSecrets.New));
        foreach (var client in new[] { greedy, neighbour, other })
            await ClientSecretTests.Served(client, node);
        await greedy.Fault(node, new LinkFault { DropIn = 1 });
        // An actor on the node sends responses without any flow control.
        var to = ((ExtendedActorSystem)node.System).Provider.ResolveActorRef($"{greedy.Address}/user/recorder");
        for (var i = 0; i < 100; i++)
            to.Tell(new Frame(new byte[200_000]));
        await UdpSystem.Until(
            () =>
                log.Lines.Any(l =>
                    l.Contains("client one at", StringComparison.Ordinal)
                    && l.Contains("client-buffers", StringComparison.Ordinal)
                ),
            "the node logs that it disconnected the greedy client"
        );
        await UdpSystem.Until(() => node.Statistics().Result.ClientBytes < 1 << 20, "the buffers of the greedy client are released");
        foreach (var client in new[] { neighbour, other })
        {
            await ClientSecretTests.Served(client, node);
            Assert.Equal(1, (await node.Peer(client)).Sessions);
        }
    }

    [Fact]
    public async Task With_all_places_taken_the_greediest_client_loses_one_and_nobody_else()
    {
        await using var node = UdpSystem.Start(
            hocon: ClientSecretTests.Node(("one", TestSecrets.Old), ("two", TestSecrets.New))
                + "akka.remote.firecloud-udp.max-peers = 4\n"
        );
        await using var modest = UdpSystem.Start(hocon: ClientSecretTests.Client(TestSecrets.Old, "127.0.0.2"));
        await ClientSecretTests.Served(modest, node);
        var greedy = new List<UdpSystem>();
        try
        {
            for (var i = 0; i < 4; i++)
            {
                greedy.Add(UdpSystem.Start(hocon: ClientSecretTests.Client(TestSecrets.Old)));
                await ClientSecretTests.Served(greedy[^1], node);
            }
            await using var late = UdpSystem.Start(hocon: ClientSecretTests.Client(TestSecrets.New, "127.0.0.3"));
            await ClientSecretTests.Served(late, node);
            await ClientSecretTests.Served(modest, node);
            Assert.Equal((1, 1), ((await node.Peer(modest)).Sessions, (await node.Peer(late)).Sessions));
            Assert.True((await node.Statistics()).Peers.Count <= 4);
        }
        finally
        {
            foreach (var system in greedy)
                await system.DisposeAsync();
        }
    }

    // If the evicted handshake could complete, it would create a session that has no timer, is charged to no budget and is not
    // counted by max-peers.
    [Fact]
    public async Task A_place_that_is_given_away_in_the_middle_of_a_handshake_is_gone()
    {
        await using var node = UdpSystem.Start(
            hocon: ClientSecretTests.Node(("one", TestSecrets.Old)) + "akka.remote.firecloud-udp.max-peers = 1\n"
        );
        var (ring, patience) = (SealTests.Ring(TestSecrets.Old), UdpSystem.Timeout);
        var seal = new HandshakeSeal(ring);
        using var asker = new UdpClient(new IPEndPoint(IPAddress.Loopback, 0));
        using var pair = new KeyPair();
        var address = $"akka.udp://test@{asker.Client.LocalEndPoint}";
        var hello = new Hello(7, 8, 0, 0, 65_536, address) { Key = pair.Public }.WithDigest();
        var answer = default(Hello);
        for (var i = 0; i < 2; i++)
        {
            var question = SecrecyTests.Datagram(seal, DatagramKind.Hello, hello with { Cookie = answer.Cookie });
            await asker.SendAsync(question, "127.0.0.1", node.Address.Port!.Value);
            var read = (await asker.ReceiveAsync().WaitAsync(patience)).Buffer;
            Assert.Equal(DatagramError.None, DatagramHeader.TryRead(read, seal, out _, out var payload));
            Assert.True(Hello.TryRead(payload, out answer));
        }
        await using var other = UdpSystem.Start(hocon: ClientSecretTests.Client(TestSecrets.Old, "127.0.0.2"));
        await ClientSecretTests.Served(other, node);

        var token = Hello.Token(hello.Boot, hello.Number, answer.Boot, answer.Number);
        using var session = SealTests.Session(ring, new Agreement(pair.Agree(answer.Key)!, hello.Digest, answer.Digest));
        var data = new byte[100];
        DatagramHeader.Direct(DatagramKind.Data, token, 1).Write(data);
        session.Close(data);
        await asker.SendAsync(data, "127.0.0.1", node.Address.Port!.Value);
        Assert.Equal((byte)DatagramKind.Reset, (await asker.ReceiveAsync().WaitAsync(patience)).Buffer[1]);
    }

    [Fact]
    public async Task A_client_has_few_associations()
    {
        await using var node = UdpSystem.Start(
            hocon: ClientSecretTests.Node(("one", TestSecrets.Old)) + "akka.remote.firecloud-udp.client-max-associations = 2\n"
        );
        await using var client = UdpSystem.Start(hocon: ClientSecretTests.Client(TestSecrets.Old));
        await ClientSecretTests.Served(client, node);
        Assert.InRange((await node.Peer(client)).Associations, 1, 2);
        Assert.True((await node.Statistics()).ClientBytes >= ClientBudgets.SessionBytes + ClientBudgets.AssociationBytes);
    }
}
