namespace Firecloud.Protocol.Wire;

/// <summary>Encodes and decodes heartbeats, configuration replies and admin commands.</summary>
internal static class NodeCodec
{
    // The flag bits of membership commands, heartbeat responses and admin replies. Each message type has its own flags byte.
    private const byte IsDryRun = 1;
    private const byte IsForced = 2;
    private const byte Votes = 1;
    private const byte Full = 2;
    private const byte ReplacesLost = 4;
    private const byte IsDone = 1;
    private const byte IsUnknown = 2;
    private const byte HasRecord = 4;
    private const byte IsRetryable = 8;

    public static void Write(ByteWriter writer, Hello hello)
    {
        writer.Member(hello.From);
        writer.Fixed64(hello.Memory);
        writer.Fixed64(hello.Fingerprint);
        writer.Number(hello.Marks.Count);
        foreach (var mark in hello.Marks)
        {
            writer.Fixed64(mark.Memory);
            writer.Varint(mark.Batch);
        }
    }

    // Any number of store watermarks is accepted, so that a node with a different member list can be reported as misconfigured.
    public static Hello ReadHello(ref ByteReader reader)
    {
        var hello = new Hello(reader.Member(), reader.Fixed64(), reader.Fixed64());
        var marks = new MemoryMark[reader.Count(9)];
        for (var i = 0; i < marks.Length; i++)
            marks[i] = new MemoryMark(reader.Fixed64(), reader.Varint());
        return hello with { Marks = marks };
    }

    public static void Write(ByteWriter writer, Welcome welcome)
    {
        writer.Member(welcome.From);
        writer.Fixed64(welcome.Memory);
        writer.Fixed64(welcome.HelloMemory);
        writer.Fixed64(welcome.Fingerprint);
        writer.Fixed64(welcome.ClusterId);
        writer.Byte((byte)((welcome.Votes ? Votes : 0) | (welcome.Full ? Full : 0) | (welcome.ReplacesLost ? ReplacesLost : 0)));
        writer.Number(welcome.Founders.Count);
        foreach (var memory in welcome.Founders)
            writer.Fixed64(memory);
        writer.Varint(welcome.NewestBatch);
        writer.Life(welcome.Life);
    }

    public static Welcome ReadWelcome(ref ByteReader reader)
    {
        var from = reader.Member();
        var (memory, helloMemory, fingerprint, clusterId) = (
            reader.Fixed64(),
            reader.Fixed64(),
            reader.Fixed64(),
            reader.Fixed64()
        );
        var flags = reader.Flags(Votes | Full | ReplacesLost);
        var founders = new ulong[reader.Count(8)];
        for (var i = 0; i < founders.Length; i++)
            founders[i] = reader.Fixed64();
        return new Welcome(from, memory, helloMemory, fingerprint, clusterId, founders, (flags & Votes) != 0, (flags & Full) != 0)
        {
            ReplacesLost = (flags & ReplacesLost) != 0,
            NewestBatch = reader.Varint(),
            Life = reader.Life(),
        };
    }

    public static void Write(ByteWriter writer, ConfigurationReply reply)
    {
        writer.Byte((byte)reply.From);
        writer.Varint(reply.Epoch);
        writer.Number(reply.Shards);
        writer.Number(reply.MaxKey);
        writer.Number(reply.MaxValue);
        writer.Byte(reply.Ready ? (byte)1 : (byte)0);
        writer.Number(reply.Members.Count);
        for (var i = 0; i < reply.Members.Count; i++)
        {
            writer.Text(reply.Members[i]);
            writer.Number(reply.Votes[i]);
        }
    }

    public static ConfigurationReply ReadConfiguration(ref ByteReader reader)
    {
        var (from, epoch) = (reader.Byte(), reader.Epoch());
        var (shards, maxKey, maxValue) = (reader.Number(), reader.Number(), reader.Number());
        var ready = reader.Flags(1) == 1;
        var members = new string[reader.Count(2)];
        var votes = new int[members.Length];
        for (var i = 0; i < members.Length; i++)
        {
            members[i] = reader.Text();
            votes[i] = reader.Number();
        }
        return new ConfigurationReply(from, epoch, shards, members, votes, maxKey, maxValue, ready);
    }

    public static void Write(ByteWriter writer, AdminRequest request) => writer.Byte((byte)request.Order);

    public static AdminRequest ReadAdminRequest(ref ByteReader reader) =>
        new((AdminOrder)reader.Kind((byte)AdminOrder.Bootstrap));

    public static void Write(ByteWriter writer, MemberRequest request)
    {
        writer.Byte((byte)request.Order);
        writer.Text(request.Member);
        writer.Text(request.Address);
        writer.Number(request.Number);
        writer.Byte((byte)((request.IsDryRun ? IsDryRun : 0) | (request.IsForced ? IsForced : 0)));
    }

    public static MemberRequest ReadMemberRequest(ref ByteReader reader)
    {
        var order = (MemberOrder)reader.Kind((byte)MemberOrder.Move);
        var (member, address, number, flags) = (reader.Text(), reader.Text(), reader.Number(), reader.Flags(IsDryRun | IsForced));
        return new MemberRequest(order, member, address, number, (flags & IsDryRun) != 0, (flags & IsForced) != 0);
    }

    public static void Write(ByteWriter writer, AdminReply reply)
    {
        var outcome = (reply.Done ? IsDone : 0) | (reply.IsUnknown ? IsUnknown : 0) | (reply.IsRetryable ? IsRetryable : 0);
        writer.Byte((byte)(outcome | (reply.Committed is null ? 0 : HasRecord)));
        writer.Text(reply.Message);
        if (reply.Committed is { } record)
            ConfigurationCodec.Write(writer, record);
    }

    public static AdminReply ReadAdminReply(ref ByteReader reader)
    {
        var flags = reader.Flags(IsDone | IsUnknown | HasRecord | IsRetryable);
        return new AdminReply((flags & IsDone) != 0, reader.Text())
        {
            IsUnknown = (flags & IsUnknown) != 0,
            IsRetryable = (flags & IsRetryable) != 0,
            Committed = (flags & HasRecord) != 0 ? ConfigurationCodec.Read(ref reader) : null,
        };
    }
}
