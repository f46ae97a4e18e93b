namespace Firecloud.Protocol.Model;

/// <summary>The keys that hold caches. See "Eviction" in docs/operations/disks.md.</summary>
/// <param name="prefixes">The prefixes of the names, which apply in every database.</param>
/// <param name="databases">The databases that hold only caches.</param>
internal sealed class CacheKeys(byte[][] prefixes, int[] databases)
{
    // The size of a tag's removal timestamp, including the fields that Microsoft's Redis cache adds.
    private const int MaxTagRemovalBytes = 96;

    public static CacheKeys None { get; } = new([], []);

    /// <summary>Gets the caches whose keys are evicted even without an expiration, or null if there are none.</summary>
    public CacheKeys? AllKeys { get; init; }

    public bool IsEmpty => prefixes.Length + databases.Length == 0 && AllKeys is null;

    /// <summary>Returns true if a stored key belongs to a cache.</summary>
    public bool Contains(ReadOnlySpan<byte> key)
    {
        var name = DatabaseKeys.TrimPrefix(key);
        var isNamed = databases.Contains(DatabaseKeys.GetNumber(key));
        foreach (var prefix in prefixes)
            isNamed |= name.StartsWith(prefix);
        return (isNamed && !ReservedKeys.Contains(key)) || NeedsNoExpiration(key);
    }

    /// <summary>Returns true if a stored key belongs to a cache that evicts keys without an expiration.</summary>
    public bool NeedsNoExpiration(ReadOnlySpan<byte> key) => AllKeys?.Contains(key) == true;

    /// <summary>Returns true if a key that belongs to a cache has a value, and an expiration if its cache requires one.</summary>
    public bool IsEntry(Key key, Record record) =>
        record.Value is not null && (record.ExpiresAt != 0 || NeedsNoExpiration(key.Span));

    /// <summary>Returns true if a record that passes <see cref="IsEntry"/> may be evicted.</summary>
    public static bool IsEvictable(Key key, Record record) =>
        record.Lock is null && !IsRemovalMarker(record) && !IsTagRemoval(key, record);

    // HybridCache stores a tag's removal time in such a key. Evicting the key would make the tag's entries valid again.
    private static bool IsTagRemoval(Key key, Record record) =>
        record.Value!.Length <= MaxTagRemovalBytes && key.Span.IndexOf("__MSFT_HCT__"u8) >= 0;

    // Firecloud's hybrid cache marks a removed entry with this value, so that a running factory cannot store a stale result.
    private static bool IsRemovalMarker(Record record) => record.Value is [2];
}
