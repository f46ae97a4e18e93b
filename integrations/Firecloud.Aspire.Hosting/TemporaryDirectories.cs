using System.Diagnostics;

namespace Firecloud.Aspire.Hosting;

/// <summary>
/// Creates temporary data directories for one run of the app host. A later run deletes them, because the node processes can
/// outlive the app host.
/// </summary>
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
                // Leave the directory for a later run. A node is still exiting, or another app host is already deleting it.
            }
        }
        return Directory.CreateDirectory(Path.Combine(root, $"{Environment.ProcessId}", Path.GetRandomFileName())).FullName;
    }
}
