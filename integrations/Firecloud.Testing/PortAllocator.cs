using System.Net;
using System.Net.Sockets;

namespace Firecloud.Testing;

/// <summary>Allocates loopback ports that no other test uses, in this process or in another test process.</summary>
/// <remarks>
/// A process reserves a block of ports by binding a UDP socket to the block's first port. The operating system releases the
/// reservation when the process exits. All blocks lie below the ephemeral range (from 32768 on Linux), so a client socket
/// cannot take a port before its server binds it.
/// </remarks>
internal static class PortAllocator
{
    private const int FirstPort = 10_000;
    private const int BlockSize = 250;
    private const int BlockCount = 88;

    // The maximum number of port blocks that one process reserves. At the limit, the oldest block is released for other
    // processes.
    private const int MaxReservations = 8;

    private static readonly Lock Gate = new();
    private static readonly Queue<Socket> Reservations = [];
    private static int _block = Random.Shared.Next(BlockCount);
    private static int _offset = BlockSize;

    public static int[] Allocate(int count, SocketType type)
    {
        lock (Gate)
            return [.. Enumerable.Range(0, count).Select(_ => NextFreePort(type))];
    }

    private static int NextFreePort(SocketType type)
    {
        while (true)
        {
            if (_offset == BlockSize)
                ReserveBlock();
            var port = FirstPort + _block * BlockSize + _offset++;
            using var probe = TryBind(port, type);
            if (probe is not null)
                return port;
        }
    }

    private static void ReserveBlock()
    {
        if (Reservations.Count == MaxReservations)
            Reservations.Dequeue().Dispose();
        for (var attempt = 0; attempt < BlockCount; attempt++)
        {
            _block = (_block + 1) % BlockCount;
            if (TryBind(FirstPort + _block * BlockSize, SocketType.Dgram) is { } reservation)
            {
                Reservations.Enqueue(reservation);
                _offset = 1;
                return;
            }
        }
        throw new InvalidOperationException(
            $"All {BlockCount} port blocks from {FirstPort} are reserved. Stop some other test processes."
        );
    }

    private static Socket? TryBind(int port, SocketType type)
    {
        var socket = new Socket(AddressFamily.InterNetwork, type, ProtocolType.Unspecified);
        try
        {
            socket.Bind(new IPEndPoint(IPAddress.Loopback, port));
            return socket;
        }
        catch (SocketException)
        {
            socket.Dispose();
            return null;
        }
    }
}
