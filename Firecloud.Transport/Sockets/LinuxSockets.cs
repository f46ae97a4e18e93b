// Sends and receives several datagrams per system call with sendmmsg(2) and recvmmsg(2). The struct layouts match 64-bit Linux.
// On other platforms, or if a sandbox forbids these calls, UdpSocket transfers one datagram per call.
//
// All tables and buffers are pinned arrays, because the kernel accesses them through raw pointers during a call.
using System.Net;
using System.Net.Sockets;
using System.Runtime.InteropServices;
using Firecloud.Common.Runtime;

namespace Firecloud.Transport.Sockets;

internal static class LinuxSockets
{
    /// <summary>The error code EINTR, which means that the call was interrupted and should be retried.</summary>
    public const int Interrupted = 4;

    /// <summary>The error code EAGAIN, which a send returns if the socket's send buffer is full.</summary>
    public const int WouldBlock = 11;

    public const int LevelSocket = 1; // SOL_SOCKET

    private const int ReusePort = 15; // SO_REUSEPORT
    private const int AttachReusePortProgram = 51; // SO_ATTACH_REUSEPORT_CBPF
    private const int DontWait = 0x40; // MSG_DONTWAIT
    private const int WaitForOne = 0x10000; // MSG_WAITFORONE blocks only until the first datagram arrives.

    // One struct sock_filter with the instruction BPF_RET | BPF_K and the operand 0.
    private static readonly ulong[] ReturnZeroProgram = CreatePinned(0x06);

    /// <summary>Returns true if sendmmsg and recvmmsg are both available for a socket.</summary>
    public static bool IsSupported(SafeSocketHandle socket)
    {
        if (!Platform.UsesLinuxApis || !Environment.Is64BitProcess || !BitConverter.IsLittleEndian)
            return false;
        try
        {
            // A call with zero datagrams succeeds without side effects if the system call is available.
            return Libc.sendmmsg(socket, 0, 0, DontWait) == 0 && Libc.recvmmsg(socket, 0, 0, DontWait, 0) == 0;
        }
        catch (Exception e) when (e is DllNotFoundException or EntryPointNotFoundException)
        {
            return false;
        }
    }

    /// <summary>Sends datagrams in order and stops at the first failure.</summary>
    /// <param name="socket">The UDP socket. The call fails instead of blocking if its send buffer is full.</param>
    /// <param name="table">The table that describes the datagrams.</param>
    /// <param name="first">The index of the first datagram to send.</param>
    /// <param name="count">The number of datagrams to send, which must be at least 1.</param>
    /// <returns>The number of datagrams sent, or -1 if the first datagram failed.</returns>
    /// <exception cref="ObjectDisposedException">The socket is closed.</exception>
    public static int Send(SafeSocketHandle socket, DatagramTable table, int first, int count) =>
        Libc.sendmmsg(socket, table.GetPointer(first), (uint)count, DontWait);

    /// <summary>Sends one datagram, and fails instead of blocking if the send buffer is full.</summary>
    /// <returns>1, or -1 if the datagram failed.</returns>
    /// <exception cref="ObjectDisposedException">The socket is closed.</exception>
    public static int Send(SafeSocketHandle socket, ReadOnlySpan<byte> datagram, SocketAddress to)
    {
        ref var address = ref MemoryMarshal.GetReference(to.Buffer.Span);
        var bytes = Libc.sendto(
            socket,
            ref MemoryMarshal.GetReference(datagram),
            datagram.Length,
            DontWait,
            ref address,
            to.Size
        );
        return bytes < 0 ? -1 : 1;
    }

    /// <summary>Lets other sockets of this user bind to the socket's address, if they have the same option.</summary>
    public static void AllowSharedPort(Socket socket) =>
        socket.SetRawSocketOption(LevelSocket, ReusePort, BitConverter.GetBytes(1));

    /// <summary>
    /// Delivers all datagrams for a shared port to the socket that was bound first, instead of distributing them (see
    /// SO_ATTACH_REUSEPORT_CBPF in socket(7)).
    /// </summary>
    public static void DeliverToFirstSocket(Socket socket)
    {
        // A struct sock_fprog consists of the number of instructions and their address.
        ReadOnlySpan<long> program = [ReturnZeroProgram.Length, Marshal.UnsafeAddrOfPinnedArrayElement(ReturnZeroProgram, 0)];
        socket.SetRawSocketOption(LevelSocket, AttachReusePortProgram, MemoryMarshal.AsBytes(program));
    }

    /// <summary>Blocks until a datagram arrives, and also reads any other datagrams that are available.</summary>
    /// <returns>The number of datagrams received, or -1 on an error.</returns>
    /// <exception cref="ObjectDisposedException">The socket is closed.</exception>
    public static int Receive(SafeSocketHandle socket, DatagramTable table, int count) =>
        Libc.recvmmsg(socket, table.GetPointer(0), (uint)count, WaitForOne, 0);

    private static ulong[] CreatePinned(ulong value)
    {
        var array = GC.AllocateArray<ulong>(1, pinned: true);
        array[0] = value;
        return array;
    }
}

/// <summary>
/// A pinned array of mmsghdr structures, with the address and data buffers that they reference, for sendmmsg and recvmmsg.
/// </summary>
internal sealed class DatagramTable
{
    private const int AddressSize = 28; // The size of struct sockaddr_in6, which is larger than sockaddr_in.
    private const int TimestampSize = 32;

    // The 64-byte layout of struct mmsghdr: a struct msghdr followed by the message length.
    [StructLayout(LayoutKind.Explicit, Size = 64)]
    private struct Message
    {
        [FieldOffset(0)]
        public nint Address;

        [FieldOffset(8)]
        public uint AddressLength;

        [FieldOffset(16)]
        public nint IoVectors;

        [FieldOffset(24)]
        public nint IoVectorCount;

        [FieldOffset(32)]
        public nint Control;

        [FieldOffset(40)]
        public nint ControlLength;

        [FieldOffset(56)]
        public uint Length;
    }

    // The layout of the control message SCM_TIMESTAMP: a struct cmsghdr followed by a struct timeval.
    [StructLayout(LayoutKind.Explicit, Size = TimestampSize)]
    private struct Timestamp
    {
        [FieldOffset(16)]
        public long Seconds;

        [FieldOffset(24)]
        public long Microseconds;
    }

    // The layout of struct iovec.
    [StructLayout(LayoutKind.Explicit, Size = 16)]
    private struct IoVector
    {
        [FieldOffset(0)]
        public nint Start;

        [FieldOffset(8)]
        public nint Length;
    }

    private readonly Message[] _messages;
    private readonly IoVector[] _ioVectors;
    private readonly Timestamp[] _timestamps;
    private readonly byte[] _addresses;
    private readonly byte[] _buffer;

    /// <param name="count">The number of datagrams in the table, which must be at least 1.</param>
    /// <param name="bytes">The total size of the data buffer for all datagrams, in bytes.</param>
    public DatagramTable(int count, int bytes)
    {
        _messages = GC.AllocateArray<Message>(count, pinned: true);
        _ioVectors = GC.AllocateArray<IoVector>(count, pinned: true);
        _timestamps = GC.AllocateArray<Timestamp>(count, pinned: true);
        _addresses = GC.AllocateArray<byte>(count * AddressSize, pinned: true);
        _buffer = GC.AllocateUninitializedArray<byte>(bytes, pinned: true);
        for (var i = 0; i < count; i++)
        {
            _messages[i].Address = Marshal.UnsafeAddrOfPinnedArrayElement(_addresses, i * AddressSize);
            _messages[i].AddressLength = AddressSize;
            _messages[i].IoVectors = Marshal.UnsafeAddrOfPinnedArrayElement(_ioVectors, i);
            _messages[i].IoVectorCount = 1;
        }
    }

    public int Bytes => _buffer.Length;

    /// <summary>Assigns a region of the data buffer to a datagram.</summary>
    /// <param name="index">The index of the datagram in the table.</param>
    /// <param name="start">The offset of the region in the data buffer.</param>
    /// <param name="length">The size of the datagram to send, or the capacity for a datagram to receive, in bytes.</param>
    /// <returns>The assigned region.</returns>
    public Span<byte> AssignBuffer(int index, int start, int length)
    {
        var region = _buffer.AsSpan(start, length);
        _ioVectors[index].Start = Marshal.UnsafeAddrOfPinnedArrayElement(_buffer, start);
        _ioVectors[index].Length = length;
        return region;
    }

    /// <summary>Sets the destination address of a datagram.</summary>
    public void SetDestination(int index, SocketAddress to)
    {
        to.Buffer.Span[..to.Size].CopyTo(_addresses.AsSpan(index * AddressSize, AddressSize));
        _messages[index].AddressLength = (uint)to.Size;
    }

    /// <summary>Copies the source address of a received datagram.</summary>
    public void CopySource(int index, SocketAddress from)
    {
        _addresses.AsSpan(index * AddressSize, from.Size).CopyTo(from.Buffer.Span);
        _messages[index].AddressLength = AddressSize;
    }

    /// <summary>Makes room for the arrival time of the next datagram that is received at an index.</summary>
    public void RequestArrivalTime(int index)
    {
        _messages[index].Control = Marshal.UnsafeAddrOfPinnedArrayElement(_timestamps, index);
        _messages[index].ControlLength = TimestampSize;
    }

    /// <summary>Returns the time at which the kernel received a datagram, in Unix microseconds, or 0 if it is unknown.</summary>
    public long GetArrivalTime(int index) =>
        _messages[index].ControlLength == TimestampSize
            ? (_timestamps[index].Seconds * 1_000_000) + _timestamps[index].Microseconds
            : 0;

    /// <summary>Returns the length of a received datagram in bytes.</summary>
    public int GetLength(int index) => (int)_messages[index].Length;

    internal nint GetPointer(int index) => Marshal.UnsafeAddrOfPinnedArrayElement(_messages, index);
}
