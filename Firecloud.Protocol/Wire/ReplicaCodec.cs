using Firecloud.Common.Primitives;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Wire;

/// <summary>Encodes and decodes the requests and responses between coordinators and replicas, including their records.</summary>
internal static class ReplicaCodec
{
    [Flags]
    private enum RecordFlags : byte
    {
        None = 0,
        Value = 1,
        ModifiedDiffers = 2,
        Expires = 4,
        KeepsPrevious = 8,
        Previous = 16,
        Exists = 32,
        Unaccepted = 64,
        Extended = 128,
    }

    // The flags of a record whose value the sender omitted. Exists is not set, because only the version follows.
    private const RecordFlags Withheld = RecordFlags.Value;

    public static void Write(ByteWriter writer, ReplicaRequest request)
    {
        writer.WriteMember(request.From);
        writer.WriteVarint(request.Epoch);
        writer.WriteFixed64(request.Boot);
        writer.WriteInt32(request.Items.Count);
        foreach (var item in request.Items)
            Write(writer, request, item);
    }

    public static ReplicaRequest ReadRequest(ref ByteReader reader)
    {
        var from = reader.ReadMember();
        var epoch = reader.ReadEpoch();
        var boot = reader.ReadFixed64();
        if (epoch == 0)
            throw new MalformedBytesException("A replica request has the invalid epoch 0.");
        var items = new ReplicaItem[reader.ReadCount(3)];
        for (var i = 0; i < items.Length; i++)
            items[i] = ReadItem(ref reader, from, epoch, boot);
        return new ReplicaRequest(from, epoch, boot, items);
    }

    /// <summary>Returns true if a request contains only Confirm operations. Reading stops at the first other operation.</summary>
    public static bool HasOnlyConfirms(ref ByteReader reader)
    {
        var from = reader.ReadMember();
        var epoch = reader.ReadEpoch();
        var boot = reader.ReadFixed64();
        _ = reader.ReadInt32();
        while (!reader.AtEnd && reader.NextByte == (byte)ReplicaOperation.Confirm)
            ReadItem(ref reader, from, epoch, boot);
        return reader.AtEnd;
    }

    public static void Write(ByteWriter writer, ReplicaResponse response)
    {
        writer.WriteMember(response.From);
        writer.WriteVarint(response.Epoch);
        writer.WriteFixed64(response.Boot);
        Write(writer, response.CrashVector);
        writer.WriteVarint(response.GapNumber);
        writer.WriteInt32(response.Items.Count);
        foreach (var item in response.Items)
            Write(writer, item);
    }

    public static ReplicaResponse ReadResponse(ref ByteReader reader)
    {
        var from = reader.ReadMember();
        var epoch = reader.ReadEpoch();
        var boot = reader.ReadFixed64();
        var crashVector = ReadCrashVector(ref reader);
        var gapNumber = reader.ReadVarint();
        var items = new ReplicaResponseItem[reader.ReadCount(2)];
        for (var i = 0; i < items.Length; i++)
            items[i] = ReadResponseItem(ref reader);
        return new ReplicaResponse(from, epoch, boot, crashVector, items) { GapNumber = gapNumber };
    }

    /// <summary>
    /// Writes a record, including a flag that marks it as a copy made by recovery or repair. If <paramref name="ballotKnown"/> is
    /// true, the reader already has the ballot, so the ballot is omitted from the record's version.
    /// </summary>
    public static void Write(ByteWriter writer, in StoredRecord stored, bool ballotKnown) =>
        Write(writer, stored, ballotKnown, out _);

    /// <summary>Writes a record, and returns the position in the writer at which its value ends, or 0 if it has none.</summary>
    public static void Write(ByteWriter writer, in StoredRecord stored, bool ballotKnown, out int valueEnd)
    {
        valueEnd = 0;
        var record = stored.Record;
        writer.WriteByte((byte)GetFlags(stored));
        if (!record.Exists)
        {
            writer.WriteVersion(record.DedupWatermark);
            return;
        }
        if (ballotKnown)
            writer.WriteVarint(record.Version.Sequence);
        else
            writer.WriteVersion(record.Version);
        if (stored.IsValueOmitted)
            return;
        RecordExtension.From(record).WriteIfNeeded(writer);
        if (record.Modified != record.Version)
            writer.WriteVersion(record.Modified);
        if (record.Value is not null)
        {
            writer.WriteBytes(record.Value);
            valueEnd = writer.Length;
        }
        if (record.ExpiresAt != 0)
            writer.WriteExpiry(record.ExpiresAt, record.LeaseMs);
        if (record.Previous is not null)
            writer.WriteBytes(record.Previous);
        record.PackedDedupList.WriteTo(writer);
    }

    /// <summary>
    /// Reads a record. <paramref name="knownBallot"/> supplies the ballot of the record's version if the encoding omits the
    /// ballot.
    /// </summary>
    public static StoredRecord ReadRecord(ref ByteReader reader, Ballot knownBallot, bool allowWithheldValue = false)
    {
        var flags = (RecordFlags)reader.ReadByte();
        var isWithheld = (flags & ~RecordFlags.Unaccepted) == Withheld;
        if (isWithheld && !allowWithheldValue)
        {
            throw new MalformedBytesException(
                $"The record flags {(byte)flags} mark the value as withheld (omitted by the sender), which this message type does not allow."
            );
        }
        if (!isWithheld && (flags & RecordFlags.Exists) == 0)
        {
            if (flags != RecordFlags.None)
                throw new MalformedBytesException(
                    $"An absent record has the unexpected flags {(byte)flags}. The flags must be 0 if the key does not exist."
                );
            var dedupWatermark = reader.ReadVersion();
            return new StoredRecord(dedupWatermark.IsNone ? Record.None : Record.Absent(dedupWatermark), false);
        }
        var version = knownBallot.IsNone ? reader.ReadVersion() : new RecordVersion(knownBallot, reader.ReadVarint());
        if (version.IsNone)
            throw new MalformedBytesException("A record is marked as existing but has no version.");
        if (isWithheld)
            return new StoredRecord(new Record { Version = version }, (flags & RecordFlags.Unaccepted) != 0).WithoutValue();
        var extension = (flags & RecordFlags.Extended) != 0 ? RecordExtension.Read(ref reader) : default;
        var leaseMs = 0L;
        var record = new Record
        {
            Version = version,
            Modified = (flags & RecordFlags.ModifiedDiffers) != 0 ? reader.ReadVersion() : version,
            Value = (flags & RecordFlags.Value) != 0 ? reader.ReadBytes() : null,
            ExpiresAt = (flags & RecordFlags.Expires) != 0 ? reader.ReadExpiry(out leaseMs) : 0,
            LeaseMs = leaseMs,
            KeepsPrevious = (flags & RecordFlags.KeepsPrevious) != 0,
            Previous = (flags & RecordFlags.Previous) != 0 ? reader.ReadBytes() : null,
            ValueKind = extension.ValueKind,
            PreviousKind = extension.PreviousKind,
            Lock = extension.Lock,
            Acquired = extension.Acquired,
            PackedDedupList = PackedDedupList.Read(ref reader),
        };
        return new StoredRecord(record, (flags & RecordFlags.Unaccepted) != 0);
    }

    // Writes one operation. Only the round number of the ballot is written, because the request header has its other fields.
    private static void Write(ByteWriter writer, ReplicaRequest request, in ReplicaItem item)
    {
        writer.WriteByte((byte)item.Operation);
        writer.WriteVarint(item.CallId);
        writer.WriteShard(item.Shard);
        if (HasBallot(item.Operation))
        {
            Invariant.That(item.Ballot == new Ballot(request.Epoch, item.Ballot.Round, request.From, request.Boot));
            writer.WriteBallotRound(item.Ballot.Round);
        }
        if (item.Operation != ReplicaOperation.Confirm)
            writer.WriteKey(item.Key);
        if (HasRecord(item.Operation))
            Write(writer, new StoredRecord(item.Record!, false), ballotKnown: HasBallot(item.Operation));
    }

    private static bool HasBallot(ReplicaOperation operation) =>
        operation is not (ReplicaOperation.Read or ReplicaOperation.Repair);

    private static bool HasRecord(ReplicaOperation operation) =>
        operation is ReplicaOperation.Accept or ReplicaOperation.Purge or ReplicaOperation.Repair or ReplicaOperation.AcceptDelta;

    private static ReplicaItem ReadItem(ref ByteReader reader, int from, uint epoch, ulong boot)
    {
        var operation = (ReplicaOperation)reader.ReadEnum((byte)ReplicaOperation.AcceptDelta);
        var callId = reader.ReadVarint();
        var shard = reader.ReadShard();
        var ballot = HasBallot(operation) ? new Ballot(epoch, reader.ReadBallotRound(), from, boot) : Ballot.None;
        var key = operation == ReplicaOperation.Confirm ? default : reader.ReadKey();
        if (key.Length > 0 && key.Shard(reader.ShardCount) != shard)
            throw new MalformedBytesException(
                $"The key belongs to shard {key.Shard(reader.ShardCount)}, but the operation specifies shard {shard}."
            );
        if (!HasRecord(operation))
            return new ReplicaItem(operation, callId, shard, ballot, key, null);
        var record = ReadRecord(ref reader, ballot).Record;
        return record.Exists
            ? new ReplicaItem(operation, callId, shard, ballot, key, record)
            : throw new MalformedBytesException($"The {operation} operation requires a record but has none.");
    }

    private static void Write(ByteWriter writer, in ReplicaResponseItem item)
    {
        writer.WriteByte((byte)item.Status);
        writer.WriteVarint(item.CallId);
        if (item.Status == ReplicaStatus.Refused)
            writer.WriteBallot(item.Promised);
        if (item.Status != ReplicaStatus.RecordReturned)
            return;
        Write(writer, item.Stored, ballotKnown: false);
        writer.WriteVersion(item.PurgeWatermark);
    }

    private static ReplicaResponseItem ReadResponseItem(ref ByteReader reader)
    {
        var status = (ReplicaStatus)reader.ReadEnum((byte)ReplicaStatus.BaseMissing);
        var callId = reader.ReadVarint();
        return status switch
        {
            ReplicaStatus.Refused => ReplicaResponseItem.Refused(callId, reader.ReadBallot()),
            ReplicaStatus.RecordReturned => ReplicaResponseItem.WithRecord(
                callId,
                ReadRecord(ref reader, Ballot.None, allowWithheldValue: true),
                reader.ReadVersion()
            ),
            _ => new ReplicaResponseItem(status, callId),
        };
    }

    public static void Write(ByteWriter writer, CrashVector crashVector)
    {
        Invariant.That(crashVector.FitsWithin(writer.MemberCount));
        for (var i = 0; i < writer.MemberCount; i++)
            writer.WriteIncarnation(crashVector[i]);
    }

    public static CrashVector ReadCrashVector(ref ByteReader reader)
    {
        Span<long> crashVector = stackalloc long[reader.MemberCount];
        for (var i = 0; i < crashVector.Length; i++)
            crashVector[i] = reader.ReadIncarnation();
        return new CrashVector(crashVector);
    }

    private static RecordFlags GetFlags(in StoredRecord stored)
    {
        var record = stored.Record;
        var flags = RecordFlags.None;
        if (!record.Exists)
            return flags;
        if (stored.IsUnaccepted)
            flags |= RecordFlags.Unaccepted;
        if (stored.IsValueOmitted)
            return flags | Withheld;
        flags |= RecordFlags.Exists;
        if (RecordExtension.From(record).IsNeeded)
            flags |= RecordFlags.Extended;
        if (record.Value is not null)
            flags |= RecordFlags.Value;
        if (record.Modified != record.Version)
            flags |= RecordFlags.ModifiedDiffers;
        if (record.ExpiresAt != 0)
            flags |= RecordFlags.Expires;
        if (record.KeepsPrevious)
            flags |= RecordFlags.KeepsPrevious;
        if (record.Previous is not null)
            flags |= RecordFlags.Previous;
        return flags;
    }
}
