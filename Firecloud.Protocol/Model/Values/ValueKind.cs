namespace Firecloud.Protocol.Model;

/// <summary>
/// Specifies the data type of a value. The type is stored next to the value, so that a string may contain any bytes. Members may
/// only be appended, because the numbers are part of the wire, storage and backup formats.
/// </summary>
internal enum ValueKind : byte
{
    /// <summary>The value is a sequence of arbitrary bytes.</summary>
    String = 0,

    /// <summary>The value is a map from field names to values, as encoded by <see cref="HashValue"/>.</summary>
    Hash = 1,

    /// <summary>The value is a set of distinct members, as encoded by <see cref="CollectionValue"/>.</summary>
    Set = 2,

    /// <summary>The value is a set whose members have scores, as encoded by <see cref="CollectionValue"/>.</summary>
    SortedSet = 3,

    /// <summary>The value is the <see cref="TreeRoot"/> of a list.</summary>
    List = 4,

    /// <summary>The value is the <see cref="TreeRoot"/> of a large hash.</summary>
    HashTree = 5,

    /// <summary>The value is the <see cref="TreeRoot"/> of a large set.</summary>
    SetTree = 6,

    /// <summary>The value is the <see cref="TreeRoot"/> of a large sorted set.</summary>
    SortedSetTree = 7,

    /// <summary>The value is the <see cref="TreeRoot"/> of a stream.</summary>
    Stream = 8,
}
