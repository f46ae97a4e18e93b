using System.Collections.Concurrent;
using Firecloud.Client;
using Firecloud.Host.Backup;
using Firecloud.Host.Commands.Backups;
using Xunit;

namespace Firecloud.Lab.PowerLoss;

/// <summary>Writes keys and backups, and checks that those that were acknowledged before a crash still exist.</summary>
/// <param name="backupDirectory">The directory of the backups.</param>
internal sealed class PowerLossWorkload(string backupDirectory)
{
    private const int Writers = 8;
    private const int KeysPerWriter = 16;
    private const int WritesPerWriter = 10;
    private const int KeptBackups = 2;

    // Each value is derived from a random ID. This ID stands for a deleted key.
    private const int Absent = 0;

    // Every write of key 0 is a transaction that also writes this key, so different values reveal a partial transaction.
    private const string MirrorKey = "mirror";

    // For each key, the ID of the last acknowledged write or final read, and those of the later writes whose outcome is unknown.
    private readonly List<int>[] _allowed =
    [
        .. Enumerable.Range(0, Writers * KeysPerWriter).Select(_ => new List<int> { Absent }),
    ];
    private readonly ConcurrentQueue<(int Key, int Id, int Started, int? Acknowledged)> _writes = [];
    private readonly List<(string File, int Reported)> _newBackups = [];
    private readonly List<string> _backups = [];

    // The IDs that the last check has read, and the file journal position from which they are final.
    private (int[] Ids, int FinalFrom)? _read;

    /// <summary>Gets the file journal positions at which backups have reported success since the last crash.</summary>
    public IEnumerable<int> BackupReports => _newBackups.Select(backup => backup.Reported);

    /// <summary>Gets a value indicating whether any key was written since the last crash.</summary>
    public bool HasWrites => !_writes.IsEmpty;

    /// <summary>Writes about 600 KB. Each key has one writer, so its writes are ordered.</summary>
    public Task WriteAsync(IFirecloudClient client, Random random, CancellationToken stop) =>
        Task.WhenAll(
            Enumerable.Range(0, Writers).Select(writer => RunWriterAsync(client, writer, new Random(random.Next()), stop))
        );

    public async Task BackUpAsync(FirecloudClient client, bool prunes)
    {
        int? keep = prunes ? KeptBackups : null;
        var summary = await BackupCommands.BackUpAsync(client, backupDirectory, keep, false, null, CancellationToken.None);
        _newBackups.Add((summary.File, FileJournal.Position));
    }

    /// <summary>Rolls the expected keys and backups back to the file journal position at which the crash occurred.</summary>
    public void OnCrash(int position, Action<string> count)
    {
        if (_read is { } read && read.FinalFrom <= position)
        {
            foreach (var (key, id) in read.Ids.Index())
                _allowed[key] = [id];
        }
        _read = null;
        while (_writes.TryDequeue(out var write))
        {
            if (write.Acknowledged <= position)
            {
                _allowed[write.Key].Clear();
                count("AcknowledgedWrite");
            }
            if (write.Started <= position)
                _allowed[write.Key].Add(write.Id);
        }
        _backups.AddRange(_newBackups.Where(backup => backup.Reported <= position).Select(backup => backup.File));
        _newBackups.Clear();
    }

    /// <summary>Checks every key. An interrupted write that this read does not find must never take effect.</summary>
    /// <param name="client">The client that reads the keys.</param>
    /// <param name="untilRepaired">Waits until the members store the same records.</param>
    public async Task CheckKeysAsync(IFirecloudClient client, Func<Task> untilRepaired)
    {
        var entries = await client.GetManyAsync(Enumerable.Range(0, _allowed.Length).Select(GetName));
        foreach (var (key, entry) in entries.Index())
        {
            var id = GetId(entry);
            Assert.True(
                _allowed[key].Contains(id),
                $"A write is lost or late: key {key} has value {id} instead of {string.Join(" or ", _allowed[key])}."
            );
            Assert.True(entry is null || entry.Value.Span.SequenceEqual(CreateValue(id)), $"Key {key} has a corrupt value.");
        }
        var pair = await client.SnapshotAsync([GetName(0), MirrorKey]);
        Assert.True(GetId(pair[0]) == GetId(pair[1]), "A part of a transaction is lost.");
        // A read stores nothing, so a crash before the repair may still let an interrupted write take effect.
        await untilRepaired();
        _read = ([.. entries.Select(GetId)], FileJournal.Position);
    }

    public void CheckBackups()
    {
        var files = Directory.Exists(backupDirectory) ? Directory.GetFiles(backupDirectory, "*.backup") : [];
        Assert.All(files, file => FirecloudBackup.Verify(file));
        foreach (var missing in _backups.Except(files))
        {
            var newer = files.Count(file => string.CompareOrdinal(file, missing) > 0);
            Assert.True(newer >= KeptBackups, $"The reported backup {missing} is lost, and only {newer} newer ones exist.");
        }
    }

    private static StoreKey GetName(int key) => $"key-{key}";

    private static int GetId(Entry? entry) => entry is null ? Absent : BitConverter.ToInt32(entry.Value.Span);

    // A third of the values are large enough for blob files, and many of those span two blocks of the write-ahead log.
    private static byte[] CreateValue(int id)
    {
        var value = new byte[id % 3 == 0 ? 5000 + id % 40_000 : sizeof(int) + id % 2000];
        for (var offset = 0; offset + sizeof(int) <= value.Length; offset += sizeof(int))
            BitConverter.TryWriteBytes(value.AsSpan(offset), unchecked(id * (offset + 1)));
        return value;
    }

    private async Task RunWriterAsync(IFirecloudClient client, int writer, Random random, CancellationToken stop)
    {
        for (var i = 0; i < WritesPerWriter && !stop.IsCancellationRequested; i++)
        {
            var key = writer * KeysPerWriter + random.Next(KeysPerWriter);
            var id = key != 0 && random.Next(8) == 0 ? Absent : random.Next(1, int.MaxValue);
            var (name, value, started) = (GetName(key), CreateValue(id), FileJournal.Position);
            try
            {
                if (key == 0)
                    await client.ExecuteAsync(
                        new Txn().Then(TxnOperation.Put(name, value), TxnOperation.Put(MirrorKey, value)),
                        stop
                    );
                else if (id == Absent)
                    await client.DeleteAsync(name, stop);
                else
                    await client.PutAsync(name, value, cancellationToken: stop);
                _writes.Enqueue((key, id, started, FileJournal.Position));
            }
            catch (Exception e) when (e is FirecloudException or OperationCanceledException)
            {
                _writes.Enqueue((key, id, started, null));
                return;
            }
        }
    }
}
