using Firecloud.Actors.Settings;
using Firecloud.Common.Files;
using Firecloud.Protocol.Model;
using Firecloud.Storage;

namespace Firecloud.Actors.Spare;

/// <summary>
/// Stores a spare's cell assignment in a file next to its data directory. The file is created before the store and deleted after
/// it, so a store never exists without the file. A node that stores its data in memory keeps no file.
/// </summary>
/// <param name="storage">The storage settings of the spare.</param>
internal sealed class SpareDirectory(StorageSettings storage)
{
    private string FilePath => storage.DataDirectory + ".assignment";

    private string Parent => Path.GetDirectoryName(storage.DataDirectory)!;

    /// <summary>Returns the stored assignment, or null if there is none.</summary>
    /// <param name="isReadOnly">True to skip checking that the directory is writable.</param>
    /// <exception cref="StoreRefusedException">
    /// The directory cannot be used. The message gives the reason and the remedy.
    /// </exception>
    public Assignment? Load(bool isReadOnly = false)
    {
        if (!storage.IsOnDisk)
            return null;
        // Check the format first, so that an assignment file from a newer version is not reported as corrupt.
        StoreFormat.CheckMarkers(storage.DataDirectory);
        try
        {
            if (File.Exists(FilePath))
                return Assignment.Decode(File.ReadAllBytes(FilePath));
            RequireUnused();
            if (isReadOnly)
                return null;
            // Test that the directory is writable, so that a problem appears at startup and not when a cell needs this node.
            Directory.CreateDirectory(Parent);
            File.WriteAllBytes(FilePath + ".new", []);
            File.Delete(FilePath + ".new");
            return null;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or MalformedBytesException)
        {
            throw new StoreRefusedException(
                $"{FilePath} cannot be used: {e.Message} Make its directory writable. If the file is corrupt, "
                    + "delete it and the data directory.",
                e
            );
        }
    }

    /// <summary>Stores an assignment durably.</summary>
    /// <exception cref="StoreRefusedException">Another node has used the data directory since <see cref="Load"/>.</exception>
    public void Save(Assignment assignment)
    {
        if (!storage.IsOnDisk)
            return;
        RequireUnused();
        DurableFiles.Write(FilePath + ".new", assignment.Encode());
        File.Move(FilePath + ".new", FilePath, overwrite: false);
        DurableFiles.SyncDirectoryAndAncestors(Parent);
    }

    /// <summary>Deletes the store, which must be closed, as well as any earlier stores and the assignment file.</summary>
    public void Clear()
    {
        if (!storage.IsOnDisk)
            return;
        // The store is renamed first, so that a crash cannot leave a partial store.
        StoreDirectory.DeleteIncomplete(storage.DataDirectory);
        if (Directory.Exists(storage.DataDirectory))
            StoreDirectory.MoveIncompleteAside(storage.DataDirectory);
        // Delete earlier stores too. Otherwise, the node would appear to have lost its state when it joins the next cell.
        foreach (var directory in StoreDirectory.GetPreviousStores(storage.DataDirectory))
            Directory.Delete(directory, recursive: true);
        DurableFiles.SyncDirectory(Parent);
        File.Delete(FilePath);
        DurableFiles.SyncDirectory(Parent);
    }

    /// <summary>
    /// Deletes an assignment that belongs to another address and has no store. Such an assignment remains after a spare was
    /// started with a member's address by mistake, and resuming it would make the spare act as that member.
    /// </summary>
    /// <returns>The assignment, or null if it was deleted.</returns>
    public Assignment? DiscardIfForeign(Assignment? assignment, Member address)
    {
        if (
            assignment is null
            || assignment.Address.HasSameAddress(address)
            || (Directory.Exists(storage.DataDirectory) && Directory.EnumerateFileSystemEntries(storage.DataDirectory).Any())
            || StoreDirectory.GetPreviousStores(storage.DataDirectory) is [_, ..]
        )
            return assignment;
        Clear();
        return null;
    }

    /// <summary>Returns the free space for the data directory in bytes, or null if the node stores its data in memory.</summary>
    public long? GetFreeBytes() => storage.IsOnDisk ? new DriveInfo(Parent).AvailableFreeSpace : null;

    // Throws if another node appears to have used the data directory, because Clear would later delete that node's data.
    private void RequireUnused()
    {
        var directory = storage.DataDirectory;
        var problem =
            File.Exists(FilePath) ? $"Another node has created {FilePath}."
            : Directory.Exists(directory) && Directory.EnumerateFileSystemEntries(directory).Any()
                ? $"The data directory {directory} is not empty, and {FilePath} does not exist."
            : StoreDirectory.GetPreviousStores(directory) is [var previous, ..]
                ? $"{previous} contains an earlier store, and {FilePath} does not exist. Move that store away."
            : null;
        if (problem is not null)
            throw new StoreRefusedException($"{problem} Start each spare with an empty data directory of its own.");
    }
}
