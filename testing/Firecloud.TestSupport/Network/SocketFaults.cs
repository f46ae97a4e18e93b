using System.Net.Sockets;

namespace Firecloud.TestSupport.Network;

/// <summary>Injects faults into TCP connections on Linux without root privileges.</summary>
internal static class SocketFaults
{
    private const int MinTtlOption = 21;
    private const int MaxTtl = 255;

    /// <summary>
    /// Makes the kernel drop every IPv4 packet that arrives for a socket, by requiring the highest TTL. The peer then receives
    /// neither acknowledgements nor a reset, as if this machine had lost power.
    /// </summary>
    public static void DropIncomingPackets(Socket socket) =>
        socket.SetRawSocketOption((int)SocketOptionLevel.IP, MinTtlOption, BitConverter.GetBytes(MaxTtl));
}
