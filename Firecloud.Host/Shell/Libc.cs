using System.Runtime.InteropServices;
using System.Text;

namespace Firecloud.Host.Shell;

/// <summary>Declares the Linux process, signal and terminal functions that .NET does not expose.</summary>
internal static class Libc
{
    public const int SigHup = 1;
    public const int SigInt = 2;
    public const int SigQuit = 3;
    public const int SigKill = 9;
    public const int SigPipe = 13;
    public const int SigTerm = 15;
    public const int SigChld = 17;
    public const int SigCont = 18;
    public const int SigTstp = 20;
    public const int SigTtin = 21;
    public const int SigTtou = 22;
    public const nint SigDefault = 0;
    public const nint SigIgnore = 1;

    public const int NotPermitted = 1; // EPERM
    public const int NoSuchFile = 2; // ENOENT
    public const int NotABinary = 8; // ENOEXEC
    public const int CloseOnExec = 0x80000; // O_CLOEXEC

    private const DllImportSearchPath SearchPath = DllImportSearchPath.SafeDirectories;

    /// <summary>Encodes text as a null-terminated UTF-8 string.</summary>
    public static byte[] ToCString(string text) => Encoding.UTF8.GetBytes(text + '\0');

    /// <summary>
    /// Returns true if the process group contains any process, even if this process lacks the permission to signal it.
    /// </summary>
    public static bool GroupExists(int group) => kill(-group, 0) == 0 || Marshal.GetLastPInvokeError() == NotPermitted;

    [DllImport("libc", SetLastError = true), DefaultDllImportSearchPaths(SearchPath)]
    public static extern int kill(int pid, int signal);

    [DllImport("libc"), DefaultDllImportSearchPaths(SearchPath)]
    public static extern nint signal(int number, nint handler);

    [DllImport("libc"), DefaultDllImportSearchPaths(SearchPath)]
    public static extern int waitpid(int pid, out int status, int options);

    [DllImport("libc"), DefaultDllImportSearchPaths(SearchPath)]
    public static extern int prctl(int option, nint second, nint third, nint fourth, nint fifth);

    [DllImport("libc"), DefaultDllImportSearchPaths(SearchPath)]
    public static extern int prlimit(int pid, int resource, ulong[]? next, [Out] ulong[]? previous);

    [DllImport("libc"), DefaultDllImportSearchPaths(SearchPath)]
    public static extern int getppid();

    [DllImport("libc"), DefaultDllImportSearchPaths(SearchPath)]
    public static extern int setenv(byte[] name, byte[] value, int overwrite);

    [DllImport("libc"), DefaultDllImportSearchPaths(SearchPath)]
    public static extern int execv(byte[] path, nint[] arguments);

    [DllImport("libc"), DefaultDllImportSearchPaths(SearchPath)]
    public static extern int getpgrp();

    [DllImport("libc"), DefaultDllImportSearchPaths(SearchPath)]
    public static extern int tcgetpgrp(int descriptor);

    [DllImport("libc"), DefaultDllImportSearchPaths(SearchPath)]
    public static extern int tcsetpgrp(int descriptor, int group);

    [DllImport("libc"), DefaultDllImportSearchPaths(SearchPath)]
    public static extern int open(byte[] path, int flags);

    [DllImport("libc"), DefaultDllImportSearchPaths(SearchPath)]
    public static extern int access(byte[] path, int mode);

    [DllImport("libc"), DefaultDllImportSearchPaths(SearchPath)]
    public static extern int unlink(byte[] path);

    [DllImport("libc"), DefaultDllImportSearchPaths(SearchPath)]
    public static extern int poll(ref PollRequest request, nuint count, int timeoutMs);

    [DllImport("libc"), DefaultDllImportSearchPaths(SearchPath)]
    public static extern int posix_spawn(out int pid, byte[] path, long[] actions, long[] attributes, nint[] argv, nint[] envp);

    [DllImport("libc"), DefaultDllImportSearchPaths(SearchPath)]
    public static extern int posix_spawnattr_init([In, Out] long[] attributes);

    [DllImport("libc"), DefaultDllImportSearchPaths(SearchPath)]
    public static extern int posix_spawnattr_setflags([In, Out] long[] attributes, short flags);

    [DllImport("libc"), DefaultDllImportSearchPaths(SearchPath)]
    public static extern int posix_spawnattr_setsigdefault([In, Out] long[] attributes, long[] signals);

    [DllImport("libc"), DefaultDllImportSearchPaths(SearchPath)]
    public static extern int posix_spawn_file_actions_init([In, Out] long[] actions);

    [DllImport("libc"), DefaultDllImportSearchPaths(SearchPath)]
    public static extern int posix_spawn_file_actions_adddup2([In, Out] long[] actions, int from, int to);

    [DllImport("libc"), DefaultDllImportSearchPaths(SearchPath)]
    public static extern int posix_spawn_file_actions_destroy([In, Out] long[] actions);

    [DllImport("libc"), DefaultDllImportSearchPaths(SearchPath)]
    public static extern int pipe2([Out] int[] descriptors, int flags);

    [DllImport("libc"), DefaultDllImportSearchPaths(SearchPath)]
    public static extern int dup2(int from, int to);

    [DllImport("libc"), DefaultDllImportSearchPaths(SearchPath)]
    public static extern nint lseek(int descriptor, nint offset, int origin);

    /// <summary>The C type <c>struct pollfd</c>.</summary>
    [StructLayout(LayoutKind.Sequential)]
    public record struct PollRequest(int Descriptor, short Requested, short Returned);
}
