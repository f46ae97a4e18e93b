using Firecloud.Common.Runtime;

namespace Firecloud.Host.Shell;

/// <summary>
/// Provides access to the controlling terminal of this process. Without a terminal, the process counts as running in the
/// background.
/// </summary>
internal static class Terminal
{
    private static readonly int Descriptor = Libc.open(Libc.ToCString("/dev/tty"), Libc.CloseOnExec);

    /// <summary>
    /// Gets or sets the foreground process group, which may read from the terminal and receives Ctrl-C. The value is -1 if there
    /// is no terminal.
    /// </summary>
    public static int ForegroundGroup
    {
        get => Libc.tcgetpgrp(Descriptor);
        set => _ = Libc.tcsetpgrp(Descriptor, value);
    }

    /// <summary>Gets a value indicating whether this process is in the foreground process group.</summary>
    public static bool IsForeground => ForegroundGroup == Libc.getpgrp();
}
