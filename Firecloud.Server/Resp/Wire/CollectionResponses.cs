using Firecloud.Protocol.Model;

namespace Firecloud.Server.Resp.Wire;

/// <summary>
/// Writes collections to a Redis client. Multi-element results are streamed, so they must be the last part of a response.
/// </summary>
internal static class CollectionResponses
{
    /// <summary>
    /// Writes a stored value without streaming it. Hashes and sorted sets are written as RESP maps. For a collection stored as a
    /// B-tree, only the type and the element count are written.
    /// </summary>
    public static void WriteValue(RespWriter writer, ReadOnlySpan<byte> value, ValueKind kind)
    {
        if (kind == ValueKind.String)
        {
            writer.Bulk(value);
            return;
        }
        if (ValueKinds.IsTree(kind))
        {
            writer.Array(2);
            writer.Simple(ValueKinds.GetName(kind));
            writer.Integer(TreeRoot.GetCount(value));
            return;
        }
        if (kind == ValueKind.Set)
            writer.Set(HashValue.CountFields(value));
        else
            writer.Map(HashValue.CountFields(value));
        for (var fields = new HashFields(value); fields.MoveNext(); )
        {
            writer.Bulk(fields.Name);
            if (kind == ValueKind.Hash)
                writer.Bulk(fields.Value);
            else if (kind == ValueKind.SortedSet)
                writer.Score(CollectionValue.ReadScore(fields.Value));
        }
    }

    /// <summary>Writes the name of the first element, or null if there is none.</summary>
    public static void WriteFirst(RespWriter writer, ArraySegment<CollectionMember> members)
    {
        if (members.Count == 0)
            writer.Null();
        else
            writer.Bulk(members[0].Name.AsSpan());
    }

    /// <summary>Writes the value of a field, or null if the field does not exist.</summary>
    public static void WriteFieldValue(RespWriter writer, CollectionMember? field)
    {
        if (field is { } found)
            writer.Bulk(found.Value.AsSpan());
        else
            writer.Null();
    }

    /// <summary>Writes the names of elements as an array.</summary>
    public static void WriteNames(RespWriter writer, ArraySegment<CollectionMember> members) =>
        WriteArray(writer, members, ValueKind.List);

    /// <summary>Writes the names of members as a RESP set.</summary>
    public static void WriteSet(RespWriter writer, ArraySegment<CollectionMember> members)
    {
        writer.Set(members.Count);
        Stream(writer, members, ValueKind.Set, isNested: false);
    }

    /// <summary>Writes fields as a RESP map.</summary>
    public static void WriteMap(RespWriter writer, ArraySegment<CollectionMember> fields)
    {
        writer.Map(fields.Count);
        Stream(writer, fields, ValueKind.Hash, isNested: false);
    }

    /// <summary>Writes elements as an array.</summary>
    /// <param name="writer">The writer for the client's connection.</param>
    /// <param name="members">The elements, in the order of the response.</param>
    /// <param name="type">The collection type. For a hash or a sorted set, a value or score follows each name.</param>
    /// <param name="asPairs">True if each name and its value or score form an array. By default, they do so in RESP3.</param>
    public static void WriteArray(RespWriter writer, ArraySegment<CollectionMember> members, ValueKind type, bool? asPairs = null)
    {
        var hasPairs = type is ValueKind.Hash or ValueKind.SortedSet;
        var isNested = hasPairs && (asPairs ?? writer.Protocol == 3);
        writer.Array(hasPairs && !isNested ? 2 * members.Count : members.Count);
        Stream(writer, members, type, isNested);
    }

    private static void Stream(RespWriter writer, ArraySegment<CollectionMember> members, ValueKind type, bool isNested) =>
        writer.Stream(members.Count, i =>
        {
            if (isNested)
                writer.Array(2);
            writer.Bulk(members[i].Name.AsSpan());
            if (type == ValueKind.Hash)
                writer.Bulk(members[i].Value.AsSpan());
            else if (type == ValueKind.SortedSet)
                writer.Score(members[i].Score);
        });
}
