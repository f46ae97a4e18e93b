using System.Text;
using System.Text.Json;
using System.Text.Unicode;
using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Model;

namespace Firecloud.Client.Entries;

/// <summary>Converts the records of a stream to and from JSON objects. See docs/reference/backup-format.md.</summary>
internal static class StreamJson
{
    /// <summary>Writes valid records as an array.</summary>
    public static void Write(Utf8JsonWriter json, IReadOnlyList<CollectionMember> records)
    {
        json.WriteStartArray();
        foreach (var record in records)
        {
            json.WriteStartObject();
            WriteProperties(json, record);
            json.WriteEndObject();
        }
        json.WriteEndArray();
    }

    /// <summary>Reads one record, whose properties determine its kind.</summary>
    /// <exception cref="FormatException">A property is missing or invalid.</exception>
    /// <exception cref="InvalidOperationException">A value has the wrong JSON type.</exception>
    public static CollectionMember Read(JsonElement json)
    {
        if (Has("lastId"))
            return new StreamMetadata(GetId("lastId"), GetId("maxDeletedId"), GetNumber("entriesAdded")).Encode();
        if (Has("lastDeliveredId"))
            return new StreamGroup(GetBytes("group"), GetId("lastDeliveredId"), GetNumber("entriesRead")).Encode();
        if (Has("seenAtMs"))
            return new StreamConsumer(GetBytes("group"), GetBytes("consumer"), GetNumber("seenAtMs")).Encode();
        var id = GetId("id");
        if (Has("deliveries"))
            return new StreamPendingEntry(
                GetBytes("group"),
                id,
                GetBytes("consumer"),
                GetNumber("deliveredAtMs"),
                GetNumber("deliveries")
            ).Encode();
        var items = Has("fields")
            ? Get("fields").EnumerateArray().Select(ToUtf8)
            : Get("fieldsBase64").EnumerateArray().Select(item => item.GetBytesFromBase64());
        return StreamEntry.Create(id, [.. items]).Encode();

        bool Has(string name) => json.TryGetProperty(name, out _);

        JsonElement Get(string name) => json.TryGetProperty(name, out var value) ? value : throw new FormatException();

        long GetNumber(string name) => Get(name).GetInt64();

        byte[] GetBytes(string name) => Has(name) ? ToUtf8(Get(name)) : Get(name + "Base64").GetBytesFromBase64();

        StreamId GetId(string name) => StreamId.TryParse(ToUtf8(Get(name)), out var value) ? value : throw new FormatException();
    }

    private static byte[] ToUtf8(JsonElement text) => Encoding.UTF8.GetBytes(text.GetString() ?? throw new FormatException());

    private static void WriteProperties(Utf8JsonWriter json, CollectionMember record)
    {
        switch ((StreamTag)record.Name[0])
        {
            case StreamTag.Entry:
                var entry = StreamEntry.Decode(record);
                var isText = entry.GetItems().All(item => Utf8.IsValid(item));
                json.WriteString("id", entry.Id.ToString());
                json.WriteStartArray(isText ? "fields" : "fieldsBase64");
                foreach (var item in entry.GetItems())
                    json.WriteStringValue(ValueFormat.Encode(item, isText));
                json.WriteEndArray();
                break;
            case StreamTag.Metadata:
                var metadata = StreamMetadata.Decode(record);
                json.WriteString("lastId", metadata.LastId.ToString());
                json.WriteString("maxDeletedId", metadata.MaxDeletedId.ToString());
                json.WriteNumber("entriesAdded", metadata.EntriesAdded);
                break;
            case StreamTag.Group:
                var group = StreamGroup.Decode(record);
                ValueFormat.WriteBytes(json, "group", group.Name);
                json.WriteString("lastDeliveredId", group.LastId.ToString());
                json.WriteNumber("entriesRead", group.EntriesRead);
                break;
            case StreamTag.Consumer:
                var consumer = StreamConsumer.Decode(record);
                ValueFormat.WriteBytes(json, "group", consumer.Group);
                ValueFormat.WriteBytes(json, "consumer", consumer.Name);
                json.WriteNumber("seenAtMs", consumer.SeenAtMs);
                break;
            default:
                var pending = StreamPendingEntry.Decode(record);
                ValueFormat.WriteBytes(json, "group", pending.Group);
                ValueFormat.WriteBytes(json, "consumer", pending.Consumer);
                json.WriteString("id", pending.Id.ToString());
                json.WriteNumber("deliveredAtMs", pending.DeliveredAtMs);
                json.WriteNumber("deliveries", pending.DeliveryCount);
                break;
        }
    }
}
