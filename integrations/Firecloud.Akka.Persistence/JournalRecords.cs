using System.Runtime.InteropServices;
using Akka.Actor;
using Akka.Persistence;
using Akka.Persistence.Journal;
using Akka.Serialization;
using Firecloud.Client;

namespace Firecloud.Persistence;

/// <summary>
/// An entity's highest stored and highest deleted sequence numbers. Every write of the entity checks this record.
/// </summary>
internal sealed record Head(string PersistenceId, long Highest, long DeletedTo)
{
    public static Head Decode(Entry? entry)
    {
        if (entry is null)
            return new("", 0, 0);
        using var reader = RecordFormat.Open(entry);
        return new(reader.ReadText(), reader.Read7BitEncodedInt64(), reader.Read7BitEncodedInt64());
    }

    public byte[] Encode() =>
        RecordFormat.Create(writer =>
        {
            writer.WriteText(PersistenceId);
            writer.Write7BitEncodedInt64(Highest);
            writer.Write7BitEncodedInt64(DeletedTo);
        });
}

/// <summary>A reference from a tag's index to a stored event. Each index entry holds a list of these pointers.</summary>
internal readonly record struct EventPointer(long Offset, string PersistenceId, long SequenceNr)
{
    public static List<EventPointer> Decode(Entry entry)
    {
        using var reader = RecordFormat.Open(entry);
        List<EventPointer> pointers = [];
        while (reader.BaseStream.Position < entry.Value.Length)
            pointers.Add(new(reader.Read7BitEncodedInt64(), reader.ReadText(), reader.Read7BitEncodedInt64()));
        return pointers;
    }

    public static byte[] Encode(List<EventPointer> pointers) =>
        RecordFormat.Create(writer =>
        {
            foreach (var pointer in pointers)
            {
                writer.Write7BitEncodedInt64(pointer.Offset);
                writer.WriteText(pointer.PersistenceId);
                writer.Write7BitEncodedInt64(pointer.SequenceNr);
            }
        });
}

/// <summary>
/// A serialized event. The stored value is the body followed by one number per tag, which identifies the tag index entry that
/// points to the event.
/// </summary>
internal sealed record EventRecord(long SequenceNr, string[] Tags, byte[] Body)
{
    public int Length => Body.Length + (Tags.Length * sizeof(long));

    /// <param name="system">The actor system that provides the serializers.</param>
    /// <param name="message">The event.</param>
    /// <param name="previous">The sequence number of the entity's previous stored event, or 0 if there is none.</param>
    public static EventRecord Serialize(ExtendedActorSystem system, IPersistentRepresentation message, long previous)
    {
        var (payload, tags) = message.Payload is Tagged tagged ? (tagged.Payload, tagged.Tags.ToArray()) : (message.Payload, []);
        var serializer = system.Serialization.FindSerializerFor(payload);
        var bytes = system.Serialization.Serialize(payload);
        var body = RecordFormat.Create(writer =>
        {
            writer.Write7BitEncodedInt(tags.Length);
            foreach (var tag in tags)
                writer.WriteText(tag);
            writer.Write(message.Timestamp > 0 ? message.Timestamp : system.Scheduler.Now.UtcTicks);
            writer.Write(message.WriterGuid ?? "");
            writer.Write(message.Manifest ?? "");
            writer.Write7BitEncodedInt(serializer.Identifier);
            writer.Write(Serialization.ManifestFor(serializer, payload) ?? "");
            writer.Write7BitEncodedInt(bytes.Length);
            writer.Write(bytes);
            writer.Write7BitEncodedInt64(previous);
        });
        return new(message.SequenceNr, tags, body);
    }

    public static (Persistent Message, string[] Tags) Deserialize(
        ActorSystem system,
        string persistenceId,
        long sequenceNr,
        Entry entry
    )
    {
        using var reader = RecordFormat.Open(entry);
        var tags = ReadTags(reader);
        var content = ReadContent(reader);
        var payload = system.Serialization.Deserialize(content.Payload, content.SerializerId, content.PayloadManifest);
        var message = new Persistent(
            payload,
            sequenceNr,
            persistenceId,
            content.Manifest,
            writerGuid: content.WriterGuid,
            timestamp: content.Timestamp
        );
        return (message, tags);
    }

    /// <summary>Returns the sequence number of the previous stored event, or 0 if the event does not name one.</summary>
    public static long GetPrevious(Entry entry)
    {
        using var reader = RecordFormat.Open(entry);
        var indexBytes = ReadTags(reader).Length * sizeof(long);
        ReadContent(reader);
        return reader.BaseStream.Position + indexBytes < entry.Value.Length ? reader.Read7BitEncodedInt64() : 0;
    }

    /// <summary>Returns the keys of the index entries that point to a stored event.</summary>
    public static string[] GetIndexKeys(Entry entry, PersistenceKeys keys)
    {
        using var reader = RecordFormat.Open(entry);
        var tags = ReadTags(reader);
        reader.BaseStream.Seek(-tags.Length * sizeof(long), SeekOrigin.End);
        return Array.ConvertAll(tags, tag => PersistenceKeys.At(keys.TagIndex(tag), reader.ReadInt64()));
    }

    public byte[] Encode(Dictionary<string, long> indexEntries)
    {
        if (Tags.Length == 0)
            return Body;
        var value = new byte[Length];
        using var writer = new BinaryWriter(new MemoryStream(value));
        writer.Write(Body);
        foreach (var tag in Tags)
            writer.Write(indexEntries[tag]);
        return value;
    }

    private static string[] ReadTags(BinaryReader reader)
    {
        var tags = new string[reader.Read7BitEncodedInt()];
        for (var i = 0; i < tags.Length; i++)
            tags[i] = reader.ReadText();
        return tags;
    }

    private static Content ReadContent(BinaryReader reader) =>
        new(
            Timestamp: reader.ReadInt64(),
            WriterGuid: reader.ReadString(),
            Manifest: reader.ReadString(),
            SerializerId: reader.Read7BitEncodedInt(),
            PayloadManifest: reader.ReadString(),
            Payload: reader.ReadBytes(reader.Read7BitEncodedInt())
        );

    private readonly record struct Content(
        long Timestamp,
        string WriterGuid,
        string Manifest,
        int SerializerId,
        string PayloadManifest,
        byte[] Payload
    );
}

/// <summary>The encoding helpers that journal records and snapshots share.</summary>
internal static class RecordFormat
{
    /// <summary>
    /// The maximum encoded size of a <c>Head</c> or an <c>EventPointer</c> in bytes, excluding its escaped persistence ID.
    /// </summary>
    public const int MaxOverhead = 24;

    private const byte Version = 1;

    public static byte[] Create(Action<BinaryWriter> write)
    {
        var stream = new MemoryStream();
        using var writer = new BinaryWriter(stream);
        writer.Write(Version);
        write(writer);
        return stream.ToArray();
    }

    public static BinaryReader Open(Entry entry)
    {
        var bytes = MemoryMarshal.TryGetArray(entry.Value, out var segment) ? segment : entry.Value.ToArray();
        var stream = new MemoryStream(bytes.Array!, bytes.Offset, bytes.Count);
        var version = stream.ReadByte();
        return version == Version
            ? new BinaryReader(stream)
            : throw new InvalidDataException(
                $"A stored record has format {version}, but only format {Version} is supported. Upgrade "
                    + "Firecloud.Akka.Persistence, or check that no other program writes keys with the journal's key-prefix."
            );
    }

    public static void WriteText(this BinaryWriter writer, string text) => writer.Write(PersistenceKeys.Escape(text));

    public static string ReadText(this BinaryReader reader) => PersistenceKeys.Unescape(reader.ReadString());
}
