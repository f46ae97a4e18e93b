using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Collections;

/// <summary>An immutable hash, set, sorted set or list, whether it is stored as a flat value or as a B+-tree.</summary>
/// <remarks>
/// The methods of a tree throw <see cref="PagesMissingException"/>, <see cref="CollectionRefusedException"/>, and
/// <see cref="MalformedBytesException"/> if the tree is corrupt.
/// </remarks>
internal abstract class Collection
{
    /// <summary>Gets the type, as returned by <see cref="ValueKinds.ToType"/>.</summary>
    public abstract ValueKind Type { get; }

    /// <summary>Gets the number of elements.</summary>
    public abstract long Count { get; }

    /// <summary>Returns the collection that a value stores, which is empty if the value is null.</summary>
    /// <exception cref="MalformedBytesException">The root of a tree is invalid.</exception>
    public static Collection Open(Key key, byte[]? value, ValueKind kind, PageSet pages) =>
        ValueKinds.IsTree(kind)
            ? new TreeCollection(key, ValueKinds.ToType(kind), value is null ? null : TreeRoot.Decode(kind, value), pages)
            : new FlatCollection(kind, value);

    /// <summary>Returns the element with the given name, or null. List elements have no names.</summary>
    public abstract CollectionMember? Find(byte[] name);

    /// <summary>Returns the element for each name, or null where there is none. The names may repeat.</summary>
    public abstract CollectionMember?[] Find(IReadOnlyList<byte[]> names);

    /// <summary>Returns the elements that a query selects. Only a query on a sorted set may filter by score or name.</summary>
    public abstract ArraySegment<CollectionMember> Select(CollectionQuery query);

    /// <summary>Returns the number of elements that a query selects.</summary>
    public abstract long CountOf(CollectionQuery query);

    /// <summary>Returns the number of members of a sorted set that precede a member in ascending order.</summary>
    public abstract long GetRank(CollectionMember member);

    /// <summary>Returns the elements at the given zero-based positions. A position may occur more than once.</summary>
    public abstract CollectionMember[] GetAt(IReadOnlyList<long> positions);

    /// <summary>
    /// Returns the next elements of an iteration. Except in a list, the iteration returns every element that exists throughout
    /// it, even if the collection changes between calls.
    /// </summary>
    /// <param name="cursor">0, or the cursor that the previous call has returned.</param>
    /// <param name="count">The approximate number of elements, at least 1. A flat collection returns all elements.</param>
    /// <param name="next">The cursor for the next call, or 0 at the end.</param>
    public abstract ArraySegment<CollectionMember> Scan(ulong cursor, long count, out ulong next);
}
