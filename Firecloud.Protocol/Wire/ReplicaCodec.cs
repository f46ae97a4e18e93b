namespace Firecloud.Protocol.Wire;

/// <summary>Encodes and decodes the requests and responses between coordinators and replicas, including their records.</summary>
internal static class ReplicaCodec
{
    [Flags]
    private enum RecordParts : byte
    {
        None = 0,
        Value = 1,
        ModifiedDiffers = 2,
        Expires = 4,
        KeepsPrevious = 8,
        Previous = 16,
        Held = 32,
        Heard = 64,
        Withheld = 128,
    }

    public static void Write(ByteWriter writer, ReplicaRequest request)
    {
        writer.Member(request.From);
        writer.Varint(request.Epoch);
        writer.Fixed64(request.Boot);
        writer.Number(request.Items.Count);
        foreach (var item in request.Items)
            Write(writer, request, item);
    }

    public static ReplicaRequest ReadRequest(ref ByteReader reader)
    {
        var (from, epoch, boot) = (reader.Member(), reader.Epoch(), reader.Fixed64());
        if (epoch == 0)
            throw new MalformedBytesException("A replica request has the invalid epoch 0.");
        var items = new ReplicaItem[reader.Count(3)];
        for (var i = 0; i < items.Length; i++)
            items[i] = ReadItem(ref reader, from, epoch, boot);
        return new ReplicaRequest(from, epoch, boot, items);
    }

    /// <summary>Returns true if a request contains only Confirm operations. Reading stops at the first other operation.</summary>
    public static bool HasOnlyConfirms(ref ByteReader reader)
    {
        var (from, epoch, boot, _) = (reader.Member(), reader.Epoch(), reader.Fixed64(), reader.Number());
        while (!reader.AtEnd && reader.Next == (byte)ReplicaAsk.Confirm)
            ReadItem(ref reader, from, epoch, boot);
        return reader.AtEnd;
    }

    public static void Write(ByteWriter writer, ReplicaAnswer answer)
    {
        writer.Member(answer.From);
        writer.Varint(answer.Epoch);
        writer.Fixed64(answer.Boot);
        Write(writer, answer.Lives);
        writer.Number(answer.Items.Count);
        foreach (var item in answer.Items)
            Write(writer, item);
    }

    public static ReplicaAnswer ReadAnswer(ref ByteReader reader)
    {
        var (from, epoch, boot) = (reader.Member(), reader.Epoch(), reader.Fixed64());
        var lives = ReadLives(ref reader);
        var items = new ReplicaAnswerItem[reader.Count(2)];
        for (var i = 0; i < items.Length; i++)
            items[i] = ReadAnswerItem(ref reader);
        return new ReplicaAnswer(from, epoch, boot, lives, items);
    }

    /// <summary>
    /// Writes a record and its unaccepted flag. If <paramref name="ballotKnown"/> is true, only the sequence number of the
    /// record's version is written.
    /// </summary>
    public static void Write(ByteWriter writer, in StoredRecord stored, bool ballotKnown)
    {
        var record = stored.Record;
        writer.Byte((byte)PartsOf(stored));
        if (!record.Held)
        {
            writer.Version(record.Forgotten);
            return;
        }
        if (ballotKnown)
            writer.Varint(record.Version.Sequence);
        else
            writer.Version(record.Version);
        if (stored.Withheld)
            return;
        if (record.Modified != record.Version)
            writer.Version(record.Modified);
        if (record.Value is not null)
            writer.Bytes(record.Value);
        if (record.ExpiresAt != 0)
            writer.Expiry(record.ExpiresAt, record.LeaseMs);
        if (record.Previous is not null)
            writer.Bytes(record.Previous);
        record.PackedWriters.WriteTo(writer);
    }

    /// <summary>
    /// Reads a record. <paramref name="known"/> supplies the ballot of the record's version if the encoding omits the ballot.
    /// </summary>
    public static StoredRecord ReadRecord(ref ByteReader reader, Ballot known, bool mayWithhold = false)
    {
        var parts = (RecordParts)reader.Byte();
        var isWithheld = (parts & RecordParts.Withheld) != 0;
        if (
            isWithheld
            && (!mayWithhold || (parts | RecordParts.Heard) != (RecordParts.Held | RecordParts.Heard | RecordParts.Withheld))
        )
        {
            throw new MalformedBytesException($"The record flags {(byte)parts} mark the value as withheld, which is not allowed here.");
        }
        if ((parts & RecordParts.Held) == 0)
        {
            if (parts != RecordParts.None)
                throw new MalformedBytesException($"An absent record has the unexpected flags {(byte)parts}.");
            var forgotten = reader.Version();
            return new StoredRecord(forgotten.IsNone ? Record.None : Record.Absent(forgotten), false);
        }
        var version = known.IsNone ? reader.Version() : new EntryVersion(known, reader.Varint());
        if (version.IsNone)
            throw new MalformedBytesException("A record is marked as existing but has no version.");
        if (isWithheld)
            return new StoredRecord(new Record { Version = version }, (parts & RecordParts.Heard) != 0).WithoutValue();
        var leaseMs = 0L;
        var record = new Record
        {
            Version = version,
            Modified = (parts & RecordParts.ModifiedDiffers) != 0 ? reader.Version() : version,
            Value = (parts & RecordParts.Value) != 0 ? reader.Bytes() : null,
            ExpiresAt = (parts & RecordParts.Expires) != 0 ? reader.Expiry(out leaseMs) : 0,
            LeaseMs = leaseMs,
            KeepsPrevious = (parts & RecordParts.KeepsPrevious) != 0,
            Previous = (parts & RecordParts.Previous) != 0 ? reader.Bytes() : null,
            PackedWriters = PackedWriters.Read(ref reader),
        };
        return new StoredRecord(record, (parts & RecordParts.Heard) != 0);
    }

    // Only the ballot's round is written, because its epoch, node and boot ID are the same as in the request header.
    private static void Write(ByteWriter writer, ReplicaRequest request, in ReplicaItem item)
    {
        writer.Byte((byte)item.Ask);
        writer.Varint(item.Round);
        writer.Shard(item.Shard);
        if (HasBallot(item.Ask))
        {
            Invariant.That(item.Ballot == new Ballot(request.Epoch, item.Ballot.Round, request.From, request.Boot));
            writer.BallotRound(item.Ballot.Round);
        }
        if (item.Ask != ReplicaAsk.Confirm)
            writer.Key(item.Key);
        if (HasRecord(item.Ask))
            Write(writer, new StoredRecord(item.Record!, false), ballotKnown: HasBallot(item.Ask));
    }

    private static bool HasBallot(ReplicaAsk ask) => ask is not (ReplicaAsk.Read or ReplicaAsk.Repair);

    private static bool HasRecord(ReplicaAsk ask) => ask is ReplicaAsk.Accept or ReplicaAsk.Drop or ReplicaAsk.Repair;

    private static ReplicaItem ReadItem(ref ByteReader reader, int from, uint epoch, ulong boot)
    {
        var ask = (ReplicaAsk)reader.Kind((byte)ReplicaAsk.Repair);
        var (round, shard) = (reader.Varint(), reader.Shard());
        var ballot = HasBallot(ask) ? new Ballot(epoch, reader.BallotRound(), from, boot) : Ballot.None;
        var key = ask == ReplicaAsk.Confirm ? default : reader.Key();
        if (key.Length > 0 && key.Shard(reader.Shards) != shard)
            throw new MalformedBytesException($"The key belongs to shard {key.Shard(reader.Shards)}, but the operation specifies shard {shard}.");
        if (!HasRecord(ask))
            return new ReplicaItem(ask, round, shard, ballot, key, null);
        var record = ReadRecord(ref reader, ballot).Record;
        return record.Held
            ? new ReplicaItem(ask, round, shard, ballot, key, record)
            : throw new MalformedBytesException($"The {ask} operation requires a record but has none.");
    }

    private static void Write(ByteWriter writer, in ReplicaAnswerItem item)
    {
        writer.Byte((byte)item.Verdict);
        writer.Varint(item.Round);
        if (item.Verdict == ReplicaVerdict.Refused)
            writer.Ballot(item.Promised);
        if (item.Verdict != ReplicaVerdict.Held)
            return;
        Write(writer, item.Stored, ballotKnown: false);
        writer.Version(item.Dropped);
    }

    private static ReplicaAnswerItem ReadAnswerItem(ref ByteReader reader)
    {
        var verdict = (ReplicaVerdict)reader.Kind((byte)ReplicaVerdict.TooOld);
        var round = reader.Varint();
        return verdict switch
        {
            ReplicaVerdict.Refused => ReplicaAnswerItem.Refused(round, reader.Ballot()),
            ReplicaVerdict.Held => ReplicaAnswerItem.Held(
                round,
                ReadRecord(ref reader, Ballot.None, mayWithhold: true),
                reader.Version()
            ),
            _ => new ReplicaAnswerItem(verdict, round),
        };
    }

    public static void Write(ByteWriter writer, Lives lives)
    {
        Invariant.That(lives.Fit(writer.Members));
        for (var i = 0; i < writer.Members; i++)
            writer.Life(lives[i]);
    }

    public static Lives ReadLives(ref ByteReader reader)
    {
        Span<long> lives = stackalloc long[reader.Members];
        for (var i = 0; i < lives.Length; i++)
            lives[i] = reader.Life();
        return new Lives(lives);
    }

    private static RecordParts PartsOf(in StoredRecord stored)
    {
        var record = stored.Record;
        var parts = RecordParts.None;
        if (!record.Held)
            return parts;
        parts |= RecordParts.Held;
        if (stored.Heard)
            parts |= RecordParts.Heard;
        if (stored.Withheld)
            return parts | RecordParts.Withheld;
        if (record.Value is not null)
            parts |= RecordParts.Value;
        if (record.Modified != record.Version)
            parts |= RecordParts.ModifiedDiffers;
        if (record.ExpiresAt != 0)
            parts |= RecordParts.Expires;
        if (record.KeepsPrevious)
            parts |= RecordParts.KeepsPrevious;
        if (record.Previous is not null)
            parts |= RecordParts.Previous;
        return parts;
    }
}
