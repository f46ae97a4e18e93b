using System.Runtime.InteropServices;
using System.Text;

[assembly: DefaultDllImportSearchPaths(DllImportSearchPath.SafeDirectories)]

namespace Firecloud.Common.Runtime;

/// <summary>Declares the functions of the C library that .NET does not expose. The constants are those of Linux.</summary>
/// <remarks>LibraryImport would require unsafe code, which the projects do not allow.</remarks>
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

    /// <summary>Encodes text as a null-terminated UTF-8 string.</summary>
    public static byte[] ToCString(string text) => Encoding.UTF8.GetBytes(text + '\0');

    /// <summary>
    /// Returns true if the process group contains any process, even if this process lacks the permission to signal it.
    /// </summary>
    public static bool GroupExists(int group) => kill(-group, 0) == 0 || Marshal.GetLastPInvokeError() == NotPermitted;

    [DllImport("libc", SetLastError = true)]
    public static extern int kill(int pid, int signal);

    [DllImport("libc")]
    public static extern nint signal(int number, nint handler);

    [DllImport("libc")]
    public static extern int waitpid(int pid, out int status, int options);

    [DllImport("libc")]
    public static extern int prctl(int option, nint second, nint third, nint fourth, nint fifth);

    [DllImport("libc")]
    public static extern int prlimit(int pid, int resource, ulong[]? next, [Out] ulong[]? previous);

    [DllImport("libc")]
    public static extern int getppid();

    [DllImport("libc")]
    public static extern int setenv(byte[] name, byte[] value, int overwrite);

    [DllImport("libc")]
    public static extern int execv(byte[] path, nint[] arguments);

    [DllImport("libc")]
    public static extern int getpgrp();

    [DllImport("libc")]
    public static extern int tcgetpgrp(int descriptor);

    [DllImport("libc")]
    public static extern int tcsetpgrp(int descriptor, int group);

    [DllImport("libc", SetLastError = true)]
    public static extern int open(byte[] path, int flags);

    [DllImport("libc")]
    public static extern int access(byte[] path, int mode);

    [DllImport("libc")]
    public static extern int unlink(byte[] path);

    [DllImport("libc")]
    public static extern int poll(ref PollRequest request, nuint count, int timeoutMs);

    [DllImport("libc")]
    public static extern int posix_spawn(out int pid, byte[] path, long[] actions, long[] attributes, nint[] argv, nint[] envp);

    [DllImport("libc")]
    public static extern int posix_spawnattr_init([In, Out] long[] attributes);

    [DllImport("libc")]
    public static extern int posix_spawnattr_setflags([In, Out] long[] attributes, short flags);

    [DllImport("libc")]
    public static extern int posix_spawnattr_setsigdefault([In, Out] long[] attributes, long[] signals);

    [DllImport("libc")]
    public static extern int posix_spawn_file_actions_init([In, Out] long[] actions);

    [DllImport("libc")]
    public static extern int posix_spawn_file_actions_adddup2([In, Out] long[] actions, int from, int to);

    [DllImport("libc")]
    public static extern int posix_spawn_file_actions_destroy([In, Out] long[] actions);

    [DllImport("libc")]
    public static extern int pipe2([Out] int[] descriptors, int flags);

    [DllImport("libc")]
    public static extern int dup2(int from, int to);

    [DllImport("libc")]
    public static extern nint lseek(int descriptor, nint offset, int origin);

    [DllImport("libc")]
    public static extern int statx(int directory, byte[] path, int flags, uint fields, [Out] uint[] status);

    [DllImport("libc")]
    public static extern uint geteuid();

    [DllImport("libc")]
    public static extern uint umask(uint mask);

    [DllImport("libc", SetLastError = true)]
    public static extern int fsync(int descriptor);

    [DllImport("libc", SetLastError = true)]
    public static extern int fcntl(int descriptor, int command);

    [DllImport("libc")]
    public static extern int close(int descriptor);

    [DllImport("libc")]
    public static extern nint mmap(nint address, nint bytes, int protection, int flags, int descriptor, nint offset);

    [DllImport("libc")]
    public static extern int munmap(nint address, nint bytes);

    [DllImport("libc", SetLastError = true)]
    public static extern int epoll_create1(int flags);

    [DllImport("libc", SetLastError = true)]
    public static extern int epoll_ctl(SafeHandle epoll, int operation, SafeHandle socket, ref int request);

    [DllImport("libc", SetLastError = true)]
    public static extern int epoll_wait(SafeHandle epoll, ref int events, int maxEvents, int timeoutMs);

    [DllImport("libc", SetLastError = true)]
    public static extern int eventfd(uint count, int flags);

    [DllImport("libc")]
    public static extern int eventfd_read(SafeHandle descriptor, out ulong count);

    [DllImport("libc")]
    public static extern int eventfd_write(SafeHandle descriptor, ulong count);

    [DllImport("libc")]
    public static extern int unshare(int flags);

    [DllImport("libc", SetLastError = true)]
    public static extern int sendmmsg(SafeHandle socket, nint messages, uint count, int flags);

    [DllImport("libc", SetLastError = true)]
    public static extern nint sendto(SafeHandle socket, ref byte data, nint length, int flags, ref byte to, int toLength);

    [DllImport("libc", SetLastError = true)]
    public static extern int recvmmsg(SafeHandle socket, nint messages, uint count, int flags, nint timeout);

    [DllImport("libc")]
    public static extern int timerfd_create(int clock, int flags);

    [DllImport("libc")]
    public static extern int timerfd_settime(SafeHandle timer, int flags, in TimerSetting setting, nint previous);

    [DllImport("libc")]
    public static extern nint read(SafeHandle timer, out long expirations, nint size);

    /// <summary>The C type <c>struct itimerspec</c> on 64-bit Linux.</summary>
    [StructLayout(LayoutKind.Sequential)]
    public readonly record struct TimerSetting(long IntervalSeconds, long IntervalNs, long DelaySeconds, long DelayNs);

    /// <summary>The C type <c>struct pollfd</c>.</summary>
    [StructLayout(LayoutKind.Sequential)]
    public record struct PollRequest(int Descriptor, short Requested, short Returned);
}
