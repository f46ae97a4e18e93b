namespace Firecloud.Host.Jobs;

/// <summary>The controlling terminal of this process. Without a terminal, no group is in the foreground.</summary>
internal static class Terminal
{
    private static readonly int Descriptor = Libc.open(Libc.CString("/dev/tty"), Libc.CloseOnExec);

    /// <summary>The process group that may read the terminal and receives Ctrl-C, or -1 without a terminal.</summary>
    public static int ForegroundGroup
    {
        get => Libc.tcgetpgrp(Descriptor);
        set => _ = Libc.tcsetpgrp(Descriptor, value);
    }

    /// <summary>True if this process is in the foreground group.</summary>
    public static bool IsForeground => ForegroundGroup == Libc.getpgrp();
}
