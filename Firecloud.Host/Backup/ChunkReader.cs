using System.Diagnostics;
using Firecloud.Client;
using Firecloud.Client.Calls;
using Firecloud.Common.Logs;
using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;

namespace Firecloud.Host.Backup;

/// <summary>Reads a cluster's large collections from their B-tree pages, and returns them as <see cref="Chunks"/>.</summary>
/// <remarks>The methods throw <see cref="FirecloudException"/> if a page is unavailable for too long.</remarks>
/// <param name="client">A client that may read the keys.</param>
/// <param name="stop">A token that cancels the reads.</param>
internal sealed class ChunkReader(FirecloudClient client, CancellationToken stop)
{
    private const int AttemptTimeoutMs = 10_000;
    private const int MaxSnapshotAttempts = 4;

    private static readonly TimeSpan RetryTimeout = TimeSpan.FromSeconds(30);
    private static readonly TimeSpan RetryDelay = TimeSpan.FromMilliseconds(200);

    /// <summary>Enumerates the chunks of a large collection, given the record that holds its B-tree root.</summary>
    /// <exception cref="MalformedBytesException">The tree is corrupt, or garbage collection has deleted a page.</exception>
    public async IAsyncEnumerable<BackupRecord> ReadAsync(BackupRecord record)
    {
        var root = TreeRoot.Decode(record.ValueKind, record.Value);
        var count =
            record.ValueKind == ValueKind.Stream ? await CountStreamAsync(record, root).ConfigureAwait(false) : root.Count;
        var chunks = new Chunks(record, count);
        await foreach (var leaf in ReadLeavesAsync(record, root.Id, root.Indexes[0]).ConfigureAwait(false))
        {
            foreach (var chunk in chunks.Add(GetEntries(leaf)))
                yield return chunk;
        }
    }

    /// <summary>
    /// Salvages a corrupt collection. Returns the elements on its intact B-tree pages, as the chunks of a smaller collection.
    /// </summary>
    /// <param name="key">The key, which must not be written during the enumeration.</param>
    /// <param name="onCounted">Receives the number of intact elements and the total number that is stored in the root.</param>
    public async IAsyncEnumerable<BackupRecord> SalvageAsync(Key key, Action<long, long> onCounted)
    {
        if (await GetAsync(key).ConfigureAwait(false) is not { IsRoot: true } record)
            throw Refuse("is not a list, a stream or a large collection. Export it with --prefix.");
        using var entries = new Spool();
        var intact = 0L;
        var stream = record.ValueKind == ValueKind.Stream ? new StreamValidator() : null;
        await foreach (var entry in ReadIntactEntriesAsync(record).ConfigureAwait(false))
        {
            if (stream?.Validate(new(entry.Key, 1) { Value = entry.Value }) is not null)
                continue;
            entries.WriteEntry(entry);
            intact++;
        }
        // A write replaces pages, which garbage collection then deletes. Their elements would wrongly appear to be lost.
        if ((await GetAsync(key).ConfigureAwait(false))?.Version != record.Version)
            throw Refuse("was modified concurrently. Stop its writers, and try again.");
        if (intact == 0)
            throw Refuse("has no intact element. Delete it, or restore it from a backup.");
        if (stream?.EndError is not null)
        {
            var metadata = new StreamMetadata(stream.LastEntryId, default, stream.EntryCount).Encode();
            entries.WriteEntry(new(metadata.Name, metadata.Value));
            intact++;
        }
        foreach (var chunk in new Chunks(record, intact).Add(entries.ReadEntries()))
            yield return chunk;
        onCounted(stream?.EntryCount ?? intact, TreeRoot.GetCount(record.Value));

        FirecloudRefusedException Refuse(string problem) => new($"The key {Escaping.Word(key.Bytes)} {problem}");
    }

    /// <summary>Returns true if all B-tree pages under the given root exist and are valid.</summary>
    public async Task<bool> IsCompleteAsync(BackupRecord record)
    {
        try
        {
            var root = TreeRoot.Decode(record.ValueKind, record.Value);
            foreach (var index in root.Indexes)
                await ReadLeavesAsync(record, root.Id, index).LongCountAsync(stop).ConfigureAwait(false);
            return true;
        }
        catch (MalformedBytesException)
        {
            return false;
        }
    }

    /// <summary>
    /// Replaces each B-tree root record with the chunks of its collection, possibly from a later version. Each collection is
    /// buffered before its first chunk is returned, so that a slow caller cannot race with or delay garbage collection.
    /// </summary>
    public async IAsyncEnumerable<BackupRecord> ExpandAsync(IAsyncEnumerable<BackupRecord> records)
    {
        await foreach (var record in records.WithCancellation(stop).ConfigureAwait(false))
        {
            var (state, spool) = record.IsRoot ? await TakeSnapshotAsync(record).ConfigureAwait(false) : (record, null);
            using (spool)
            {
                if (state is not null && spool is null)
                    yield return state;
                var offset = 0L;
                foreach (var elements in spool?.Read() ?? [])
                {
                    var chunk = state! with { Value = elements, Offset = offset };
                    offset = chunk.EndOffset;
                    yield return chunk;
                }
            }
        }
    }

    /// <summary>Reads the record of a key, which can be a B-tree root. Returns null if the key has no value.</summary>
    public async Task<BackupRecord?> GetAsync(Key key)
    {
        var get = new Phase([(key, Operation.Get with { ReturnsExpiry = true })], AttemptTimeoutMs);
        await SendAsync(get).ConfigureAwait(false);
        return BackupRecord.From(key, get.Results[0]);
    }

    // Reads one consistent version of a key. Returns its record, or null if the key was deleted. If the record is a B-tree root,
    // instead returns one of the collection's chunks and a buffer with the values of all of them.
    private async Task<(BackupRecord? State, Spool? Spool)> TakeSnapshotAsync(BackupRecord root)
    {
        var key = new Key(root.Key);
        BackupRegistration? registration = null;
        try
        {
            for (var attempt = 1; ; attempt++)
            {
                if (await TrySpoolAsync(root).ConfigureAwait(false) is { } snapshot)
                    return snapshot;
                if (attempt == 1)
                {
                    var shard = key.Shard(
                        (await ClusterView.FetchAsync(client, stop).ConfigureAwait(false)).Configuration.Shards
                    );
                    registration = await BackupRegistration
                        .TryProtectPagesAsync(client, [shard], isRestore: false, stop)
                        .ConfigureAwait(false);
                }
                var latest = await GetAsync(key).ConfigureAwait(false);
                if (latest is not { IsRoot: true })
                    return (latest, null);
                // A registration that the nodes have canceled explains a missing page, and makes the renewal throw.
                if (registration is not null && attempt > 1)
                    await registration.RenewAsync(stop).ConfigureAwait(false);
                if (latest.Version == root.Version || attempt == MaxSnapshotAttempts)
                    throw CreateError(root, isCorrupt: latest.Version == root.Version || registration is not null);
                root = latest;
            }
        }
        finally
        {
            if (registration is not null)
                await registration.DisposeAsync().ConfigureAwait(false);
        }
    }

    private static IEnumerable<TreeEntry> GetEntries(TreeNode leaf)
    {
        for (var remaining = leaf.Entries; remaining.Count > 0; )
            yield return TreeEntry.Read(ref remaining);
    }

    // Returns entries in the format of the first index. A member of a sorted set is lost only if both of its indexes lack it.
    private async IAsyncEnumerable<TreeEntry> ReadIntactEntriesAsync(BackupRecord record)
    {
        var root = TreeRoot.Decode(record.ValueKind, record.Value);
        if (record.ValueKind != ValueKind.SortedSetTree)
        {
            await foreach (var entry in ReadIndexAsync(0).ConfigureAwait(false))
                yield return entry;
            yield break;
        }
        using var members = new EntrySorter();
        await foreach (var entry in ReadIndexAsync(1).Select(ToNameEntry).Concat(ReadIndexAsync(0)).ConfigureAwait(false))
            members.Add(entry);
        foreach (var entry in members.Read())
            yield return entry;

        IAsyncEnumerable<TreeEntry> ReadIndexAsync(int index) =>
            ReadLeavesAsync(record, root.Id, root.Indexes[index], skipsDefects: true).SelectMany(GetEntries);

        static TreeEntry ToNameEntry(TreeEntry byScore)
        {
            var score = CollectionValue.EncodeScore(IndexKeys.GetScore(byScore.Key));
            return new(IndexKeys.ForName(byScore.Key[CollectionValue.ScoreBytes..]), score);
        }
    }

    private static FirecloudRefusedException CreateError(BackupRecord root, bool isCorrupt) =>
        new(
            $"The collection {Escaping.Word(root.Key)} "
                + (
                    isCorrupt
                        ? $"is corrupt. {CollectionRefusedException.CorruptionRemedy}"
                        : $"changed too fast to be read in {MaxSnapshotAttempts} attempts. Pause its writers, or use the "
                            + "members' secret (--secret-file)."
                )
        );

    // Chunks omit the index at the end of a stream, because a restore derives it from the pending entries.
    private async Task<long> CountStreamAsync(BackupRecord record, TreeRoot root)
    {
        var pages = new PageSet(null, client.Transactions.Limits);
        var tree = new TreeCollection(new Key(record.Key), ValueKind.Stream, root, pages);
        while (true)
        {
            try
            {
                pages.BeginOperation(long.MaxValue);
                var count = tree.GetPosition(StreamRecords.GetPrefix(StreamTag.PendingByConsumer));
                return count > 0 ? count : throw new MalformedBytesException("The stream has no metadata.");
            }
            catch (PagesMissingException)
            {
                var gets = new Phase(pages.TakeMissing().ConvertAll(page => (page, Operation.Get)), AttemptTimeoutMs);
                await SendAsync(gets).ConfigureAwait(false);
                foreach (var (request, result) in gets.Requests.Zip(gets.Results))
                    pages.Add(request.Key, result);
            }
            catch (CollectionRefusedException e)
            {
                throw new MalformedBytesException(e.Message);
            }
        }
    }

    private async Task<(BackupRecord? Chunk, Spool Spool)?> TrySpoolAsync(BackupRecord root)
    {
        var spool = new Spool();
        try
        {
            BackupRecord? last = null;
            await foreach (var chunk in ReadAsync(root).ConfigureAwait(false))
            {
                spool.Write(chunk.Value);
                last = chunk;
            }
            return (last, spool);
        }
        catch (Exception e)
        {
            spool.Dispose();
            if (e is MalformedBytesException)
                return null;
            throw;
        }
    }

    private async IAsyncEnumerable<TreeNode> ReadLeavesAsync(
        BackupRecord record,
        UInt128 treeId,
        TreeChild index,
        bool skipsDefects = false
    )
    {
        var scan = new TreeScan(new Key(record.Key), treeId, index, AttemptTimeoutMs) { SkipsDefects = skipsDefects };
        using var phases = scan.Run().GetEnumerator();
        while (true)
        {
            var hasPhase = phases.MoveNext();
            while (scan.Leaves.TryDequeue(out var leaf))
                yield return leaf;
            if (!hasPhase)
                break;
            await SendAsync(phases.Current).ConfigureAwait(false);
        }
        if (scan.Defect is { } defect && !skipsDefects)
            throw new MalformedBytesException(defect);
    }

    // Sends a batch of gets, and retries the failed ones until all have succeeded.
    private async Task SendAsync(Phase gets)
    {
        gets.Results = new OperationResult[gets.Requests.Count];
        var pending = Enumerable.Range(0, gets.Requests.Count).ToList();
        for (var clock = Stopwatch.StartNew(); ; await Task.Delay(RetryDelay, stop).ConfigureAwait(false))
        {
            var attempt = new Phase(pending.ConvertAll(i => gets.Requests[i]), gets.TimeoutMs);
            await client.Transactions.RunAsync([attempt], client.Operations.Flow, stop).ConfigureAwait(false);
            foreach (var (i, result) in pending.Zip(attempt.Results))
                gets.Results[i] = result;
            pending.RemoveAll(i => gets.Results[i].Kind == ResultKind.Done);
            if (pending.Count == 0)
                return;
            var failure = gets.Results[pending[0]];
            if (failure.Reason is RefusalCode.BadRequest or RefusalCode.PermissionDenied || clock.Elapsed > RetryTimeout)
                throw ResultConverter.GetException(failure, stop)!;
        }
    }
}
