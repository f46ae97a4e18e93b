using Firecloud.Client;
using Firecloud.Common.Logs;
using Firecloud.Protocol.Model;

namespace Firecloud.Host.Backup;

/// <summary>The keys of a backup that have a prefix, as the source of a <see cref="Transfer"/>. They can be read once.</summary>
/// <param name="reader">The backup.</param>
/// <param name="prefix">The key name prefix.</param>
/// <param name="stop">A token that cancels the reads.</param>
internal sealed class BackupSource(BackupReader reader, byte[] prefix, CancellationToken stop) : ITransferSource
{
    /// <summary>Gets the database whose keys are read, or null for all databases.</summary>
    public int? Database { get; init; }

    /// <summary>Gets the bytes that are prepended to the name of each key.</summary>
    public byte[] AddedPrefix { get; init; } = [];

    /// <summary>Gets the stored prefixes of the returned keys, one for each database.</summary>
    public IEnumerable<byte[]> StoredPrefixes =>
        DatabaseKeys.Numbers.Where(Includes).Select(number => DatabaseKeys.ToKey(number, [.. AddedPrefix, .. prefix]));

    /// <summary>Gets the other databases in which keys with the same prefix have been read so far.</summary>
    public SortedSet<int> OtherDatabases { get; } = [];

    public double Fraction => reader.Fraction;

    public IAsyncEnumerable<SourceRecord> ReadAsync() => Read().ToAsyncEnumerable();

    private bool Includes(int database) => Database is null || database == Database;

    private IEnumerable<SourceRecord> Read()
    {
        var isEmpty = true;
        foreach (var each in ReadAll())
        {
            stop.ThrowIfCancellationRequested();
            if (!DatabaseKeys.TrimPrefix(each.Record.Key).StartsWith(prefix))
                continue;
            var database = DatabaseKeys.GetNumber(each.Record.Key);
            if (!Includes(database))
            {
                OtherDatabases.Add(database);
                continue;
            }
            isEmpty = false;
            yield return each with
            {
                Record = each.Record.PrependToName(AddedPrefix),
            };
        }
        if (isEmpty)
        {
            var databases = Database is null ? "any database" : $"database {Database}";
            throw new FirecloudRefusedException(
                $"The backup has no keys with the prefix '{Escaping.Field(prefix)}' in {databases}. "
                    + "Check --prefix and --database, or use an earlier backup."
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
