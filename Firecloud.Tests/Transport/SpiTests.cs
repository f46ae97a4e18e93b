// Tests the transport directly through Akka's transport SPI (Listen, Associate, Write, Disassociate and Shutdown), without the
// Akka protocol layer.
using System.Collections.Concurrent;
using System.Net;
using System.Net.Sockets;
using Akka.Actor;
using Akka.Configuration;
using Akka.Remote.Transport;
using Firecloud.TestSupport.Clusters;
using Firecloud.Transport;
using Firecloud.Transport.Datagrams;
using Firecloud.Transport.Management;
using Firecloud.Transport.Sealing;
using Google.Protobuf;
using Xunit;

namespace Firecloud.Tests.Transport;

public sealed class SpiTests : IAsyncLifetime
{
    private const string Section = "akka.remote.firecloud-udp";
    private readonly ActorSystem _system = ActorSystem.Create("spi", "akka { loglevel = OFF, stdout-loglevel = OFF }");
    private readonly List<TestTransport> _transports = [];

    public Task InitializeAsync() => Task.CompletedTask;

    public async Task DisposeAsync()
    {
        foreach (var side in _transports)
            await side.Transport.ManagementCommand(new Crash());
        await _system.Terminate();
    }

    [Fact]
    public async Task Statistics_request_returns_null_after_the_actor_system_has_terminated()
    {
        var a = UdpSystem.Start();
        await a.DisposeAsync();
        Assert.Null(await UdpTransport.GetStatisticsAsync(a.System).WaitAsync(UdpSystem.Timeout));
    }

    [Fact]
    public async Task Associate_to_an_invalid_address_fails_with_InvalidAssociationException()
    {
        var a = await Start();
        await Assert.ThrowsAsync<InvalidAssociationException>(() =>
            a.Transport.Associate(new Address("udp", "spi", "no-such-host.invalid", 1))
        );
        await Assert.ThrowsAsync<InvalidAssociationException>(() => a.Transport.Associate(new Address("udp", "spi")));
    }

    [Fact]
    public async Task Listen_on_a_port_in_use_fails_with_an_error_that_names_the_address_and_the_setting()
    {
        var a = await Start();
        var error = await Assert.ThrowsAnyAsync<Exception>(() => NewTransport($"port = {a.Address.Port}").Listen());
        Assert.Contains($"127.0.0.1:{a.Address.Port}", error.Message, StringComparison.Ordinal);
        Assert.Contains("firecloud-udp.port", error.Message, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Connecting_to_a_peer_by_a_host_alias_fails_with_an_error_that_names_its_real_address()
    {
        var (a, b) = (await Start(), await Start());
        var error = await Assert.ThrowsAsync<InvalidAssociationException>(() =>
            a.Transport.Associate(b.Address.WithHost("localhost"))
        );
        Assert.Contains($"akka.udp://spi@127.0.0.1:{b.Address.Port}", error.Message, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData(1)]
    [InlineData(16)]
    public async Task Association_preserves_message_boundaries_for_empty_to_maximum_size_messages(int datagramsPerCall)
    {
        var (a, b) = (
            await Start($"advanced.datagrams-per-call = {datagramsPerCall}"),
            await Start($"advanced.datagrams-per-call = {datagramsPerCall}")
        );
        var (local, remote) = await Connect(a, b);
        var max = (int)a.Transport.MaximumPayloadBytes;
        int[] sizes = [0, 1, 63, 64, 1_200, 16_384, 65_536, 1_000_000, max, max + 6, 0, 5];
        foreach (var size in sizes)
            Assert.True(local.Handle.Write(ByteString.CopyFrom(CreatePayload(size))));
        Assert.True(remote.Handle.Write(ByteString.CopyFromUtf8("back")));
        await Polling.UntilAsync(() => remote.Payloads.Count == sizes.Length && local.Payloads.Count == 1, "all messages");
        Assert.All(sizes.Zip(remote.Payloads), pair =>
            Assert.True(CreatePayload(pair.First).AsSpan().SequenceEqual(pair.Second.Span), $"{pair.First}")
        );
        var isBatched = datagramsPerCall > 1 && OperatingSystem.IsLinux() && Environment.Is64BitProcess;
        if (isBatched)
            Assert.True(Statistics(a).SendCalls < Statistics(a).DatagramsOut, $"{Statistics(a)}");
        else
            await Polling.UntilAsync(
                () => Statistics(a) is var s && s.SendCalls == s.DatagramsOut,
                "one system call per datagram"
            );
    }

    [Theory]
    [InlineData(1)]
    [InlineData(64)]
    public async Task Association_delivers_the_messages_of_concurrent_writers_once_and_in_order(int datagramsPerCall)
    {
        var (a, b) = (
            await Start($"advanced.datagrams-per-call = {datagramsPerCall}"),
            await Start($"advanced.datagrams-per-call = {datagramsPerCall}")
        );
        var (local, remote) = await Connect(a, b);
        const int Writers = 8,
            MessagesPerWriter = 2_000;
        await Task.WhenAll(
            Enumerable
                .Range(0, Writers)
                .Select(w =>
                    Task.Run(() =>
                    {
                        for (var i = 0; i < MessagesPerWriter; i++)
                            Assert.True(local.Handle.Write(ByteString.CopyFromUtf8($"{w} {i}")));
                    })
                )
        );
        await Polling.UntilAsync(() => remote.Payloads.Count >= Writers * MessagesPerWriter, "all messages");
        foreach (var writer in remote.Payloads.Select(p => p.ToStringUtf8().Split(' ')).GroupBy(p => p[0]))
        {
            Assert.Equal(Enumerable.Range(0, MessagesPerWriter).Select(i => $"{i}"), writer.Select(p => p[1]));
        }
    }

    [Fact]
    public async Task Associations_between_the_same_two_nodes_are_independent()
    {
        var (a, b) = (await Start(), await Start());
        var (first, firstRemote) = await Connect(a, b);
        var (second, secondRemote) = await Connect(a, b);
        var (reverse, reverseRemote) = await Connect(b, a);
        Assert.NotEqual(first.Handle, second.Handle);
        first.Handle.Write(ByteString.CopyFromUtf8("1"));
        second.Handle.Write(ByteString.CopyFromUtf8("2"));
        reverse.Handle.Write(ByteString.CopyFromUtf8("3"));
        Close(first);
        await Polling.UntilAsync(
            () => firstRemote.DisassociatedCount == 1 && secondRemote.Payloads.Count == 1 && reverseRemote.Payloads.Count == 1,
            "the first association closes and the other two deliver their messages"
        );
        Assert.True(second.Handle.Write(ByteString.CopyFromUtf8("still here")));
        await Polling.UntilAsync(() => secondRemote.Payloads.Count == 2, "the second association still delivers messages");
        Assert.Equal((0, 0), (secondRemote.DisassociatedCount, reverseRemote.DisassociatedCount));
    }

    [Fact]
    public async Task Disassociate_delivers_pending_messages_and_then_notifies_the_peer_once()
    {
        var (a, b) = (await Start(), await Start());
        for (var round = 0; round < 50; round++)
        {
            var (local, remote) = await Connect(a, b);
            for (var i = 0; i < 20; i++)
                local.Handle.Write(ByteString.CopyFrom(CreatePayload(i * 200)));
            Close(local);
            Close(local);
            await Polling.UntilAsync(() => remote.DisassociatedCount > 0, "Disassociated");
            Assert.Equal(20, remote.Payloads.Count);
            Assert.Equal((DisassociateInfo.Unknown, 1, 0), (remote.Info, remote.DisassociatedCount, local.DisassociatedCount));
            await Polling.UntilAsync(
                () => !local.Handle.Write(ByteString.Empty),
                "writes to the closed association are rejected"
            );
        }
        await Polling.UntilAsync(
            () => Statistics(a).Peers[0].Associations == 0 && Statistics(b).Peers[0].Associations == 0,
            "all associations are removed"
        );
        Assert.Equal(0, Statistics(a).InternalErrors + Statistics(b).InternalErrors);
    }

    [Fact]
    public async Task Association_that_closes_before_the_handshake_does_not_make_Akka_retry_the_handshake()
    {
        var (local, remote) = await Connect(await Start(), await Start());
        Close(remote);
        await Polling.UntilAsync(() => local.DisassociatedCount == 1, "Disassociated");
        Assert.True(local.Handle.Write(ByteString.CopyFromUtf8("handshake")));
    }

    [Fact]
    public async Task Handshake_that_is_written_while_the_peer_is_unreachable_arrives_when_the_link_recovers()
    {
        var a = await Start("advanced.keepalive-interval = 20 ms\nadvanced.unreachable-after = 60 ms");
        var b = await Start();
        var (local, remote) = await Connect(a, b);
        await a.Transport.ManagementCommand(new SetLinkFault(b.Address, LinkFault.Partition));
        await Polling.UntilAsync(() => !Statistics(a).Peers[0].Reachable, "the peer is unreachable");
        local.Handle.Write(ByteString.CopyFromUtf8("handshake"));
        await a.Transport.ManagementCommand(new SetLinkFault(b.Address, null));
        await Polling.UntilAsync(() => !remote.Payloads.IsEmpty, "the handshake");
    }

    [Fact]
    public async Task Shutdown_flushes_pending_messages_and_closes_the_associations_of_the_peer()
    {
        var (a, b) = (await Start("advanced.shutdown-flush = 10 s"), await Start());
        var (local, remote) = await Connect(a, b);
        for (var i = 0; i < 100; i++)
            local.Handle.Write(ByteString.CopyFrom(CreatePayload(10_000)));
        Assert.True(await a.Transport.Shutdown());
        await Polling.UntilAsync(() => remote.DisassociatedCount == 1, "Disassociated");
        Assert.Equal(100, remote.Payloads.Count);
        await Assert.ThrowsAsync<InvalidAssociationException>(() => a.Transport.Associate(b.Address));
        Assert.True(await a.Transport.Shutdown());
    }

    [Fact]
    public async Task Restarted_peer_does_not_receive_messages_that_were_sent_on_an_old_association()
    {
        var (a, b) = (await Start(), await Start());
        var (local, _) = await Connect(a, b);
        await b.Transport.ManagementCommand(new Crash());
        for (var i = 0; i < 10; i++)
            local.Handle.Write(ByteString.CopyFromUtf8("old"));
        var again = await Start($"port = {b.Address.Port}");
        await Polling.UntilAsync(() => local.DisassociatedCount == 1, "the old association closes");
        var (fresh, remote) = await Connect(a, again);
        fresh.Handle.Write(ByteString.CopyFromUtf8("new"));
        await Polling.UntilAsync(() => !remote.Payloads.IsEmpty, "a message on the new association");
        Assert.Equal(["new"], again.Accepted.SelectMany(end => end.Payloads).Select(p => p.ToStringUtf8()));
        Assert.Equal((DisassociateInfo.Unknown, 1), (local.Info, local.DisassociatedCount));
    }

    [Fact]
    public async Task Transport_reconnects_after_every_peer_restart_over_a_faulty_network()
    {
        var fault = new LinkFault
        {
            DropIn = 0.1,
            DropOut = 0.1,
            Duplicate = 0.3,
            Reorder = 0.3,
            Seed = 11,
        };
        var a = await Start();
        var port = 0;
        for (var round = 0; round < 8; round++)
        {
            var b = await Start($"port = {port}");
            port = b.Address.Port!.Value;
            await a.Transport.ManagementCommand(new SetLinkFault(b.Address, fault));
            // Both sides start a handshake concurrently.
            var connections = new[] { Connect(a, b), Connect(b, a) };
            var text = new string('x', 500);
            foreach (var (local, remote) in await Task.WhenAll(connections))
            {
                for (var i = 0; i < 50; i++)
                    local.Handle.Write(ByteString.CopyFromUtf8($"{round} {i} {text}"));
                await Polling.UntilAsync(() => remote.Payloads.Count >= 50, $"round {round}: 50 messages");
                var expected = Enumerable.Range(0, 50).Select(i => $"{round} {i} {text}");
                Assert.Equal(expected, remote.Payloads.Select(p => p.ToStringUtf8()));
                Assert.Equal((0, 0), (local.DisassociatedCount, remote.DisassociatedCount));
            }
            await b.Transport.ManagementCommand(new Crash());
        }
        Assert.Equal(0, Statistics(a).InternalErrors);
    }

    [Fact]
    public async Task Transport_closes_an_association_that_has_no_listener()
    {
        var (a, b) = (await Start("advanced.unclaimed-after = 100 ms"), await Start("advanced.unclaimed-after = 100 ms"));
        b.RegistersListeners = false;
        await a.Transport.Associate(b.Address);
        await Polling.UntilAsync(() => b.Accepted.Count == 1, "the association is open");
        await Polling.UntilAsync(
            () => Statistics(a).Peers[0].Associations == 0 && Statistics(b).Peers[0].Associations == 0,
            "both sides remove the association"
        );
    }

    [Fact]
    public async Task Transport_closes_an_idle_session_and_reconnects_on_demand()
    {
        var (a, b) = (await Start("advanced.idle-session-reap = 100 ms"), await Start());
        var (local, _) = await Connect(a, b);
        Close(local);
        await Polling.UntilAsync(
            () => Statistics(a).Peers.All(p => !p.Connected) && Statistics(b).Peers.All(p => !p.Connected),
            "both sides close the idle session"
        );
        var (again, remote) = await Connect(a, b);
        again.Handle.Write(ByteString.CopyFromUtf8("x"));
        await Polling.UntilAsync(() => remote.Payloads.Count == 1, "a message in the new session");
    }

    [Theory]
    [InlineData(1)]
    [InlineData(16)]
    public async Task Transport_tolerates_invalid_datagrams_without_amplifying_traffic(int datagramsPerCall)
    {
        var (a, b) = (await Start(), await Start($"advanced.datagrams-per-call = {datagramsPerCall}"));
        var (local, remote) = await Connect(a, b);
        using var attacker = new UdpClient(new IPEndPoint(IPAddress.Loopback, 0));
        var random = new Random(1);
        var target = new IPEndPoint(IPAddress.Loopback, b.Address.Port!.Value);
        var sent = 0L;
        for (var i = 0; i < 3_000; i++)
        {
            var datagram = new byte[random.Next(0, 600)];
            random.NextBytes(datagram);
            if (datagram.Length > 24 && i % 3 > 0)
            {
                // Two thirds of the datagrams get a well-formed header, and half of those also get a valid checksum.
                DatagramHeader
                    .Direct(
                        (DatagramKind)random.Next(0, 7),
                        random.NextInt64() < 0 ? 0 : (ulong)random.NextInt64(),
                        random.Next()
                    )
                    .Write(datagram);
                if (i % 3 == 1 && datagram.Length > 28)
                    ChecksumSeal.Instance.Seal(datagram);
            }
            await attacker.SendAsync(datagram, target);
            sent += datagram.Length;
        }
        local.Handle.Write(ByteString.CopyFromUtf8("through"));
        await Polling.UntilAsync(
            () => remote.Payloads.Count == 1 && Statistics(b).UnknownSession > 0,
            "the valid message arrives after the invalid datagrams"
        );
        var statistics = Statistics(b);
        Assert.True(statistics.Malformed > 0 && statistics.WrongChecksum > 0);
        Assert.Equal(0, statistics.InternalErrors);
        Assert.Equal((1, 0), (statistics.Peers.Count, remote.DisassociatedCount));
        var responseBytes = 0L;
        while (attacker.Available > 0)
            responseBytes += (await attacker.ReceiveAsync()).Buffer.Length;
        Assert.True(
            responseBytes <= sent,
            $"The transport amplified traffic by responding with {responseBytes} bytes to {sent} bytes."
        );
    }

    [Fact]
    public async Task Transport_keeps_delivering_text_datagrams_after_the_handler_throws()
    {
        var a = await Start();
        using var client = new UdpClient(new IPEndPoint(IPAddress.Loopback, 0));
        client.Connect(IPAddress.Loopback, a.Address.Port!.Value);
        await client.SendAsync("GET [unhandled]"u8.ToArray());
        await Polling.UntilAsync(
            () => Statistics(a).TextDatagrams == 1,
            "the text datagram is counted although no handler is set"
        );
        await a.Transport.ManagementCommand(
            new SetTextHandler(
                (text, reply) =>
                {
                    if (text.StartsWith("PUT"u8))
                        throw new InvalidOperationException("Injected handler failure.");
                    var copy = text.ToArray();
                    // A handler may reply later and from another thread.
                    Task.Run(() => reply.Send([.. "OK "u8, .. copy]));
                }
            )
        );
        await client.SendAsync("PUT [k] [v]"u8.ToArray());
        await client.SendAsync("GET [k]"u8.ToArray());
        var response = await client.ReceiveAsync().WaitAsync(UdpSystem.Timeout);
        Assert.Equal("OK GET [k]"u8.ToArray(), response.Buffer);
        Assert.Equal((3, 1, 0), (Statistics(a).TextDatagrams, Statistics(a).TextHandlerErrors, Statistics(a).InternalErrors));
    }

    [Theory]
    [InlineData("port = 70000", "port = 70000: out of range. The allowed range is 0 to 65535")]
    [InlineData(
        "advanced.hold-down = 61 s",
        "advanced.hold-down = 61000 ms: out of range. The allowed range is 100 ms to 60000 ms"
    )]
    [InlineData(
        "advanced.max-datagram = 100 B",
        "advanced.max-datagram = 100 B: out of range. The allowed range is 1200 B to 65507 B"
    )]
    [InlineData("members = [\"nonsense\"]", "members = \"nonsense\": 'nonsense' is not a valid address")]
    [InlineData("members = [\"a:1\", \"A:1\"]", "members = \"A:1\": Two members have the address a:1")]
    [InlineData(
        "advanced.link-timeout = 50 ms",
        "advanced.link-timeout = 50 ms: out of range. The allowed range is 75 ms to 10000 ms"
    )]
    [InlineData("advanced.relay-rate = -1 B", "advanced.relay-rate = -1 B: out of range. The allowed range is 0 B to")]
    [InlineData("advanced.datagrams-per-call = 0", "advanced.datagrams-per-call = 0: out of range. The allowed range is 1 to 64")]
    [InlineData(
        "advanced.datagrams-per-call = 65",
        "advanced.datagrams-per-call = 65: out of range. The allowed range is 1 to 64"
    )]
    [InlineData("advanced.fast-path = auto", "advanced.fast-path = auto: cannot be parsed. Expected on or off")]
    [InlineData("advanced.hold-down = often", "advanced.hold-down = often: cannot be parsed. Expected a number from 100 ms")]
    public void Transport_rejects_an_invalid_setting_with_an_error_that_states_the_allowed_values(string hocon, string expected)
    {
        var error = Assert.Throws<ConfigurationException>(() => NewTransport(hocon));
        Assert.Contains($"{Section}.{expected}", error.Message, StringComparison.Ordinal);
    }

    private static byte[] CreatePayload(int size)
    {
        var bytes = new byte[size];
        new Random(size).NextBytes(bytes);
        return bytes;
    }

    private static void Close(AssociationEndpoint end) => end.Handle.Disassociate("test", Akka.Event.NoLogger.Instance);

    private static TransportStatistics Statistics(TestTransport side)
    {
        TransportStatistics? result = null;
        side.Transport.ManagementCommand(new GetStatistics(s => result = s)).Wait();
        return result!;
    }

    private UdpTransport NewTransport(string hocon) =>
        new(
            _system,
            ConfigurationFactory
                .ParseString($"{Section} {{\nadvanced.unreachable-after = 60 s\n{hocon}\n}}")
                .WithFallback(UdpTransport.DefaultConfig())
                .GetConfig(Section)
        );

    private async Task<TestTransport> Start(string hocon = "")
    {
        var transport = NewTransport(hocon);
        var (address, listener) = await transport.Listen();
        var side = new TestTransport(transport, address);
        listener.SetResult(side);
        _transports.Add(side);
        return side;
    }

    private static async Task<(AssociationEndpoint Local, AssociationEndpoint Remote)> Connect(
        TestTransport from,
        TestTransport to
    )
    {
        var acceptedBefore = to.Accepted.Count;
        var local = new AssociationEndpoint(await from.Transport.Associate(to.Address));
        await Polling.UntilAsync(() => to.Accepted.Count > acceptedBefore, "the inbound association");
        return (local, to.Accepted.Last());
    }

    private sealed class TestTransport(UdpTransport transport, Address address) : IAssociationEventListener
    {
        public UdpTransport Transport { get; } = transport;

        public Address Address { get; } = address;

        public ConcurrentQueue<AssociationEndpoint> Accepted { get; } = new();

        public bool RegistersListeners { get; set; } = true;

        public void Notify(IAssociationEvent ev)
        {
            if (ev is InboundAssociation { Association: var handle })
                Accepted.Enqueue(new AssociationEndpoint(handle, RegistersListeners));
        }
    }

    private sealed class AssociationEndpoint : IHandleEventListener
    {
        public AssociationEndpoint(AssociationHandle handle, bool registerListener = true)
        {
            Handle = handle;
            if (registerListener)
                handle.ReadHandlerSource.SetResult(this);
        }

        public AssociationHandle Handle { get; }

        public ConcurrentQueue<ByteString> Payloads { get; } = new();

        public int DisassociatedCount { get; private set; }

        public DisassociateInfo? Info { get; private set; }

        // Disassociated.Info is not public, so the tests read it by reflection. Its value matters because Akka uses it to choose
        // between reconnecting and quarantining (see EndpointReader.HandleDisassociated in Akka.Remote).
        private static readonly System.Reflection.FieldInfo InfoField = typeof(Disassociated).GetField(
            "Info",
            System.Reflection.BindingFlags.Instance
                | System.Reflection.BindingFlags.NonPublic
                | System.Reflection.BindingFlags.Public
        )!;

        public void Notify(IHandleEvent ev)
        {
            if (ev is InboundPayload payload)
            {
                Assert.Equal(0, DisassociatedCount);
                Payloads.Enqueue(payload.Payload);
                return;
            }
            Info = (DisassociateInfo)InfoField.GetValue(ev)!;
            DisassociatedCount++;
        }
    }
}
