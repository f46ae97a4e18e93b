using System.Buffers.Binary;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Transactions;

/// <summary>One entry in the value of <see cref="TransactionKeys.RunningBackups"/>. See docs/internals/backups.md.</summary>
/// <param name="Id">The random ID of the backup.</param>
/// <param name="IsRecording">True while the backup scans the keys, and false while it collects the commits.</param>
/// <param name="ExpiresAt">The time from which other backups may remove the entry, in Unix milliseconds.</param>
internal readonly record struct RunningBackup(Guid Id, bool IsRecording, long ExpiresAt)
{
    private const int IdBytes = 16;
    private const int EntryBytes = IdBytes + 1 + sizeof(long);

    /// <summary>Decodes a list of backups. An absent or invalid value counts as an empty list.</summary>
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
            entry[IdBytes] = backups[i].IsRecording ? (byte)1 : (byte)0;
            BinaryPrimitives.WriteInt64LittleEndian(entry[(IdBytes + 1)..], backups[i].ExpiresAt);
        }
        return backups.Count == 0 ? null : value;
    }

    /// <summary>Returns true if a commit belongs to the journal of the backup with the given ID.</summary>
    public static bool HasRecorded(Guid id, CommitRecord commit) =>
        Decode(commit.Backups).Exists(backup => backup.Id == id && backup.IsRecording);

    /// <summary>Returns true if a running backup may still collect a commit. An invalid list keeps every commit.</summary>
    /// <param name="runningBackups">The current value of <see cref="TransactionKeys.RunningBackups"/>.</param>
    /// <param name="commit">The commit.</param>
    public static bool AnyNeeds(byte[]? runningBackups, CommitRecord commit) =>
        runningBackups is not null
        && (runningBackups.Length % EntryBytes != 0 || Decode(runningBackups).Exists(backup => HasRecorded(backup.Id, commit)));

    private static RunningBackup DecodeEntry(ReadOnlySpan<byte> entry) =>
        new(new Guid(entry[..IdBytes]), entry[IdBytes] != 0, BinaryPrimitives.ReadInt64LittleEndian(entry[(IdBytes + 1)..]));
}
