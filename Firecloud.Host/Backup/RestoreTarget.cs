using Firecloud.Client;
using Firecloud.Client.Bulk;
using Firecloud.Protocol.Model;

namespace Firecloud.Host.Backup;

/// <summary>
/// Checks whether an interrupted restore can be resumed, by comparing the cluster's data with the backup. A stored progress
/// marker would not show whether clients have written keys since the interruption.
/// </summary>
internal sealed class RestoreTarget
{
    private readonly List<bool> _isRestored = [];
    private readonly Dictionary<Key, RecordVersion> _outdated = [];

    /// <summary>Checks that a cluster contains only unchanged copies of a backup's keys.</summary>
    /// <param name="stored">The cluster's records in key order, with large collections expanded into chunks.</param>
    /// <param name="saved">The records of the backup. If they are not in key order, the check can fail needlessly.</param>
    /// <param name="minEpoch">
    /// The minimum epoch of a restored key's version. Keys with a lower epoch must be written again.
    /// </param>
    /// <param name="step">The progress tracker that counts the compared keys.</param>
    /// <exception cref="FirecloudRefusedException">The cluster contains other data.</exception>
    public static async Task<RestoreTarget> CheckAsync(
        IAsyncEnumerable<BackupRecord> stored,
        IEnumerable<BackupRecord> saved,
        long minEpoch,
        ProgressStep step
    )
    {
        using var file = saved.GetEnumerator();
        var target = new RestoreTarget();
        var sinceMissing = 0;
        await foreach (var found in stored.ConfigureAwait(false))
        {
            if (found.Offset > 0 && !(file.MoveNext() && IsCopy(found, file.Current)))
                throw CreateError();
            for (var order = -1; order < 0 && found.Offset == 0; )
            {
                order = MoveToNextKey(file) ? file.Current.Key.AsSpan().SequenceCompareTo(found.Key) : 1;
                // Count the keys since the first missing one. An interrupted restore leaves gaps only among its last writes, so
                // an earlier gap means that a client has deleted a key.
                if (sinceMissing > 0 || (order < 0 && file.Current.ExpiresAt == 0))
                    sinceMissing++;
                if (order > 0 || sinceMissing > BulkWriter.MaxWritesInFlight || (order == 0 && !IsCopy(found, file.Current)))
                    throw CreateError();
                var isOutdated = order == 0 && found.Version.Ballot.Epoch < minEpoch;
                if (isOutdated)
                    target._outdated[new Key(found.Key)] = found.Version;
                target._isRestored.Add(order == 0 && !isOutdated);
            }
            step.Add(found.KeyCount, found.Size);
        }
        step.Complete();
        return target;
    }

    /// <summary>Returns true if the key at a zero-based position of the backup need not be written again.</summary>
    public bool IsRestored(long position) => position < _isRestored.Count && _isRestored[(int)position];

    /// <summary>Returns the version that a key to be written has had during the check, which is none if it was absent.</summary>
    public RecordVersion GetVersion(byte[] key) => _outdated.GetValueOrDefault(new Key(key), RecordVersion.None);

    private static bool MoveToNextKey(IEnumerator<BackupRecord> file)
    {
        while (file.MoveNext())
        {
            if (file.Current.Offset == 0)
                return true;
        }
        return false;
    }

    private static FirecloudRefusedException CreateError() =>
        new(
            "The cluster already contains keys, so nothing was written. Restore into an empty cluster, use --prefix or "
                + "--database to restore only missing keys, or use --overwrite to discard the newer contents of existing keys. "
                + "--resume completes an interrupted restore if clients have not changed any key since."
        );

    // Returns true if a stored record is a restored copy of a backup record. A copy always gets a new version, so an equal
    // version means that the record is the original in the source cluster.
    private static bool IsCopy(BackupRecord found, BackupRecord saved) =>
        found.Version != saved.Version
        && (found.ValueKind, found.LeaseMs, found.Count) == (saved.ValueKind, saved.LeaseMs, saved.Count)
        && (saved.LeaseMs != 0 || found.ExpiresAt == saved.ExpiresAt)
        && found.Value.AsSpan().SequenceEqual(saved.Value);
}
