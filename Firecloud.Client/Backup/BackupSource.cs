using Firecloud.Protocol.Model;
using Firecloud.Transport.Logs;

namespace Firecloud.Client.Backup;

/// <summary>The keys of a backup that have a prefix, as the source of a <see cref="Transfer"/>. They can be read once.</summary>
/// <param name="reader">The backup.</param>
/// <param name="prefix">The prefix in its stored form, which also selects the database.</param>
/// <param name="stop">A token that cancels the reads.</param>
internal sealed class BackupSource(BackupReader reader, byte[] prefix, CancellationToken stop) : ITransferSource
{
    private readonly int _database = DatabaseKeys.GetNumber(prefix);

    /// <summary>Gets the other databases in which keys with the same prefix have been read so far.</summary>
    public SortedSet<int> OtherDatabases { get; } = [];

    public double Fraction => reader.Fraction;

    public IAsyncEnumerable<SourceRecord> ReadAsync() => Read().ToAsyncEnumerable();

    private IEnumerable<SourceRecord> Read()
    {
        var isEmpty = true;
        foreach (var each in ReadAll())
        {
            stop.ThrowIfCancellationRequested();
            if (!DatabaseKeys.TrimPrefix(each.Record.Key).StartsWith(DatabaseKeys.TrimPrefix(prefix)))
                continue;
            var database = DatabaseKeys.GetNumber(each.Record.Key);
            if (database != _database)
            {
                OtherDatabases.Add(database);
                continue;
            }
            isEmpty = false;
            yield return each;
        }
        if (isEmpty)
        {
            throw new FirecloudRefusedException(
                $"The backup has no keys with the prefix '{Escaping.Field(DatabaseKeys.ToName(prefix))}' in database "
                    + $"{_database}. Check --prefix and --database, or use an earlier backup."
            );
        }
    }

    private IEnumerable<SourceRecord> ReadAll()
    {
        foreach (var record in reader.ReadRecords())
            yield return new SourceRecord(record);
        foreach (var key in reader.Summary!.CorruptKeys)
            yield return SourceRecord.Unsupported(key.Bytes, "The backup lacks the key, which was corrupt in the cluster.");
    }
}
