// Tests sending and receiving several datagrams per system call, using real loopback sockets.
using System.Net;
using System.Net.Sockets;
using Firecloud.Transport.Datagrams;
using Firecloud.Transport.Sockets;
using Xunit;

namespace Firecloud.Tests.Transport.Sockets;

public sealed class BatchTests : IDisposable
{
    private const int KernelBufferBytes = 4 << 20;

    private readonly UdpSocket _sender = new(new IPEndPoint(IPAddress.Loopback, 0), KernelBufferBytes, KernelBufferBytes);
    private readonly UdpSocket _receiver = new(new IPEndPoint(IPAddress.Loopback, 0), KernelBufferBytes, KernelBufferBytes);
    private readonly SocketAddress _from = new(AddressFamily.InterNetwork);

    private SocketAddress Target => _receiver.Local.Serialize();

    // Batched system calls are available only on 64-bit Linux. On other platforms, the transport uses one call per datagram.
    private static bool IsBatchingSupported => OperatingSystem.IsLinux() && Environment.Is64BitProcess;

    public void Dispose()
    {
        _sender.Dispose();
        _receiver.Dispose();
    }

    [Fact]
    public void UdpSocket_supports_batching_only_on_64_bit_Linux() => Assert.Equal(IsBatchingSupported, _sender.SupportsBatching);

    [LinuxFact]
    public void UdpSocket_sends_and_receives_many_datagrams_per_system_call()
    {
        byte[][] datagrams = [.. Enumerable.Range(0, 20).Select(i => Enumerable.Repeat((byte)i, i * 400).ToArray())];
        var batch = new SendBatch();
        foreach (var datagram in datagrams)
            Assert.True(batch.TryAdd(datagram, Target));
        _sender.Send(batch);
        Assert.Equal((1, 0, 0), (_sender.SendCalls, _sender.SendErrors, batch.Count));
        var received = new ReceiveBatch(16);
        Assert.Equal(16, _receiver.Receive(received));
        var actual = Enumerable.Range(0, 16).Select(i => ReadDatagram(received, i)).ToList();
        Assert.Equal(4, _receiver.Receive(received));
        actual.AddRange(Enumerable.Range(0, 4).Select(i => ReadDatagram(received, i)));
        Assert.Equal(2, _receiver.ReceiveCalls);
        Assert.Equal(datagrams, actual);
    }

    [LinuxFact]
    public void ReceiveBatch_reports_how_long_each_datagram_has_waited()
    {
        var received = new ReceiveBatch(1);
        for (var round = 0; round < 2; round++)
        {
            var before = TimeProvider.System.GetUtcNow().AddMilliseconds(-1);
            _sender.Send("1"u8, Target);
            Assert.Equal(1, _receiver.Receive(received));
            var elapsed = TimeProvider.System.GetUtcNow() - before;
            Assert.InRange(received.TakeWaitUs(0, before.AddSeconds(1)), 1e6 - elapsed.TotalMicroseconds - 1, 1e6 - 1);
        }
    }

    [LinuxFact]
    public void UdpSocket_sends_the_rest_of_a_batch_after_one_datagram_fails()
    {
        var batch = new SendBatch();
        // The oversized datagram fails with EMSGSIZE.
        Assert.True(batch.TryAdd(new byte[DatagramHeader.MaxDatagramSize + 1], Target));
        Assert.True(batch.TryAdd("1"u8, Target));
        Assert.True(batch.TryAdd(new byte[DatagramHeader.MaxDatagramSize + 1], Target));
        Assert.True(batch.TryAdd("2"u8, Target));
        _sender.Send(batch);
        Assert.Equal(2, _sender.SendErrors);
        var received = new ReceiveBatch(8);
        Assert.Equal(2, _receiver.Receive(received));
        Assert.Equal(("1", "2"), (ReadText(received, 0), ReadText(received, 1)));
    }

    [Fact]
    public void SendBatch_is_limited_by_datagram_count_and_by_total_bytes()
    {
        var (small, large) = (new SendBatch(), new SendBatch());
        for (var i = 0; i < SendBatch.MaxDatagrams; i++)
            Assert.True(small.TryAdd("x"u8, Target));
        Assert.False(small.TryAdd("x"u8, Target));
        var count = 0;
        while (large.TryAdd(new byte[DatagramHeader.MaxDatagramSize], Target))
            count++;
        Assert.InRange(count, 2, 8);
        large.Clear();
        Assert.True(large.TryAdd(new byte[DatagramHeader.MaxDatagramSize], Target));
    }

    [LinuxFact]
    public void UdpSocket_sends_and_receives_batches_without_allocating()
    {
        var (batch, received, datagram, target) = (new SendBatch(), new ReceiveBatch(16), new byte[1_200], Target);
        Assert.Equal(0, Allocations.MeasureBytes(100, SendAndReceive));

        void SendAndReceive()
        {
            for (var i = 0; i < 16; i++)
                batch.TryAdd(datagram, target);
            _sender.Send(batch);
            for (var remaining = 16; remaining > 0; )
            {
                var count = _receiver.Receive(received);
                for (var i = 0; i < count; i++)
                    received.GetDatagram(i, _from);
                remaining -= count;
            }
        }
    }

    [LinuxFact]
    public void Closing_a_UdpSocket_unblocks_a_pending_batch_receive()
    {
        using var started = new ManualResetEventSlim();
        var thread = new Thread(() =>
        {
            var received = new ReceiveBatch(2);
            started.Set();
            while (!_receiver.IsClosed)
                _receiver.Receive(received);
        });
        thread.Start();
        started.Wait();
        _receiver.Dispose();
        Assert.True(thread.Join(TimeSpan.FromSeconds(20)), "The receive call is still blocked after the socket was closed.");
    }

    private byte[] ReadDatagram(ReceiveBatch batch, int index)
    {
        var datagram = batch.GetDatagram(index, _from).ToArray();
        Assert.Equal(_sender.Local, new IPEndPoint(IPAddress.Any, 0).Create(_from));
        return datagram;
    }

    private string ReadText(ReceiveBatch batch, int index) => System.Text.Encoding.ASCII.GetString(ReadDatagram(batch, index));
}
