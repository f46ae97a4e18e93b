namespace Firecloud.Protocol.Wire;

/// <summary>
/// Encodes and decodes configuration records. The same encoding is used for the value of the reserved configuration key, in
/// messages and in stores.
/// </summary>
internal static class ConfigurationCodec
{
    private const byte Format = 1;
    private const byte HasGoal = 1;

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
        writer.Byte(Format);
        writer.Varint(record.Configuration.Epoch);
        writer.Varint(record.Revision);
        writer.Number(record.Configuration.Shards);
        WriteMembers(writer, record.Configuration);
        writer.Number(record.Unsettled.Count);
        foreach (var votes in record.Unsettled)
        {
            writer.Number(votes.Members);
            for (var i = 0; i < votes.Members; i++)
                writer.Number(votes[i]);
        }
        writer.Byte(record.Goal is null ? (byte)0 : HasGoal);
        if (record.Goal is not null)
            WriteMembers(writer, record.Goal);
    }

    public static ConfigurationRecord Read(ref ByteReader reader)
    {
        var format = reader.Byte();
        if (format != Format)
            throw new MalformedBytesException($"Configuration format {format} is not supported. This build supports format {Format}.");
        var (epoch, revision, shards) = (reader.Epoch(), reader.Epoch(), reader.Number());
        try
        {
            var configuration = ReadMembers(ref reader, shards, epoch);
            var unsettled = new Votes[reader.Count(2)];
            for (var i = 0; i < unsettled.Length; i++)
            {
                var votes = new int[reader.Count(1)];
                for (var k = 0; k < votes.Length; k++)
                    votes[k] = reader.Number();
                unsettled[i] = new Votes(votes);
            }
            var hasGoal = reader.Flags(HasGoal) == HasGoal;
            return new ConfigurationRecord(configuration)
            {
                Revision = revision,
                Unsettled = unsettled,
                Goal = hasGoal ? ReadMembers(ref reader, shards, epoch) : null,
            };
        }
        catch (ArgumentException e)
        {
            throw new MalformedBytesException($"The decoded configuration is invalid: {e.Message}");
        }
    }

    private static void WriteMembers(ByteWriter writer, Configuration configuration)
    {
        writer.Number(configuration.Members.Count);
        for (var i = 0; i < configuration.Members.Count; i++)
        {
            var member = configuration.Members[i];
            writer.Text(member.Host);
            writer.Number(member.Port);
            writer.Varint(member.Since);
            writer.Number(configuration.Votes[i]);
        }
    }

    private static Configuration ReadMembers(ref ByteReader reader, int shards, uint epoch)
    {
        var members = new Member[reader.Count(4)];
        var votes = new int[members.Length];
        for (var i = 0; i < members.Length; i++)
        {
            var member = new Member(reader.Text(), reader.Number()) { Since = reader.Epoch() };
            votes[i] = reader.Number();
            members[i] = member.IsAt(Member.Nobody) ? Member.Nobody : member;
        }
        return Configuration.Of(members, votes, shards, epoch);
    }
}
