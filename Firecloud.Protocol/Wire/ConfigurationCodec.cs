using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Wire;

/// <summary>
/// Encodes and decodes configuration records. The same encoding is used for the value of the reserved configuration key, in
/// messages and in stores.
/// </summary>
internal static class ConfigurationCodec
{
    private const byte Format = 1;
    private const byte HasGoal = 1;
    private const byte HasPlacement = 2;
    private const byte HasDeletedRanges = 4;

    /// <summary>Encodes a configuration record as a byte array.</summary>
    public static byte[] Encode(ConfigurationRecord record)
    {
        var writer = new ByteWriter(Votes.MaxMembers, 0, 256);
        Write(writer, record);
        return writer.ToArray();
    }

    /// <summary>Decodes a configuration record from the bytes that <see cref="Encode"/> produced.</summary>
    /// <exception cref="MalformedBytesException">The bytes are not a valid configuration record.</exception>
    public static ConfigurationRecord Decode(ReadOnlySpan<byte> bytes)
    {
        var reader = new ByteReader(bytes, Votes.MaxMembers, 0);
        var record = Read(ref reader);
        return reader.AtEnd ? record : throw new MalformedBytesException("The configuration record has trailing bytes.");
    }

    public static void Write(ByteWriter writer, ConfigurationRecord record)
    {
        writer.WriteByte(Format);
        writer.WriteVarint(record.Configuration.Epoch);
        writer.WriteVarint(record.Revision);
        writer.WriteInt32(record.Configuration.Shards);
        WriteMembers(writer, record.Configuration);
        writer.WriteInt32(record.Unsettled.Count);
        foreach (var votes in record.Unsettled)
            WriteVotes(writer, votes);
        var placement = record.Configuration.StoredPlacement;
        var deleted = record.Configuration.DeletedRanges;
        var flags =
            (record.Goal is null ? 0 : HasGoal)
            | (placement is null ? 0 : HasPlacement)
            | (deleted.IsEmpty ? 0 : HasDeletedRanges);
        writer.WriteByte((byte)flags);
        if (!deleted.IsEmpty)
            Write(writer, deleted);
        if (placement is not null)
            CellCodec.Write(writer, placement);
        if (record.Goal is not null)
            WriteMembers(writer, record.Goal);
    }

    /// <summary>Writes a record for a tool, which needs no deleted ranges and may be too old to decode them.</summary>
    public static void WriteForTool(ByteWriter writer, ConfigurationRecord record) =>
        Write(writer, record.WithDeletedRanges(DeletedRanges.None));

    public static ConfigurationRecord Read(ref ByteReader reader)
    {
        var format = reader.ReadByte();
        if (format != Format)
            throw new MalformedBytesException(
                $"Configuration format {format} is not supported. This build supports format {Format}."
            );
        var epoch = reader.ReadEpoch();
        var revision = reader.ReadEpoch();
        var shards = reader.ReadInt32();
        try
        {
            var configuration = ReadMembers(ref reader, shards, epoch);
            var unsettled = new Votes[reader.ReadCount(2)];
            for (var i = 0; i < unsettled.Length; i++)
                unsettled[i] = ReadVotes(ref reader);
            var flags = reader.ReadFlags(HasGoal | HasPlacement | HasDeletedRanges);
            if ((flags & HasDeletedRanges) != 0)
                configuration = configuration.WithDeletedRanges(ReadDeletedRanges(ref reader));
            if ((flags & HasPlacement) != 0)
                configuration = configuration.WithPlacement(CellCodec.ReadPlacement(ref reader, shards));
            return new ConfigurationRecord(configuration)
            {
                Revision = revision,
                Unsettled = unsettled,
                Goal = (flags & HasGoal) != 0 ? ReadMembers(ref reader, shards, epoch) : null,
            };
        }
        catch (ArgumentException e)
        {
            throw Invalid(e);
        }
    }

    public static void WriteVotes(ByteWriter writer, Votes votes)
    {
        writer.WriteInt32(votes.Members);
        for (var i = 0; i < votes.Members; i++)
            writer.WriteInt32(votes[i]);
    }

    public static Votes ReadVotes(ref ByteReader reader)
    {
        var votes = new int[reader.ReadCount(1)];
        for (var i = 0; i < votes.Length; i++)
            votes[i] = reader.ReadInt32();
        try
        {
            return new Votes(votes);
        }
        catch (ArgumentException e)
        {
            throw Invalid(e);
        }
    }

    public static void WriteMembers(ByteWriter writer, Configuration configuration)
    {
        writer.WriteInt32(configuration.Members.Count);
        for (var i = 0; i < configuration.Members.Count; i++)
        {
            var member = configuration.Members[i];
            writer.WriteString(member.Host);
            writer.WriteInt32(member.Port);
            writer.WriteVarint(member.JoinedInEpoch);
            writer.WriteInt32(configuration.Votes[i]);
        }
    }

    public static Configuration ReadMembers(ref ByteReader reader, int shards, uint epoch)
    {
        var members = new Member[reader.ReadCount(4)];
        var votes = new int[members.Length];
        for (var i = 0; i < members.Length; i++)
        {
            var member = new Member(reader.ReadString(), reader.ReadInt32()) { JoinedInEpoch = reader.ReadEpoch() };
            votes[i] = reader.ReadInt32();
            members[i] = member.HasSameAddress(Member.Vacant) ? Member.Vacant : member;
        }
        try
        {
            return Configuration.Create(members, votes, shards, epoch);
        }
        catch (ArgumentException e)
        {
            throw Invalid(e);
        }
    }

    private static void Write(ByteWriter writer, DeletedRanges ranges)
    {
        writer.WriteInt32(ranges.Items.Length);
        foreach (var (interval, epoch) in ranges.Items)
        {
            RangeCodec.Write(writer, interval);
            writer.WriteVarint(epoch);
        }
    }

    private static DeletedRanges ReadDeletedRanges(ref ByteReader reader)
    {
        var ranges = new DeletedRange[reader.ReadCount(3)];
        for (var i = 0; i < ranges.Length; i++)
            ranges[i] = new DeletedRange(RangeCodec.ReadInterval(ref reader), reader.ReadEpoch());
        return new DeletedRanges(ranges);
    }

    private static MalformedBytesException Invalid(ArgumentException e) =>
        new($"The decoded configuration is invalid: {e.Message}");
}
