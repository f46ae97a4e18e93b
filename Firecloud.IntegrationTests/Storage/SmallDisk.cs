using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Storage;

/// <summary>A small tmpfs file system for tests of full disks.</summary>
internal sealed class SmallDisk : IDisposable
{
    private readonly string _root;

    /// <param name="mebibytes">The size of the file system, in MiB.</param>
    /// <param name="root">The mount point, which must not exist yet, or null to use a new temporary directory.</param>
    public SmallDisk(int mebibytes, string? root = null)
    {
        _root = root is null
            ? Directory.CreateTempSubdirectory("firecloud-disk-").FullName
            : Directory.CreateDirectory(root).FullName;
        var error = Run("mount", "-t", "tmpfs", "-o", $"size={mebibytes}m", "tmpfs", _root);
        Assert.True(error is null, error);
    }

    public string DataDirectory => Path.Combine(_root, "store");

    public long FreeBytes => new DriveInfo(_root).AvailableFreeSpace;

    /// <summary>
    /// Fills the disk with one file until only the given number of bytes is free. Pass a negative number to delete the file.
    /// </summary>
    public void FillAllBut(long freeBytes)
    {
        var path = Path.Combine(_root, "other");
        File.Delete(path);
        if (freeBytes < 0)
            return;
        using var file = File.Create(path, bufferSize: 0);
        var block = new byte[64 << 10];
        try
        {
            for (long remaining; (remaining = FreeBytes - freeBytes) > 0; )
                file.Write(block, 0, (int)Math.Min(remaining, block.Length));
        }
        catch (IOException) when (freeBytes == 0)
        {
            // A running node has taken the last bytes.
        }
    }

    public void Dispose()
    {
        Run("umount", _root);
        Directory.Delete(_root);
    }

    private static string? Run(string program, params string[] arguments)
    {
        var run = Command.Run(Command.Program(program, arguments));
        return run.ExitCode == 0 ? null : $"{program}: {run.Errors}";
    }
}
