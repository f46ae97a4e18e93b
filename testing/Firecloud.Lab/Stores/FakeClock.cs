using System.Globalization;

namespace Firecloud.Lab.Stores;

/// <summary>Shifts the wall clock of a node with libfaketime.</summary>
/// <param name="path">The file from which the node reads the offset.</param>
internal sealed class FakeClock(string path)
{
    private static readonly string[] LibraryPaths =
    [
        "/usr/lib/x86_64-linux-gnu/faketime/libfaketime.so.1",
        "/usr/lib/aarch64-linux-gnu/faketime/libfaketime.so.1",
    ];

    /// <summary>Returns the environment variables that make a process use this clock.</summary>
    /// <exception cref="InvalidOperationException">libfaketime is not installed.</exception>
    public Dictionary<string, string> CreateEnvironment() =>
        new()
        {
            ["LD_PRELOAD"] = LibraryPaths.FirstOrDefault(File.Exists)
                ?? throw new InvalidOperationException("A wrong clock requires libfaketime. Install the package faketime."),
            ["FAKETIME_TIMESTAMP_FILE"] = path,
            ["FAKETIME_CACHE_DURATION"] = "1",
            ["FAKETIME_DONT_FAKE_MONOTONIC"] = "1",
            // This option would make timed waits in .NET return immediately.
            ["FAKETIME_FORCE_MONOTONIC_FIX"] = "0",
        };

    public void SetOffset(double seconds)
    {
        // Replace the file atomically, because the node may be reading it.
        File.WriteAllText(path + ".new", seconds.ToString("+0.###;-0.###", CultureInfo.InvariantCulture) + "\n");
        File.Move(path + ".new", path, overwrite: true);
    }
}
