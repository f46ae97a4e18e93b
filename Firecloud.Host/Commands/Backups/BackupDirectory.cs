using Firecloud.Host.Backup;

namespace Firecloud.Host.Commands.Backups;

/// <summary>Creates the directory of scheduled backups, and deletes the backups that are no longer needed.</summary>
internal static class BackupDirectory
{
    /// <summary>Creates the backup target directory, unless it exists or the path has a file extension.</summary>
    /// <param name="target">The path from the command line.</param>
    /// <param name="isRequired">True if the target must be a directory, whatever its name.</param>
    /// <exception cref="BackupFileException">The directory cannot be created.</exception>
    public static void Prepare(string target, bool isRequired)
    {
        if (Directory.Exists(target) || (!isRequired && Path.HasExtension(target)))
            return;
        var path = Path.TrimEndingDirectorySeparator(Path.GetFullPath(target));
        if (Path.Exists(path))
            throw new BackupFileException($"{path} already exists and is not a directory. Move it, or specify another path.");
        // Do not create a missing parent. It is often an unmounted volume, so the backup would go to the wrong disk.
        if (Path.GetDirectoryName(path) is var parent && !Directory.Exists(parent))
            throw new BackupFileException($"{path} cannot be written, because {parent} does not exist. Create or mount it.");
        try
        {
            Directory.CreateDirectory(path);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw new BackupFileException($"{path} cannot be created: {e.Message} Specify a writable directory.", e);
        }
    }

    /// <summary>Returns the only backup or the latest full backup in a directory, and any other path unchanged.</summary>
    /// <exception cref="BackupFileException">The directory has backups of several clusters.</exception>
    public static string ResolveFile(string path)
    {
        var files = Directory.Exists(path) ? Directory.GetFiles(path, "*.backup", new EnumerationOptions()) : [];
        if (files is [var only])
            return only;
        var latest = files
            .Order(StringComparer.Ordinal)
            .GroupBy(file => BackupNames.GetOrigin(Path.GetFileName(file)))
            .Where(cluster => cluster.Key is not null)
            .Select(cluster => cluster.Last())
            .ToList();
        return latest switch
        {
            [] => path,
            [var file] => file,
            _ => throw new BackupFileException(
                $"{path} has backups of {latest.Count} clusters, so specify a file. The latest of each cluster are: "
                    + string.Join(", ", latest)
            ),
        };
    }

    /// <summary>Deletes a cluster's old backups, and keeps the newest <paramref name="keep"/> intact ones.</summary>
    /// <param name="newest">The backup that was just written.</param>
    /// <param name="keep">The number of intact backups to keep, including <paramref name="newest"/>.</param>
    /// <param name="warn">Receives a message for each file that cannot be read or deleted.</param>
    /// <param name="cancellationToken">A token that cancels the verification.</param>
    /// <exception cref="BackupFileException">The new backup is damaged. Nothing was deleted.</exception>
    public static void Prune(BackupSummary newest, int keep, Action<string> warn, CancellationToken cancellationToken)
    {
        var newFile = new FileInfo(newest.File);
        var clusterId = newest.Header.ClusterId;
        var origin = BackupNames.GetOrigin(newFile.Name) ?? clusterId;
        FirecloudBackup.Verify(newest.File, progress: null, cancellationToken);
        // Prune only backups older than the new one, so that two concurrent runs cannot delete each other's new backups.
        var older = newFile
            .Directory!.GetFiles()
            .Where(file => BackupNames.GetOrigin(file.Name) == origin && file.LinkTarget is null)
            .Where(file => string.CompareOrdinal(file.Name, newFile.Name) < 0)
            .Select(file => file.FullName)
            .OrderDescending(StringComparer.Ordinal);
        var kept = 1;
        foreach (var file in older)
        {
            try
            {
                using (var reader = new BackupReader(file))
                {
                    if (reader.Header.ClusterId != clusterId || reader.Header.IsPartial)
                        continue;
                }
                if (kept < keep)
                {
                    if (FirecloudBackup.Verify(file, progress: null, cancellationToken).CorruptKeys.Count == 0)
                        kept++;
                }
                else
                {
                    File.Delete(file);
                }
            }
            catch (Exception e) when (e is BackupFileException or IOException or UnauthorizedAccessException)
            {
                warn($"--keep skipped a file. {e.Message}");
            }
        }
    }
}
