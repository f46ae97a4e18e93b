// The encoded deduplication list of a record, which identifies the last requests that wrote the key (see the deduplication list
// rule in docs/internals/protocol.md). Only shard owners decode the list. Replicas validate the bytes once and then copy them.
//
// The encoding is part of both docs/internals/wire-format.md and docs/internals/storage-format.md, so any change requires a new
// version of both formats.

using Firecloud.Common.Primitives;

namespace Firecloud.Protocol.Model;

/// <summary>
/// An immutable, compact list of the last requests that wrote a record, which is used to detect retries. The list also stores a
/// watermark, which is the version up to which entries may have been evicted. The default value has no entries and no watermark.
/// </summary>
/// <remarks>
/// To save space, an entry's ballot is omitted if it equals the record's ballot. The caller must therefore supply the record's
/// ballot when unpacking.
/// </remarks>
internal readonly struct PackedDedupList
{
    public const int MaxEntries = byte.MaxValue;

    private const byte UsesRecordBallot = 0x80;

    [ThreadStatic]
    private static ByteWriter? _scratch;

    // The encoded list, preceded by one byte that holds the highest member index in the list. That byte lets WriteTo check bounds
    // without unpacking.
    private readonly byte[]? _bytes;

    private PackedDedupList(int highestMember, ReadOnlySpan<byte> packed) =>
        _bytes = packed.SequenceEqual(EmptyEncoding) ? null : [(byte)highestMember, .. packed];

    public int Length => Packed.Length;

    /// <summary>Gets the number of entries.</summary>
    public int Count
    {
        get
        {
            var reader = Reader;
            reader.ReadVersion();
            return reader.ReadByte();
        }
    }

    /// <summary>
    /// Gets the deduplication watermark, which is the highest version whose request ID was evicted from the list.
    /// </summary>
    public RecordVersion DedupWatermark => Reader.ReadVersion();

    private static ReadOnlySpan<byte> EmptyEncoding => [0, 0];

    private ReadOnlySpan<byte> Packed => _bytes is null ? EmptyEncoding : _bytes.AsSpan(1);

    private ByteReader Reader => new(Packed, Votes.MaxMembers, 0);

    /// <summary>Encodes a record's recent requests, together with the version up to which older requests were evicted.</summary>
    /// <param name="ballot">The ballot of the record that the list belongs to.</param>
    /// <param name="dedupWatermark">The deduplication watermark. See <see cref="DedupWatermark"/>.</param>
    /// <param name="entries">At most <see cref="MaxEntries"/> deduplication entries, oldest first.</param>
    public static PackedDedupList Pack(Ballot ballot, RecordVersion dedupWatermark, ReadOnlySpan<DedupEntry> entries)
    {
        Invariant.That(entries.Length <= MaxEntries);
        var bytes = _scratch ??= new ByteWriter(Votes.MaxMembers, 0);
        var highest = dedupWatermark.Ballot.Node;
        bytes.Reset();
        bytes.WriteVersion(dedupWatermark);
        bytes.WriteByte((byte)entries.Length);
        foreach (ref readonly var entry in entries)
        {
            var usesRecordBallot = entry.Version.Ballot == ballot;
            bytes.WriteByte((byte)((byte)entry.Outcome | (usesRecordBallot ? UsesRecordBallot : 0)));
            bytes.WriteRequestId(entry.Id);
            if (usesRecordBallot)
                bytes.WriteVarint(entry.Version.Sequence);
            else
                bytes.WriteVersion(entry.Version);
            bytes.WriteSigned(entry.Number);
            highest = Math.Max(highest, usesRecordBallot ? 0 : entry.Version.Ballot.Node);
        }
        return new PackedDedupList(highest, bytes.WrittenSpan);
    }

    /// <summary>Validates and copies the bytes that <see cref="WriteTo"/> wrote.</summary>
    /// <exception cref="MalformedBytesException">The bytes are not a valid deduplication list.</exception>
    public static PackedDedupList Read(ref ByteReader reader)
    {
        var all = reader.Remaining;
        var highest = reader.ReadVersion().Ballot.Node;
        var count = reader.ReadByte();
        for (var i = 0; i < count; i++)
            highest = Math.Max(highest, ReadEntry(ref reader, Ballot.None).Version.Ballot.Node);
        return new PackedDedupList(highest, all[..^reader.Remaining.Length]);
    }

    public void WriteTo(ByteWriter writer)
    {
        Invariant.That(_bytes is null || _bytes[0] < writer.BallotMemberCount);
        writer.WriteRaw(Packed);
    }

    /// <summary>Decodes the deduplication entries, oldest first.</summary>
    /// <param name="ballot">The ballot of the record that the list belongs to.</param>
    /// <param name="buffer">A buffer with space for <see cref="Count"/> entries.</param>
    /// <returns>The part of the buffer that contains the entries.</returns>
    public Span<DedupEntry> Unpack(Ballot ballot, Span<DedupEntry> buffer)
    {
        var reader = Reader;
        reader.ReadVersion();
        var entries = buffer[..reader.ReadByte()];
        foreach (ref var entry in entries)
            entry = ReadEntry(ref reader, ballot);
        return entries;
    }

    /// <summary>
    /// Decodes the only entry of the deduplication list. Returns false if the list is empty or has several entries.
    /// </summary>
    public bool TryUnpackSingle(Ballot ballot, out DedupEntry entry)
    {
        var reader = Reader;
        reader.ReadVersion();
        var isSingle = reader.ReadByte() == 1;
        entry = isSingle ? ReadEntry(ref reader, ballot) : default;
        return isSingle;
    }

    private static DedupEntry ReadEntry(ref ByteReader reader, in Ballot ballot)
    {
        var header = reader.ReadByte();
        var outcome = (Outcome)(header & ~UsesRecordBallot);
        if (outcome is < Outcome.Applied or Outcome.Conflict or > Outcome.NeedsTree)
            throw new MalformedBytesException($"A deduplication entry has the unknown outcome {(byte)outcome}.");
        var id = reader.ReadRequestId();
        var version = (header & UsesRecordBallot) != 0 ? new RecordVersion(ballot, reader.ReadVarint()) : reader.ReadVersion();
        return new DedupEntry(id, version, outcome, reader.ReadSigned());
    }
}
