// Tests reading the drop counter of the local socket from the kernel's UDP socket table.
using System.Net;
using System.Net.Sockets;
using Firecloud.Transport.Sockets;
using Xunit;

namespace Firecloud.Tests.Transport.Sockets;

public sealed class KernelDropsTests : IDisposable
{
    private const string Table = """
           sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode ref pointer drops
          103: 0100007F:9C40 00000000:0000 07 00000000:00000000 00:00000000 00000000     0        0 1036413 2 00000000aa9a6b48 12
          104: 0200007F:9C40 00000000:0000 07 00000000:00000000 00:00000000 00000000     0        0 1036416 2 00000000aa9a6b48 0
          104: 0200007F:9C40 00000000:0000 07 00000000:00000000 00:00000000 00000000     0        0 1036414 2 00000000aa9a6b48 13
          105: 00000000:9C41 00000000:0000 07 00000000:00000000 00:00000000 00000000     0        0 1036415 2 00000000aa9a6b48 14
          106: 0100007F:9C42 00000000:0000 07 00000000:00000000 00:00000000
        """;

    private readonly string _file = Path.GetTempFileName();

    public void Dispose() => File.Delete(_file);

    [Theory]
    [InlineData("127.0.0.1", 40_000, 12)]
    [InlineData("127.0.0.2", 40_000, 13)] // A second socket with this address only sends.
    [InlineData("0.0.0.0", 40_001, 14)]
    [InlineData("127.0.0.1", 40_001, -1)] // The socket is not in the table.
    [InlineData("127.0.0.1", 40_002, -1)] // The table row for this socket is truncated.
    public void KernelDrops_reads_the_counter_of_the_socket_with_the_matching_address_and_port(
        string address,
        int port,
        long drops
    )
    {
        File.WriteAllText(_file, Table);
        Assert.Equal(drops, new KernelDrops(new IPEndPoint(IPAddress.Parse(address), port), _file).Read());
    }

    [Fact]
    public void KernelDrops_reports_only_new_drops_at_most_once_per_poll_interval()
    {
        var drops = new KernelDrops(new IPEndPoint(IPAddress.Loopback, 40_000), _file);
        Assert.Equal(0, drops.PollNewDrops(1)); // The table is still empty, so no drops are reported.
        File.WriteAllText(_file, Table);
        Assert.Equal(0, drops.PollNewDrops(KernelDrops.PollIntervalUs));
        Assert.Equal(12, drops.PollNewDrops(KernelDrops.PollIntervalUs + 1));
        File.WriteAllText(_file, Table.Replace("aa9a6b48 12", "aa9a6b48 20", StringComparison.Ordinal));
        Assert.Equal(0, drops.PollNewDrops(KernelDrops.PollIntervalUs + 2));
        Assert.Equal(8, drops.PollNewDrops((2 * KernelDrops.PollIntervalUs) + 1));
        Assert.Equal(0, drops.PollNewDrops((3 * KernelDrops.PollIntervalUs) + 1));
        Assert.Equal(-1, new KernelDrops(new IPEndPoint(IPAddress.Loopback, 40_000), _file + ".none").Read());
    }

    [Fact]
    public void UdpSocket_reports_the_requested_buffer_sizes_when_they_are_below_the_kernel_limit()
    {
        using var socket = new UdpSocket(new IPEndPoint(IPAddress.Loopback, 0), 100 * 1024, 80 * 1024);
        Assert.Equal((100 * 1024, 80 * 1024), (socket.ReceiveBufferBytes, socket.SendBufferBytes));
        Assert.Contains("8388608", UdpSocket.FormatSmallBufferWarning(208 << 10, 8 << 20), StringComparison.Ordinal);
    }

    [Fact]
    public void KernelDrops_counts_datagrams_that_overflow_the_receive_buffer()
    {
        using var receiver = new UdpSocket(new IPEndPoint(IPAddress.Loopback, 0), 64 * 1024, 64 * 1024);
        var drops = new KernelDrops(receiver.Local);
        if (!OperatingSystem.IsLinux())
        {
            Assert.Equal(-1, drops.Read());
            return;
        }
        Assert.Equal(0, ReadListed(drops));
        using var sender = new Socket(AddressFamily.InterNetwork, SocketType.Dgram, ProtocolType.Udp);
        for (var i = 0; i < 500; i++)
            sender.SendTo(new byte[1_000], receiver.Local);
        Assert.InRange(ReadListed(drops), 100, 499);
    }

    // Reads the drop counter, retrying until the socket appears in the kernel's table. The table can omit a socket if other
    // sockets are closed while it is being read.
    private static long ReadListed(KernelDrops drops)
    {
        var count = -1L;
        SpinWait.SpinUntil(() => (count = drops.Read()) >= 0, UdpSystem.Timeout);
        return count;
    }
}
