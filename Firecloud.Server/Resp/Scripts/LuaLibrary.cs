using System.Runtime.InteropServices;
using KeraLua;

namespace Firecloud.Server.Resp.Scripts;

/// <summary>Checks that the native library of Lua can run on this system.</summary>
internal static class LuaLibrary
{
    private static readonly string? Error = FindError();

    /// <exception cref="ScriptStoppedException">The library is missing or cannot run on this system.</exception>
    public static void ThrowIfUnavailable()
    {
        if (Error is not null)
            throw new ScriptStoppedException(Error);
    }

    private static string? FindError()
    {
        var problem = $"Scripts cannot run on this system ({RuntimeInformation.RuntimeIdentifier})";
        // musl loads the library although it lacks some functions of glibc, and the first call of one would end the process.
        if (OperatingSystem.IsLinux() && !HasGlibc)
            return $"{problem}, because the native library of Lua needs glibc. Use a distribution such as Debian or Ubuntu.";
        return NativeLibrary.TryLoad(LuaApi.Library, typeof(Lua).Assembly, searchPath: null, out _)
            ? null
            : $"{problem}, because the native library of Lua cannot be loaded. Install a build for this platform (see docs/reference/artifacts.md).";
    }

    public static bool HasGlibc =>
        OperatingSystem.IsLinux()
        && NativeLibrary.TryGetExport(NativeLibrary.GetMainProgramHandle(), "gnu_get_libc_version", out _);
}
