using System.Runtime.InteropServices;
using Firecloud.Host.Shell;
using Firecloud.Server.Resp.Scripts;

namespace Firecloud.Host.Startup;

/// <summary>
/// Limits glibc's allocator to one arena. With several, it retains the memory of evicted cache blocks in each of them, and a busy
/// node keeps growing. See "Memory under full load" in docs/internals/endurance.md.
/// </summary>
internal static class NativeAllocator
{
    private const string ArenaVariable = "MALLOC_ARENA_MAX";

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
        // The new runtime creates its diagnostics socket under the same name.
        if (Directory.Exists(Path.GetTempPath()))
            Array.ForEach(
                Directory.GetFiles(Path.GetTempPath(), $"dotnet-diagnostic-{Environment.ProcessId}-*-socket"),
                File.Delete
            );
        var arguments = File.ReadAllText("/proc/self/cmdline").Split('\0')[..^1];
        if (Libc.setenv(Libc.ToCString(ArenaVariable), Libc.ToCString("1"), overwrite: 0) == 0)
            _ = Libc.execv(Libc.ToCString(program), [.. arguments.Select(Marshal.StringToCoTaskMemUTF8), 0]);
    }
}
