namespace Firecloud.Protocol.Model;

/// <summary>Names and validates the types of values.</summary>
internal static class ValueKinds
{
    /// <summary>The type with the highest number.</summary>
    public const ValueKind Highest = ValueKind.SortedSetTree;

    private const int TreeOffset = ValueKind.HashTree - ValueKind.Hash;

    /// <summary>Returns true if a value of this kind is a <see cref="TreeRoot"/>.</summary>
    public static bool IsTree(ValueKind kind) => kind >= ValueKind.List;

    /// <summary>
    /// Returns the user-visible type, which does not depend on whether a collection is stored as one value or as a B+-tree.
    /// </summary>
    public static ValueKind ToType(ValueKind kind) => kind > ValueKind.List ? kind - TreeOffset : kind;

    /// <summary>Returns the value kind that a collection of the given type has when it is stored as a B+-tree.</summary>
    public static ValueKind ToTree(ValueKind type) => IsTree(type) ? type : type + TreeOffset;

    /// <summary>Returns the name that Redis uses for a type. The HTTP API, the command line and exports use it too.</summary>
    public static string GetName(ValueKind kind) =>
        ToType(kind) switch
        {
            ValueKind.List => "list",
            ValueKind.Hash => "hash",
            ValueKind.Set => "set",
            ValueKind.SortedSet => "zset",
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
            _ => kind <= Highest && TreeRoot.IsWellFormed(kind, value),
        };
}
