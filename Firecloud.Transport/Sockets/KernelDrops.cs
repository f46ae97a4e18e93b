// Reads the number of datagrams that the kernel dropped because the socket's receive buffer was full. .NET cannot read
// SO_RXQ_OVFL, but Linux lists the drops of every UDP socket in /proc/net/udp (see proc_net_udp(5)). The columns are sl,
// local_address, rem_address, st, tx_queue:rx_queue, tr:tm->when, retrnsmt, uid, timeout, inode, ref, pointer and drops.
using System.Globalization;
using System.Net;
using System.Net.Sockets;
using Firecloud.Common.Runtime;

namespace Firecloud.Transport.Sockets;

/// <param name="local">The local address of the socket.</param>
/// <param name="file">The path of a substitute socket table for tests, or null to read the kernel's table.</param>
internal sealed class KernelDrops(IPEndPoint local, string? file = null)
{
    /// <summary>
    /// The interval between reads of the socket table, in microseconds. A read takes about 10 microseconds, plus 1 microsecond
    /// per socket.
    /// </summary>
    public const long PollIntervalUs = 10_000_000;

    private const int LocalAddressColumn = 1;
    private const int DropsColumn = 12;

    private readonly string _file = file
        ?? (local.AddressFamily == AddressFamily.InterNetworkV6 ? "/proc/net/udp6" : "/proc/net/udp");
    private readonly bool _isAvailable = file is not null || Platform.UsesLinuxApis;
    private readonly string _local = FormatEndPoint(local);
    private long _nextPollAtUs;
    private long _reported;

    /// <summary>
    /// Returns the number of datagrams dropped since the socket was opened, or -1 if the platform does not report it.
    /// </summary>
    public long Read()
    {
        if (!_isAvailable)
            return -1;
        var total = -1L;
        try
        {
            // A SendingSocket can have the same address, and drops nothing.
            foreach (var line in File.ReadLines(_file))
            {
                if (line.Contains(_local, StringComparison.Ordinal) && Parse(line, _local) is { } drops)
                    total = Math.Max(total, 0) + drops;
            }
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // The file is unavailable in sandboxes without /proc.
        }
        return total;
    }

    /// <summary>
    /// Returns the number of datagrams dropped since the previous poll. The table is read at most once per
    /// <see cref="PollIntervalUs"/>.
    /// </summary>
    /// <param name="nowUs">The current time in microseconds.</param>
    /// <returns>The number of new drops, or 0 if the poll interval has not elapsed or the count is unavailable.</returns>
    public long PollNewDrops(long nowUs)
    {
        if (nowUs < _nextPollAtUs)
            return 0;
        _nextPollAtUs = nowUs + PollIntervalUs;
        var newDrops = Math.Max(0, Read() - _reported);
        _reported += newDrops;
        return newDrops;
    }

    /// <summary>Parses the drop count from one line of the socket table.</summary>
    /// <returns>The drop count, or null if the line is malformed or describes another socket.</returns>
    private static long? Parse(string line, string local)
    {
        var columns = line.Split(' ', StringSplitOptions.RemoveEmptyEntries | StringSplitOptions.TrimEntries);
        if (columns.Length <= DropsColumn || columns[LocalAddressColumn] != local)
            return null;
        return long.TryParse(columns[DropsColumn], NumberStyles.None, CultureInfo.InvariantCulture, out var drops) ? drops : null;
    }

    // Formats an endpoint as /proc/net/udp does: each 32-bit word of the address as a hexadecimal number in host byte order,
    // followed by the hexadecimal port.
    private static string FormatEndPoint(IPEndPoint endPoint) =>
        string.Concat(endPoint.Address.GetAddressBytes().Chunk(4).Select(word => $"{BitConverter.ToUInt32(word):X8}"))
        + $":{endPoint.Port:X4}";
}
