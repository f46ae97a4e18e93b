namespace Firecloud.Protocol.Model;

/// <summary>
/// Maps the names of locks to the keys that store them. These keys are <see cref="ReservedKeys">reserved</see>, so a lock never
/// collides with a data key, and scans, prefix watches and backups skip locks.
/// </summary>
internal static class LockNames
{
    public const string EmptyNameError = "The lock name is empty. A lock name must have at least one byte.";

    private static ReadOnlySpan<byte> Prefix => "\0firecloud\0lock\0"u8;

    /// <summary>Returns the key that stores the lock with the given name. The name is not validated.</summary>
    public static byte[] ToKey(ReadOnlySpan<byte> name) => [.. Prefix, .. name];

    /// <summary>Returns the key interval that contains all locks whose names have the given prefix.</summary>
    public static KeyInterval GetInterval(ReadOnlySpan<byte> namePrefix) => KeyInterval.ForPrefix(ToKey(namePrefix));

    /// <summary>Returns true if the key stores a lock.</summary>
    public static bool IsLockKey(ReadOnlySpan<byte> key) => key.StartsWith(Prefix);

    /// <summary>Returns true if the key stores a lock, or lists the keys that are attached to one.</summary>
    public static bool BelongsToLock(ReadOnlySpan<byte> key) => IsLockKey(key) || AttachmentKeys.Contains(key);

    /// <summary>
    /// Returns the name of the lock to which the key belongs, or the unchanged key if it belongs to none. The key size limit
    /// applies to the result.
    /// </summary>
    public static ReadOnlySpan<byte> TrimPrefix(ReadOnlySpan<byte> key) =>
        IsLockKey(key) ? key[Prefix.Length..]
        : AttachmentKeys.Contains(key) ? AttachmentKeys.GetLockName(key)
        : key;
}
