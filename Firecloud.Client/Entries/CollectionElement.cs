using Firecloud.Client.Entries;
using Firecloud.Protocol.Model;

namespace Firecloud.Client;

/// <summary>An element of a collection, as returned by <see cref="IFirecloudClient.ElementsAsync"/>.</summary>
/// <param name="Value">
/// The value of a field of a hash, a member of a set or a sorted set, an element of a list, or an entry of a stream as JSON.
/// </param>
public readonly record struct CollectionElement(StoreValue Value)
{
    /// <summary>Gets the name of the field, or null unless the collection is a hash.</summary>
    public StoreKey? Field { get; init; }

    /// <summary>Gets the score of the member, or null unless the collection is a sorted set.</summary>
    public double? Score { get; init; }

    internal static CollectionElement From(ValueKind type, CollectionMember member) =>
        type == ValueKind.Stream ? new(ValueFormat.ToDisplayBytes(type, [member])[1..^1].ToArray()) // Omits the array's brackets.
        : type == ValueKind.Hash ? new(member.Value.AsSpan().ToArray()) { Field = new StoreKey(member.Name.AsSpan().ToArray()) }
        : new(member.Name.AsSpan().ToArray()) { Score = type == ValueKind.SortedSet ? member.Score : null };
}
