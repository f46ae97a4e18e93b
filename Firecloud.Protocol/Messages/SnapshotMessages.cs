using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Messages;

/// <summary>Specifies what a <see cref="SnapshotRequest"/> does. The values are part of the wire format.</summary>
internal enum SnapshotStep : byte
{
    /// <summary>Returns the replica's configuration if the replica can take a snapshot.</summary>
    Probe = 1,

    /// <summary>
    /// Takes the snapshot and returns the configuration. The replica delays all its other messages until the pause ends.
    /// </summary>
    Pause = 2,

    /// <summary>
    /// Ends the pause and extends the snapshot's lifetime. Success proves that the pause had not ended earlier.
    /// </summary>
    Resume = 3,

    /// <summary>Returns the first records of an interval.</summary>
    Read = 4,

    /// <summary>Discards the snapshot.</summary>
    Release = 5,

    /// <summary>Returns only the hash of the records that a Read would return.</summary>
    Hash = 6,
}

/// <summary>A backup's request to one replica. See docs/internals/backups.md.</summary>
/// <param name="Step">The action.</param>
/// <param name="Id">The random ID of the snapshot. A replica receives at most one Pause per ID.</param>
/// <param name="Limit">
/// The timeout of a Pause in milliseconds, or the approximate maximum size of the response to a Read in bytes. With 0, the
/// replica chooses that size.
/// </param>
/// <param name="Interval">The keys to read.</param>
internal sealed record SnapshotRequest(SnapshotStep Step, ulong Id, int Limit, KeyInterval Interval)
{
    /// <summary>Gets the ID that all cells of the cluster share. The ID in a frame's header belongs to only one cell.</summary>
    public ulong ClusterId { get; init; }
}

/// <summary>The response to a <see cref="SnapshotRequest"/>.</summary>
/// <param name="IsDone">False if the replica cannot take the snapshot or no longer has it.</param>
internal sealed record SnapshotResponse(bool IsDone)
{
    private const byte HashVersion = 12;

    /// <summary>Gets the replica's configuration in response to a Probe or a Pause.</summary>
    public Configuration? Configuration { get; init; }

    /// <summary>Gets the replica's wall-clock time in response to a Probe or a Pause, in Unix milliseconds.</summary>
    public long WallMs { get; init; }

    /// <summary>Gets the number of user keys in response to a Probe or a Pause.</summary>
    public long KeyCount { get; init; }

    /// <summary>Gets a value indicating whether the replica supports <see cref="SnapshotStep.Hash"/>.</summary>
    public bool CanHash { get; init; }

    /// <summary>Gets the hash that replaces the records in response to a <see cref="SnapshotStep.Hash"/>.</summary>
    public UInt128? Hash { get; init; }

    /// <summary>Gets the records that were read, in key order and including tombstones.</summary>
    public IReadOnlyList<KeyedRecord> Records { get; init; } = [];

    /// <summary>Gets the last key that the records cover, or null if they cover the whole interval.</summary>
    public Key? Last { get; init; }

    /// <summary>
    /// Returns the response for a backup of the given protocol version. One that cannot decode a wide commit would save half of
    /// that transaction, so the response reports a lost snapshot, which makes it take another one.
    /// </summary>
    public SnapshotResponse ForVersion(byte version) =>
        version < CommitRecord.WideVersion && Records.Any(HasWideCommit) ? new(IsDone: false)
        : version < HashVersion && CanHash ? this with { CanHash = false }
        : this;

    private static bool HasWideCommit(KeyedRecord record) =>
        TransactionKeys.IsSlot(record.Key.Span) && CommitRecord.IsWide(record.Stored.Record.Value);
}
