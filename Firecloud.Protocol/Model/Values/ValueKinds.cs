namespace Firecloud.Protocol.Model;

/// <summary>Names and validates the types of values.</summary>
internal static class ValueKinds
{
    /// <summary>The type with the highest number.</summary>
    public const ValueKind Highest = ValueKind.Stream;

    /// <summary>Returns true if a value of this kind is a <see cref="TreeRoot"/>.</summary>
    public static bool IsTree(ValueKind kind) =>
        kind is ValueKind.List or ValueKind.HashTree or ValueKind.SetTree or ValueKind.SortedSetTree or ValueKind.Stream;

    /// <summary>
    /// Returns the user-visible type, which does not depend on whether a collection is stored as one value or as a B+-tree.
    /// </summary>
    public static ValueKind ToType(ValueKind kind) =>
        kind switch
        {
            ValueKind.HashTree => ValueKind.Hash,
            ValueKind.SetTree => ValueKind.Set,
            ValueKind.SortedSetTree => ValueKind.SortedSet,
            _ => kind,
        };

    /// <summary>Returns the value kind that a collection of the given type has when it is stored as a B+-tree.</summary>
    public static ValueKind ToTree(ValueKind type) =>
        type switch
        {
            ValueKind.Hash => ValueKind.HashTree,
            ValueKind.Set => ValueKind.SetTree,
            ValueKind.SortedSet => ValueKind.SortedSetTree,
            _ => type,
        };

    /// <summary>Returns the name that Redis uses for a type. The HTTP API, the command line and exports use it too.</summary>
    public static string GetName(ValueKind kind) =>
        ToType(kind) switch
        {
            ValueKind.List => "list",
            ValueKind.Hash => "hash",
            ValueKind.Set => "set",
            ValueKind.SortedSet => "zset",
            ValueKind.Stream => "stream",
            _ => "string",
        };

    /// <summary>Returns true if the bytes are a valid encoding of a value of the given type.</summary>
    public static bool IsWellFormed(ValueKind kind, ReadOnlySpan<byte> value) =>
        kind switch
        {
            ValueKind.String => true,
            ValueKind.Hash => HashValue.IsWellFormed(value),
            ValueKind.Set => CollectionValue.IsWellFormed(value, 0, 0),
            ValueKind.SortedSet => CollectionValue.IsWellFormed(value, 1, 1),
            _ => IsTree(kind) && TreeRoot.IsWellFormed(kind, value),
        };
}
