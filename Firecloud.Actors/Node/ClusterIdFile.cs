using System.Text;
using Akka.Event;
using Firecloud.Common.Files;

namespace Firecloud.Actors.Node;

/// <summary>
/// Stores the cluster ID in the file that <c>firecloud.cluster-id</c> names, from which the node then reloads it. The file
/// outlives the data directory, so that members that have all lost their data do not serve an empty cluster.
/// </summary>
/// <param name="path">The path of the file.</param>
/// <param name="log">The log for the result.</param>
internal sealed class ClusterIdFile(string path, ILoggingAdapter log)
{
    private ulong _lastId;

    /// <summary>Starts to store an ID, unless it is 0 or the same as in the previous call.</summary>
    public void Update(ulong id)
    {
        // A sync can take long, and must not delay the heartbeats.
        if (id != 0 && id != _lastId)
            _ = Task.Run(() => Write(id.ToString("x", null)));
        _lastId = id;
    }

    private void Write(string id)
    {
        try
        {
            // The node may not have reloaded a value that an operator has just written.
            if (File.Exists(path) && !string.IsNullOrWhiteSpace(File.ReadAllText(path)))
                return;
            // The file is written in place, because its directory is usually read-only. The reloader may have it open.
            using var file = new FileStream(path, FileMode.Create, FileAccess.Write, FileShare.ReadWrite);
            file.Write(Encoding.ASCII.GetBytes($"{id}\n"));
            DurableFiles.Sync(file);
            DurableFiles.SyncDirectoryAndAncestors(Path.GetDirectoryName(Path.GetFullPath(path))!);
            log.Info("F226 Stored the cluster ID {ClusterId} in {File}.", id, path);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            log.Warning(
                "F227 Cannot store the cluster ID {ClusterId} in {File}. Until that file has the ID, members that all lose "
                    + "their data start an empty cluster. {Reason}",
                id,
                path,
                e.Message
            );
        }
    }
}
