using System.Diagnostics;

namespace Firecloud.Aspire.Hosting;

/// <summary>Provides directories for one run. The next run deletes them, because the nodes can outlive the app host.</summary>
internal static class TemporaryDirectories
{
    public static string Create(string root)
    {
        var directories = Directory.CreateDirectory(root).GetDirectories();
        var runningIds = Process.GetProcesses().Select(process => $"{process.Id}");
        foreach (var abandoned in directories.ExceptBy(runningIds, directory => directory.Name))
        {
            try
            {
                abandoned.Delete(recursive: true);
            }
            catch (Exception e) when (e is IOException or UnauthorizedAccessException)
            {
                // A node is still exiting, or another app host is deleting the directory.
            }
        }
        return Directory.CreateDirectory(Path.Combine(root, $"{Environment.ProcessId}", Path.GetRandomFileName())).FullName;
    }
}
