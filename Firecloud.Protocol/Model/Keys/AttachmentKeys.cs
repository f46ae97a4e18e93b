namespace Firecloud.Protocol.Model;

/// <summary>
/// Defines the <see cref="ReservedKeys">reserved keys</see> that list the keys attached to a lock. They have the hash slot of the
/// lock, so that they are available whenever the lock is. See docs/internals/coordination.md.
/// </summary>
internal static class AttachmentKeys
{
    /// <summary>The number of buckets among which the attached keys of one lock are divided.</summary>
    public const int BucketCount = 64;

    private const byte HeadNumber = byte.MaxValue;

    private static ReadOnlySpan<byte> Marker => "attached\0"u8;

    private static int MarkerOffset => ReservedKeys.InShardPrefix.Length + sizeof(uint);

    private static int NameOffset => MarkerOffset + Marker.Length + 1;

    /// <summary>Gets an interval that contains the heads and buckets of all locks, among other reserved keys.</summary>
    public static KeyInterval Interval { get; } = KeyInterval.ForPrefix(ReservedKeys.InShardPrefix.ToArray());

    /// <summary>Returns the key that names the holder to which the listed keys are attached.</summary>
    public static Key ForHead(ReadOnlySpan<byte> lockName) => Create(lockName, HeadNumber);

    public static Key ForBucket(ReadOnlySpan<byte> lockName, int number) => Create(lockName, (byte)number);

    /// <summary>Returns true if the key is the head or a bucket of a lock.</summary>
    public static bool Contains(ReadOnlySpan<byte> key) =>
        key.Length > NameOffset && key.StartsWith(ReservedKeys.InShardPrefix) && key[MarkerOffset..].StartsWith(Marker);

    public static bool IsHead(ReadOnlySpan<byte> key) => Contains(key) && key[NameOffset - 1] == HeadNumber;

    /// <summary>Returns the name of the lock to which a head or a bucket belongs.</summary>
    public static ReadOnlySpan<byte> GetLockName(ReadOnlySpan<byte> key) => key[NameOffset..];

    private static Key Create(ReadOnlySpan<byte> lockName, byte number) =>
        ReservedKeys.CreateInHashSlot(HashSlots.Compute(DatabaseKeys.TrimPrefix(lockName)), [.. Marker, number, .. lockName]);
}
