using Firecloud.Protocol.Model;

namespace Firecloud.Server.Resp.Wire;

/// <summary>Writes hashes, sets and sorted sets to a Redis client.</summary>
internal static class CollectionResponses
{
    /// <summary>Writes a whole value. A hash is a map of its fields, and a sorted set is a map from members to scores.</summary>
    public static void WriteValue(RespWriter writer, ReadOnlySpan<byte> value, ValueKind kind)
    {
        if (kind == ValueKind.String)
        {
            writer.Bulk(value);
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

    /// <summary>Writes the names of members as a RESP set.</summary>
    public static void WriteSet(RespWriter writer, ReadOnlySpan<CollectionMember> members)
    {
        writer.Set(members.Length);
        foreach (var member in members)
            writer.Bulk(member.Name.AsSpan());
    }

    /// <summary>Writes members as an array.</summary>
    /// <param name="writer">The writer for the client's connection.</param>
    /// <param name="members">The members, in the order of the response.</param>
    /// <param name="withScores">True if a score follows each name.</param>
    /// <param name="asPairs">True if each name and its score form an array. By default, they do so in RESP3.</param>
    public static void WriteArray(
        RespWriter writer,
        ReadOnlySpan<CollectionMember> members,
        bool withScores,
        bool? asPairs = null
    )
    {
        var isNested = withScores && (asPairs ?? writer.Protocol == 3);
        writer.Array(withScores && !isNested ? 2 * members.Length : members.Length);
        foreach (var (name, score) in members)
        {
            if (isNested)
                writer.Array(2);
            writer.Bulk(name.AsSpan());
            if (withScores)
                writer.Score(score);
        }
    }
}
