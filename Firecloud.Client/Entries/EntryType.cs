using System.Diagnostics.CodeAnalysis;

namespace Firecloud.Client;

/// <summary>Specifies the data type of a stored value.</summary>
[SuppressMessage("Naming", "CA1720", Justification = "The members have the names of the Redis data types.")]
public enum EntryType
{
    /// <summary>The value is a sequence of arbitrary bytes.</summary>
    String = 0,

    /// <summary>The value is a map from field names to values.</summary>
    Hash = 1,

    /// <summary>The value is a set of distinct members.</summary>
    Set = 2,

    /// <summary>The value is a set of distinct members, each of which has a score.</summary>
    SortedSet = 3,

    /// <summary>The value is a sequence of elements, which may repeat.</summary>
    List = 4,

    /// <summary>The value is a Redis stream, which is a sequence of entries with ascending IDs.</summary>
    Stream = 8,
}
