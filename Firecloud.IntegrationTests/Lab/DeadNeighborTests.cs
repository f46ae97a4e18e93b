using System.Diagnostics;
using System.Net;
using System.Net.Sockets;
using Firecloud.Lab.Network;
using Firecloud.Lab.Stores;
using Firecloud.Transport.Sockets;
using Xunit;

namespace Firecloud.IntegrationTests.Lab;

/// <summary>Tests a socket with Linux's default buffers on a subnet in which most addresses do not respond to ARP.</summary>
[Trait("Category", "Extended")]
public sealed class DeadNeighborTests
{
    private const int DeadNeighbors = 40;
    private const int DatagramsPerNeighbor = 50;
    private const int BufferBytes = FirecloudStore.DefaultSocketBufferBytes;

    // Linux gives up on a neighbor after 3 s, so a send that waits for space in the buffer takes longer than this.
    private static readonly TimeSpan MaxDuration = TimeSpan.FromSeconds(2);

    [ConditionalTheory(Needs.NetworkNamespaces)]
    [InlineData(true, false), InlineData(false, false), InlineData(true, true)]
    public async Task UdpSocket_keeps_exchanging_datagrams_with_a_live_peer_while_it_sends_to_dead_ones(
        bool isBatched,
        bool bindsAny
    )
    {
        await using var network = await LabNetwork.CreateAsync(2);
        var local = new IPEndPoint(IPAddress.Parse(network.Address(0)), 8808);
        var bound = bindsAny ? new IPEndPoint(IPAddress.Any, local.Port) : local;
        using var socket = await network.Slot.InNamespaceAsync(0, () => new UdpSocket(bound, BufferBytes, BufferBytes));
        // Each peer has another port, because the kernel would distribute the peers over the sockets of a shared port.
        var peers = await network.Slot.InNamespaceAsync(1, () => Enumerable.Range(0, DeadNeighbors).Select(OpenPeer).ToList());
        try
        {
            Assert.InRange(await network.Slot.InNamespaceAsync(0, SendToAll), TimeSpan.Zero, MaxDuration);
            Assert.Equal(0, socket.SendErrors);
            foreach (var peer in peers)
            {
                IPEndPoint? source = null;
                Assert.Equal([1], peer.Receive(ref source));
                Assert.Equal(local, source);
                peer.Send([2], local);
                Assert.True(SpinWait.SpinUntil(() => socket.HasPending, MaxDuration), "The response did not reach the socket.");
                Assert.Equal(1, socket.Receive(new byte[10], new SocketAddress(AddressFamily.InterNetwork)));
            }
            await Assert.ThrowsAsync<SocketException>(() => network.Slot.InNamespaceAsync(0, Reopen));
            socket.Dispose();
            (await network.Slot.InNamespaceAsync(0, Reopen)).Dispose();
        }
        finally
        {
            peers.ForEach(peer => peer.Dispose());
        }

        UdpSocket Reopen() => new(bound, BufferBytes, BufferBytes);

        UdpClient OpenPeer(int _) =>
            new(new IPEndPoint(IPAddress.Parse(network.Address(1)), 0)) { Client = { ReceiveTimeout = 5000 } };

        TimeSpan SendToAll()
        {
            var clock = Stopwatch.StartNew();
            var batch = new SendBatch();
            for (var i = 0; i < DeadNeighbors; i++)
            {
                var dead = new IPEndPoint(IPAddress.Parse(network.Address(100 + i)), local.Port).Serialize();
                for (var sent = 0; sent < DatagramsPerNeighbor; sent++)
                    Send(new byte[1200], dead);
                Send([1], peers[i].Client.LocalEndPoint!.Serialize());
                socket.Send(batch);
            }
            return clock.Elapsed;

            void Send(byte[] datagram, SocketAddress to)
            {
                if (isBatched)
                    Assert.True(batch.TryAdd(datagram, to));
                else
                    socket.Send(datagram, to);
            }
        }
    }
}
