using System.Runtime.InteropServices;
using Firecloud.Common.Runtime;
using Microsoft.Win32.SafeHandles;

namespace Firecloud.Server.Resp.Sockets;

/// <summary>Waits until any of a set of sockets is readable, with the level-triggered epoll interface of Linux.</summary>
/// <remarks>Only one thread may call <see cref="Wait"/>. The other members are thread-safe.</remarks>
internal sealed class Epoll : IDisposable
{
    private const int MaxEvents = 256;
    private const int InterruptId = 0;
    private const int CloseOnExec = 0x80000; // EPOLL_CLOEXEC and EFD_CLOEXEC
    private const int AddOperation = 1; // EPOLL_CTL_ADD
    private const int DeleteOperation = 2; // EPOLL_CTL_DEL
    private const int Readable = 1; // EPOLLIN
    private const int Interrupted = 4; // EINTR

    // An epoll_event consists of 32 bits of flags and 64 bits of user data. The data is aligned except on x64.
    private static readonly int IntsPerEvent = RuntimeInformation.ProcessArchitecture == Architecture.X64 ? 3 : 4;

    private readonly SafeFileHandle _epoll = ToHandle(Libc.epoll_create1(CloseOnExec));
    private readonly SafeFileHandle _interrupt = ToHandle(Libc.eventfd(0, CloseOnExec));
    private readonly int[] _events = new int[MaxEvents * IntsPerEvent];
    private readonly int[] _readableIds = new int[MaxEvents];

    /// <exception cref="IOException">The process has no free file descriptors.</exception>
    public Epoll() => Add(_interrupt, InterruptId);

    public static bool IsSupported =>
        Platform.UsesLinuxApis && RuntimeInformation.ProcessArchitecture is Architecture.X64 or Architecture.Arm64;

    /// <summary>Starts reporting a socket whenever it has data, has ended or has failed.</summary>
    /// <param name="socket">The socket.</param>
    /// <param name="id">The number by which <see cref="Wait"/> reports the socket. It must not be 0.</param>
    /// <exception cref="IOException">The kernel cannot watch more sockets.</exception>
    public void Add(SafeHandle socket, int id)
    {
        Span<int> request = [Readable, 0, 0, 0];
        request[IntsPerEvent - 2] = id;
        Check(Libc.epoll_ctl(_epoll, AddOperation, socket, ref request[0]));
    }

    /// <summary>Stops reporting a socket. Does nothing if the socket has not been added.</summary>
    public void Remove(SafeHandle socket)
    {
        Span<int> request = [0, 0, 0, 0];
        _ = Libc.epoll_ctl(_epoll, DeleteOperation, socket, ref request[0]);
    }

    /// <summary>Returns the IDs of the readable sockets, which are valid until the next call. The result may be empty.</summary>
    /// <param name="mayBlock">True to wait until a socket is readable or <see cref="Interrupt"/> is called.</param>
    public ReadOnlySpan<int> Wait(bool mayBlock)
    {
        var eventCount = Libc.epoll_wait(_epoll, ref _events[0], MaxEvents, mayBlock ? -1 : 0);
        if (eventCount < 0 && Marshal.GetLastPInvokeError() != Interrupted)
            Check(eventCount);
        var count = 0;
        for (var i = 1; i <= eventCount; i++)
        {
            var id = _events[(i * IntsPerEvent) - 2];
            if (id == InterruptId)
                _ = Libc.eventfd_read(_interrupt, out _);
            else
                _readableIds[count++] = id;
        }
        return _readableIds.AsSpan(0, count);
    }

    /// <summary>Ends the current call to <see cref="Wait"/>, or the next one if none is in progress.</summary>
    public void Interrupt() => _ = Libc.eventfd_write(_interrupt, 1);

    /// <inheritdoc/>
    public void Dispose()
    {
        _epoll.Dispose();
        _interrupt.Dispose();
    }

    private static SafeFileHandle ToHandle(int descriptor) => new(Check(descriptor), ownsHandle: true);

    private static int Check(int result) =>
        result >= 0 ? result : throw new IOException($"A call to epoll failed: {Marshal.GetLastPInvokeErrorMessage()}.");
}
