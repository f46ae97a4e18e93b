namespace Firecloud.Protocol.Model;

/// <summary>Names and validates the types of values.</summary>
internal static class ValueKinds
{
    /// <summary>The type with the highest number.</summary>
    public const ValueKind Highest = ValueKind.SortedSet;

    /// <summary>Returns the name that Redis uses for a type. The HTTP API, the command line and exports use it too.</summary>
    public static string GetName(ValueKind kind) =>
        kind switch
        {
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
            _ => false,
        };
}
