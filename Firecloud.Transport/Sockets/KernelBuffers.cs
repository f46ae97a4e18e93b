using Akka.Event;

namespace Firecloud.Transport.Sockets;

/// <summary>
/// Reports the socket buffer sizes that the kernel granted and the datagrams dropped because the receive buffer was full. Only
/// the timer thread logs warnings, but any thread may read the properties.
/// </summary>
internal sealed class KernelBuffers
{
    private readonly KernelDrops _drops;
    private readonly ILoggingAdapter _log;

    public KernelBuffers(UdpSocket socket, ILoggingAdapter log)
    {
        _log = log;
        ReceiveBytes = socket.ReceiveBufferBytes;
        SendBytes = socket.SendBufferBytes;
        _drops = new KernelDrops(socket.Local);
    }

    public int ReceiveBytes { get; }

    public int SendBytes { get; }

    /// <summary>
    /// Gets the number of datagrams that the kernel dropped since the socket was opened, or -1 if the platform does not report
    /// it.
    /// </summary>
    public long Drops => _drops.Read();

    /// <summary>Logs a rate-limited warning if the kernel has dropped datagrams since the last check.</summary>
    public void WarnIfDropped(long nowUs)
    {
        if (_drops.PollNewDrops(nowUs) is not (> 0 and var dropped))
            return;
        _log.Warning(
            "F112 The kernel dropped {DroppedCount} datagrams because the receive buffer of {BufferKiB} KiB was full. Retransmitting them "
                + "increases latency. Increase net.core.rmem_max and advanced.receive-buffer, or decrease advanced.send-window.",
            dropped,
            ReceiveBytes / 1024
        );
    }
}
