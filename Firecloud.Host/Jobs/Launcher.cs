using System.ComponentModel;
using System.Globalization;
using System.Runtime.InteropServices;
using System.Text;
using Firecloud.Common.Runtime;

namespace Firecloud.Host.Jobs;

/// <summary>
/// Starts a program in a new process group, as a shell would. The program receives the environment, signal dispositions and
/// open-file limit that this process was started with.
/// </summary>
/// <remarks>
/// <see cref="System.Diagnostics.Process"/> is unsuitable: it searches the application and working directories before PATH,
/// cannot create a process group, re-encodes the environment and leaves SIGPIPE ignored.
/// </remarks>
internal static class Launcher
{
    /// <summary>
    /// The prefix of the environment variables that scripts/firecloud uses to pass values to this process. These variables are
    /// removed from the environment of started programs.
    /// </summary>
    public const string ScriptPrefix = "FIRECLOUD_SCRIPT_";

    /// <summary>The system shell.</summary>
    public const string Shell = "/bin/sh";

    private const int OpenFilesLimit = 7; // RLIMIT_NOFILE
    private const int ExecutePermission = 1; // X_OK
    private const short NewGroupAndDefaultSignals = 2 | 4; // POSIX_SPAWN_SETPGROUP | POSIX_SPAWN_SETSIGDEF

    // The buffer length, in 8-byte words, for each opaque C structure that posix_spawn uses. Each structure fits in 512 bytes.
    private const int OpaqueLength = 64;

    // Signals that are always reset to their default action in the child. The child would otherwise ignore them: the .NET runtime
    // sets SIGPIPE to SIG_IGN, and glibc's posix_spawn does the same for its internal signals 32 and 33.
    private static readonly int[] AlwaysResetSignals = [Libc.SigPipe, 32, 33];

    /// <summary>Resolves a program name through PATH. A name that contains a slash is returned unchanged.</summary>
    /// <returns>The first executable file that matches; otherwise the first non-executable match; otherwise null.</returns>
    public static string? Find(string name)
    {
        if (name.Contains('/', StringComparison.Ordinal))
            return name;
        // Skip empty PATH entries. A shell treats them as the working directory, but they are nearly always accidental.
        var matches = (Environment.GetEnvironmentVariable("PATH") ?? "/usr/bin:/bin")
            .Split(':', StringSplitOptions.RemoveEmptyEntries)
            .Select(directory => $"{directory}/{name}")
            .Where(File.Exists)
            .ToList();
        return matches.Find(path => Libc.access(Libc.ToCString(path), ExecutePermission) == 0) ?? matches.FirstOrDefault();
    }

    /// <summary>Starts a program with the caller's environment and returns its process ID, which is also its group ID.</summary>
    /// <param name="path">The path of the executable file, as returned by <see cref="Find"/>.</param>
    /// <param name="arguments">The program name and its arguments.</param>
    /// <param name="variable">An environment variable to add or replace.</param>
    /// <param name="defaultSignals">
    /// The signals to reset to their default action in the program. Pass the signals that this process chose to ignore after it
    /// started.
    /// </param>
    /// <exception cref="Win32Exception">The program cannot be executed.</exception>
    public static int Start(string path, string[] arguments, (string Name, string Value) variable, int[] defaultSignals)
    {
        // Decode the raw environment as Latin-1, which maps bytes to characters one to one, so that values that are not valid
        // UTF-8 reach the program unchanged.
        var environment = Encoding
            .Latin1.GetString(File.ReadAllBytes("/proc/self/environ"))
            .Split('\0', StringSplitOptions.RemoveEmptyEntries)
            .Where(v => !v.StartsWith(ScriptPrefix, StringComparison.Ordinal))
            .Where(v => !v.StartsWith($"{variable.Name}=", StringComparison.Ordinal))
            .Append($"{variable.Name}={variable.Value}")
            .Select(v => Encoding.Latin1.GetBytes(v + '\0'))
            .ToArray();
        try
        {
            return Spawn(path, arguments, environment, defaultSignals, input: null);
        }
        catch (Win32Exception e) when (e.NativeErrorCode == Libc.NotABinary && !IsBinary(path))
        {
            // The file is a text file without a #! line. Run it as a shell script, as a shell would.
            return Spawn(Shell, [Shell, "--", path, .. arguments[1..]], environment, defaultSignals, input: null);
        }
    }

    /// <summary>Starts a shell script with an empty environment and returns its process ID.</summary>
    /// <param name="script">The text of the script.</param>
    /// <param name="input">The file descriptor that becomes the standard input of the script.</param>
    /// <exception cref="Win32Exception">The shell cannot be started.</exception>
    public static int StartScript(string script, int input) => Spawn(Shell, [Shell, "-c", script], [], [], input);

    private static bool IsBinary(string path)
    {
        if (Libc.access(Libc.ToCString(path), 4) != 0) // R_OK
            return true;
        using var file = File.OpenRead(path);
        Span<byte> start = stackalloc byte[128];
        return start[..file.Read(start)].Contains((byte)0);
    }

    private static int Spawn(string path, string[] arguments, byte[][] environment, int[] defaultSignals, int? input)
    {
        var actions = new long[OpaqueLength];
        var attributes = new long[OpaqueLength];
        var signals = new long[OpaqueLength];
        foreach (var signal in AlwaysResetSignals.Concat(defaultSignals))
            signals[0] |= 1L << (signal - 1);
        _ = Libc.posix_spawnattr_init(attributes);
        _ = Libc.posix_spawnattr_setflags(attributes, NewGroupAndDefaultSignals);
        _ = Libc.posix_spawnattr_setsigdefault(attributes, signals);
        _ = Libc.posix_spawn_file_actions_init(actions);
        if (input is { } descriptor)
            _ = Libc.posix_spawn_file_actions_adddup2(actions, descriptor, 0);
        nint[] argv = [.. arguments.Select(Libc.ToCString).Select(CopyToNative), 0];
        nint[] envp = [.. environment.Select(CopyToNative), 0];

        // The program must inherit the open-file limit that this process was started with, but posix_spawn cannot set resource
        // limits. Temporarily apply that limit to this process while spawning.
        var limit = new ulong[2];
        var hasLimit = Libc.prlimit(0, OpenFilesLimit, null, limit) == 0;
        if (hasLimit && input is null && GetCallerOpenFileLimit(limit[1]) is { } soft)
            _ = Libc.prlimit(0, OpenFilesLimit, [soft, limit[1]], null);
        var error = Libc.posix_spawn(out var id, Libc.ToCString(path), actions, attributes, argv, envp);
        if (hasLimit)
            _ = Libc.prlimit(0, OpenFilesLimit, limit, null);

        _ = Libc.posix_spawn_file_actions_destroy(actions);
        foreach (var text in argv.Concat(envp))
            Marshal.FreeHGlobal(text);
        return error == 0 ? id : throw new Win32Exception(error);
    }

    // Returns the soft open-file limit that this process was started with, or null if it is unknown. The .NET runtime raises the
    // limit at startup, so the original value is taken from scripts/firecloud or from the parent process. The parent's value is
    // ignored if the parent has a different hard limit, because the limits were then changed between fork and exec.
    private static ulong? GetCallerOpenFileLimit(ulong hard)
    {
        var passed = Environment.GetEnvironmentVariable($"{ScriptPrefix}OPEN_FILES");
        if (ulong.TryParse(passed, CultureInfo.InvariantCulture, out var soft))
            return soft;
        var parent = new ulong[2];
        return Libc.prlimit(Libc.getppid(), OpenFilesLimit, null, parent) == 0 && parent[1] == hard ? parent[0] : null;
    }

    private static nint CopyToNative(byte[] bytes)
    {
        var copy = Marshal.AllocHGlobal(bytes.Length);
        Marshal.Copy(bytes, 0, copy, bytes.Length);
        return copy;
    }
}
