using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Wire;

/// <summary>
/// Encodes and decodes the cluster map, the commands that change it, and the records that a shard move transfers.
/// </summary>
internal static class CellCodec
{
    public static void Write(ByteWriter writer, Placement placement)
    {
        var map = placement.Map;
        writer.WriteInt32(placement.Cell);
        writer.WriteByte((byte)placement.Status);
        WriteFlag(writer, placement.AwaitsRestore);
        WriteFlag(writer, placement.IsLogPaused);
        writer.WriteFixed64(map.ClusterId);
        writer.WriteVarint(map.Balancer.Revision);
        writer.WriteByte((byte)map.Balancer.Mode);
        writer.WriteInt32(map.Shards.Count);
        foreach (var shard in map.Shards)
        {
            WriteLocation(shard);
            WriteFlag(writer, shard.Source is not null);
            if (shard.Source is { } source)
                WriteLocation(source);
            else
                writer.WriteVarint(shard.ReclaimEpoch);
        }
        writer.WriteInt32(map.Cells.Count);
        foreach (var cell in map.Cells)
        {
            writer.WriteInt32(cell.Id);
            writer.WriteByte((byte)cell.State);
            writer.WriteVarint(cell.Configuration.Epoch);
            ConfigurationCodec.WriteMembers(writer, cell.Configuration);
            writer.WriteVarint(cell.Incarnation);
        }

        void WriteLocation(ShardLocation location)
        {
            writer.WriteInt32(location.Cell);
            writer.WriteVarint(location.Epoch);
        }
    }

    /// <summary>Reads a placement, which consists of a cell's number, its status and its copy of the cluster map.</summary>
    /// <param name="reader">The reader.</param>
    /// <param name="shardCount">The number of shards that the map must have, or null to accept any number.</param>
    public static Placement ReadPlacement(ref ByteReader reader, int? shardCount = null)
    {
        var own = reader.ReadInt32();
        var status = (PlacementStatus)reader.ReadEnum((byte)PlacementStatus.Outdated);
        var awaitsRestore = ReadFlag(ref reader);
        var isLogPaused = ReadFlag(ref reader);
        var clusterId = reader.ReadFixed64();
        var balancer = (reader.ReadEpoch(), (BalancerMode)reader.ReadEnum((byte)BalancerMode.Paused));
        var shards = new ShardLocation[reader.ReadCount(3)];
        for (var i = 0; i < shards.Length; i++)
        {
            var cell = reader.ReadInt32();
            var epoch = reader.ReadEpoch();
            var source = ReadFlag(ref reader) ? new ShardLocation(reader.ReadInt32(), reader.ReadEpoch()) : null;
            shards[i] = new ShardLocation(cell, epoch, source) { ReclaimEpoch = source is null ? reader.ReadEpoch() : 0 };
        }
        var cells = new Cell[reader.ReadCount(4)];
        for (var i = 0; i < cells.Length; i++)
        {
            var id = reader.ReadInt32();
            var state = (CellState)reader.ReadEnum((byte)CellState.Removed);
            var epoch = reader.ReadEpoch();
            cells[i] = new Cell(id, state, ConfigurationCodec.ReadMembers(ref reader, shards.Length, epoch))
            {
                Incarnation = reader.ReadEpoch(),
            };
        }
        var ids = cells.Select(cell => cell.Id).ToHashSet();
        var map = new ClusterMap(clusterId, cells, shards) { Balancer = balancer };
        // Cell 0 may be missing from the map of a new cell that has not received the cluster's map yet. The pinned shard stores
        // the configuration record and must never move, because the replicas would then erase that record.
        var isValid =
            cells.Zip(cells.Skip(1)).All(pair => pair.First.Id < pair.Second.Id)
            && ids.Contains(own)
            && (clusterId == 0 || cells[0] is { Id: 0, State: CellState.Active })
            && shards[ClusterMap.PinnedShard] == ShardLocation.Initial
            && shards.Length == (shardCount ?? shards.Length)
            && shards.All(shard => shard is { Cell: 0, Epoch: 0, Source: null } || IsValidLocation(shard, ids));
        return isValid
            ? new Placement(own, map)
            {
                Status = status,
                AwaitsRestore = awaitsRestore,
                IsLogPaused = isLogPaused,
            }
            : throw new MalformedBytesException(
                "The cluster map has the wrong number of shards, an invalid list of cells or an invalid shard location."
            );
    }

    public static void Write(ByteWriter writer, MapUpdate update)
    {
        WriteFlag(writer, update.IsResponse);
        Write(writer, update.Sender);
        writer.WriteVarint(update.Nonce);
    }

    public static MapUpdate ReadMapUpdate(ref ByteReader reader) =>
        new(IsResponse: ReadFlag(ref reader), Sender: ReadPlacement(ref reader)) { Nonce = reader.ReadVarint() };

    public static void Write(ByteWriter writer, CellRequest request)
    {
        writer.WriteByte((byte)request.Command);
        writer.WriteInt32(request.Cell);
        writer.WriteByte((byte)request.Mode);
        WriteFlag(writer, request.IsDryRun);
        writer.WriteInt32(request.Members.Count);
        foreach (var member in request.Members)
        {
            writer.WriteString(member.Host);
            writer.WriteInt32(member.Port);
        }
        writer.WriteInt32(request.Shards.Count);
        foreach (var shard in request.Shards)
            writer.WriteInt32(shard);
    }

    public static CellRequest ReadRequest(ref ByteReader reader)
    {
        var request = new CellRequest((CellCommand)reader.ReadEnum((byte)CellCommand.ResumeAlone))
        {
            Cell = reader.ReadInt32(),
            Mode = (BalancerMode)reader.ReadEnum((byte)BalancerMode.Paused),
            IsDryRun = ReadFlag(ref reader),
        };
        var members = new Member[reader.ReadCount(2)];
        for (var i = 0; i < members.Length; i++)
            members[i] = new Member(reader.ReadString(), reader.ReadInt32());
        var shards = new int[reader.ReadCount(1)];
        for (var i = 0; i < shards.Length; i++)
            shards[i] = reader.ReadInt32();
        return request with { Members = members, Shards = shards };
    }

    public static void Write(ByteWriter writer, Ingest ingest)
    {
        writer.WriteFixed64(ingest.ClusterId);
        writer.WriteVarint(ingest.MoveEpoch);
        writer.WriteFixed64(ingest.Nonce);
        writer.WriteInt32(ingest.Records.Count);
        foreach (var (key, record) in ingest.Records)
        {
            writer.WriteKey(key);
            ReplicaCodec.Write(writer, new StoredRecord(record, IsUnaccepted: false), ballotKnown: false);
        }
    }

    public static Ingest ReadIngest(ref ByteReader reader)
    {
        var clusterId = reader.ReadFixed64();
        var moveEpoch = reader.ReadEpoch();
        var nonce = reader.ReadFixed64();
        var records = new IngestedRecord[reader.ReadCount(4)];
        for (var i = 0; i < records.Length; i++)
        {
            records[i] = new IngestedRecord(reader.ReadKey(), ReplicaCodec.ReadRecord(ref reader, Ballot.None).Record);
            if (records[i].Record.Value is null)
                throw new MalformedBytesException("An ingested record has no value.");
        }
        return new Ingest(clusterId, moveEpoch, nonce, records);
    }

    public static void Write(ByteWriter writer, IngestAck ack)
    {
        writer.WriteMember(ack.From);
        writer.WriteVarint(ack.Epoch);
        writer.WriteFixed64(ack.Nonce);
        ConfigurationCodec.WriteVotes(writer, ack.Votes);
        ReplicaCodec.Write(writer, ack.CrashVector);
    }

    public static IngestAck ReadIngestAck(ref ByteReader reader) =>
        new(
            reader.ReadMember(),
            reader.ReadEpoch(),
            reader.ReadFixed64(),
            ConfigurationCodec.ReadVotes(ref reader),
            ReplicaCodec.ReadCrashVector(ref reader)
        );

    /// <summary>Encodes a record that the target cell of a shard move has requested, for use as the reply's value.</summary>
    public static byte[] EncodePulled(Record record, RecordVersion purgeWatermark)
    {
        var writer = new ByteWriter(Votes.MaxMembers, 0, (int)record.SizeInBytes);
        ReplicaCodec.Write(writer, new StoredRecord(record, IsUnaccepted: false), ballotKnown: false);
        writer.WriteVersion(purgeWatermark);
        return writer.ToArray();
    }

    /// <summary>Decodes a record fetched from the source cell of a shard move. Returns null if the bytes are malformed.</summary>
    public static (Record Record, RecordVersion PurgeWatermark)? DecodePulled(byte[]? bytes)
    {
        var reader = new ByteReader(bytes, Votes.MaxMembers, 0);
        try
        {
            return (ReplicaCodec.ReadRecord(ref reader, Ballot.None).Record, reader.ReadVersion());
        }
        catch (MalformedBytesException)
        {
            return null;
        }
    }

    private static bool IsValidLocation(ShardLocation shard, HashSet<int> cells) =>
        cells.Contains(shard.Cell)
        && shard.Epoch > 0
        && (
            shard.Source is not { } source
            || (cells.Contains(source.Cell) && source.Cell != shard.Cell && source.Epoch < shard.Epoch)
        );

    private static void WriteFlag(ByteWriter writer, bool value) => writer.WriteByte(value ? (byte)1 : (byte)0);

    private static bool ReadFlag(ref ByteReader reader) => reader.ReadFlags(1) != 0;
}
