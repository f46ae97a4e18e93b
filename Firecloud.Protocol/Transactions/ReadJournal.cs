using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Transactions;

/// <summary>
/// Adds the states that a transaction has read to the journals of the running backups. A backup that contains the transaction
/// then also contains the writes on which it depends, although a write to a single key is in no journal. See
/// docs/internals/backups.md.
/// </summary>
internal static class ReadJournal
{
    /// <summary>Returns the puts that save the values read as commit records, which only backups use.</summary>
    /// <param name="context">The context of the transaction.</param>
    /// <param name="keys">The keys that the transaction has read and left unchanged.</param>
    /// <param name="part">The part of the transaction that has read the keys.</param>
    public static List<(Key, Operation)> CreatePuts(TransactionContext context, List<TransactionKey> keys, TransactionPart part)
    {
        List<List<TransactionWrite>> chunks = [];
        var freeBytes = 0L;
        foreach (var key in keys)
        {
            var read = key.Read;
            var bytes = CommitRecord.MaxWriteOverheadBytes + key.Key.Length + (read.Value?.Length ?? 0);
            if (bytes > freeBytes || chunks[^1].Count == Transaction.MaxKeys)
            {
                chunks.Add([]);
                freeBytes = context.Limits.MaxCommitBytes / 2;
            }
            freeBytes -= bytes;
            chunks[^1].Add(new TransactionWrite(key.Key, read.Chosen, read.Value, read.ValueKind, read.ExpiresAt, read.LeaseMs));
        }
        return chunks.ConvertAll(chunk =>
            (
                context.CreateSlot(part.Slot!.Key).Key,
                Operation.Put(new CommitRecord(0, chunk, part.Backups) { JournalId = part.JournalId }.Encode())
            )
        );
    }

    /// <summary>
    /// Returns the list of backups for the commit. A backup that started to collect before the puts were done may miss them, so
    /// it must not collect the commit.
    /// </summary>
    /// <param name="before">The list that the puts contain.</param>
    /// <param name="after">The list after the puts were done.</param>
    public static byte[]? KeepJournaling(byte[] before, byte[]? after) =>
        RunningBackup.Encode(RunningBackup.Decode(before).FindAll(backup => RunningBackup.Find(after, backup.Id).IsJournaling));
}
