using System.Globalization;
using System.Runtime.InteropServices;
using Firecloud.Common.Files;
using Firecloud.Protocol.Model;
using RocksDbSharp;

namespace Firecloud.Storage;

/// <summary>
/// Rejects a data directory with an unsupported storage format before it can be modified or mistaken for a corrupt one.
/// </summary>
internal static class StoreFormat
{
    private const string MarkerPrefix = "format-";

    /// <summary>
    /// Gets the name of the empty marker file, which includes the storage format number. Unlike the store header, a file name
    /// cannot be partially written, and stays readable if a later version changes RocksDB's file formats.
    /// </summary>
    public static string MarkerFileName { get; } = $"{MarkerPrefix}{RocksLayout.Format}";

    /// <summary>Checks the format without writing. Opening a database for writing would replace its log and manifest.</summary>
    /// <exception cref="StoreRefusedException">The directory has another format.</exception>
    public static void Check(RocksStoreOptions options)
    {
        var directory = options.DataDirectory;
        CheckMarkers(directory);
        if (!StoreDirectory.HasDatabase(directory))
            return;
        try
        {
            var tuning = RocksTuning.CreateOptions(options, createIfMissing: false);
            using var db = RocksDb.OpenReadOnly(tuning, directory, false);
            var key = RocksLayout.KeyOf(RocksTable.Header);
            if (db.Get(key) is { } value)
                Check(directory, RocksLayout.ReadHeader(RocksLayout.VerifyChecksum(key, value)).Format);
            if (ListColumnFamilies(tuning, directory).Find(name => name != "default") is { } family)
                throw RocksErrors.NewerDatabase($"The store in {directory}", $"unknown column family '{family}'");
        }
        catch (RocksDbException e) when (RocksErrors.IsNewerFormat(e.Message))
        {
            throw RocksErrors.FromOpenError(directory, e);
        }
        catch (Exception e) when (e is RocksDbException or MalformedBytesException)
        {
            // Ignore the error; the read-write open that follows reports any real problem. A read-only handle does not take the
            // directory lock, so concurrent writes by another process can look like corruption.
        }
    }

    /// <summary>Gets the name of the marker file of the oldest supported format.</summary>
    public static string OldMarkerFileName { get; } = $"{MarkerPrefix}{RocksLayout.MinFormat}";

    /// <summary>Marks a directory with the current format, after which earlier versions refuse to open it.</summary>
    public static void Mark(string directory)
    {
        var marker = Path.Combine(directory, MarkerFileName);
        if (!File.Exists(marker))
        {
            DurableFiles.Write(marker, "");
            DurableFiles.SyncDirectory(directory);
        }
        File.Delete(Path.Combine(directory, OldMarkerFileName));
    }

    /// <exception cref="StoreRefusedException">The directory has the marker file of another format.</exception>
    public static void CheckMarkers(string directory)
    {
        try
        {
            foreach (var file in Directory.Exists(directory) ? Directory.GetFiles(directory, MarkerPrefix + "*") : [])
            {
                var number = Path.GetFileName(file.AsSpan())[MarkerPrefix.Length..];
                if (ulong.TryParse(number, CultureInfo.InvariantCulture, out var format))
                    Check(directory, format);
            }
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw new StoreRefusedException($"The data directory {directory} cannot be used: {e.Message}", e);
        }
    }

    /// <exception cref="StoreRefusedException">The format is not supported.</exception>
    public static void Check(string directory, ulong format)
    {
        if (format is >= RocksLayout.MinFormat and <= RocksLayout.Format)
            return;
        var remedy =
            format > RocksLayout.Format
                ? "A newer version of Firecloud wrote the directory. Start this node with that version or a later one."
                : "To keep the data, start the version of Firecloud that wrote the directory, run 'firecloud backup', and run "
                    + "'firecloud restore' against a new cluster with empty data directories.";
        throw new StoreRefusedException(
            $"The data directory {directory} has storage format {format}, but this program supports only formats "
                + $"{RocksLayout.MinFormat} to {RocksLayout.Format}. Nothing was changed. {remedy}"
        );
    }

    // RocksDb.ListColumnFamilies encodes the path in the ANSI code page on Windows, but RocksDB requires UTF-8.
    private static List<string> ListColumnFamilies(DbOptions options, string directory)
    {
        using var path = new RocksSafePath(directory);
        var list = Native.Instance.rocksdb_list_column_families(options.Handle, path.Handle, out var count);
        GC.KeepAlive(options);
        List<string> names = [];
        for (var i = 0; i < (int)count; i++)
            names.Add(Marshal.PtrToStringUTF8(Marshal.ReadIntPtr(list, i * IntPtr.Size))!);
        Native.Instance.rocksdb_list_column_families_destroy(list, count);
        return names;
    }
}
