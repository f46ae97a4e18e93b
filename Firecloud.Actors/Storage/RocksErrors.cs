namespace Firecloud.Actors.Storage;

/// <summary>
/// Translates RocksDB errors into store exceptions. Errors are classified by message text, because the .NET binding exposes no
/// error codes.
/// </summary>
internal static class RocksErrors
{
    /// <summary>
    /// Returns true if the error means that data is corrupt or files are missing, in which case the store is considered lost.
    /// </summary>
    /// <param name="message">The RocksDB error message, which starts with the kind of error.</param>
    public static bool IsDamage(string message)
    {
        if (message.Contains("Permission denied", StringComparison.Ordinal) || IsNewer(message))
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
    /// <param name="place">A description of the location of the data.</param>
    /// <param name="what">A description of the part that could not be decoded.</param>
    public static StoreRefusedException OfUnknown(string place, string what) =>
        new(
            $"{place} has a valid checksum but cannot be decoded: {what} A newer version of Firecloud wrote this data. Run that version. Nothing was changed."
        );

    // RocksDB reports a table file in a newer format as corruption.
    private static bool IsNewer(string message) => message.Contains("newer version of RocksDB", StringComparison.Ordinal);

    public static Exception OfOpening(string folder, Exception e)
    {
        if (
            e.Message.Contains("lock hold by", StringComparison.Ordinal)
            || e.Message.Contains("While lock file", StringComparison.Ordinal)
        )
        {
            return new StoreRefusedException($"The data directory {folder} is in use by this process or another one. Stop the node that uses it first.", e);
        }
        return IsDamage(e.Message)
            ? new DamagedStoreException($"The store in {folder} is corrupt: {e.Message}", e)
            : new StoreRefusedException($"The store in {folder} cannot be opened: {e.Message}", e);
    }

    public static Exception OfReading(string place, Exception e) =>
        IsNewer(e.Message) ? OfUnknown(place, e.Message)
        : IsDamage(e.Message) ? new DamagedStoreException($"{place} cannot be read: {e.Message}", e)
        : new StoreFailedException($"{place} cannot be read: {e.Message}", e);
}
