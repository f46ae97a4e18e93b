using Firecloud.Protocol.Health;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Wire;

/// <summary>Encodes and decodes heartbeats, configuration replies and admin commands.</summary>
internal static class NodeCodec
{
    // The flags of a ConfigurationReply.
    private const byte IsReady = 1;
    private const byte IsReadOnly = 2;
    private const byte HasPrefixes = 4;
    private const byte HasPlacement = 8;
    private const byte HasRedisAddresses = 16;
    private const byte HasCommitLimit = 32;

    // The flag bits of membership commands, heartbeat responses and admin replies. Each message type has its own flags byte.
    private const byte IsDryRun = 1;
    private const byte IsForced = 2;
    private const byte CanVote = 1;
    private const byte IsDiskFull = 2;
    private const byte ReplacesLostStore = 4;
    private const byte IsStoreReadOnly = 8;
    private const byte IsPrimary = 16;
    private const byte IsDone = 1;
    private const byte IsUnknown = 2;
    private const byte HasRecord = 4;
    private const byte IsRetryable = 8;
    private const byte IsDenied = 16;

    public static void Write(ByteWriter writer, Heartbeat heartbeat)
    {
        writer.WriteMember(heartbeat.From);
        writer.WriteFixed64(heartbeat.StoreId);
        writer.WriteFixed64(heartbeat.Fingerprint);
        writer.WriteInt32(heartbeat.StoreWatermarks.Count);
        foreach (var watermark in heartbeat.StoreWatermarks)
        {
            writer.WriteFixed64(watermark.StoreId);
            writer.WriteVarint(watermark.Batch);
        }
        writer.WriteVarint(heartbeat.Revision);
        writer.WriteSigned(heartbeat.SentMs);
    }

    // The heartbeat's per-member list may have any length. A heartbeat from a node with a different member list must still be
    // decoded, so that the misconfiguration can be reported.
    public static Heartbeat ReadHeartbeat(ref ByteReader reader)
    {
        var heartbeat = new Heartbeat(reader.ReadMember(), reader.ReadFixed64(), reader.ReadFixed64());
        var watermarks = new StoreWatermark[reader.ReadCount(9)];
        for (var i = 0; i < watermarks.Length; i++)
            watermarks[i] = new StoreWatermark(reader.ReadFixed64(), reader.ReadVarint());
        return heartbeat with { StoreWatermarks = watermarks, Revision = reader.ReadEpoch(), SentMs = reader.ReadSigned() };
    }

    public static void Write(ByteWriter writer, HeartbeatResponse response)
    {
        writer.WriteMember(response.From);
        writer.WriteFixed64(response.StoreId);
        writer.WriteFixed64(response.RequesterStoreId);
        writer.WriteFixed64(response.Fingerprint);
        writer.WriteFixed64(response.ClusterId);
        writer.WriteByte(
            (byte)(
                (response.CanVote ? CanVote : 0)
                | (response.IsDiskFull ? IsDiskFull : 0)
                | (response.ReplacesLostStore ? ReplacesLostStore : 0)
                | (response.Budget.IsReadOnly ? IsStoreReadOnly : 0)
                | (response.RedisListeners.IsPrimary ? IsPrimary : 0)
            )
        );
        writer.WriteInt32(response.InitialStoreIds.Count);
        foreach (var storeId in response.InitialStoreIds)
            writer.WriteFixed64(storeId);
        if (response.IsDiskFull)
        {
            writer.WriteSigned(response.Budget.ValueBytes);
            writer.WriteSigned(response.Budget.TotalBytes);
        }
        writer.WriteVarint(response.NewestBatch);
        writer.WriteIncarnation(response.Incarnation);
        writer.WriteVarint(response.DeclaredClusterId);
        writer.WriteSigned(response.HeartbeatSentMs);
        writer.WriteSigned(response.WallMs);
        writer.WriteByte((byte)(response.Problem + 1)); // Enumerations start at 1 on the wire.
        writer.WriteInt32(response.Delays.DiskMs);
        writer.WriteInt32(response.Delays.PauseMs);
        writer.WriteInt32(response.Delays.RoundTripMs);
        writer.WriteString(response.RedisListeners.Server);
        writer.WriteString(response.RedisListeners.Sentinel);
        writer.WriteString(response.RedisListeners.Cluster);
    }

    public static HeartbeatResponse ReadHeartbeatResponse(ref ByteReader reader)
    {
        var from = reader.ReadMember();
        var storeId = reader.ReadFixed64();
        var requesterStoreId = reader.ReadFixed64();
        var fingerprint = reader.ReadFixed64();
        var clusterId = reader.ReadFixed64();
        var flags = reader.ReadFlags(CanVote | IsDiskFull | ReplacesLostStore | IsStoreReadOnly | IsPrimary);
        var initialStoreIds = new ulong[reader.ReadCount(8)];
        for (var i = 0; i < initialStoreIds.Length; i++)
            initialStoreIds[i] = reader.ReadFixed64();
        var budget = (flags & IsDiskFull) == 0 ? ReserveBudget.Unlimited : new(reader.ReadSigned(), reader.ReadSigned());
        return new HeartbeatResponse(
            from,
            storeId,
            requesterStoreId,
            fingerprint,
            clusterId,
            initialStoreIds,
            (flags & CanVote) != 0,
            (flags & IsDiskFull) != 0
        )
        {
            Budget = budget with { IsReadOnly = (flags & IsStoreReadOnly) != 0 },
            ReplacesLostStore = (flags & ReplacesLostStore) != 0,
            NewestBatch = reader.ReadVarint(),
            Incarnation = reader.ReadIncarnation(),
            DeclaredClusterId = reader.ReadVarint(),
            HeartbeatSentMs = reader.ReadSigned(),
            WallMs = reader.ReadSigned(),
            Problem = (HealthProblem)(reader.ReadEnum((byte)HealthProblem.Shutdown + 1) - 1),
            Delays = new MemberDelays(reader.ReadInt32(), reader.ReadInt32(), reader.ReadInt32()),
            RedisListeners = new RedisListeners(reader.ReadString(), reader.ReadString())
            {
                Cluster = reader.ReadString(),
                IsPrimary = (flags & IsPrimary) != 0,
            },
        };
    }

    public static void Write(ByteWriter writer, ConfigurationReply reply)
    {
        writer.WriteByte((byte)reply.From);
        writer.WriteVarint(reply.ClusterId);
        writer.WriteVarint(reply.Configuration.Epoch);
        writer.WriteInt32(reply.Configuration.Shards);
        writer.WriteInt32(reply.Limits.MaxKeyBytes);
        writer.WriteInt32(reply.Limits.MaxValueBytes);
        var (isReadOnly, prefixes) = reply.Rights;
        var rights = (isReadOnly ? IsReadOnly : 0) | (prefixes.Count > 0 ? HasPrefixes : 0);
        var addresses = reply.RedisClusterAddresses;
        var hasCommitLimit = reply.Limits.MaxCommitBytes > reply.Limits.MaxRecordBytes;
        var parts = (reply.Placement is null ? 0 : HasPlacement) | (addresses.Count > 0 ? HasRedisAddresses : 0);
        parts |= hasCommitLimit ? HasCommitLimit : 0;
        writer.WriteByte((byte)(rights | (reply.Ready ? IsReady : 0) | parts));
        if (prefixes.Count > 0)
            writer.WriteInt32(prefixes.Count);
        foreach (var prefix in prefixes)
            writer.WriteBytes(prefix);
        ConfigurationCodec.WriteMembers(writer, reply.Configuration);
        if (reply.Placement is { } placement)
            CellCodec.Write(writer, placement);
        if (addresses.Count > 0)
            writer.WriteInt32(addresses.Count);
        foreach (var address in addresses)
            writer.WriteString(address);
        if (hasCommitLimit)
            writer.WriteInt32((int)reply.Limits.MaxCommitBytes);
    }

    public static ConfigurationReply ReadConfiguration(ref ByteReader reader)
    {
        var from = reader.ReadByte();
        var clusterId = reader.ReadVarint();
        var epoch = reader.ReadEpoch();
        var shards = reader.ReadInt32();
        var maxKey = reader.ReadInt32();
        var maxValue = reader.ReadInt32();
        var flags = reader.ReadFlags(IsReady | IsReadOnly | HasPrefixes | HasPlacement | HasRedisAddresses | HasCommitLimit);
        var prefixes = new byte[(flags & HasPrefixes) != 0 ? reader.ReadCount(1) : 0][];
        for (var i = 0; i < prefixes.Length; i++)
            prefixes[i] = reader.ReadBytes();
        var configuration = ConfigurationCodec.ReadMembers(ref reader, shards, epoch);
        if ((flags & HasPlacement) != 0)
            configuration = configuration.WithPlacement(CellCodec.ReadPlacement(ref reader, shards));
        var addresses = new string[(flags & HasRedisAddresses) != 0 ? reader.ReadCount(1) : 0];
        for (var i = 0; i < addresses.Length; i++)
            addresses[i] = reader.ReadString();
        var limits = new SizeLimits(maxKey, maxValue) { MaxCommitBytes = (flags & HasCommitLimit) != 0 ? reader.ReadInt32() : 0 };
        return new ConfigurationReply(from, configuration, limits, (flags & IsReady) != 0)
        {
            ClusterId = clusterId,
            Rights = new ClientRights((flags & IsReadOnly) != 0, prefixes),
            RedisClusterAddresses = addresses,
        };
    }

    public static void Write(ByteWriter writer, AdminRequest request) => writer.WriteByte((byte)request.Command);

    public static AdminRequest ReadAdminRequest(ref ByteReader reader) =>
        new((AdminCommand)reader.ReadEnum((byte)AdminCommand.Bootstrap));

    public static void Write(ByteWriter writer, MemberRequest request)
    {
        writer.WriteByte((byte)request.Command);
        writer.WriteString(request.Member);
        writer.WriteString(request.Address);
        writer.WriteInt32(request.Number);
        writer.WriteByte((byte)((request.IsDryRun ? IsDryRun : 0) | (request.IsForced ? IsForced : 0)));
    }

    public static MemberRequest ReadMemberRequest(ref ByteReader reader)
    {
        var command = (MembershipCommand)reader.ReadEnum((byte)MembershipCommand.Move);
        var member = reader.ReadString();
        var address = reader.ReadString();
        var number = reader.ReadInt32();
        var flags = reader.ReadFlags(IsDryRun | IsForced);
        return new MemberRequest(command, member, address, number, (flags & IsDryRun) != 0, (flags & IsForced) != 0);
    }

    public static void Write(ByteWriter writer, ActivityReport report)
    {
        writer.WriteInt32(report.PrincipalIds.Count);
        foreach (var id in report.PrincipalIds)
            writer.WriteFixed64(id);
    }

    public static ActivityReport ReadActivityReport(ref ByteReader reader)
    {
        var ids = new ulong[reader.ReadCount(sizeof(ulong))];
        for (var i = 0; i < ids.Length; i++)
            ids[i] = reader.ReadFixed64();
        return new ActivityReport(ids);
    }

    public static void Write(ByteWriter writer, CacheSpace report)
    {
        writer.WriteMember(report.From);
        writer.WriteSigned(report.FreeBytes);
        writer.WriteByte(report.IsFull ? IsDiskFull : (byte)0);
    }

    public static CacheSpace ReadCacheSpace(ref ByteReader reader) =>
        new(reader.ReadMember(), reader.ReadSigned(), reader.ReadFlags(IsDiskFull) != 0);

    public static void Write(ByteWriter writer, RecentUse report)
    {
        writer.WriteInt32(report.Buckets.Count);
        foreach (var (index, ageMs) in report.Buckets)
        {
            writer.WriteInt32(index);
            writer.WriteSigned(ageMs);
        }
    }

    public static RecentUse ReadRecentUse(ref ByteReader reader)
    {
        var buckets = new (int, long)[reader.ReadCount(2)];
        for (var i = 0; i < buckets.Length; i++)
            buckets[i] = (reader.ReadInt32() % RecentUse.BucketCount, reader.ReadSigned());
        return new RecentUse(buckets);
    }

    public static void Write(ByteWriter writer, AdminReply reply)
    {
        var outcome = (reply.Done ? IsDone : 0) | (reply.IsUnknown ? IsUnknown : 0) | (reply.IsRetryable ? IsRetryable : 0);
        writer.WriteByte((byte)(outcome | (reply.IsDenied ? IsDenied : 0) | (reply.Committed is null ? 0 : HasRecord)));
        writer.WriteString(reply.Message);
        if (reply.Committed is { } record)
            ConfigurationCodec.WriteForTool(writer, record);
    }

    public static AdminReply ReadAdminReply(ref ByteReader reader)
    {
        var flags = reader.ReadFlags(IsDone | IsUnknown | HasRecord | IsRetryable | IsDenied);
        return new AdminReply((flags & IsDone) != 0, reader.ReadString())
        {
            IsUnknown = (flags & IsUnknown) != 0,
            IsRetryable = (flags & IsRetryable) != 0,
            IsDenied = (flags & IsDenied) != 0,
            Committed = (flags & HasRecord) != 0 ? ConfigurationCodec.Read(ref reader) : null,
        };
    }
}
