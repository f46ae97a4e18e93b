using System.Runtime.InteropServices;
using Firecloud.Transport.Runtime;
using Microsoft.Win32.SafeHandles;

namespace Firecloud.Transport.Timing;

/// <summary>
/// A one-shot timer of the Linux kernel (timerfd). Any thread can change the expiration time without waking the thread that waits
/// for the timer, which a monitor or an event does not allow.
/// </summary>
internal sealed class KernelTimer : IDisposable
{
    private const int ClockMonotonic = 1; // CLOCK_MONOTONIC
    private const int CloseOnExec = 0x80000; // TFD_CLOEXEC

    private readonly SafeFileHandle _handle;

    private KernelTimer(int descriptor) => _handle = new SafeFileHandle(descriptor, ownsHandle: true);

    /// <summary>Creates a stopped timer, or returns null if the platform or a sandbox does not provide one.</summary>
    public static KernelTimer? TryCreate()
    {
        if (!Platform.UsesLinuxApis || !Environment.Is64BitProcess)
            return null;
        try
        {
            return Create(ClockMonotonic, CloseOnExec) is >= 0 and var descriptor ? new KernelTimer(descriptor) : null;
        }
        catch (Exception e) when (e is DllNotFoundException or EntryPointNotFoundException)
        {
            return null;
        }
    }

    /// <summary>
    /// Sets the timer to expire after the given number of milliseconds, replacing any previous expiration time.
    /// </summary>
    public void Start(int delayMs)
    {
        // The extra nanosecond is needed because a delay of zero would stop the timer.
        var setting = new Setting(0, 0, delayMs / 1_000, (delayMs % 1_000 * 1_000_000L) + 1);
        _ = SetTime(_handle, 0, in setting, 0);
    }

    /// <summary>Blocks until the timer expires. A signal can end the wait earlier.</summary>
    public void Wait() => _ = Read(_handle, out _, sizeof(long));

    /// <inheritdoc/>
    public void Dispose() => _handle.Dispose();

    // DllImport is used because LibraryImport requires unsafe code, which this project does not allow.
    [DllImport("libc", EntryPoint = "timerfd_create")]
    private static extern int Create(int clock, int flags);

    [DllImport("libc", EntryPoint = "timerfd_settime")]
    private static extern int SetTime(SafeFileHandle timer, int flags, in Setting setting, nint previous);

    [DllImport("libc", EntryPoint = "read")]
    private static extern nint Read(SafeFileHandle timer, out long expirations, nint size);

    // The layout of struct itimerspec on 64-bit Linux.
    [StructLayout(LayoutKind.Sequential)]
    private readonly record struct Setting(long IntervalSeconds, long IntervalNs, long DelaySeconds, long DelayNs);
}
