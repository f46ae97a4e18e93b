using System.Buffers;
using System.Text;
using System.Text.Json;
using System.Text.Json.Serialization.Metadata;
using Firecloud.Client.Json;
using Firecloud.Protocol.Collections;

namespace Firecloud.Client.Streams;

/// <summary>Converts the values of a log or a queue to and from bytes.</summary>
internal sealed record StreamCodec<T>(Func<T, byte[]> Encode, Func<byte[], T> Decode)
{
    /// <summary>Returns a function that decodes the bytes in its first call, so that an invalid value ends no reader.</summary>
    public Func<T> DecodeLater(byte[] bytes)
    {
        Tuple<T>? decoded = null;
        return () => (decoded ??= new(Decode(bytes))).Item1;
    }
}

/// <summary>Maps the values of logs and queues to the entries of streams, each of which has the one field "value".</summary>
internal static class StreamCodec
{
    private static readonly byte[] ValueField = [.. "value"u8];

    public static StreamCodec<StoreValue> Bytes { get; } = new(value => value.CopyBytes(), bytes => bytes);

    public static StreamCodec<T> ForJson<T>(JsonTypeInfo<T> type)
    {
        ArgumentNullException.ThrowIfNull(type);
        return new(value => JsonValues.Serialize(value, type), bytes => JsonSerializer.Deserialize(bytes, type)!);
    }

    public static StreamEntry CreateEntry(byte[] value) => StreamEntry.Create(default, [ValueField, value]);

    /// <summary>Returns the value of an entry. The other entries that Redis clients can add become a JSON object.</summary>
    public static byte[] GetValue(StreamEntry entry)
    {
        ArraySegment<byte>[] items = [.. entry.GetItems()];
        if (items is [var name, var value] && name.AsSpan().SequenceEqual(ValueField))
            return [.. value];
        var buffer = new ArrayBufferWriter<byte>();
        using (var json = new Utf8JsonWriter(buffer))
        {
            json.WriteStartObject();
            for (var i = 0; i < items.Length; i += 2)
                json.WriteString(Encoding.UTF8.GetString(items[i]), Encoding.UTF8.GetString(items[i + 1]));
            json.WriteEndObject();
        }
        return [.. buffer.WrittenSpan];
    }

    /// <summary>Returns the time in an ID. A Redis client can choose IDs beyond the year 9999.</summary>
    public static DateTimeOffset GetTime(StreamId id) =>
        DateTimeOffset.FromUnixTimeMilliseconds(
            (long)Math.Min(id.TimeMs, (ulong)DateTimeOffset.MaxValue.ToUnixTimeMilliseconds())
        );
}
