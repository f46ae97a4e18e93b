// Tests that per-client resource limits prevent a greedy client from affecting other clients.
using System.Collections.Concurrent;
using System.Net;
using System.Net.Sockets;
using Akka.Actor;
using Akka.Remote.Transport;
using Firecloud.Common.Dispatching;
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
    public void Client_with_many_addresses_loses_its_sessions_and_does_not_reduce_the_share_of_another_client()
    {
        var budgets = new PeerMemoryLimit(limitBytes: 1_000);
        var greedy = new KeyOwner("greedy", isClient: true);
        var first = new SessionAccount(budgets, budgets.GetOrAddGroup(greedy, 0));
        Assert.True(first.TryReserve(1_000));
        Assert.False(first.IsExceeded);
        for (var host = 1ul; host < 100; host++)
            Assert.True(budgets.TryReserve(budgets.GetOrAddGroup(greedy, host), 1));
        var other = new SessionAccount(budgets, budgets.GetOrAddGroup(new KeyOwner("other", isClient: true), 0));
        Assert.True(other.TryReserve(500));
        Assert.Equal((true, false), (first.IsExceeded, other.IsExceeded));
    }

    [Fact]
    public void StreamReceiver_rejects_a_message_above_the_limit_of_its_client_before_it_reserves_memory()
    {
        var budgets = new PeerMemoryLimit(limitBytes: 1 << 30) { GetMaxMessageBytes = _ => 100_000 };
        var prefix = new byte[8];
        foreach (var length in new[] { 100_000ul, 100_001ul })
        {
            var receiver = new StreamReceiver(2 << 20, 4 << 20, new ReceiveSlab(), CreateAccount(budgets));
            Assert.Equal(length == 100_000, receiver.TryReceive(0, prefix.AsSpan(0, Varint.Write(prefix, length)), []));
        }
        Assert.Equal(0, budgets.Bytes);
    }

    [Theory]
    [InlineData(0, false)]
    [InlineData(0, true)]
    [InlineData(200, false)]
    [InlineData(200, true)]
    [InlineData(1_900_000, false)]
    [InlineData(1_900_000, true)]
    public void StreamReceiver_allocates_a_small_multiple_of_the_bytes_behind_a_gap(int messageBytes, bool isFragmented)
    {
        const int WindowBytes = 2 << 20;
        const int FragmentBytes = 1000;
        var stream = new byte[WindowBytes];
        for (var offset = 0; offset + sizeof(long) < stream.Length; offset += messageBytes)
            offset += Varint.Write(stream.AsSpan(offset), (ulong)messageBytes);
        if (isFragmented)
        {
            var prefix = new byte[sizeof(int)];
            Varint.Write(prefix, StreamSender.FragmentFlag | FragmentBytes);
            stream = [.. stream.Chunk(FragmentBytes).SelectMany(part => prefix.Concat(part)).Take(WindowBytes)];
        }
        var receiver = new StreamReceiver(WindowBytes, 4 << 20, new ReceiveSlab(), CreateAccount(new PeerMemoryLimit(1 << 30)));
        var before = GC.GetAllocatedBytesForCurrentThread();
        Assert.True(receiver.TryReceive(1, stream.AsSpan(1), []));
        Assert.Equal(messageBytes > 0, receiver.TryReceive(0, stream.AsSpan(0, 1), []));
        Assert.InRange(GC.GetAllocatedBytesForCurrentThread() - before, 0, 4 * WindowBytes);
    }

    [Fact]
    public void StreamSender_charges_a_client_for_the_messages_beyond_its_capacity()
    {
        var account = CreateAccount(new PeerMemoryLimit(limitBytes: 10_000));
        var sender = new StreamSender(capacityBytes: 1_000, windowBytes: 1_000, account);
        while (sender.TryWrite(new byte[100])) { }
        Assert.True(account.IsExceeded);
    }

    [Theory]
    [InlineData("user/echo", "user/$a#1234567890", 1, true)]
    [InlineData("user/echo", "a/", 8, false)]
    [InlineData("user/echo", "a", 129, false)]
    [InlineData("user/echo#LONG", "user/$a", 1, false)]
    public void MessageGuard_rejects_the_long_actor_paths_of_a_client(string to, string from, int repetitions, bool isAllowed)
    {
        var peer = new Address("akka.udp", "client", "host", 1);
        var guard = new MessageGuard(new MessagePermissions(["/user/echo"], [739], []) { IsClient = true }, peer);
        var message = FrameEnvelope.Write(
            Make.Bytes($"akka.udp://node@host:2/{to.Replace("LONG", new string('1', 2000), StringComparison.Ordinal)}"),
            Make.Bytes($"{peer}/{string.Concat(Enumerable.Repeat(from, repetitions))}"),
            [1]
        );
        Assert.Equal(isAllowed, guard.Check(message) == MessageError.None);
    }

    // The recorder is not registered for the fast path, and the acknowledgement is not part of the fast path's format.
    [Fact]
    public async Task Frames_of_a_client_never_reach_Akka_and_its_other_messages_are_limited()
    {
        await using var node = UdpSystem.Start(hocon: ClientSecretTests.NodeHocon(("one", TestSecrets.Old)));
        var client = new Address("akka.udp", "client", "127.0.0.1", 1);
        var guard = new MessageGuard(new MessagePermissions(["/user/recorder"], [739], []) { IsClient = true }, client);
        var receiver = new StreamReceiver(1000, 1000, new ReceiveSlab());
        var association = new Association(0, session: null!, new StreamSender(1000, 1000), receiver);
        var channel = new AssociationChannel(new LinkBudget(null), new SendPump(_ => true, _ => { }, Workers.Pool), _ => { });
        var fastPath = FrameFastPath.For(node.System);
        var handle = new UdpAssociationHandle(
            node.Address,
            client,
            channel,
            association,
            1 << 20,
            default,
            0,
            fastPath,
            guard,
            isClient: true
        );
        var akka = new RecordingListener();
        handle.ReadHandlerSource.SetResult(akka);
        var frame = FrameEnvelope.Write(Make.Bytes($"{node.Address}/user/recorder"), [], [7]);
        byte[] emptyAck = [0x0a, 9, 0x09, .. Enumerable.Repeat((byte)0xff, 8)];
        byte[] withAck = [frame[0], (byte)(frame[1] + emptyAck.Length), .. emptyAck, .. frame[2..]];

        handle.Deliver(frame);
        handle.Deliver(withAck);
        await Polling.UntilAsync(() => node.Received.Count == 2);
        Assert.Empty(akka.Events);

        for (var i = 0; i < 100_000; i++)
            handle.Deliver(FrameEnvelope.ShutdownNotice);
        await Polling.UntilAsync(() => akka.Events.Any(e => e is Disassociated));
        Assert.InRange(akka.Events.Count, 2, 1000);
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

    private static SessionAccount CreateAccount(PeerMemoryLimit budgets) =>
        new(budgets, budgets.GetOrAddGroup(new KeyOwner("c", isClient: true), 1));

    private sealed class RecordingListener : IHandleEventListener
    {
        public ConcurrentQueue<IHandleEvent> Events { get; } = new();

        public void Notify(IHandleEvent ev) => Events.Enqueue(ev);
    }
}
