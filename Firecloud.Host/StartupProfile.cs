// A client command spends most of its time loading types and compiling methods. The runtime can record these methods in a profile
// (System.Runtime.ProfileOptimization), and prepares them on another core during the next run.
//
// The runtime overwrites the profile in place and may crash on a corrupt one. Each process therefore moves the profile to a
// private path, and moves the new recording back only when it is complete. A profile that causes a crash is never used again.
using System.Runtime;
using Firecloud.Common.Runtime;

namespace Firecloud.Host;

/// <summary>
/// Speeds up a command's startup by replaying its JIT profile, and records a new profile. Disposing the instance saves the new
/// profile in the user's cache directory.
/// </summary>
/// <remarks>The profile only affects speed, so all file errors are ignored. It contains no keys, values or secrets.</remarks>
internal sealed class StartupProfile : IDisposable
{
    private readonly string _sharedPath;
    private readonly string _ownPath;
    private readonly Action<string?> _useProfile;

    private StartupProfile(string path, Action<string?> useProfile)
    {
        _sharedPath = path;
        _ownPath = $"{path}.{Path.GetRandomFileName()}";
        _useProfile = useProfile;
    }

    /// <summary>Starts replaying and recording a command's JIT profile. Call this method at most once per process.</summary>
    /// <returns>The profile, or null if the user has no private cache directory or the operating system is not Linux.</returns>
    public static StartupProfile? Start(string command) => Start(command, Environment.GetEnvironmentVariable, UseProfile);

    /// <inheritdoc cref="Start(string)"/>
    /// <param name="command">The name of the command.</param>
    /// <param name="getVariable">A function that returns the value of an environment variable.</param>
    /// <param name="useProfile">
    /// An action that replays the profile at the given path and starts recording. When called with null, it stops recording and
    /// writes the new profile to the earlier path.
    /// </param>
    internal static StartupProfile? Start(string command, Func<string, string?> getVariable, Action<string?> useProfile)
    {
        var cache = getVariable("XDG_CACHE_HOME") is ['/', ..] configured ? configured : Path.Join(getVariable("HOME"), ".cache");
        var directory = Path.Join(cache, "firecloud");
        try
        {
            if (!Platform.UsesLinuxApis || !Path.IsPathRooted(directory) || !PrivateFiles.TryCreateDirectory(directory))
                return null;
            var profile = new StartupProfile(Path.Join(directory, $"{command}.profile"), useProfile);
            var exists = TryMove(profile._sharedPath, profile._ownPath);
            useProfile(profile._ownPath);
            // The runtime has read the whole file. Delete it now, so that a killed process leaves no file behind.
            if (exists)
                File.Delete(profile._ownPath);
            return profile;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return null;
        }
    }

    /// <inheritdoc/>
    public void Dispose()
    {
        _useProfile(null);
        TryMove(_ownPath, _sharedPath);
    }

    private static void UseProfile(string? path)
    {
        if (path is not null)
            ProfileOptimization.SetProfileRoot(Path.GetDirectoryName(path)!);
        ProfileOptimization.StartProfile(Path.GetFileName(path));
    }

    private static bool TryMove(string from, string to)
    {
        try
        {
            // Check first, because a missing file is common and the first exception of a process takes several milliseconds.
            if (!File.Exists(from))
                return false;
            File.Move(from, to, overwrite: true);
            return true;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return false;
        }
    }
}
