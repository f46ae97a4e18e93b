using System.Net;
using System.Net.Sockets;

namespace Firecloud.Testing;

/// <summary>
/// Ports of 127.0.0.1 that are free at this moment. They lie below those that systems give to clients by themselves (32768 on
/// Linux, 49152 elsewhere), so that no client has one before the server that it is for.
/// </summary>
internal static class FreePorts
{
    private const int First = 10_000;
    private const int Count = 22_000;

    // Tests of two processes begin at different places; within one, no port comes twice before all others have.
    private static int _taken = Random.Shared.Next(Count);

    public static int[] Tcp(int count) => Take(count, SocketType.Stream, ProtocolType.Tcp);

    public static int[] Udp(int count) => Take(count, SocketType.Dgram, ProtocolType.Udp);

    private static int[] Take(int count, SocketType type, ProtocolType protocol)
    {
        var ports = new int[count];
        for (var i = 0; i < count; i++)
        {
            do ports[i] = First + (int)((uint)Interlocked.Increment(ref _taken) % Count);
            while (!IsFree(ports[i], type, protocol));
        }
        return ports;
    }

    private static bool IsFree(int port, SocketType type, ProtocolType protocol)
    {
        using var socket = new Socket(AddressFamily.InterNetwork, type, protocol);
        try
        {
            socket.Bind(new IPEndPoint(IPAddress.Loopback, port));
            return true;
        }
        catch (SocketException)
        {
            return false;
        }
    }
}
