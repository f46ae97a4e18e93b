// The encoded deduplication list of a record, which identifies the last requests that wrote the key (see the deduplication list
// rule in docs/protocol.md). Only shard owners decode the list. Replicas validate the bytes once and then copy them.
//
// The encoding is part of both docs/wire-format.md and docs/storage-format.md, so any change requires a new version of both
// formats.
namespace Firecloud.Protocol;

/// <summary>
/// An immutable encoding of a record's deduplication watermark and its most recent deduplication entries. The default value has
/// no watermark and no entries.
/// </summary>
/// <remarks>
/// An entry's ballot is omitted if it equals the record's ballot, which is the common case. The caller therefore supplies the
/// record's ballot when unpacking.
/// </remarks>
internal readonly struct PackedWriters
{
    private const byte HasBallotOfRecord = 0x80;

    [ThreadStatic]
    private static ByteWriter? _scratch;

    // The first byte is not part of the encoding. It holds the highest member index in the list, so that WriteTo can check bounds
    // without unpacking.
    private readonly byte[]? _bytes;

    private PackedWriters(int highestMember, ReadOnlySpan<byte> packed) =>
        _bytes = packed.SequenceEqual(Nothing) ? null : [(byte)highestMember, .. packed];

    public int Length => Packed.Length;

    /// <summary>
    /// Gets the deduplication watermark, which is the highest version whose request ID was evicted from the list.
    /// </summary>
    public EntryVersion Forgotten => Reader.Version();

    private static ReadOnlySpan<byte> Nothing => [0, 0];

    private ReadOnlySpan<byte> Packed => _bytes is null ? Nothing : _bytes.AsSpan(1);

    private ByteReader Reader => new(Packed, Votes.MaxMembers, 0);

    /// <summary>Encodes a deduplication watermark and a list of deduplication entries.</summary>
    /// <param name="ballot">The ballot of the record that the list belongs to.</param>
    /// <param name="forgotten">The deduplication watermark. See <see cref="Forgotten"/>.</param>
    /// <param name="writers">
    /// The deduplication entries, oldest first. At most <see cref="Record.WritersKept"/> entries are allowed.
    /// </param>
    public static PackedWriters Of(Ballot ballot, EntryVersion forgotten, ReadOnlySpan<Writer> writers)
    {
        Invariant.That(writers.Length <= Record.WritersKept);
        var (bytes, highest) = (_scratch ??= new ByteWriter(Votes.MaxMembers, 0), forgotten.Ballot.Node);
        bytes.Reset();
        bytes.Version(forgotten);
        bytes.Byte((byte)writers.Length);
        foreach (ref readonly var each in writers)
        {
            var isOfRecord = each.Version.Ballot == ballot;
            bytes.Byte((byte)((byte)each.Outcome | (isOfRecord ? HasBallotOfRecord : 0)));
            bytes.Id(each.Id);
            if (isOfRecord)
                bytes.Varint(each.Version.Sequence);
            else
                bytes.Version(each.Version);
            bytes.Signed(each.Number);
            highest = Math.Max(highest, isOfRecord ? 0 : each.Version.Ballot.Node);
        }
        return new PackedWriters(highest, bytes.Written);
    }

    /// <summary>Validates and copies the bytes that <see cref="WriteTo"/> wrote.</summary>
    /// <exception cref="MalformedBytesException">The bytes are not a valid deduplication list.</exception>
    public static PackedWriters Read(ref ByteReader reader)
    {
        var all = reader.Rest;
        var highest = reader.Version().Ballot.Node;
        var count = reader.Byte();
        if (count > Record.WritersKept)
            throw new MalformedBytesException($"The deduplication list has {count} entries, but the limit is {Record.WritersKept}.");
        for (var i = 0; i < count; i++)
            highest = Math.Max(highest, ReadWriter(ref reader, Ballot.None).Version.Ballot.Node);
        return new PackedWriters(highest, all[..^reader.Rest.Length]);
    }

    public void WriteTo(ByteWriter writer)
    {
        Invariant.That(_bytes is null || _bytes[0] < writer.Members);
        writer.Raw(Packed);
    }

    /// <summary>Decodes the deduplication entries, oldest first.</summary>
    /// <param name="ballot">The ballot of the record that the list belongs to.</param>
    /// <param name="room">A buffer with space for <see cref="Record.WritersKept"/> entries.</param>
    /// <returns>The part of the buffer that contains the entries.</returns>
    public Span<Writer> Unpack(Ballot ballot, Span<Writer> room)
    {
        var reader = Reader;
        reader.Version();
        var writers = room[..reader.Byte()];
        foreach (ref var each in writers)
            each = ReadWriter(ref reader, ballot);
        return writers;
    }

    /// <summary>Decodes the deduplication entry and returns true if the list contains exactly one entry.</summary>
    public bool TryUnpackOnly(Ballot ballot, out Writer writer)
    {
        var reader = Reader;
        reader.Version();
        var isOne = reader.Byte() == 1;
        writer = isOne ? ReadWriter(ref reader, ballot) : default;
        return isOne;
    }

    private static Writer ReadWriter(ref ByteReader reader, in Ballot ballot)
    {
        var head = reader.Byte();
        var outcome = (Outcome)(head & ~HasBallotOfRecord);
        if (outcome is < Outcome.Applied or > Outcome.TooLarge)
            throw new MalformedBytesException($"A deduplication entry has the unknown outcome {(byte)outcome}.");
        var id = reader.Id();
        var version = (head & HasBallotOfRecord) != 0 ? new EntryVersion(ballot, reader.Varint()) : reader.Version();
        return new Writer(id, version, outcome, reader.Signed());
    }
}
