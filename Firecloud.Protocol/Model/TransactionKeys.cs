using System.Buffers.Binary;

namespace Firecloud.Protocol.Model;

/// <summary>Defines the <see cref="ReservedKeys">reserved keys</see> that transactions use.</summary>
internal static class TransactionKeys
{
    private const int SlotNameBytes = 16;

    private static readonly byte[] SlotPrefix = ReservedKeys.Create("txn\0").Bytes;

    /// <summary>Gets the key that has a value while a backup runs. A transaction reads it before it commits.</summary>
    public static Key RunningBackups { get; } = ReservedKeys.Create("backups");

    /// <summary>Gets the interval that contains the keys of all commit slots.</summary>
    public static KeyInterval Slots { get; } = KeyInterval.ForPrefix(SlotPrefix);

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

    /// <summary>Returns true if the key is a commit slot or <see cref="RunningBackups"/>.</summary>
    public static bool Contains(Key key) => key == RunningBackups || IsSlot(key.Span);
}
