using System.Buffers;
using System.ComponentModel;
using System.Diagnostics;
using System.Runtime.InteropServices;
using System.Text;
using Firecloud.TestSupport.Processes;

namespace Firecloud.TestSupport.Network;

/// <summary>
/// Forwards IPv4 packets between TUN devices after a delay. One real-time thread waits in ppoll(2), because .NET timers
/// have a resolution of 1 ms at best. The devices are indexed by the last byte of their address minus one. This class requires
/// Linux.
/// </summary>
internal sealed class PacketDelayer : IDisposable
{
    private const int MaxPacketBytes = 2048;
    private const int MaxDevices = 16;
    private const int LastDestinationByte = 19;
    private const int ReadWriteNonBlockingCloseOnExec = 0x2 | 0x800 | 0x80000;
    private const nuint TunSetInterface = 0x400454CA;
    private const short TunWithoutPacketInfo = 0x1001;
    private const short PollIn = 1;
    private const int SchedulerFifo = 1;

    private static readonly TimeSpan MaxWait = TimeSpan.FromMilliseconds(200);

    private readonly PriorityQueue<(int To, byte[] Bytes, int Length), long> _packets = new();
    private readonly long[,] _lastDueTicks = new long[MaxDevices, MaxDevices];
    private readonly Stopwatch _clock = Stopwatch.StartNew();
    private readonly PollEntry[] _devices;
    private readonly Thread _thread;
    private volatile Func<int, int, TimeSpan> _getDelay = (_, _) => TimeSpan.Zero;
    private volatile Func<int, int, double> _getLoss = (_, _) => 0;
    private volatile bool _stopped;

    /// <summary>
    /// Takes ownership of devices that <see cref="OpenDevice"/> has opened, and starts to forward their packets.
    /// </summary>
    public PacketDelayer(IEnumerable<int> devices)
    {
        _devices = [.. devices.Select(handle => new PollEntry { Handle = handle, Events = PollIn })];
        _thread = new Thread(Run) { IsBackground = true, Name = "delay" };
        _thread.Start();
    }

    /// <summary>Sets the function that returns the one-way delay of a packet from its source and destination devices.</summary>
    public void SetDelay(Func<int, int, TimeSpan> getDelay) => _getDelay = getDelay;

    /// <summary>Sets the function that returns the probability of losing a packet between two devices, from 0 to 1.</summary>
    public void SetLoss(Func<int, int, double> getLoss) => _getLoss = getLoss;

    /// <summary>Creates a TUN device in the network namespace of the current thread, and returns its file descriptor.</summary>
    /// <exception cref="Win32Exception">The device could not be created.</exception>
    public static int OpenDevice(string name)
    {
        // struct ifreq has a name of 16 bytes, which is followed by the flags.
        var request = new byte[40];
        Encoding.ASCII.GetBytes(name, request);
        BitConverter.TryWriteBytes(request.AsSpan(16), TunWithoutPacketInfo);
        var handle = Open([.. "/dev/net/tun\0"u8], ReadWriteNonBlockingCloseOnExec);
        return handle >= 0 && Control(handle, TunSetInterface, request) == 0 ? handle : throw new Win32Exception();
    }

    public void Dispose()
    {
        _stopped = true;
        _thread.Join();
        foreach (var device in _devices)
            _ = Close(device.Handle);
    }

    private void Run()
    {
        // With a normal priority, busy servers would postpone this thread and so lengthen the delay. If the call fails, the
        // measured round-trip time shows the effect.
        _ = SetScheduler(0, SchedulerFifo, priority: 1);
        while (!_stopped)
        {
            var timeout = new TimeSpec { Nanoseconds = (long)SendDuePackets().TotalNanoseconds };
            if (Poll(_devices, (nuint)_devices.Length, in timeout, 0) <= 0)
                continue;
            for (var device = 0; device < _devices.Length; device++)
            {
                if (_devices[device].ReturnedEvents != 0)
                    ReceiveAll(device);
            }
        }
    }

    // Returns the time until the next packet is due.
    private TimeSpan SendDuePackets()
    {
        while (_packets.TryPeek(out var packet, out var dueTicks))
        {
            var remaining = TimeSpan.FromTicks(dueTicks) - _clock.Elapsed;
            if (remaining > TimeSpan.Zero)
                return remaining < MaxWait ? remaining : MaxWait;
            _packets.Dequeue();
            _ = Write(_devices[packet.To].Handle, packet.Bytes, packet.Length);
            ArrayPool<byte>.Shared.Return(packet.Bytes);
        }
        return MaxWait;
    }

    private void ReceiveAll(int from)
    {
        var bytes = ArrayPool<byte>.Shared.Rent(MaxPacketBytes);
        while (Read(_devices[from].Handle, bytes, MaxPacketBytes) is > 0 and var length)
        {
            var to = bytes[LastDestinationByte] - 1;
            var isIPv4 = bytes[0] >> 4 == 4;
            if (!isIPv4 || (uint)to >= _devices.Length || Random.Shared.NextDouble() < _getLoss(from, to))
                continue;
            // The packets of a link stay in order, as in a router's queue.
            _lastDueTicks[from, to] = Math.Max(_lastDueTicks[from, to] + 1, (_clock.Elapsed + _getDelay(from, to)).Ticks);
            _packets.Enqueue((to, bytes, (int)length), _lastDueTicks[from, to]);
            bytes = ArrayPool<byte>.Shared.Rent(MaxPacketBytes);
        }
        ArrayPool<byte>.Shared.Return(bytes);
    }

    [StructLayout(LayoutKind.Sequential)]
    private struct PollEntry
    {
        public int Handle;
        public short Events;
        public short ReturnedEvents;
    }

    // DllImport is used because LibraryImport requires unsafe code, which this project does not enable.
    [DllImport("libc", EntryPoint = "open", SetLastError = true)]
    private static extern int Open(byte[] path, int flags);

    [DllImport("libc", EntryPoint = "ioctl", SetLastError = true)]
    private static extern int Control(int handle, nuint operation, [In, Out] byte[] request);

    [DllImport("libc", EntryPoint = "ppoll")]
    private static extern int Poll([In, Out] PollEntry[] entries, nuint count, in TimeSpec timeout, nint signalMask);

    [DllImport("libc", EntryPoint = "read")]
    private static extern nint Read(int handle, [Out] byte[] bytes, nint count);

    [DllImport("libc", EntryPoint = "write")]
    private static extern nint Write(int handle, byte[] bytes, nint count);

    [DllImport("libc", EntryPoint = "close")]
    private static extern int Close(int handle);

    [DllImport("libc", EntryPoint = "sched_setscheduler")]
    private static extern int SetScheduler(int thread, int policy, in int priority);
}
