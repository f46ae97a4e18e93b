using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Transactions;

/// <summary>
/// Caches the state of the keys that recent scripts have used, so that the next script can run speculatively on that state. The
/// state is always validated, so a stale entry only causes the script to run again.
/// </summary>
/// <param name="records">The storage, which must be thread-safe.</param>
internal sealed class GuessCache(ICache<Key, Record> records)
{
    private const int MaxValueBytes = 256 << 10;

    /// <summary>Returns the probable state of a key.</summary>
    /// <param name="key">The key.</param>
    /// <param name="absent">The state of an absent key at the current time.</param>
    public OperationResult Guess(Key key, in OperationResult absent) =>
        records.Find(key) is { } record && (record.ExpiresAt == 0 || record.ExpiresAt > absent.OwnerWallMs)
            ? absent with
            {
                Version = record.Version,
                Value = record.Value,
                ValueKind = record.ValueKind,
                ValueKnown = true,
                ExpiresAt = record.ExpiresAt,
                LeaseMs = record.LeaseMs,
            }
            : absent;

    public bool Contains(Key key) => records.Find(key) is not null;

    /// <summary>Stores the state of a key after its transaction has committed.</summary>
    public void Remember(TransactionKey key)
    {
        records.Remove(key.Key);
        var record = key.Changes.Current;
        // A stale root would make a script fetch pages that no longer exist.
        if (record.Value is not { Length: <= MaxValueBytes } value || ValueKinds.IsTree(record.ValueKind))
            return;
        records.Add(
            key.Key,
            record.WithVersion(key.HasChanges ? key.NewVersion : key.Read.Version),
            key.Key.Length + value.Length
        );
    }
}
