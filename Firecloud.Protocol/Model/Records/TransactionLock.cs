namespace Firecloud.Protocol.Model;

/// <summary>Identifies one attempt of a transaction.</summary>
/// <param name="Slot">
/// The random name of the commit slot that records the outcome. The name is never sent to other clients, because a client that
/// knows it could forge the outcome.
/// </param>
/// <param name="Attempt">The number of the attempt among all attempts that have used the slot.</param>
internal readonly record struct TransactionId(UInt128 Slot, ulong Attempt)
{
    public static TransactionId Read(ref ByteReader reader) =>
        new(new UInt128(reader.ReadFixed64(), reader.ReadFixed64()), reader.ReadVarint());

    public void Write(ByteWriter writer)
    {
        writer.WriteFixed64((ulong)(Slot >> 64));
        writer.WriteFixed64((ulong)Slot);
        writer.WriteVarint(Attempt);
    }
}

/// <summary>The part of a record that reserves the key for a transaction. See docs/internals/transactions.md.</summary>
/// <param name="Id">The attempt that holds the lock.</param>
/// <param name="SlotVersion">The version that the commit slot must still have for the attempt to commit.</param>
/// <param name="Priority">The positive rank of the transaction. A lower number means an older transaction.</param>
/// <param name="TimeoutMs">
/// How long other requests wait before the shard owner treats the lock as abandoned and resolves it, in milliseconds.
/// </param>
internal sealed record TransactionLock(TransactionId Id, RecordVersion SlotVersion, long Priority, int TimeoutMs)
{
    /// <summary>
    /// The maximum <see cref="TimeoutMs"/> of a transaction with few keys. It is low enough that an abandoned lock can be
    /// resolved within one second.
    /// </summary>
    public const int MaxBaseTimeoutMs = 750;

    /// <summary>The highest <see cref="TimeoutMs"/>, which only a slow transaction with thousands of keys needs.</summary>
    public const int MaxTimeoutMs = 10_000;

    /// <summary>
    /// The maximum time that a request waits for a transaction lock, in milliseconds. The shard owner then refuses the request as
    /// busy, and the gateway resends it.
    /// </summary>
    public const int MaxWaitMs = 1000;

    /// <summary>Gets the version of the record that added the lock. The transaction's write receives this version.</summary>
    public RecordVersion Version { get; init; }

    /// <summary>Gets the owner's cluster time when it added the lock, in Unix milliseconds.</summary>
    public long WallMs { get; init; }

    /// <summary>
    /// Gets the time from which replicas report the lock to the shard owner, in Unix milliseconds. The owner decides on its own
    /// monotonic clock whether the lock is overdue.
    /// </summary>
    public long OverdueAt => WallMs + TimeoutMs;

    /// <summary>Reads a lock. Out-of-range values are clamped, because a client may have supplied the bytes.</summary>
    public static TransactionLock Read(ref ByteReader reader)
    {
        var id = TransactionId.Read(ref reader);
        reader.TryReadVersion(out var slotVersion, allowsAnyMember: true);
        var priority = Math.Max(1, reader.ReadSigned());
        var timeoutMs = (int)Math.Clamp(reader.ReadVarint(), 1, MaxTimeoutMs);
        reader.TryReadVersion(out var version);
        return new TransactionLock(id, slotVersion, priority, timeoutMs) { Version = version, WallMs = reader.ReadSigned() };
    }

    public void Write(ByteWriter writer)
    {
        Id.Write(writer);
        writer.WriteVersionOfAnyMember(SlotVersion); // Client-supplied, so the member index in it may be invalid.
        writer.WriteSigned(Priority);
        writer.WriteInt32(TimeoutMs);
        writer.WriteVersion(Version);
        writer.WriteSigned(WallMs);
    }
}
