using Firecloud.Client.Bulk;
using Firecloud.Protocol.Model;

namespace Firecloud.Host.Backup;

/// <summary>A file or a store from which a <see cref="Transfer"/> reads.</summary>
internal interface ITransferSource
{
    /// <summary>Gets the fraction of the keys that have been read, or 0 if it is unknown.</summary>
    double Fraction { get; }

    /// <summary>
    /// Enumerates all keys in any order, and throws if any cannot be read. If a key is repeated, its last value wins.
    /// </summary>
    IAsyncEnumerable<SourceRecord> ReadAsync();

    /// <summary>Gets the keys that an independent check has found to be read incompletely, each with the reason.</summary>
    IEnumerable<KeyValuePair<Key, string>> Misreads => [];
}

/// <summary>A store to which a <see cref="Transfer"/> writes.</summary>
internal interface ITransferTarget : ITransferSource
{
    /// <summary>Gets a value indicating whether a key is written only if it is absent at the time of the write.</summary>
    bool KeepsExistingKeys => false;

    /// <summary>Gets the keys that were not written, because they existed at the time of the write.</summary>
    IReadOnlyCollection<byte[]> KeptKeys => [];

    /// <summary>Gets a value indicating whether the transfer may have written or deleted a key.</summary>
    bool MayHaveChanged { get; }

    /// <summary>Enumerates at least those of the given keys that exist.</summary>
    IAsyncEnumerable<SourceRecord> ReadAsync(IReadOnlyList<Key> keys) => ReadAsync();

    /// <summary>Throws if the client is known to have read-only access.</summary>
    void ThrowIfReadOnly() { }

    /// <summary>
    /// Performs the checks of <see cref="RaiseEpochAsync"/> without raising the epoch, and throws if one fails.
    /// </summary>
    Task CheckEpochAsync(uint sourceEpoch) => Task.CompletedTask;

    /// <summary>Returns the reason why the client may not access a key of the target, or null if none is known.</summary>
    string? GetDenial(byte[] key) => null;

    /// <summary>Ensures that the target's future versions are higher than all versions of the given source epoch.</summary>
    Task RaiseEpochAsync(uint sourceEpoch);

    Task WriteAsync(IAsyncEnumerable<BackupRecord> records, ProgressStep step);

    Task DeleteAsync(IEnumerable<byte[]> keys, ProgressStep step);
}

/// <summary>A record of an <see cref="ITransferSource"/>.</summary>
/// <param name="Record">The record, whose key is in the form used in Firecloud.</param>
/// <param name="Error">The reason why Firecloud does not support the key, or null.</param>
internal readonly record struct SourceRecord(BackupRecord Record, string? Error = null)
{
    /// <summary>
    /// Creates a placeholder record for an unsupported key. Its value is an empty hash, which never equals a stored value.
    /// </summary>
    public static SourceRecord Unsupported(byte[] key, string error) =>
        new(new BackupRecord(key, [], RecordVersion.None, 0) { ValueKind = ValueKind.Hash }, error);

    /// <summary>Returns the reason why the record cannot be written to a target, or null.</summary>
    public string? GetError(SizeLimits limits, ITransferTarget target) =>
        Error ?? limits.ValidateStored(Record.Key, Chunks.GetLimitedBytes(Record)) ?? target.GetDenial(Record.Key);
}

/// <summary>The result of comparing one key.</summary>
internal enum KeyStatus : byte
{
    Equal,

    /// <summary>Only the source has the key.</summary>
    Missing,
    Different,

    /// <summary>Only the target has the key.</summary>
    Extra,

    /// <summary>The key of the source cannot be copied.</summary>
    Unsupported,
}
