using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;

namespace Firecloud.Storage;

/// <summary>
/// The store interface for the actor that owns a store. It extends record access with methods that sync the store, monitor the
/// disk and close the store.
/// </summary>
internal interface IOpenStore : IRecordStore, IDisposable
{
    /// <summary>
    /// Gets a human-readable reason why the store has no data from a previous run. The text completes a sentence that begins with
    /// "This node", for example "kept its records in memory only and was restarted".
    /// </summary>
    string EmptyReason { get; }

    /// <summary>Gets the number of flushes and compactions that have failed since the store was opened.</summary>
    long BackgroundErrors => 0;

    /// <summary>Sets the table in which the store records the sizes of the large values that it writes or reads.</summary>
    LargeValueSizes LargeValues { set; }

    /// <summary>Sets the callback for each record that is written. The record need not be chosen.</summary>
    Action<Key, Record>? OnStored { set; }

    /// <summary>Gets the number of stored B-tree pages of large collections, and how many of them are unreferenced.</summary>
    PageTotals Pages { get; }

    /// <summary>
    /// Enumerates, in key order, the keys that have more stored pages than their B+-trees refer to, each with its number of
    /// surplus pages. The result may ignore writes that are not synced. The store must not change during the enumeration.
    /// </summary>
    /// <param name="start">The inclusive lower bound of the keys.</param>
    IEnumerable<(Key Key, long Pages)> GetGarbage(byte[] start);

    /// <summary>Makes all previous writes durable.</summary>
    /// <returns>
    /// A task that completes when the writes are durable. The task is already complete if there is nothing to sync.
    /// </returns>
    ValueTask SyncAsync();

    /// <summary>Makes the next <see cref="SyncAsync"/> write to the disk even if nothing has changed.</summary>
    void RequestDiskProbe() { }

    /// <summary>
    /// Checks the disk space and performs periodic maintenance. This method must be called several times per second, even when
    /// nothing is written.
    /// </summary>
    /// <param name="cacheMarginBytes">The part of the headroom that neither caches nor garbage may occupy.</param>
    /// <returns>The current disk space status.</returns>
    DiskSpaceStatus Poll(long cacheMarginBytes = 0);

    /// <summary>Returns the size of the store and the number of bytes that await compaction.</summary>
    (long SizeBytes, long PendingCompactionBytes) GetSize() => default;

    /// <summary>
    /// Starts a background scrub that repeatedly reads the entire store, so that corruption is detected before the data is
    /// needed.
    /// </summary>
    /// <param name="pacer">The pacer that limits the bulk work of the replica.</param>
    /// <param name="onFailure">A callback that is invoked once, on another thread, with the error that the scrub found.</param>
    void StartScrub(BulkStepPacer pacer, Action<Exception> onFailure);

    /// <summary>
    /// Marks the store as untrustworthy, so that it is never used again, even after a restart. The caller may only dispose of the
    /// store afterwards.
    /// </summary>
    /// <param name="reason">A human-readable description of the problem.</param>
    void Abandon(string reason);
}
