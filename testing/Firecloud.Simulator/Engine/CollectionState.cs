using System.Globalization;
using System.Text;
using Firecloud.Common.Primitives;
using Firecloud.Protocol.Model;

namespace Firecloud.Simulator.Engine;

/// <summary>
/// The contents of a collection, which the history stores as text. An element is a number, from which its name, its value and its
/// score are derived.
/// </summary>
/// <param name="Elements">The elements. Except in a list, they are in ascending order.</param>
/// <param name="ExpiresAt">The expiration time in Unix milliseconds, or 0.</param>
internal sealed record CollectionState(int[] Elements, long ExpiresAt = 0)
{
    /// <summary>The placeholder that the history records when a key holds a string instead of a collection.</summary>
    public const string WrongType = "string";

    private const int NameBytes = 10;

    /// <summary>Gets the value of the key in the history, or null if the collection is empty.</summary>
    public string? Text => Elements.Length == 0 ? null : $"{string.Join(',', Elements)}@{ExpiresAt}";

    public static CollectionState Parse(string? text) =>
        text?.Split('@') is [var elements, var expiresAt]
            ? new(Array.ConvertAll(elements.Split(','), int.Parse), long.Parse(expiresAt, CultureInfo.InvariantCulture))
            : new([]);

    public static CollectionState From(ValueKind type, IEnumerable<CollectionMember> members, long expiresAt = 0)
    {
        var elements = members.Select(member => ToElement(type, member));
        return new([.. type == ValueKind.List ? elements : elements.Order()], expiresAt);
    }

    public static byte[] GetName(int element) => Encoding.ASCII.GetBytes($"{element}".PadRight(NameBytes));

    public static CollectionMember ToMember(ValueKind type, int element) =>
        new(GetName(element), type == ValueKind.SortedSet ? element : 1)
        {
            Value = type == ValueKind.Hash ? new[] { (byte)(element % 256) } : [],
        };

    public CollectionMember[] ToMembers(ValueKind type) => Array.ConvertAll(Elements, element => ToMember(type, element));

    private static int ToElement(ValueKind type, CollectionMember member) =>
        int.TryParse(member.Name.AsSpan(), CultureInfo.InvariantCulture, out var element)
        && ToMember(type, element) is var expected
        && expected.CompareTo(member) == 0
        && expected.Value.AsSpan().SequenceEqual(member.Value)
            ? element
            : throw new InvariantViolationException("A read has returned an element that was never written.");
}
