namespace Firecloud.Protocol.Model;

/// <summary>
/// A transaction's commit record. The transaction commits by writing this record to a reserved key, its commit slot. The record
/// holds all writes, so that any node can apply them.
/// </summary>
/// <param name="Attempt">The <see cref="TransactionId.Attempt"/> that has committed.</param>
/// <param name="Writes">The new states of the written keys.</param>
internal sealed record CommitRecord(ulong Attempt, IReadOnlyList<TransactionWrite> Writes)
{
    /// <summary>The maximum number of written keys that every supported protocol version can decode.</summary>
    public const int MaxKeys = 8192;

    /// <summary>The maximum number of written keys of a wide commit, which is one with more than <see cref="MaxKeys"/>.</summary>
    public const int MaxWideKeys = 16 * MaxKeys;

    /// <summary>The first protocol version that decodes a wide commit. An earlier one mistakes it for an abort.</summary>
    public const byte WideVersion = 12;

    /// <summary>The maximum number of read keys in a commit through the log.</summary>
    public const int MaxReads = 4 * MaxKeys;

    /// <summary>An upper bound for the encoded size of a write without its key and its value, in bytes.</summary>
    public const int MaxWriteOverheadBytes = 64;

    // The type tags that are stored in the first byte of a commit slot's value.
    private const byte NoCommit = 0;
    private const byte OnlyDeletes = 1;
    private const byte WithValues = 2;
    private const byte PreparedFlag = 4;

    private const int MinWriteBytes = 6;
    private const int MinReadBytes = 3;
    private const int MaxKeyBytes = 128 << 10; // Higher than any configured limit.

    /// <summary>The value of a commit slot that is new or whose transaction attempt was aborted.</summary>
    public static readonly byte[] Empty = [NoCommit];

    /// <summary>
    /// Gets the ID and commit slot version of the leader, the part of a cross-cell transaction that decides the outcome. If it is
    /// not null, this record is only prepared, and its writes must not be applied.
    /// </summary>
    public (TransactionId Id, RecordVersion SlotVersion)? Leader { get; init; }

    /// <summary>Gets the keys that a commit through the log has read but not written, with their read versions.</summary>
    public IReadOnlyList<(Key Key, RecordVersion Version)> Reads { get; init; } = [];

    /// <summary>Gets the number of leading <see cref="Reads"/> whose keys the owner must settle before it logs the commit.</summary>
    public int SettledReadCount { get; init; }

    /// <summary>Gets a value indicating whether a commit through the log leaves its locks to Finish operations.</summary>
    public bool KeepsLocks { get; init; }

    /// <summary>Gets a value indicating whether the transaction has neither read nor locked a key.</summary>
    public bool IsBlind => Reads.Count == 0 && Writes is [{ Version.IsNone: true }, ..];

    /// <summary>Returns true if a commit slot's value is a commit record.</summary>
    public static bool IsCommit(byte[]? slotValue) => slotValue is [OnlyDeletes or WithValues, ..];

    /// <summary>
    /// Returns true if a commit slot's value is a commit record that writes values, and so requires free disk space.
    /// </summary>
    public static bool StoresValues(byte[]? slotValue) =>
        slotValue is not (null or [NoCommit] or [OnlyDeletes or (OnlyDeletes | PreparedFlag), ..]);

    /// <summary>Returns an upper bound for the number of keys in a commit slot's value, without decoding it.</summary>
    public static int GetMaxKeyCount(byte[]? slotValue) =>
        Math.Min((slotValue?.Length ?? 0) / MinReadBytes, (IsWide(slotValue) ? MaxWideKeys : MaxKeys) + MaxReads);

    /// <summary>Returns true if a commit slot's value announces more than <see cref="MaxKeys"/> writes.</summary>
    public static bool IsWide(byte[]? slotValue)
    {
        if (slotValue is not { Length: > MaxKeys * MinWriteBytes } || !HasWrites(slotValue[0]))
            return false;
        try
        {
            var reader = new ByteReader(slotValue.AsSpan(1), Votes.MaxMembers, 0);
            return ReadHeader(ref reader, isPrepared: !IsCommit(slotValue)).WriteCount > MaxKeys;
        }
        catch (MalformedBytesException)
        {
            return false;
        }
    }

    /// <summary>Returns an error if the commit stores a value above the size limit, or null if it does not.</summary>
    public string? ValidateValues(SizeLimits limits) => limits.ValidateValue(Writes.Max(write => write.Value?.Length) ?? 0);

    /// <summary>
    /// Decodes a commit slot's value. An invalid value counts as an abort, because clients can write arbitrary data to the slot.
    /// The result must not depend on node settings, because all nodes must agree on the outcome.
    /// </summary>
    /// <param name="slotValue">The value of the slot, or null if the slot does not exist.</param>
    /// <returns>The commit, which may be only prepared, or null if the slot holds none.</returns>
    public static CommitRecord? Decode(byte[]? slotValue)
    {
        if (slotValue is not [var kindByte, ..] || !HasWrites(kindByte))
            return null;
        try
        {
            var reader = new ByteReader(slotValue.AsSpan(1), Votes.MaxMembers, 0);
            var (attempt, leader, count) = ReadHeader(ref reader, isPrepared: !IsCommit(slotValue));
            if (count > MaxWideKeys)
                return null;
            var writes = new TransactionWrite[count];
            for (var i = 0; i < writes.Length; i++)
            {
                var key = reader.ReadKey();
                var version = reader.ReadVersion();
                var value = reader.ReadOptionalBytes();
                var kind = ValueKindBits.FromNumber(reader.ReadByte());
                var expiresAt = reader.ReadExpiry(out var leaseMs);
                writes[i] = new TransactionWrite(key, version, value, kind, expiresAt, leaseMs);
            }
            var keepsLocks = !reader.AtEnd && reader.ReadFlags(1) != 0;
            var readCount = reader.AtEnd ? 0 : reader.ReadCount(MinReadBytes);
            if (readCount > MaxReads)
                return null;
            var reads = new (Key, RecordVersion)[readCount];
            for (var i = 0; i < reads.Length; i++)
                reads[i] = (reader.ReadKey(), reader.ReadVersion());
            var settledReadCount = reader.AtEnd ? 0 : reader.ReadVarint();
            return Array.TrueForAll(writes, IsValid) && settledReadCount <= (ulong)readCount
                ? new CommitRecord(attempt, writes)
                {
                    Leader = leader,
                    Reads = reads,
                    SettledReadCount = (int)settledReadCount,
                    KeepsLocks = keepsLocks,
                }
                : null;
        }
        catch (MalformedBytesException)
        {
            return null;
        }

        static bool IsValid(TransactionWrite write) =>
            write.Key.Length <= MaxKeyBytes && TransactionStep.CreateFinish(default, write).ValidationError is null;
    }

    /// <summary>Encodes this record as the value to store in a commit slot.</summary>
    public byte[] Encode()
    {
        var writtenBytes = Writes.Sum(write => write.Key.Length + (write.Value?.Length ?? 0));
        var writer = new ByteWriter(
            Votes.MaxMembers,
            0,
            writtenBytes + ((1 + Writes.Count + Reads.Count) * MaxWriteOverheadBytes)
        );
        var kind = Writes.Any(write => write.Value is not null) ? WithValues : OnlyDeletes;
        writer.WriteByte(Leader is null ? kind : (byte)(kind | PreparedFlag));
        writer.WriteVarint(Attempt);
        writer.WriteOptionalBytes(null);
        if (Leader is var (id, slotVersion))
        {
            id.Write(writer);
            writer.WriteVersion(slotVersion);
        }
        writer.WriteInt32(Writes.Count);
        foreach (var write in Writes)
        {
            writer.WriteKey(write.Key);
            writer.WriteVersion(write.Version);
            writer.WriteOptionalBytes(write.Value);
            writer.WriteByte((byte)write.ValueKind);
            writer.WriteExpiry(write.ExpiresAt, write.LeaseMs);
        }
        if (!KeepsLocks && Reads.Count == 0)
            return writer.ToArray();
        writer.WriteByte(KeepsLocks ? (byte)1 : (byte)0);
        writer.WriteInt32(Reads.Count);
        foreach (var (key, version) in Reads)
        {
            writer.WriteKey(key);
            writer.WriteVersion(version);
        }
        if (SettledReadCount > 0)
            writer.WriteVarint((ulong)SettledReadCount);
        return writer.ToArray();
    }

    private static bool HasWrites(byte kindByte) => (kindByte & ~PreparedFlag) is OnlyDeletes or WithValues;

    private static (ulong Attempt, (TransactionId, RecordVersion)? Leader, int WriteCount) ReadHeader(
        ref ByteReader reader,
        bool isPrepared
    )
    {
        var attempt = reader.ReadVarint();
        if (reader.ReadOptionalBytes() is not null) // Skip the reserved field.
            reader.ReadFixed64();
        (TransactionId, RecordVersion)? leader = isPrepared ? (TransactionId.Read(ref reader), reader.ReadVersion()) : null;
        return (attempt, leader, reader.ReadCount(MinWriteBytes));
    }
}
