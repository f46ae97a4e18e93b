using System.Buffers.Binary;

namespace Firecloud.Protocol.Transactions;

/// <summary>One entry in a shard's list of running backups. See docs/internals/backups.md.</summary>
/// <param name="Id">The random ID of the backup.</param>
/// <param name="ExpiresAt">The time from which other backups may remove the entry, in Unix milliseconds.</param>
/// <param name="Attempt">The number of the attempt that added the entry.</param>
internal readonly record struct RunningBackup(Guid Id, long ExpiresAt, int Attempt = 0)
{
    /// <summary>How long an entry stays valid after its last renewal, in milliseconds.</summary>
    public const long LifetimeMs = 120_000;

    private const byte State = 4;
    private const byte RestoreState = 5;

    private const int StateOffset = 16;
    private const int ExpiryOffset = StateOffset + 1;
    private const int AttemptOffset = ExpiryOffset + sizeof(long);
    private const int EntryBytes = AttemptOffset + sizeof(int);

    /// <summary>
    /// Gets a value indicating whether the entry protects pages that a restore needs. They are not garbage, so a lack of space is
    /// no reason to remove the entry.
    /// </summary>
    public bool IsRestore { get; init; }

    /// <summary>Decodes a list. The result is empty if the value is null or invalid.</summary>
    public static List<RunningBackup> Decode(byte[]? value) => [.. Split(value).Select(entry => DecodeEntry(entry))];

    /// <summary>Encodes a list of backups. The result is null for an empty list, so that the key is deleted.</summary>
    public static byte[]? Encode(IReadOnlyList<RunningBackup> backups)
    {
        var value = new byte[backups.Count * EntryBytes];
        for (var i = 0; i < backups.Count; i++)
        {
            var entry = value.AsSpan(i * EntryBytes, EntryBytes);
            backups[i].Id.TryWriteBytes(entry);
            entry[StateOffset] = backups[i].IsRestore ? RestoreState : State;
            BinaryPrimitives.WriteInt64LittleEndian(entry[ExpiryOffset..], backups[i].ExpiresAt);
            BinaryPrimitives.WriteInt32LittleEndian(entry[AttemptOffset..], backups[i].Attempt);
        }
        return backups.Count == 0 ? null : value;
    }

    /// <summary>Returns the entry of a backup in a list, or the default value if the list has none.</summary>
    public static RunningBackup Find(byte[]? list, Guid id) => Decode(list).Find(backup => backup.Id == id);

    private static IEnumerable<byte[]> Split(byte[]? list) =>
        list is null || list.Length % EntryBytes != 0 ? [] : list.Chunk(EntryBytes);

    private static RunningBackup DecodeEntry(ReadOnlySpan<byte> entry) =>
        new(
            new Guid(entry[..StateOffset]),
            BinaryPrimitives.ReadInt64LittleEndian(entry[ExpiryOffset..]),
            BinaryPrimitives.ReadInt32LittleEndian(entry[AttemptOffset..])
        )
        {
            IsRestore = entry[StateOffset] == RestoreState,
        };
}
