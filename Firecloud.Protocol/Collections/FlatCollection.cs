using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Collections;

/// <summary>A small hash, set or sorted set, which is stored as one value.</summary>
/// <param name="type">The type of the collection.</param>
/// <param name="value">The value, or null for an empty collection.</param>
internal sealed class FlatCollection(ValueKind type, byte[]? value) : Collection
{
    public override ValueKind Type => type;

    public override long Count => HashValue.CountFields(value);

    public override CollectionMember? Find(byte[] name)
    {
        var fields = new HashFields(value);
        return fields.Find(name) ? CollectionValue.GetMember(value!, fields, type) : null;
    }

    public override CollectionMember?[] Find(IReadOnlyList<byte[]> names)
    {
        var found = new CollectionMember?[names.Count];
        var fields = new HashFields(value);
        foreach (var i in Enumerable.Range(0, names.Count).OrderBy(i => names[i], HashValue.ByName))
            found[i] = fields.Find(names[i]) ? CollectionValue.GetMember(value!, fields, type) : null;
        return found;
    }

    public override ArraySegment<CollectionMember> Select(CollectionQuery query) => query.SelectFrom(Decode());

    public override long CountOf(CollectionQuery query) => Select(query).Count;

    public override long GetRank(CollectionMember member) => Decode().Count(other => other.CompareTo(member) < 0);

    public override CollectionMember[] GetAt(IReadOnlyList<long> positions)
    {
        var members = Decode();
        return [.. positions.Select(position => members[position])];
    }

    public override ArraySegment<CollectionMember> Scan(ulong cursor, long count, out ulong next)
    {
        next = 0;
        return Decode();
    }

    private CollectionMember[] Decode() => CollectionValue.Decode(value, type);
}
