using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Wire;

/// <summary>Encodes and decodes the messages of range reads.</summary>
internal static class RangeCodec
{
    // The flags of a request.
    private const byte IsReverse = 1;
    private const byte WithValues = 2;
    private const byte WithStatistics = 4;
    private const byte ReadsReservedKeys = 8;
    private const byte HasMissingShards = 16;

    // The flags of a response.
    private const byte HasRemaining = 1;
    private const byte IsRefused = 2;
    private const byte HasStatistics = 4;

    public static void Write(ByteWriter writer, RangeRequest request)
    {
        Write(writer, request.Interval);
        writer.WriteInt32(request.Limit);
        writer.WriteInt32(request.TimeoutMs);
        var flags =
            (request.IsReverse ? IsReverse : 0)
            | (request.WithValues ? WithValues : 0)
            | (request.WithStatistics ? WithStatistics : 0)
            | (request.ReadsReservedKeys ? ReadsReservedKeys : 0)
            | (request.MissingShards.IsEmpty ? 0 : HasMissingShards);
        writer.WriteByte((byte)flags);
        if (request.MissingShards.Bits is { } bits)
            writer.WriteBytes(bits);
    }

    public static RangeRequest ReadRequest(ref ByteReader reader)
    {
        var request = new RangeRequest(ReadInterval(ref reader), reader.ReadInt32(), reader.ReadInt32());
        var flags = reader.ReadFlags(IsReverse | WithValues | WithStatistics | ReadsReservedKeys | HasMissingShards);
        return request with
        {
            IsReverse = (flags & IsReverse) != 0,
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
        writer.WriteByte(
            (byte)((response.Remaining is null ? 0 : HasRemaining) | (response.Statistics is null ? 0 : HasStatistics))
        );
        if (response.Statistics is { } statistics)
        {
            writer.WriteVarint(statistics.LowestEpoch);
            writer.WriteVarint(statistics.HighestEpoch);
            writer.WriteSigned(statistics.Keys);
            writer.WriteSigned(statistics.Expiring);
            writer.WriteByte(statistics.IsCurrent ? (byte)1 : (byte)0);
        }
        if (response.Remaining is not null)
            Write(writer, response.Remaining);
        writer.WriteInt32(response.Entries.Count);
        foreach (var entry in response.Entries)
        {
            ScanCodec.Write(
                writer,
                new ScanEntry(entry.Key, entry.Version, entry.Version, false, false, entry.ExpiresAt, entry.Value)
                {
                    LeaseMs = entry.LeaseMs,
                    ValueKind = entry.ValueKind,
                }
            );
        }
    }

    public static RangeResponse ReadResponse(ref ByteReader reader)
    {
        var flags = reader.ReadFlags(HasRemaining | IsRefused | HasStatistics);
        if ((flags & IsRefused) != 0)
        {
            var reason = (RefusalCode)reader.ReadEnum((byte)RefusalCode.PermissionDenied);
            var refusal = OperationResult.Refused(reason, reader.ReadString());
            return RangeResponse.Refused(refusal with { VotesReachable = reader.ReadInt32(), VotesNeeded = reader.ReadInt32() });
        }
        var statistics =
            (flags & HasStatistics) != 0
                ? new RangeStatistics(
                    reader.ReadEpoch(),
                    reader.ReadEpoch(),
                    reader.ReadSigned(),
                    reader.ReadSigned(),
                    reader.ReadFlags(1) != 0
                )
                : null;
        var remaining = (flags & HasRemaining) != 0 ? ReadInterval(ref reader) : null;
        var entries = new RangeEntry[reader.ReadCount(ScanCodec.MinEntryBytes)];
        for (var i = 0; i < entries.Length; i++)
        {
            var entry = ScanCodec.ReadEntry(ref reader);
            entries[i] = new RangeEntry(entry.Key, entry.Modified, entry.ValueKind, entry.Value, entry.ExpiresAt, entry.LeaseMs);
        }
        return new RangeResponse(entries, remaining) { Statistics = statistics };
    }

    public static void Write(ByteWriter writer, CellRangeRequest request)
    {
        writer.WriteFixed64(request.Nonce);
        Write(writer, request.Request);
        writer.WriteInt32(request.Scope.Count);
        foreach (var part in request.Scope)
            Write(writer, part);
        writer.WriteString(request.Principal);
        writer.WriteInt32(request.MaxBytes);
    }

    public static CellRangeRequest ReadCellRequest(ref ByteReader reader)
    {
        var (nonce, request) = (reader.ReadFixed64(), ReadRequest(ref reader));
        var scope = new KeyInterval[reader.ReadCount(2)];
        for (var i = 0; i < scope.Length; i++)
            scope[i] = ReadInterval(ref reader);
        return new CellRangeRequest(nonce, request, scope, reader.ReadString(), reader.ReadInt32());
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
        var (nonce, response) = (reader.ReadFixed64(), ReadResponse(ref reader));
        var claims = new ShardClaim[reader.ReadCount(3)];
        for (var i = 0; i < claims.Length; i++)
        {
            var (shard, role) = (reader.ReadInt32(), (ShardRole)(reader.ReadEnum((byte)ShardRole.Exporting + 1) - 1));
            claims[i] = new ShardClaim(shard, role, reader.ReadEpoch());
        }
        return new CellRangeResponse(nonce, response, claims);
    }

    public static void Write(ByteWriter writer, RangePageRequest request)
    {
        writer.WriteMember(request.From);
        writer.WriteFixed64(request.Nonce);
        Write(writer, request.Interval);
        writer.WriteByte(request.IsReverse ? IsReverse : (byte)0);
        writer.WriteInt32(request.MaxRecords);
        writer.WriteByte((byte)request.Content);
    }

    public static RangePageRequest ReadPageRequest(ref ByteReader reader) =>
        new(
            reader.ReadMember(),
            reader.ReadFixed64(),
            ReadInterval(ref reader),
            reader.ReadFlags(IsReverse) != 0,
            reader.ReadInt32(),
            (RangePageContent)reader.ReadEnum((byte)RangePageContent.KeysOfValuePage)
        );

    public static void Write(ByteWriter writer, RangePage page)
    {
        writer.WriteMember(page.From);
        writer.WriteVarint(page.Epoch);
        writer.WriteFixed64(page.Nonce);
        ReplicaCodec.Write(writer, page.CrashVector);
        ScanCodec.Write(writer, page.Entries);
        writer.WriteByte(page.HasMore ? (byte)1 : (byte)0);
        page.Totals.Write(writer);
    }

    public static RangePage ReadPage(ref ByteReader reader) =>
        new(
            reader.ReadMember(),
            reader.ReadEpoch(),
            reader.ReadFixed64(),
            ReplicaCodec.ReadCrashVector(ref reader),
            ScanCodec.ReadEntries(ref reader),
            reader.ReadFlags(1) != 0
        )
        {
            Totals = KeyTotals.Read(ref reader),
        };

    private static void Write(ByteWriter writer, KeyInterval interval)
    {
        writer.WriteBytes(interval.Start);
        writer.WriteOptionalBytes(interval.End);
    }

    private static KeyInterval ReadInterval(ref ByteReader reader) => new(reader.ReadBytes(), reader.ReadOptionalBytes());
}
