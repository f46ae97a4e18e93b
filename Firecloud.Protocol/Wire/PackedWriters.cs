// PackedWriters.cs - what a record keeps of the requests before it (protocol.md section 6, rule 4), as the bytes that go over the
// network and to the disk. Only an owner looks into them; replicas check them once and copy them.
//
// WATCH    these bytes are part of docs/wire-format.md and of docs/storage-format.md: a change is a new version of both.
namespace Firecloud.Protocol;

/// <summary>The version forgotten, then the last few decided requests. Immutable; default has neither.</summary>
/// <remarks>Most writers share the ballot of their record, which is left out: whoever unpacks them names it.</remarks>
internal readonly struct PackedWriters
{
    private const byte HasBallotOfRecord = 0x80;

    [ThreadStatic]
    private static ByteWriter? _scratch;

    // The first byte is not sent: the highest member named, so that writing need not unpack them to check its bounds.
    private readonly byte[]? _bytes;

    private PackedWriters(int highestMember, ReadOnlySpan<byte> packed) =>
        _bytes = packed.SequenceEqual(Nothing) ? null : [(byte)highestMember, .. packed];

    public int Length => Packed.Length;

    /// <summary>The highest version whose id fell off the list.</summary>
    public EntryVersion Forgotten => Reader.Version();

    private static ReadOnlySpan<byte> Nothing => [0, 0];

    private ReadOnlySpan<byte> Packed => _bytes is null ? Nothing : _bytes.AsSpan(1);

    private ByteReader Reader => new(Packed, Votes.MaxMembers, 0);

    /// <summary>Packs them.</summary>
    /// <param name="ballot">Of their record.</param>
    /// <param name="forgotten">See <see cref="Forgotten"/>.</param>
    /// <param name="writers">Oldest first, at most <see cref="Record.WritersKept"/>.</param>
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

    /// <summary>Checks and copies what <see cref="WriteTo"/> wrote.</summary>
    /// <exception cref="MalformedBytesException">They are of another form.</exception>
    public static PackedWriters Read(ref ByteReader reader)
    {
        var all = reader.Rest;
        var highest = reader.Version().Ballot.Node;
        var count = reader.Byte();
        if (count > Record.WritersKept)
            throw new MalformedBytesException($"{count} writers, at most {Record.WritersKept} are kept.");
        for (var i = 0; i < count; i++)
            highest = Math.Max(highest, ReadWriter(ref reader, Ballot.None).Version.Ballot.Node);
        return new PackedWriters(highest, all[..^reader.Rest.Length]);
    }

    public void WriteTo(ByteWriter writer)
    {
        Invariant.That(_bytes is null || _bytes[0] < writer.Members);
        writer.Raw(Packed);
    }

    /// <summary>The writers, oldest first.</summary>
    /// <param name="ballot">Of their record.</param>
    /// <param name="room">For <see cref="Record.WritersKept"/> of them.</param>
    /// <returns>The part of it that they fill.</returns>
    public Span<Writer> Unpack(Ballot ballot, Span<Writer> room)
    {
        var reader = Reader;
        reader.Version();
        var writers = room[..reader.Byte()];
        foreach (ref var each in writers)
            each = ReadWriter(ref reader, ballot);
        return writers;
    }

    /// <summary>Unpacks the writer where there is exactly one.</summary>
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
            throw new MalformedBytesException($"Outcome {(byte)outcome}.");
        var id = reader.Id();
        var version = (head & HasBallotOfRecord) != 0 ? new EntryVersion(ballot, reader.Varint()) : reader.Version();
        return new Writer(id, version, outcome, reader.Signed());
    }
}
