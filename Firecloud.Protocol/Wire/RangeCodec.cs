using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Wire;

/// <summary>Encodes and decodes the messages of range reads.</summary>
internal static class RangeCodec
{
    private const int MinEntryBytes = 15;

    // The flag bits of range requests and range slice requests.
    private const byte IsReverse = 1;
    private const byte WithValues = 2;
    private const byte WithStatistics = 4;
    private const byte ReadsReservedKeys = 8;
    private const byte HasMissingShards = 16;
    private const byte InLeafOrder = 32;
    private const byte IsBulk = 64;
    private const byte WithPromises = 8; // Only in a range slice request.
    private const byte HasLeadHash = 128; // Only in a range slice request.
    private const byte InAllDatabases = 128; // Only in a range request.

    // The bits of a range slice request's flags that hold the number of following slices.
    private const byte FollowingSlices = 6;

    // The flag bits of a range slice.
    private const byte HasMore = 1;
    private const byte HasRecords = 2;
    private const byte IsSame = 4;
    private const byte HasLastSkipped = 8;
    private const byte IsErasing = 16;
    private const byte HasPromises = 32;
    private const byte HasDatabases = 64; // Also in range statistics.
    private const byte HasSummary = 128;

    // The flag bits of a range response.
    private const byte HasRemaining = 1;
    private const byte IsRefused = 2;
    private const byte HasStatistics = 4;
    private const byte IsSnapshot = 8;
    private const byte HasConflict = 16;
    private const byte HasUnequalPromises = 32;

    // The flag bits of the options that may follow a range request.
    private const byte IsCount = 1;
    private const byte HasTransaction = 2;
    private const byte AcceptsParts = 4;

    // The flag bits of range statistics.
    private const byte IsCurrent = 1;
    private const byte HasDuplicates = 2;

    // The flag bits of a range entry.
    private const byte HasValue = 1;
    private const byte IsTombstone = 2;
    private const byte IsUnaccepted = 4;
    private const byte ModifiedDiffers = 8;
    private const byte HasExpiry = 16;

    public static void Write(ByteWriter writer, RangeRequest request)
    {
        WriteKeys(writer, request);
        WriteOptions(writer, request);
    }

    public static RangeRequest ReadRequest(ref ByteReader reader)
    {
        var request = ReadKeys(ref reader);
        return ReadOptions(ref reader, request);
    }

    public static void Write(ByteWriter writer, RangeTransaction transaction)
    {
        writer.WriteInt32(transaction.Locks.Count);
        foreach (var id in transaction.Locks)
            id.Write(writer);
        writer.WriteSigned(transaction.WaitPriority);
        writer.WriteByte(transaction.HoldsRange ? (byte)1 : (byte)0);
    }

    public static RangeTransaction ReadTransaction(ref ByteReader reader)
    {
        var locks = new TransactionId[ReadOtherCount(ref reader, isNested: false)];
        for (var i = 0; i < locks.Length; i++)
            locks[i] = TransactionId.Read(ref reader);
        return new RangeTransaction(locks, reader.ReadSigned(), reader.ReadFlags(1) != 0);
    }

    // The options end their message. A node of version 11 receives none, and responds with a page that is no snapshot.
    private static void WriteOptions(ByteWriter writer, RangeRequest request)
    {
        if (request.Extent == RangeExtent.Page || writer.MaxVersion < RangeRequest.SnapshotVersion)
            return;
        writer.WriteByte((byte)request.Extent);
        var flags =
            (request.IsCount ? IsCount : 0)
            | (request.Transaction is null ? 0 : HasTransaction)
            | (request.AcceptsParts ? AcceptsParts : 0);
        writer.WriteByte((byte)flags);
        if (request.Transaction is { } transaction)
            Write(writer, transaction);
        writer.WriteInt32(request.Others.Count);
        foreach (var other in request.Others)
        {
            WriteKeys(writer, other);
            writer.WriteByte(other.IsCount ? IsCount : (byte)0);
        }
    }

    private static RangeRequest ReadOptions(ref ByteReader reader, RangeRequest request)
    {
        if (reader.AtEnd)
            return request;
        var extent = (RangeExtent)reader.ReadEnum((byte)RangeExtent.Whole);
        var flags = reader.ReadFlags(IsCount | HasTransaction | AcceptsParts);
        var transaction = (flags & HasTransaction) != 0 ? ReadTransaction(ref reader) : null;
        var others = new RangeRequest[ReadOtherCount(ref reader, isNested: false)];
        for (var i = 0; i < others.Length; i++)
            others[i] = ReadKeys(ref reader) with { IsCount = reader.ReadFlags(IsCount) != 0 };
        return request with
        {
            Extent = extent,
            IsCount = (flags & IsCount) != 0,
            AcceptsParts = (flags & AcceptsParts) != 0,
            Transaction = transaction,
            Others = others,
        };
    }

    private static void WriteKeys(ByteWriter writer, RangeRequest request)
    {
        Write(writer, request.Interval);
        writer.WriteInt32(request.Limit);
        writer.WriteInt32(request.TimeoutMs);
        var flags =
            (request.IsReverse ? IsReverse : 0)
            | (request.WithValues ? WithValues : 0)
            | (request.WithStatistics ? WithStatistics : 0)
            | (request.ReadsReservedKeys ? ReadsReservedKeys : 0)
            | (request.MissingShards.IsEmpty ? 0 : HasMissingShards)
            | (request.InLeafOrder ? InLeafOrder : 0)
            | (request.IsBulk ? IsBulk : 0)
            | (request.InAllDatabases ? InAllDatabases : 0);
        writer.WriteByte((byte)flags);
        if (request.MissingShards.Bits is { } bits)
            writer.WriteBytes(bits);
    }

    private static RangeRequest ReadKeys(ref ByteReader reader)
    {
        var request = new RangeRequest(ReadInterval(ref reader), reader.ReadInt32(), reader.ReadInt32());
        var flags = reader.ReadFlags(
            IsReverse | WithValues | WithStatistics | ReadsReservedKeys | HasMissingShards | InLeafOrder | IsBulk | InAllDatabases
        );
        return request with
        {
            IsReverse = (flags & IsReverse) != 0,
            InLeafOrder = (flags & InLeafOrder) != 0,
            InAllDatabases = (flags & InAllDatabases) != 0,
            IsBulk = (flags & IsBulk) != 0,
            WithValues = (flags & WithValues) != 0,
            WithStatistics = (flags & WithStatistics) != 0,
            ReadsReservedKeys = (flags & ReadsReservedKeys) != 0,
            MissingShards = (flags & HasMissingShards) != 0 ? new ShardSet(reader.ReadBytes()) : default,
        };
    }

    public static void Write(ByteWriter writer, RangeResponse response)
    {
        if (response.Refusal is { } refusal)
        {
            writer.WriteByte(IsRefused);
            writer.WriteByte((byte)refusal.Reason);
            writer.WriteString(refusal.Message ?? "");
            writer.WriteInt32(refusal.VotesReachable);
            writer.WriteInt32(refusal.VotesNeeded);
            return;
        }
        var flags =
            (response.Remaining is null ? 0 : HasRemaining)
            | (response.Statistics is null ? 0 : HasStatistics)
            | (response.IsSnapshot && writer.MaxVersion >= RangeRequest.SnapshotVersion ? IsSnapshot : 0)
            | (response.HasConflict ? HasConflict : 0)
            | (response.HasUnequalPromises ? HasUnequalPromises : 0);
        writer.WriteByte((byte)flags);
        if (response.Statistics is { } statistics)
            Write(writer, statistics);
        if (response.Remaining is not null)
            Write(writer, response.Remaining);
        writer.WriteInt32(response.Entries.Count);
        foreach (var entry in response.Entries)
            Write(writer, entry);
        if ((flags & IsSnapshot) == 0)
            return;
        writer.WriteSigned(response.Omitted);
        writer.WriteInt32(response.Others.Count);
        foreach (var other in response.Others)
            Write(writer, other);
    }

    public static void Write(ByteWriter writer, in RangeEntry entry) =>
        Write(
            writer,
            new SliceEntry(entry.Key, entry.Version, entry.Version, false, false, entry.ExpiresAt, entry.Value)
            {
                LeaseMs = entry.LeaseMs,
                ValueKind = entry.ValueKind,
            }
        );

    public static RangeEntry ReadRangeEntry(ref ByteReader reader)
    {
        var entry = ReadEntry(ref reader);
        return new RangeEntry(entry.Key, entry.Modified, entry.ValueKind, entry.Value, entry.ExpiresAt, entry.LeaseMs);
    }

    public static RangeResponse ReadResponse(ref ByteReader reader) => ReadResponse(ref reader, isNested: false);

    private static RangeResponse ReadResponse(ref ByteReader reader, bool isNested)
    {
        var flags = reader.ReadFlags(HasRemaining | IsRefused | HasStatistics | IsSnapshot | HasConflict | HasUnequalPromises);
        if ((flags & IsRefused) != 0)
        {
            var reason = (RefusalCode)reader.ReadEnum((byte)RefusalCode.PermissionDenied);
            var refusal = OperationResult.Refused(reason, reader.ReadString());
            return RangeResponse.Refused(refusal with { VotesReachable = reader.ReadInt32(), VotesNeeded = reader.ReadInt32() });
        }
        var statistics = (flags & HasStatistics) != 0 ? ReadStatistics(ref reader) : null;
        var remaining = (flags & HasRemaining) != 0 ? ReadInterval(ref reader) : null;
        var entries = new RangeEntry[reader.ReadCount(MinEntryBytes)];
        for (var i = 0; i < entries.Length; i++)
            entries[i] = ReadRangeEntry(ref reader);
        var omitted = (flags & IsSnapshot) != 0 ? reader.ReadSigned() : 0;
        var others = (flags & IsSnapshot) != 0 ? new RangeResponse[ReadOtherCount(ref reader, isNested)] : [];
        for (var i = 0; i < others.Length; i++)
            others[i] = ReadResponse(ref reader, isNested: true);
        return new RangeResponse(entries, remaining)
        {
            Statistics = statistics,
            IsSnapshot = (flags & IsSnapshot) != 0,
            HasConflict = (flags & HasConflict) != 0,
            HasUnequalPromises = (flags & HasUnequalPromises) != 0,
            Omitted = omitted,
            Others = others,
        };
    }

    private static int ReadOtherCount(ref ByteReader reader, bool isNested) =>
        reader.ReadCount(2) is var count && count < (isNested ? 1 : RangeRequest.MaxIntervals)
            ? count
            : throw new MalformedBytesException($"A snapshot has more than {RangeRequest.MaxIntervals} intervals.");

    private static void Write(ByteWriter writer, RangeStatistics statistics)
    {
        var databases = writer.MaxVersion >= RangeRequest.SnapshotVersion ? statistics.Databases : null;
        var flags =
            (statistics.IsCurrent ? IsCurrent : 0)
            | (statistics.HasDuplicates ? HasDuplicates : 0)
            | (databases is null ? 0 : HasDatabases);
        writer.WriteVarint(statistics.LowestEpoch);
        writer.WriteVarint(statistics.HighestEpoch);
        writer.WriteSigned(statistics.Keys);
        writer.WriteSigned(statistics.Expiring);
        writer.WriteByte((byte)flags);
        foreach (var size in databases ?? [])
        {
            writer.WriteSigned(size.Keys);
            writer.WriteSigned(size.Expiring);
            writer.WriteByte((byte)((size.IsCurrent ? IsCurrent : 0) | (size.HasDuplicates ? HasDuplicates : 0)));
        }
    }

    private static RangeStatistics ReadStatistics(ref ByteReader reader)
    {
        var lowest = reader.ReadEpoch();
        var highest = reader.ReadEpoch();
        var keys = reader.ReadSigned();
        var expiring = reader.ReadSigned();
        var flags = reader.ReadFlags(IsCurrent | HasDuplicates | HasDatabases);
        var databases = (flags & HasDatabases) != 0 ? new DatabaseSize[DatabaseKeys.Count] : null;
        for (var i = 0; i < databases?.Length; i++)
            databases[i] = ReadDatabaseSize(ref reader);
        return new(lowest, highest, keys, expiring, (flags & IsCurrent) != 0)
        {
            HasDuplicates = (flags & HasDuplicates) != 0,
            Databases = databases,
        };
    }

    private static DatabaseSize ReadDatabaseSize(ref ByteReader reader)
    {
        var keys = reader.ReadSigned();
        var expiring = reader.ReadSigned();
        var flags = reader.ReadFlags(IsCurrent | HasDuplicates);
        return new DatabaseSize(keys, expiring, (flags & IsCurrent) != 0) { HasDuplicates = (flags & HasDuplicates) != 0 };
    }

    public static void Write(ByteWriter writer, CellRangeRequest request)
    {
        writer.WriteFixed64(request.Nonce);
        WriteKeys(writer, request.Request);
        Write(writer, request.Scope);
        writer.WriteString(request.Principal);
        writer.WriteInt32(request.MaxBytes);
        WriteOptions(writer, request.Request);
    }

    public static CellRangeRequest ReadCellRequest(ref ByteReader reader)
    {
        var nonce = reader.ReadFixed64();
        var request = ReadKeys(ref reader);
        var scope = ReadIntervals(ref reader);
        var principal = reader.ReadString();
        var maxBytes = reader.ReadInt32();
        return new CellRangeRequest(nonce, ReadOptions(ref reader, request), scope, principal, maxBytes);
    }

    public static void Write(ByteWriter writer, CellRangeResponse response)
    {
        writer.WriteFixed64(response.Nonce);
        Write(writer, response.Response);
        writer.WriteInt32(response.Claims.Count);
        foreach (var claim in response.Claims)
        {
            writer.WriteInt32(claim.Shard);
            writer.WriteByte((byte)(claim.Role + 1));
            writer.WriteVarint(claim.MoveEpoch);
        }
    }

    public static CellRangeResponse ReadCellResponse(ref ByteReader reader)
    {
        var nonce = reader.ReadFixed64();
        var response = ReadResponse(ref reader);
        var claims = new ShardClaim[reader.ReadCount(3)];
        for (var i = 0; i < claims.Length; i++)
        {
            var shard = reader.ReadInt32();
            var role = (ShardRole)(reader.ReadEnum((byte)ShardRole.Exporting + 1) - 1);
            claims[i] = new ShardClaim(shard, role, reader.ReadEpoch());
        }
        return new CellRangeResponse(nonce, response, claims);
    }

    public static void Write(ByteWriter writer, RangeSliceRequest request)
    {
        writer.WriteMember(request.From);
        writer.WriteFixed64(request.Nonce);
        Write(writer, request.Interval);
        var flags =
            (request.IsReverse ? IsReverse : 0)
            | (request.InLeafOrder ? InLeafOrder : 0)
            | ((request.FollowingSlices << 1) & FollowingSlices)
            | (request.WithPromises ? WithPromises : 0)
            | (request.LeadHash is null ? 0 : HasLeadHash);
        writer.WriteByte((byte)flags);
        writer.WriteInt32(request.MaxRecords);
        writer.WriteByte((byte)request.Content);
        writer.WriteByte((byte)request.Reader);
        writer.WriteOptionalBytes(request.SkippedShards.Bits);
        if (request.LeadHash is { } hash)
            WriteHash(writer, hash);
        if (request.Content == RangeSliceContent.Summary)
            Write(writer, request.Parts);
    }

    public static RangeSliceRequest ReadSliceRequest(ref ByteReader reader)
    {
        var from = reader.ReadMember();
        var nonce = reader.ReadFixed64();
        var interval = ReadInterval(ref reader);
        var flags = reader.ReadFlags(IsReverse | FollowingSlices | InLeafOrder | WithPromises | HasLeadHash);
        var maxRecords = reader.ReadInt32();
        var content = (RangeSliceContent)reader.ReadEnum((byte)RangeSliceContent.Unchanged);
        return new RangeSliceRequest(from, nonce, interval, (flags & IsReverse) != 0, maxRecords, content)
        {
            InLeafOrder = (flags & InLeafOrder) != 0,
            WithPromises = (flags & WithPromises) != 0,
            FollowingSlices = (flags & FollowingSlices) >> 1,
            Reader = (SliceReader)reader.ReadEnum((byte)SliceReader.Reconfigurator),
            SkippedShards = new ShardSet(reader.ReadOptionalBytes()),
            LeadHash = (flags & HasLeadHash) != 0 ? ReadHash(ref reader) : null,
            Parts = content == RangeSliceContent.Summary ? ReadIntervals(ref reader) : [],
        };
    }

    public static void Write(ByteWriter writer, RangeSlice slice)
    {
        writer.WriteMember(slice.From);
        writer.WriteVarint(slice.Epoch);
        writer.WriteFixed64(slice.Nonce);
        ReplicaCodec.Write(writer, slice.CrashVector);
        var databases = writer.MaxVersion >= RangeRequest.SnapshotVersion ? slice.Databases : null;
        var flags =
            (slice.HasMore ? HasMore : 0)
            | (slice.Hash is null ? 0 : HasRecords)
            | (slice.IsSame ? IsSame : 0)
            | (slice.LastSkipped is null ? 0 : HasLastSkipped)
            | (slice.IsErasing ? IsErasing : 0)
            | (slice.Promises is null ? 0 : HasPromises)
            | (databases is null ? 0 : HasDatabases)
            | (slice.Summary is null ? 0 : HasSummary);
        writer.WriteByte((byte)flags);
        if (slice.Hash is { } hash)
        {
            RecoveryCodec.Write(writer, [.. slice.Entries.Select(e => new KeyedRecord(e.Key, new(e.Record!, e.IsUnaccepted)))]);
            WriteHash(writer, hash);
            writer.WriteSigned(slice.StoredRecords);
        }
        else
            Write(writer, slice.Entries);
        writer.WriteInt32(slice.SkippedRecords);
        if (slice.LastSkipped is { } key)
            writer.WriteKey(key);
        slice.Totals.Write(writer);
        writer.WriteVarint(slice.GapNumber);
        if (slice.Promises is { } promises)
            writer.WriteFixed64(promises);
        foreach (var totals in databases ?? [])
            totals.Write(writer);
        if (slice.Summary is not { } summary)
            return;
        writer.WriteSigned(summary.Records);
        writer.WriteSigned(summary.Keys);
        writer.WriteSigned(summary.Undecided);
        writer.WriteFixed64(summary.Digest);
        writer.WriteSigned(summary.FirstExpiry);
    }

    public static RangeSlice ReadSlice(ref ByteReader reader)
    {
        var from = reader.ReadMember();
        var epoch = reader.ReadEpoch();
        var nonce = reader.ReadFixed64();
        var crashVector = ReplicaCodec.ReadCrashVector(ref reader);
        var flags = reader.ReadFlags(
            HasMore | HasRecords | IsSame | HasLastSkipped | IsErasing | HasPromises | HasDatabases | HasSummary
        );
        var entries =
            (flags & HasRecords) != 0
                ? Array.ConvertAll(RecoveryCodec.ReadRecords(ref reader), r => SliceEntry.FromRecord(r.Key, r.Stored))
                : ReadEntries(ref reader);
        return new RangeSlice(from, epoch, nonce, crashVector, entries, (flags & HasMore) != 0)
        {
            IsSame = (flags & IsSame) != 0,
            IsErasing = (flags & IsErasing) != 0,
            Hash = (flags & HasRecords) != 0 ? ReadHash(ref reader) : null,
            StoredRecords = (flags & HasRecords) != 0 ? reader.ReadSigned() : 0,
            SkippedRecords = reader.ReadInt32(),
            LastSkipped = (flags & HasLastSkipped) != 0 ? reader.ReadKey() : null,
            Totals = KeyTotals.Read(ref reader),
            GapNumber = reader.ReadVarint(),
            Promises = (flags & HasPromises) != 0 ? reader.ReadFixed64() : null,
            Databases = (flags & HasDatabases) != 0 ? KeyTotals.ReadDatabases(ref reader) : null,
            Summary = (flags & HasSummary) != 0 ? ReadSummary(ref reader) : null,
        };
    }

    private static RangeSummary ReadSummary(ref ByteReader reader) =>
        new(reader.ReadSigned(), reader.ReadSigned(), reader.ReadSigned(), reader.ReadFixed64(), reader.ReadSigned());

    public static void WriteHash(ByteWriter writer, UInt128 hash)
    {
        writer.WriteFixed64((ulong)(hash >> 64));
        writer.WriteFixed64((ulong)(hash & ulong.MaxValue));
    }

    public static UInt128 ReadHash(ref ByteReader reader) => new(reader.ReadFixed64(), reader.ReadFixed64());

    private static void Write(ByteWriter writer, IReadOnlyList<SliceEntry> entries)
    {
        writer.WriteInt32(entries.Count);
        foreach (var entry in entries)
            Write(writer, entry);
    }

    private static SliceEntry[] ReadEntries(ref ByteReader reader)
    {
        var entries = new SliceEntry[reader.ReadCount(MinEntryBytes)];
        for (var i = 0; i < entries.Length; i++)
            entries[i] = ReadEntry(ref reader);
        return entries;
    }

    private static void Write(ByteWriter writer, SliceEntry entry)
    {
        var modifiedDiffers = entry.Modified != entry.Version;
        var flags =
            (entry.Value is null ? 0 : HasValue)
            | (entry.IsTombstone ? IsTombstone : 0)
            | (entry.IsUnaccepted ? IsUnaccepted : 0)
            | (modifiedDiffers ? ModifiedDiffers : 0)
            | (entry.ExpiresAt == 0 ? 0 : HasExpiry);
        writer.WriteKey(entry.Key);
        ValueKindBits.WriteWithFlags(writer, entry.ValueKind, flags);
        writer.WriteVersion(entry.Version);
        if (modifiedDiffers)
            writer.WriteVersion(entry.Modified);
        if (entry.ExpiresAt != 0)
            writer.WriteExpiry(entry.ExpiresAt, entry.LeaseMs);
        if (entry.Value is not null)
            writer.WriteBytes(entry.Value);
    }

    private static SliceEntry ReadEntry(ref ByteReader reader)
    {
        var key = reader.ReadKey();
        var flags = reader.ReadFlags(HasValue | IsTombstone | IsUnaccepted | ModifiedDiffers | HasExpiry | ValueKindBits.Mask);
        var valueKind = ValueKindBits.ReadAfterFlags(ref reader, flags);
        var version = reader.ReadVersion();
        if (version.IsNone)
            throw new MalformedBytesException("A range page contains an entry without a version.");
        if ((flags & (HasValue | IsTombstone)) == (HasValue | IsTombstone))
            throw new MalformedBytesException("A range page contains a tombstone that has a value.");
        var modified = (flags & ModifiedDiffers) != 0 ? reader.ReadVersion() : version;
        var leaseMs = 0L;
        var expiresAt = (flags & HasExpiry) != 0 ? reader.ReadExpiry(out leaseMs) : 0;
        var value = (flags & HasValue) != 0 ? reader.ReadBytes() : null;
        return new SliceEntry(key, version, modified, (flags & IsUnaccepted) != 0, (flags & IsTombstone) != 0, expiresAt, value)
        {
            LeaseMs = leaseMs,
            ValueKind = valueKind,
        };
    }

    public static void Write(ByteWriter writer, KeyInterval interval)
    {
        writer.WriteBytes(interval.Start);
        writer.WriteOptionalBytes(interval.End);
    }

    public static KeyInterval ReadInterval(ref ByteReader reader) => new(reader.ReadBytes(), reader.ReadOptionalBytes());

    public static void Write(ByteWriter writer, IReadOnlyList<KeyInterval> intervals)
    {
        writer.WriteInt32(intervals.Count);
        foreach (var interval in intervals)
            Write(writer, interval);
    }

    public static KeyInterval[] ReadIntervals(ref ByteReader reader)
    {
        var intervals = new KeyInterval[reader.ReadCount(2)];
        for (var i = 0; i < intervals.Length; i++)
            intervals[i] = ReadInterval(ref reader);
        return intervals;
    }
}
