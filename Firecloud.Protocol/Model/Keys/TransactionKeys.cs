using System.Buffers.Binary;

namespace Firecloud.Protocol.Model;

/// <summary>Defines the <see cref="ReservedKeys">reserved keys</see> that transactions use.</summary>
internal static class TransactionKeys
{
    private const int SlotNameBytes = 16;

    /// <summary>
    /// Gets the prefix of the commit slots, which are the keys that store the outcomes of transactions. The name of a slot starts
    /// with its <see cref="Key.HashSlot"/>.
    /// </summary>
    public static ReadOnlySpan<byte> SlotPrefix => "\0firecloud\0txn\0"u8;

    private static ReadOnlySpan<byte> BackupListName => "backups"u8;

    /// <summary>Gets the interval that contains the keys of all commit slots.</summary>
    public static KeyInterval Slots { get; } = KeyInterval.ForPrefix(SlotPrefix.ToArray());

    /// <summary>Returns the key of the commit slot with the given name.</summary>
    public static Key ForSlot(UInt128 name)
    {
        byte[] key = [.. SlotPrefix, .. stackalloc byte[SlotNameBytes]];
        BinaryPrimitives.WriteUInt128BigEndian(key.AsSpan(SlotPrefix.Length), name);
        return new Key(key);
    }

    /// <summary>Returns the name of the commit slot that a key stores.</summary>
    public static UInt128 GetSlotName(Key slot) => BinaryPrimitives.ReadUInt128BigEndian(slot.Span[SlotPrefix.Length..]);

    /// <summary>Returns true if the key stores a commit slot.</summary>
    public static bool IsSlot(ReadOnlySpan<byte> key) =>
        key.Length == SlotPrefix.Length + SlotNameBytes && key.StartsWith(SlotPrefix);

    /// <summary>Returns the key that lists the running backups of a shard.</summary>
    public static Key ForBackupList(int shard, int shards) =>
        ReservedKeys.CreateInHashSlot(HashSlots.GetFirst(shard, shards), BackupListName);

    /// <summary>Returns true if the key lists the running backups of a shard.</summary>
    public static bool IsBackupList(Key key) =>
        key.Length == ReservedKeys.InShardPrefix.Length + sizeof(uint) + BackupListName.Length
        && key.Span.StartsWith(ReservedKeys.InShardPrefix)
        && key.Span.EndsWith(BackupListName);

    /// <summary>Returns true if the key is a commit slot or a list of running backups.</summary>
    public static bool Contains(Key key) => IsSlot(key.Span) || IsBackupList(key);
}
