using System.Runtime.InteropServices;
using Firecloud.Common.Runtime;
using Firecloud.Server.Resp.Scripts;

namespace Firecloud.Host.Startup;

/// <summary>
/// Limits glibc's allocator to one arena. With several, it retains the memory of evicted cache blocks in each of them, and a busy
/// node keeps growing. See "Memory" in docs/operations/sizing.md.
/// </summary>
internal static class NativeAllocator
{
    private const string ArenaVariable = "MALLOC_ARENA_MAX";

    private const string MapThresholdVariable = "MALLOC_MMAP_THRESHOLD_";
    private const long SmallHeapBytes = 1L << 30;

    /// <summary>The index of <c>starttime</c> among the fields after the program name in proc_pid_stat(5).</summary>
    private const int StartTimeIndex = 19;

    /// <summary>
    /// Executes the program again in the same process, unless the number of arenas is already set. mallopt would come too late,
    /// because the threads of the runtime have created their arenas. If the execution fails, this method returns.
    /// </summary>
    public static void Configure()
    {
        if (
            !LuaLibrary.HasGlibc
            || Environment.GetEnvironmentVariable(ArenaVariable) is not null
            || Environment.ProcessPath is not { } program
        )
            return;
        // By default, glibc raises this threshold after a large block is freed. Such blocks then fragment the arena, which can
        // exceed the memory limit of a small container.
        if (MemoryPlan.AvailableBytes < SmallHeapBytes)
            _ = Libc.setenv(Libc.ToCString(MapThresholdVariable), Libc.ToCString("131072"), overwrite: 0);
        // The new runtime creates its diagnostics socket under the same name. The socket may not exist, so errors are ignored.
        _ = Libc.unlink(Libc.ToCString(GetDiagnosticsSocketPath()));
        var arguments = File.ReadAllText("/proc/self/cmdline").Split('\0')[..^1];
        if (Libc.setenv(Libc.ToCString(ArenaVariable), Libc.ToCString("1"), overwrite: 0) == 0)
            _ = Libc.execv(Libc.ToCString(program), [.. arguments.Select(Marshal.StringToCoTaskMemUTF8), 0]);
    }

    // The name includes the start time of the process, because killed processes with the same ID leave their sockets behind.
    private static string GetDiagnosticsSocketPath()
    {
        var stat = File.ReadAllText("/proc/self/stat");
        var fieldsAfterName = stat[(stat.LastIndexOf(')') + 2)..].Split(' ');
        var startTime = fieldsAfterName[StartTimeIndex];
        return Path.Combine(Path.GetTempPath(), $"dotnet-diagnostic-{Environment.ProcessId}-{startTime}-socket");
    }
}
