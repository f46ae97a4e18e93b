// Encodes and decodes all messages between nodes and clients. The layouts are specified in docs/internals/wire-format.md, which
// must be updated with every change in this directory. Message kinds and flags may be added but never reused, and golden-byte
// tests enforce this.
//
// A frame consists of the format (1 byte), the message kind (1 byte), the cluster ID (8 bytes, 0 for none) and the body. Decoding
// validates every length, member index, shard and kind, and rejects trailing bytes.
//
// Most messages between members are valid only in the sender's epoch. After the first epoch, these messages use format 2, which
// puts the epoch before the body. Messages from gateways and operators are valid across epochs and always use format 1.
using System.Buffers.Binary;
using Firecloud.Common.Primitives;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Wire;

/// <summary>Encodes and decodes messages.</summary>
/// <param name="memberCount">The number of members, against which member indexes are validated.</param>
/// <param name="shardCount">The number of shards, against which shard indexes are validated.</param>
/// <param name="epoch">
/// The sender's current epoch. It is written into the frames of messages that are valid only in that epoch.
/// </param>
internal sealed class Codec(int memberCount, int shardCount, uint epoch = Configuration.FirstEpoch)
{
    /// <summary>The format byte of a frame that has no epoch field.</summary>
    public const byte Format = 1;

    /// <summary>The format byte of a frame that includes the sender's epoch.</summary>
    public const byte FormatWithEpoch = 2;

    /// <summary>The <see cref="ByteReader.MaxItems"/> of a frame from a client.</summary>
    /// <remarks>
    /// The client library stays below the limit. It sends either a single request, or a batch of at most 48 KiB in which each
    /// item takes at least one byte.
    /// </remarks>
    public const int MaxClientItems = 64 << 10;

    private const int HeaderLength = 10;

    private const int MaxCachedWriterBytes = 256 * 1024;

    [ThreadStatic]
    // A per-thread writer that is reused, so that encoding allocates nothing except the resulting frame.
    private static ByteWriter? _cachedWriter;

    /// <summary>Gets a codec that accepts the messages of any cell of any cluster.</summary>
    public static Codec AnyCluster { get; } = new(Votes.MaxMembers, HashSlots.Count);

    /// <inheritdoc cref="ByteReader.AllowsForeignBallots"/>
    public bool AllowsForeignBallots { get; init; }

    /// <summary>Encodes a message of one of the types listed in <see cref="MessageTable"/>.</summary>
    /// <param name="message">The message to encode.</param>
    /// <param name="clusterId">The sender's cluster ID, or 0 for clients and for nodes that do not belong to a cluster.</param>
    /// <returns>
    /// The encoded frame, which <see cref="Decode(ReadOnlySpan{byte})"/> can read with the same member and shard counts.
    /// </returns>
    /// <exception cref="InvariantViolationException">
    /// The message contains an out-of-range value that the decoder would reject.
    /// </exception>
    public byte[] Encode(object message, ulong clusterId = 0) => EncodeToSpan(message, clusterId).ToArray();

    /// <summary>
    /// Encodes a message without copying the result. The returned span is valid until the current thread encodes another message.
    /// </summary>
    /// <param name="message">The message to encode.</param>
    /// <param name="clusterId">The sender's cluster ID, or 0.</param>
    /// <param name="maxVersion">The receiver's protocol version. The optional fields of later versions are omitted.</param>
    /// <inheritdoc cref="Encode" path="/exception"/>
    public ReadOnlySpan<byte> EncodeToSpan(object message, ulong clusterId, byte maxVersion = byte.MaxValue)
    {
        var writer = _cachedWriter;
        _cachedWriter = null; // A nested call to the encoder must not use the same writer.
        if (writer?.ShardCount != shardCount)
            writer = new ByteWriter(memberCount, shardCount);
        writer.Reset();
        writer.AllowsForeignBallots = AllowsForeignBallots;
        writer.MaxVersion = maxVersion;
        Write(writer, message, clusterId);
        if (writer.Capacity <= MaxCachedWriterBytes)
            _cachedWriter = writer;
        return writer.WrittenSpan;
    }

    /// <summary>Decodes a frame into a message.</summary>
    /// <param name="frame">The encoded frame.</param>
    /// <returns>The decoded message.</returns>
    /// <exception cref="MalformedBytesException">
    /// The frame is not a valid message. The caller must drop the frame and count it as malformed.
    /// </exception>
    public object Decode(ReadOnlySpan<byte> frame) => Decode(frame, isFromClient: false);

    /// <summary>Decodes a frame into a message. The frame of a client may have at most <see cref="MaxClientItems"/>.</summary>
    /// <inheritdoc cref="Decode(ReadOnlySpan{byte})" path="/exception"/>
    public object Decode(ReadOnlySpan<byte> frame, bool isFromClient)
    {
        var reader = new ByteReader(
            frame,
            MessageTable.IsEpochScoped(PeekKind(frame)) ? memberCount : Votes.MaxMembers,
            shardCount
        )
        {
            AllowsForeignBallots = AllowsForeignBallots,
            MaxItems = isFromClient ? MaxClientItems : long.MaxValue,
        };
        var format = reader.ReadByte();
        if (format is not (Format or FormatWithEpoch))
            throw new MalformedBytesException(
                $"Frame format {format} is not supported. This node supports formats {Format} and {FormatWithEpoch}."
            );
        var message = Read(ref reader, format);
        return reader.AtEnd ? message : throw new MalformedBytesException("The frame has trailing bytes after its message.");
    }

    /// <summary>Decodes a frame into a message, or returns null if the frame is malformed.</summary>
    public object? DecodeOrNull(ReadOnlySpan<byte> frame)
    {
        try
        {
            return Decode(frame);
        }
        catch (MalformedBytesException)
        {
            return null;
        }
    }

    /// <summary>
    /// Returns the sender's cluster ID from the frame header, or 0 if the sender has none or the frame is too short.
    /// </summary>
    /// <param name="frame">The encoded frame.</param>
    public static ulong PeekClusterId(ReadOnlySpan<byte> frame) =>
        frame.Length >= HeaderLength ? BinaryPrimitives.ReadUInt64LittleEndian(frame[2..]) : 0;

    /// <summary>Returns the message kind from the frame header, or 0 if the header is invalid.</summary>
    /// <param name="frame">The encoded frame.</param>
    public static MessageKind PeekKind(ReadOnlySpan<byte> frame) =>
        frame.Length >= HeaderLength && frame[0] is Format or FormatWithEpoch ? (MessageKind)frame[1] : 0;

    /// <summary>
    /// Returns true if a frame is a replica request that contains only Confirm operations. Returns false for a malformed frame.
    /// </summary>
    /// <param name="frame">The encoded frame.</param>
    public static bool HasOnlyConfirms(ReadOnlySpan<byte> frame)
    {
        if (PeekKind(frame) != MessageKind.ReplicaRequest)
            return false;
        var reader = new ByteReader(frame[HeaderLength..], Votes.MaxMembers, int.MaxValue);
        try
        {
            if (frame[0] == FormatWithEpoch)
                reader.ReadEpoch();
            return ReplicaCodec.HasOnlyConfirms(ref reader);
        }
        catch (MalformedBytesException)
        {
            return false;
        }
    }

    /// <summary>
    /// Returns the epoch from the frame header, or 0 if the message is valid in every epoch or the header is malformed.
    /// </summary>
    /// <param name="frame">The encoded frame.</param>
    public static uint PeekEpoch(ReadOnlySpan<byte> frame)
    {
        if (!MessageTable.IsEpochScoped(PeekKind(frame)))
            return 0;
        if (frame[0] == Format)
            return Configuration.FirstEpoch;
        var rest = frame[HeaderLength..];
        return Leb128.TryRead(ref rest, out var epoch) && epoch <= uint.MaxValue ? (uint)epoch : 0;
    }

    private void Write(ByteWriter writer, object message, ulong clusterId)
    {
        var row = MessageTable.GetFormat(message);
        var isEpochScoped = row.Scope == EpochScope.SameEpoch;
        var includesEpoch = isEpochScoped && epoch > Configuration.FirstEpoch;
        // A message that is valid across epochs may refer to a member that the local configuration does not include yet.
        writer.MemberCount = isEpochScoped ? memberCount : Votes.MaxMembers;
        writer.WriteByte(includesEpoch ? FormatWithEpoch : Format);
        writer.WriteByte((byte)row.Kind);
        writer.WriteFixed64(clusterId);
        if (includesEpoch)
            writer.WriteVarint(epoch);
        row.Write(writer, message);
    }

    private static object Read(ref ByteReader reader, byte format)
    {
        var kind = (MessageKind)reader.ReadByte();
        reader.ReadFixed64(); // Skip the cluster ID, which callers read separately from the frame header.
        if (format == FormatWithEpoch && (!MessageTable.IsEpochScoped(kind) || reader.ReadEpoch() <= Configuration.FirstEpoch))
            throw new MalformedBytesException(
                $"The frame's epoch field is invalid. Either message kind {(byte)kind} must not have one, or the epoch is not above {Configuration.FirstEpoch}."
            );
        if (MessageTable.Find(kind) is not { } row)
            throw new MalformedBytesException($"Message kind {(byte)kind} is not supported by this node.");
        return row.Read(ref reader);
    }
}
