using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Wire;

/// <summary>Encodes and decodes the watch messages and the change log messages.</summary>
internal static class WatchCodec
{
    private const byte RespondImmediately = 1;
    private const byte IsCaughtUp = 1;
    private const byte IsExactKey = 2; // A flag of the watch request.
    private const byte HasFilter = 4; // A flag of the watch request.
    private const byte InAllDatabases = 8; // A flag of the watch request.
    private const byte HasToken = 1;
    private const byte IsNewChannel = 2;
    private const byte HasMissed = 4;
    private const byte HasFingerprint = 8;
    private const byte HasExpirations = 16;
    private const byte HasUndeletedCount = 32;
    private const byte HasExtraWait = 64; // A flag of the watch request and of its response.
    private const byte HasChangeFlags = 16; // A flag of the response to a poll of a change log.
    private const byte ChangeReplacesExpiredValue = 1;
    private const byte ChangeHasValue = 2;
    private const byte HasValue = 1;
    private const byte HasExpiry = 2;
    private const byte Exists = 4;
    private const byte HasExpired = 8;
    private const byte IsEvicted = 16;

    // The first protocol version with the flags HasExpirations, HasUndeletedCount, HasExtraWait and HasChangeFlags.
    private const byte OptionalFieldsVersion = 12;

    public static void Write(ByteWriter writer, ChangesRequest request)
    {
        writer.WriteMember(request.From);
        writer.WriteVarint(request.Epoch);
        writer.WriteFixed64(request.LogId);
        writer.WriteVarint((ulong)request.After);
        writer.WriteVarint(request.Nonce);
        writer.WriteByte(request.RespondImmediately ? RespondImmediately : (byte)0);
    }

    public static ChangesRequest ReadChangesRequest(ref ByteReader reader) =>
        new(
            reader.ReadMember(),
            reader.ReadEpoch(),
            reader.ReadFixed64(),
            ReadNonNegativeInt64(ref reader),
            reader.ReadVarint(),
            reader.ReadFlags(RespondImmediately) != 0
        );

    public static void Write(ByteWriter writer, ChangesResponse response)
    {
        writer.WriteMember(response.From);
        writer.WriteVarint(response.Epoch);
        writer.WriteVarint(response.Nonce);
        writer.WriteFixed64(response.LogId);
        writer.WriteVarint((ulong)response.AgeMs);
        writer.WriteVarint((ulong)response.After);
        var hasChangeFlags = response.Changes.Any(change => GetFlags(change) != 0) && writer.MaxVersion >= OptionalFieldsVersion;
        writer.WriteByte((byte)((response.IsCaughtUp ? IsCaughtUp : 0) | (hasChangeFlags ? HasChangeFlags : 0)));
        writer.WriteInt32(response.Changes.Count);
        foreach (var change in response.Changes)
        {
            writer.WriteKey(change.Key);
            writer.WriteVersion(change.Version);
            if (hasChangeFlags)
                writer.WriteByte(GetFlags(change));
        }
    }

    public static ChangesResponse ReadChangesResponse(ref ByteReader reader)
    {
        var from = reader.ReadMember();
        var epoch = reader.ReadEpoch();
        var nonce = reader.ReadVarint();
        var logId = reader.ReadFixed64();
        var ageMs = ReadNonNegativeInt64(ref reader);
        var after = ReadNonNegativeInt64(ref reader);
        var flags = reader.ReadFlags(IsCaughtUp | HasChangeFlags);
        var changes = new Change[reader.ReadCount(3)];
        for (var i = 0; i < changes.Length; i++)
        {
            var key = reader.ReadKey();
            var version = reader.ReadVersion();
            var changeFlags = (flags & HasChangeFlags) != 0 ? reader.ReadFlags(ChangeReplacesExpiredValue | ChangeHasValue) : 0;
            changes[i] = new Change(key, version)
            {
                ReplacesExpiredValue = (changeFlags & ChangeReplacesExpiredValue) != 0,
                HasValue = (changeFlags & ChangeHasValue) != 0,
            };
        }
        return new ChangesResponse(from, epoch, nonce, logId, ageMs, after, changes, (flags & IsCaughtUp) != 0);
    }

    public static void Write(ByteWriter writer, WatchRequest request)
    {
        writer.WriteBytes(request.Prefix);
        writer.WriteFixed64(request.Channel);
        writer.WriteVarint((ulong)request.After);
        var hasExtraWait = request.ExtraWaitMs > 0 && writer.MaxVersion >= OptionalFieldsVersion;
        var flags =
            (request.Token is null ? 0 : HasToken)
            | (request.IsExactKey ? IsExactKey : 0)
            | (request.InAllDatabases ? InAllDatabases : 0)
            | (hasExtraWait ? HasExtraWait : 0);
        writer.WriteByte((byte)(flags | (request.Filter.Length == 0 ? 0 : HasFilter)));
        if (request.Token is not null)
            Write(writer, request.Token);
        if (request.Filter.Length > 0)
            writer.WriteInt32(request.Filter.Length);
        foreach (var prefix in request.Filter)
            writer.WriteBytes(prefix);
        if (hasExtraWait)
            writer.WriteInt32(request.ExtraWaitMs);
    }

    public static WatchRequest ReadWatchRequest(ref ByteReader reader)
    {
        var prefix = reader.ReadBytes();
        var channel = reader.ReadFixed64();
        var after = ReadNonNegativeInt64(ref reader);
        var flags = reader.ReadFlags(HasToken | IsExactKey | HasFilter | InAllDatabases | HasExtraWait);
        var token = (flags & HasToken) != 0 ? ReadToken(ref reader) : null;
        var filter = (flags & HasFilter) != 0 ? ReadFilter(ref reader) : [];
        return new WatchRequest(prefix, channel, after, token)
        {
            IsExactKey = (flags & IsExactKey) != 0,
            InAllDatabases = (flags & (InAllDatabases | IsExactKey)) == InAllDatabases,
            Filter = filter,
            ExtraWaitMs = (flags & HasExtraWait) != 0 ? reader.ReadInt32() : 0,
        };
    }

    public static void Write(ByteWriter writer, WatchResponse response)
    {
        var hasExpirations =
            response.States.Any(state => state.SkippedExpirations > 0) && writer.MaxVersion >= OptionalFieldsVersion;
        var hasUndeletedCount = response.UndeletedCount > 0 && writer.MaxVersion >= OptionalFieldsVersion;
        var hasExtraWait = response.ExtraWaitMs > 0 && writer.MaxVersion >= OptionalFieldsVersion;
        writer.WriteFixed64(response.Channel);
        writer.WriteVarint((ulong)response.UpTo);
        writer.WriteByte(
            (byte)(
                (response.Token is null ? 0 : HasToken)
                | (response.IsNewChannel ? IsNewChannel : 0)
                | (response.Missed is null ? 0 : HasMissed)
                | (response.Fingerprint == 0 ? 0 : HasFingerprint)
                | (hasExpirations ? HasExpirations : 0)
                | (hasUndeletedCount ? HasUndeletedCount : 0)
                | (hasExtraWait ? HasExtraWait : 0)
            )
        );
        if (response.Fingerprint != 0)
            writer.WriteFixed64(response.Fingerprint);
        if (response.Token is not null)
            Write(writer, response.Token);
        if (response.Missed is not null)
        {
            writer.WriteInt32(response.Missed.Count);
            foreach (var key in response.Missed)
                writer.WriteKey(key);
        }
        writer.WriteInt32(response.States.Count);
        foreach (var state in response.States)
        {
            Write(writer, state);
            if (hasExpirations)
                writer.WriteInt32(state.SkippedExpirations);
        }
        if (hasUndeletedCount)
            writer.WriteInt32(response.UndeletedCount);
        if (hasExtraWait)
            writer.WriteInt32(response.ExtraWaitMs);
    }

    public static WatchResponse ReadWatchResponse(ref ByteReader reader)
    {
        var channel = reader.ReadFixed64();
        var upTo = ReadNonNegativeInt64(ref reader);
        var flags = reader.ReadFlags(
            HasToken | IsNewChannel | HasMissed | HasFingerprint | HasExpirations | HasUndeletedCount | HasExtraWait
        );
        var fingerprint = (flags & HasFingerprint) != 0 ? reader.ReadFixed64() : 0;
        if ((flags & HasFingerprint) != 0 && fingerprint == 0)
            throw new MalformedBytesException("A watch response contains the fingerprint 0, which must be omitted.");
        var token = (flags & HasToken) != 0 ? ReadToken(ref reader) : null;
        var missed = (flags & HasMissed) != 0 ? new Key[reader.ReadCount(2)] : null;
        for (var i = 0; i < missed?.Length; i++)
            missed[i] = reader.ReadKey();
        var states = new WatchedState[reader.ReadCount(4)];
        for (var i = 0; i < states.Length; i++)
        {
            states[i] = ReadState(ref reader);
            if ((flags & HasExpirations) != 0)
                states[i] = states[i] with { SkippedExpirations = reader.ReadInt32() };
        }
        return new WatchResponse(channel, upTo, token, (flags & IsNewChannel) != 0, missed, states)
        {
            Fingerprint = fingerprint,
            UndeletedCount = (flags & HasUndeletedCount) != 0 ? reader.ReadInt32() : 0,
            ExtraWaitMs = (flags & HasExtraWait) != 0 ? reader.ReadInt32() : 0,
        };
    }

    /// <summary>Writes a watch resume token in binary form. The text form of a token contains the same bytes.</summary>
    public static void Write(ByteWriter writer, WatchToken token)
    {
        writer.WriteInt32(token.Positions.Count);
        foreach (var position in token.Positions)
        {
            writer.WriteMember(position.Member);
            writer.WriteFixed64(position.LogId);
            writer.WriteVarint((ulong)position.Next);
        }
    }

    /// <summary>Reads a watch resume token.</summary>
    public static WatchToken ReadToken(ref ByteReader reader)
    {
        var positions = new LogPosition[reader.ReadCount(10)];
        if (positions.Length > Votes.MaxMembers)
            throw new MalformedBytesException(
                $"The resume token has {positions.Length} log positions, which exceeds the maximum number of members ({Votes.MaxMembers})."
            );
        for (var i = 0; i < positions.Length; i++)
        {
            positions[i] = new LogPosition(reader.ReadMember(), reader.ReadFixed64(), ReadNonNegativeInt64(ref reader));
            if (i > 0 && positions[i].Member <= positions[i - 1].Member)
                throw new MalformedBytesException($"The log positions in the resume token are not in ascending member order.");
        }
        return new WatchToken(positions);
    }

    private static byte GetFlags(in Change change) =>
        (byte)((change.ReplacesExpiredValue ? ChangeReplacesExpiredValue : 0) | (change.HasValue ? ChangeHasValue : 0));

    private static void Write(ByteWriter writer, in WatchedState state)
    {
        writer.WriteKey(state.Key);
        ValueKindBits.WriteWithFlags(
            writer,
            state.ValueKind,
            (state.Value is null ? 0 : HasValue)
                | (state.ExpiresAt == 0 ? 0 : HasExpiry)
                | (state.Exists ? Exists : 0)
                | (state.HasExpired ? HasExpired : 0)
                | (state.IsEvicted ? IsEvicted : 0)
        );
        writer.WriteVersion(state.Version);
        if (state.Value is not null)
            writer.WriteBytes(state.Value);
        if (state.ExpiresAt != 0)
            writer.WriteSigned(state.ExpiresAt);
    }

    private static WatchedState ReadState(ref ByteReader reader)
    {
        var key = reader.ReadKey();
        var flags = reader.ReadFlags(HasValue | HasExpiry | Exists | HasExpired | IsEvicted | ValueKindBits.Mask);
        var valueKind = ValueKindBits.ReadAfterFlags(ref reader, flags);
        var version = reader.ReadVersion();
        var allowedFlags =
            version.IsNone ? 0
            : (flags & Exists) == 0 ? HasExpired | IsEvicted
            : ~(HasExpired | IsEvicted);
        if ((flags & ~allowedFlags) != 0)
            throw new MalformedBytesException(
                $"A watch response has the state flags {flags}, which contradict each other or the absence of a version."
            );
        return new WatchedState(
            key,
            version,
            (flags & Exists) != 0,
            (flags & HasValue) != 0 ? reader.ReadBytes() : null,
            (flags & HasExpiry) != 0 ? reader.ReadSigned() : 0
        )
        {
            ValueKind = valueKind,
            HasExpired = (flags & HasExpired) != 0,
            IsEvicted = (flags & IsEvicted) != 0,
        };
    }

    private static byte[][] ReadFilter(ref ByteReader reader)
    {
        var count = reader.ReadCount(1);
        if (count is 0 or > WatchRequest.MaxFilterPrefixes)
            throw new MalformedBytesException(
                $"The filter of a watch has {count} prefixes, but it must have 1 to {WatchRequest.MaxFilterPrefixes}."
            );
        var filter = new byte[count][];
        for (var i = 0; i < count; i++)
            filter[i] = reader.ReadBytes();
        return filter;
    }

    // Reads a log position or a duration as a non-negative 63-bit number.
    private static long ReadNonNegativeInt64(ref ByteReader reader) => (long)(reader.ReadVarint() & long.MaxValue);
}
