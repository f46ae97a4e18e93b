namespace Firecloud.Protocol.Wire;

/// <summary>Encodes and decodes the watch messages and the change log messages.</summary>
internal static class WatchCodec
{
    private const byte AtOnce = 1;
    private const byte IsAll = 1;
    private const byte IsOneKey = 2; // A flag of the watch request.
    private const byte HasToken = 1;
    private const byte Begins = 2;
    private const byte HasMissed = 4;
    private const byte HasValue = 1;
    private const byte Expires = 2;
    private const byte IsThere = 4;

    public static void Write(ByteWriter writer, ChangesQuestion question)
    {
        writer.Member(question.From);
        writer.Varint(question.Epoch);
        writer.Fixed64(question.Log);
        writer.Varint((ulong)question.After);
        writer.Varint(question.Nonce);
        writer.Byte(question.AtOnce ? AtOnce : (byte)0);
    }

    public static ChangesQuestion ReadChangesQuestion(ref ByteReader reader) =>
        new(reader.Member(), reader.Epoch(), reader.Fixed64(), Place(ref reader), reader.Varint(), reader.Flags(AtOnce) != 0);

    public static void Write(ByteWriter writer, ChangesAnswer answer)
    {
        writer.Member(answer.From);
        writer.Varint(answer.Epoch);
        writer.Varint(answer.Nonce);
        writer.Fixed64(answer.Log);
        writer.Varint((ulong)answer.AgeMs);
        writer.Varint((ulong)answer.After);
        writer.Byte(answer.IsAll ? IsAll : (byte)0);
        writer.Number(answer.Changes.Count);
        foreach (var change in answer.Changes)
        {
            writer.Key(change.Key);
            writer.Version(change.Version);
        }
    }

    public static ChangesAnswer ReadChangesAnswer(ref ByteReader reader)
    {
        var (from, epoch, nonce, log) = (reader.Member(), reader.Epoch(), reader.Varint(), reader.Fixed64());
        var (age, after, isAll) = (Place(ref reader), Place(ref reader), reader.Flags(IsAll) != 0);
        var changes = new Change[reader.Count(3)];
        for (var i = 0; i < changes.Length; i++)
            changes[i] = new Change(reader.Key(), reader.Version());
        return new ChangesAnswer(from, epoch, nonce, log, age, after, changes, isAll);
    }

    public static void Write(ByteWriter writer, WatchQuestion question)
    {
        writer.Bytes(question.Prefix);
        writer.Fixed64(question.Channel);
        writer.Varint((ulong)question.After);
        writer.Byte((byte)((question.Token is null ? 0 : HasToken) | (question.IsOneKey ? IsOneKey : 0)));
        if (question.Token is not null)
            Write(writer, question.Token);
    }

    public static WatchQuestion ReadWatchQuestion(ref ByteReader reader)
    {
        var (prefix, channel, after, flags) = (
            reader.Bytes(),
            reader.Fixed64(),
            Place(ref reader),
            reader.Flags(HasToken | IsOneKey)
        );
        var token = (flags & HasToken) != 0 ? ReadToken(ref reader) : null;
        return new WatchQuestion(prefix, channel, after, token) { IsOneKey = (flags & IsOneKey) != 0 };
    }

    public static void Write(ByteWriter writer, WatchAnswer answer)
    {
        writer.Fixed64(answer.Channel);
        writer.Varint((ulong)answer.UpTo);
        writer.Byte(
            (byte)((answer.Token is null ? 0 : HasToken) | (answer.Begins ? Begins : 0) | (answer.Missed is null ? 0 : HasMissed))
        );
        if (answer.Token is not null)
            Write(writer, answer.Token);
        if (answer.Missed is not null)
        {
            writer.Number(answer.Missed.Count);
            foreach (var key in answer.Missed)
                writer.Key(key);
        }
        writer.Number(answer.States.Count);
        foreach (var state in answer.States)
            Write(writer, state);
    }

    public static WatchAnswer ReadWatchAnswer(ref ByteReader reader)
    {
        var (channel, upTo, parts) = (reader.Fixed64(), Place(ref reader), reader.Flags(HasToken | Begins | HasMissed));
        var token = (parts & HasToken) != 0 ? ReadToken(ref reader) : null;
        var missed = (parts & HasMissed) != 0 ? new Key[reader.Count(2)] : null;
        for (var i = 0; i < missed?.Length; i++)
            missed[i] = reader.Key();
        var states = new WatchedState[reader.Count(4)];
        for (var i = 0; i < states.Length; i++)
            states[i] = ReadState(ref reader);
        return new WatchAnswer(channel, upTo, token, (parts & Begins) != 0, missed, states);
    }

    /// <summary>Writes a watch resume token in the binary form that is also the basis of its text form.</summary>
    public static void Write(ByteWriter writer, WatchToken token)
    {
        writer.Number(token.Places.Count);
        foreach (var place in token.Places)
        {
            writer.Member(place.Member);
            writer.Fixed64(place.Log);
            writer.Varint((ulong)place.Next);
        }
    }

    /// <summary>Reads a watch resume token.</summary>
    public static WatchToken ReadToken(ref ByteReader reader)
    {
        var places = new LogPlace[reader.Count(10)];
        if (places.Length > Votes.MaxMembers)
            throw new MalformedBytesException($"The resume token has {places.Length} log positions, which exceeds the maximum number of members.");
        for (var i = 0; i < places.Length; i++)
        {
            places[i] = new LogPlace(reader.Member(), reader.Fixed64(), Place(ref reader));
            if (i > 0 && places[i].Member <= places[i - 1].Member)
                throw new MalformedBytesException($"The log positions in the resume token are not in ascending member order.");
        }
        return new WatchToken(places);
    }

    private static void Write(ByteWriter writer, in WatchedState state)
    {
        writer.Key(state.Key);
        writer.Byte(
            (byte)((state.Value is null ? 0 : HasValue) | (state.ExpiresAt == 0 ? 0 : Expires) | (state.IsThere ? IsThere : 0))
        );
        writer.Version(state.Version);
        if (state.Value is not null)
            writer.Bytes(state.Value);
        if (state.ExpiresAt != 0)
            writer.Signed(state.ExpiresAt);
    }

    private static WatchedState ReadState(ref ByteReader reader)
    {
        var (key, parts, version) = (reader.Key(), reader.Flags(HasValue | Expires | IsThere), reader.Version());
        if (((parts & IsThere) == 0 || version.IsNone) && parts != 0)
            throw new MalformedBytesException("A watched key that is absent or has no version has a value or other state flags.");
        return new WatchedState(
            key,
            version,
            (parts & IsThere) != 0,
            (parts & HasValue) != 0 ? reader.Bytes() : null,
            (parts & Expires) != 0 ? reader.Signed() : 0
        );
    }

    // Reads a log position or a duration as a non-negative 63-bit number.
    private static long Place(ref ByteReader reader) => (long)(reader.Varint() & long.MaxValue);
}
