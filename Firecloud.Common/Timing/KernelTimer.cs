using Firecloud.Common.Runtime;
using Microsoft.Win32.SafeHandles;

namespace Firecloud.Common.Timing;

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
            return Libc.timerfd_create(ClockMonotonic, CloseOnExec) is >= 0 and var descriptor
                ? new KernelTimer(descriptor)
                : null;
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
        var setting = new Libc.TimerSetting(0, 0, delayMs / 1_000, (delayMs % 1_000 * 1_000_000L) + 1);
        _ = Libc.timerfd_settime(_handle, 0, in setting, 0);
    }

    /// <summary>Blocks until the timer expires. A signal can end the wait earlier.</summary>
    public void Wait() => _ = Libc.read(_handle, out _, sizeof(long));

    /// <inheritdoc/>
    public void Dispose() => _handle.Dispose();
}
