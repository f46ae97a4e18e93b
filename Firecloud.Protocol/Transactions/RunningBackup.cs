using System.Buffers.Binary;

namespace Firecloud.Protocol.Transactions;

/// <summary>The successive states of a backup. The state that a transaction reads determines how it is backed up.</summary>
internal enum BackupState : byte
{
    /// <summary>The backup is being announced to the shards. A write is journaled only if its key is already journaled.</summary>
    Starting = 1,

    /// <summary>All writes of a committed transaction are added to the backup's journal.</summary>
    Recording = 2,

    /// <summary>The key scan has ended. A transaction is journaled only if a journaled transaction depends on it.</summary>
    Stopping = 3,

    /// <summary>The backup is building its journal from earlier commits, and ignores new transactions.</summary>
    Collecting = 4,
}

/// <summary>One entry in a shard's list of running backups. See docs/internals/backups.md.</summary>
/// <param name="Id">The random ID of the backup.</param>
/// <param name="State">The state of the backup in this shard.</param>
/// <param name="ExpiresAt">The time from which other backups may remove the entry, in Unix milliseconds.</param>
/// <param name="Attempt">The number of the attempt that added the entry.</param>
internal readonly record struct RunningBackup(Guid Id, BackupState State, long ExpiresAt, int Attempt = 0)
{
    private const int StateOffset = 16;
    private const int ExpiryOffset = StateOffset + 1;
    private const int AttemptOffset = ExpiryOffset + sizeof(long);
    private const int EntryBytes = AttemptOffset + sizeof(int);

    /// <summary>Gets a value indicating whether the backup may need the transactions that commit in this state.</summary>
    public bool IsJournaling => State is BackupState.Starting or BackupState.Recording or BackupState.Stopping;

    /// <summary>Decodes a list of backups. The result is empty if the value is null or invalid.</summary>
    public static List<RunningBackup> Decode(byte[]? value) =>
        value is null || value.Length % EntryBytes != 0 ? [] : [.. value.Chunk(EntryBytes).Select(entry => DecodeEntry(entry))];

    /// <summary>Encodes a list of backups. The result is null for an empty list, so that the key is deleted.</summary>
    public static byte[]? Encode(IReadOnlyList<RunningBackup> backups)
    {
        var value = new byte[backups.Count * EntryBytes];
        for (var i = 0; i < backups.Count; i++)
        {
            var entry = value.AsSpan(i * EntryBytes, EntryBytes);
            backups[i].Id.TryWriteBytes(entry);
            entry[StateOffset] = (byte)backups[i].State;
            BinaryPrimitives.WriteInt64LittleEndian(entry[ExpiryOffset..], backups[i].ExpiresAt);
            BinaryPrimitives.WriteInt32LittleEndian(entry[AttemptOffset..], backups[i].Attempt);
        }
        return backups.Count == 0 ? null : value;
    }

    /// <summary>Returns the entry of a backup in a list, or the default value if the list has none.</summary>
    public static RunningBackup Find(byte[]? list, Guid id) => Decode(list).Find(backup => backup.Id == id);

    /// <summary>Returns true if a running backup may still collect a commit. An invalid list keeps every commit.</summary>
    /// <param name="list">The current list in the shard of the commit's slot.</param>
    /// <param name="commit">The commit.</param>
    public static bool AnyNeeds(byte[]? list, CommitRecord commit) =>
        list is not null
        && (list.Length % EntryBytes != 0 || Decode(list).Exists(backup => Find(commit.Backups, backup.Id).IsJournaling));

    private static RunningBackup DecodeEntry(ReadOnlySpan<byte> entry) =>
        new(
            new Guid(entry[..StateOffset]),
            (BackupState)entry[StateOffset],
            BinaryPrimitives.ReadInt64LittleEndian(entry[ExpiryOffset..]),
            BinaryPrimitives.ReadInt32LittleEndian(entry[AttemptOffset..])
        );
}
