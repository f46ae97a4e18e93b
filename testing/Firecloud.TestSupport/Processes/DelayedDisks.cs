using System.Diagnostics;

namespace Firecloud.TestSupport.Processes;

/// <summary>Delays the syncs and reads of server processes with delay-disk.c. This class requires Linux, root and gcc.</summary>
internal sealed class DelayedDisks
{
    /// <summary>The delay of an operation that does not return until the delay is lowered.</summary>
    public static readonly TimeSpan Hung = TimeSpan.FromDays(365);

    private const int SyncOffset = 0;
    private const int ReadOffset = sizeof(long);

    private readonly string _directory;

    private DelayedDisks(string directory) => _directory = directory;

    /// <summary>Gets the reason why this machine cannot delay disks, or null if none is known.</summary>
    public static string? UnsupportedReason => Command.IsInstalled("gcc") ? null : "gcc is not installed (package gcc).";

    private string Launcher => Path.Combine(_directory, "delay-disk");

    /// <summary>Compiles the launcher, and creates the disks without delays.</summary>
    /// <param name="directory">The directory for the launcher's files. Only reads of files below it can be delayed.</param>
    /// <param name="members">The number of disks.</param>
    /// <exception cref="SetupException">The launcher could not be compiled.</exception>
    public static async Task<DelayedDisks> CreateAsync(string directory, int members)
    {
        var disks = new DelayedDisks(directory);
        var source = Path.Combine(Command.Root, "testing/Firecloud.TestSupport/Processes/delay-disk.c");
        var build = await Command.RunAsync(Command.Program("gcc", "-O", "-o", disks.Launcher, source));
        if (build.ExitCode != 0)
            throw new SetupException($"Cannot compile {source}: {build.Errors}");
        for (var member = 0; member < members; member++)
            await File.WriteAllBytesAsync(disks.GetControlFile(member), new byte[2 * sizeof(long)]);
        return disks;
    }

    /// <summary>Wraps a command so that a member's disk delays apply to it. The wrapper keeps the command's process ID.</summary>
    public ProcessStartInfo Wrap(int member, ProcessStartInfo command) =>
        Command.Program(Launcher, [GetControlFile(member), _directory, command.FileName, .. command.ArgumentList]);

    public void SetSyncDelay(int member, TimeSpan delay) => Write(member, SyncOffset, delay);

    public void SetReadDelay(int member, TimeSpan delay) => Write(member, ReadOffset, delay);

    private string GetControlFile(int member) => Path.Combine(_directory, $"disk-{member}.delays");

    private void Write(int member, int offset, TimeSpan delay)
    {
        using var file = File.OpenHandle(GetControlFile(member), FileMode.Open, FileAccess.Write, FileShare.ReadWrite);
        RandomAccess.Write(file, BitConverter.GetBytes((long)delay.TotalMicroseconds), offset);
    }
}
