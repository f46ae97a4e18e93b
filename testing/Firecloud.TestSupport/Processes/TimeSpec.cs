using System.Runtime.InteropServices;

namespace Firecloud.TestSupport.Processes;

/// <summary>The C structure timespec, which holds the duration of a wait.</summary>
[StructLayout(LayoutKind.Sequential)]
internal struct TimeSpec
{
    public long Seconds;
    public long Nanoseconds;
}
