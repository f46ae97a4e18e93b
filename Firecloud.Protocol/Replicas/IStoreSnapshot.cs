using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Replicas;

/// <summary>The records that a store had at one instant. Only the thread that owns the store may use a snapshot.</summary>
internal interface IStoreSnapshot : IDisposable
{
    /// <summary>
    /// Gets a value indicating whether the snapshot can no longer be read. A store may dispose a snapshot to free memory.
    /// </summary>
    bool IsDisposed { get; }

    /// <summary>
    /// Enumerates the first records of an interval in key order. A key that was created after the snapshot may appear with
    /// <see cref="StoredRecord.None"/>, because skipping such keys could take unbounded time. The store must not change during
    /// the enumeration.
    /// </summary>
    IEnumerable<(Key Key, StoredRecord Stored)> GetRange(KeyInterval interval, int maxCount);
}
