using RocksDbSharp;

namespace Firecloud.Storage;

/// <summary>
/// Translates RocksDB errors into store exceptions. Errors are classified by message text, because the .NET binding exposes no
/// error codes.
/// </summary>
internal static class RocksErrors
{
    // RocksDB passes on the error messages of the operating system, which differ between Unix and Windows.
    private static readonly string[] AccessErrors = ["Permission denied", "Access is denied", "used by another process"];
    private static readonly string[] LockErrors = ["lock hold by", "While lock file", "Failed to create lock file"];

    // RocksDB reports table files and manifest entries in a newer format as corruption.
    private static readonly string[] NewerFormatMessages =
    [
        "newer version of RocksDB",
        "unsupported format_version",
        "VersionEdit: unknown tag",
        "custom field not supported",
        "unsupported critical custom field",
    ];

    /// <summary>
    /// Returns true if the error means that data is corrupt or files are missing, in which case the store is considered lost.
    /// </summary>
    /// <param name="message">The RocksDB error message, which starts with the kind of error.</param>
    public static bool IsCorruption(string message)
    {
        if (AccessErrors.Any(message.Contains) || IsNewerFormat(message))
            return false;
        return message.StartsWith("Corruption", StringComparison.Ordinal)
            || (
                message.StartsWith("IO error", StringComparison.Ordinal)
                && message.Contains("No such file", StringComparison.Ordinal)
            );
    }

    /// <summary>
    /// Creates the exception for data that has a valid checksum but an unknown format. Such data is not reported as corrupt,
    /// because the member would then discard an intact store.
    /// </summary>
    /// <param name="location">A description of the location of the data.</param>
    /// <param name="detail">A description of the part that could not be decoded.</param>
    public static StoreRefusedException UnknownFormat(string location, string detail) =>
        new(
            $"{location} has a valid checksum but cannot be decoded: {detail} A newer version of Firecloud wrote this data. Run that version. Nothing was changed."
        );

    /// <summary>Creates the exception for database files that use an unknown feature of RocksDB.</summary>
    public static StoreRefusedException NewerDatabase(string location, string detail) =>
        new(
            $"{location} has a format that this program does not support ({detail}). If a newer version of Firecloud has used the "
                + "data directory, run that version. Otherwise, move the directory aside, so that the node recovers from the other members."
        );

    public static bool IsNewerFormat(string message) =>
        Array.Exists(NewerFormatMessages, text => message.Contains(text, StringComparison.Ordinal));

    public static Exception FromOpenError(string directory, Exception e)
    {
        if (IsNewerFormat(e.Message))
            return NewerDatabase($"The store in {directory}", e.Message);
        if (LockErrors.Any(e.Message.Contains))
        {
            return new StoreRefusedException(
                $"The data directory {directory} is in use by this process or another one. Stop the node that uses it first.",
                e
            );
        }
        return IsCorruption(e.Message)
            ? new StoreCorruptedException($"The store in {directory} is corrupt: {e.Message}", e)
            : new StoreRefusedException($"The store in {directory} cannot be opened: {e.Message}", e);
    }

    public static Exception FromReadError(string location, Exception e) =>
        IsNewerFormat(e.Message) ? NewerDatabase(location, e.Message)
        : IsCorruption(e.Message) ? new StoreCorruptedException($"{location} cannot be read: {e.Message}", e)
        : new StoreFailedException($"{location} cannot be read: {e.Message}", e);

    /// <summary>
    /// Checks the status of an iterator, because an iterator that reaches a corrupt block stops as if there were no more keys.
    /// </summary>
    public static void ThrowIfTruncated(Iterator iterator, Func<string> describeRow)
    {
        try
        {
            Native.Instance.rocksdb_iter_get_error(iterator.Handle);
        }
        catch (RocksDbException e)
        {
            throw FromReadError(describeRow(), e);
        }
    }
}
