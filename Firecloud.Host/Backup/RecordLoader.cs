using System.Collections.Concurrent;
using System.Diagnostics.CodeAnalysis;
using System.Text;
using System.Text.Unicode;
using Firecloud.Client;
using Firecloud.Client.Bulk;
using Firecloud.Client.Calls;
using Firecloud.Common.Primitives;
using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;

namespace Firecloud.Host.Backup;

/// <summary>Writes the records of a restore or an import to a cluster. Each key is replaced atomically.</summary>
/// <param name="client">A client that is connected to the target cluster.</param>
/// <param name="step">The progress tracker that counts the processed keys.</param>
/// <param name="stop">A token that cancels the writes.</param>
internal sealed class RecordLoader(FirecloudClient client, ProgressStep step, CancellationToken stop)
{
    private const int AttemptTimeoutMs = 10_000;

    // The timeout of an attempt also covers the transfer of its values at 128 kbit/s, up to the limit of the client.
    private const int MinBytesPerMs = 16;
    private const int MaxAttemptTimeoutMs = 600_000;

    // A commit cannot be canceled.
    private const int MaxCommitTimeoutMs = 60_000;

    // A B-tree of up to this many pages is written while its key is locked. Larger trees are instead protected by pausing the
    // shard's garbage collection.
    private const int MaxLockedPages = 64;

    // The backup registration that pauses garbage collection in each shard, or null if the client lacks admin rights.
    private readonly Dictionary<int, BackupRegistration?> _registrationsByShard = [];
    private readonly ConcurrentDictionary<Key, bool> _unknownKeys = [];
    private ClusterView? _cluster;

    /// <summary>
    /// Gets a value indicating whether a single cell is being restored, in which case puts set <see cref="Operation.Restore"/>.
    /// </summary>
    public bool RestoresCell { get; init; }

    /// <summary>
    /// Gets a thread-safe callback for each key that is skipped because it already exists, or null to overwrite existing keys.
    /// </summary>
    public Action<byte[]>? OnKept { get; init; }

    /// <summary>Gets a function that returns the version that a key must have to be written or deleted, or null.</summary>
    public Func<byte[], RecordVersion>? GetExpectedVersion { get; init; }

    /// <summary>Gets a thread-safe callback for each key that has been written or deleted, with its new version.</summary>
    public Action<byte[], RecordVersion>? OnApplied { get; init; }

    /// <summary>
    /// Gets a value indicating whether any write may have been applied. If so, the caller must report a later refusal as an
    /// unknown outcome, because a refusal would imply that nothing was written.
    /// </summary>
    public bool MayHaveWritten { get; private set; }

    /// <summary>
    /// Writes records that a <see cref="ChunkValidator"/> has accepted, and then reports the progress step as complete.
    /// </summary>
    /// <exception cref="FirecloudException">A record could not be written.</exception>
    public async Task WriteAsync(IAsyncEnumerable<BackupRecord> records)
    {
        try
        {
            await WriteAllAsync(CreatePutsAsync(records), step).ConfigureAwait(false);
            step.Complete();
        }
        finally
        {
            var registrations = _registrationsByShard.Values.OfType<BackupRegistration>();
            await Task.WhenAll(registrations.Select(each => each.DisposeAsync().AsTask())).ConfigureAwait(false);
            _registrationsByShard.Clear();
        }
    }

    /// <summary>Deletes the given keys, and then reports the progress step as complete.</summary>
    /// <exception cref="FirecloudException">A key could not be deleted.</exception>
    public async Task DeleteAsync(IEnumerable<byte[]> keys)
    {
        var delete = Operation.Delete() with { IsBulk = true };
        await WriteAllAsync(keys.Select(key => (new Key(key), CreateDelete(key))).ToAsyncEnumerable(), step)
            .ConfigureAwait(false);
        step.Complete();

        Operation CreateDelete(byte[] key) =>
            GetExpectedVersion is null ? delete : Operation.CompareAndSet(GetExpectedVersion(key), null);
    }

    /// <summary>Returns true if an attempt to write the key has had an unknown outcome.</summary>
    public bool HadUnknownOutcome(Key key) => _unknownKeys.ContainsKey(key);

    private static int GetTimeoutMs(long bytes) => (int)Math.Min(AttemptTimeoutMs + (bytes / MinBytesPerMs), MaxAttemptTimeoutMs);

    private static string Quote(ReadOnlySpan<byte> key) =>
        Utf8.IsValid(key) ? $"\"{Encoding.UTF8.GetString(key)}\"" : Convert.ToHexString(key);

    // Yields a collection's B-tree entries in order, one index at a time (a sorted set has a name index and a score index). Calls
    // CompleteIndex on the builder after each index.
    private static async IAsyncEnumerable<TreeEntry> SortAsync(
        IAsyncEnumerable<byte[]> chunks,
        ValueKind type,
        TreeBuilder builder
    )
    {
        using var byName = new EntrySorter();
        using var byScore = new EntrySorter();
        await foreach (var chunk in chunks.ConfigureAwait(false))
        {
            foreach (var element in CollectionValue.Decode(chunk, type))
            {
                if (type == ValueKind.List)
                    yield return new TreeEntry(default, element.Name);
                else
                    byName.Add(new TreeEntry(IndexKeys.ForName(element.Name), CollectionValue.GetField(element, type)));
            }
        }
        foreach (var entry in byName.Read())
        {
            yield return entry;
            if (type == ValueKind.SortedSet)
                byScore.Add(
                    new(IndexKeys.ForScore(CollectionValue.ReadScore(entry.Value), entry.Key[IndexKeys.HashBytes..]), default)
                );
        }
        builder.CompleteIndex();
        if (type != ValueKind.SortedSet)
            yield break;
        foreach (var entry in byScore.Read())
            yield return entry;
        builder.CompleteIndex();
    }

    // Yields the records of a stream, which are already in order, and then the index of its pending entries.
    private static async IAsyncEnumerable<TreeEntry> IndexStreamAsync(IAsyncEnumerable<byte[]> chunks, TreeBuilder builder)
    {
        using var byConsumer = new EntrySorter();
        await foreach (
            var record in chunks.SelectMany(chunk => CollectionValue.Decode(chunk, ValueKind.Stream)).ConfigureAwait(false)
        )
        {
            var tag = (StreamTag)record.Name[0];
            if (tag != StreamTag.Entry)
                builder.StateCount++;
            if (tag == StreamTag.Pending)
                byConsumer.Add(new TreeEntry(StreamPendingEntry.Decode(record).EncodeIndex().Name, default));
            yield return new TreeEntry(record.Name, record.Value);
        }
        foreach (var entry in byConsumer.Read())
        {
            builder.StateCount++;
            yield return entry;
        }
        builder.CompleteIndex();
    }

    private async Task WriteAllAsync(IAsyncEnumerable<(Key, Operation)> puts, ProgressStep counter)
    {
        var writer = new BulkWriter(SendAsync, IsRetried, counter)
        {
            GetValueBytes = put => put is RootPut root ? root.ElementBytes : put.Value?.Length ?? 0,
        };
        await writer.RunAsync(puts).ConfigureAwait(false);
        if (writer.Failures is not [var (key, failure), ..])
            return;
        stop.ThrowIfCancellationRequested();
        var name = Quote(PageKeys.GetCollectionKey(key.Bytes));
        var message = $"The key {name} could not be written: {failure.Message}";
        throw ResultConverter.GetException(failure with { Message = message }, stop)!;
    }

    // Retrying after an unknown outcome is safe, because a write is either conditional or meant to replace any value.
    private bool IsRetried(OperationResult result) =>
        result.Reason is not (RefusalCode.BadRequest or RefusalCode.PermissionDenied)
        && !stop.IsCancellationRequested
        && client.Operations.IsOpen;

    private async Task<OperationResult[]> SendAsync(IReadOnlyList<(StoreKey Key, Operation Operation)> writes)
    {
        var commits = writes.Select(write => (write.Operation as RootPut)?.CommitAsync?.Invoke()).ToArray();
        var puts = writes
            .Where((_, i) => commits[i] is null)
            .Select(write =>
                (
                    write.Key with
                    {
                        IsInternal = PageKeys.Contains(write.Key.Bytes) || DatabaseKeys.Contains(write.Key.Bytes),
                    },
                    write.Operation
                )
            )
            .ToList();
        var timeout = TimeSpan.FromMilliseconds(GetTimeoutMs(puts.Sum(put => (long)put.Operation.SizeInBytes)));
        var sent = await client.RunAsync(puts, timeout, stop).ConfigureAwait(false);
        var results = new OperationResult[writes.Count];
        var next = 0;
        for (var i = 0; i < results.Length; i++)
        {
            results[i] = commits[i] is { } commit ? await commit.ConfigureAwait(false) : sent[next++];
            if (results[i].Kind == ResultKind.Unknown)
                _unknownKeys[new Key(writes[i].Key.Bytes)] = true;
            if (results[i] is { Kind: ResultKind.Done, Outcome: not Outcome.Applied })
                await ReportKeptAsync(new Key(writes[i].Key.Bytes), writes[i].Operation).ConfigureAwait(false);
            else if (results[i].Kind != ResultKind.Refused)
                MayHaveWritten = true;
            if (results[i] is { Kind: ResultKind.Done, Outcome: Outcome.Applied })
                OnApplied?.Invoke(writes[i].Key.Bytes, results[i].Version);
        }
        return results;
    }

    // A condition also fails if an earlier attempt with an unknown outcome has stored the value.
    private async Task ReportKeptAsync(Key key, Operation put)
    {
        if (OnKept is null)
            return;
        var stored = HadUnknownOutcome(key) ? await new ChunkReader(client, stop).GetAsync(key).ConfigureAwait(false) : null;
        if (stored is null || stored.ValueKind != put.ValueKind || !stored.Value.AsSpan().SequenceEqual(put.Value))
            OnKept(key.Bytes);
    }

    private async IAsyncEnumerable<(Key, Operation)> CreatePutsAsync(IAsyncEnumerable<BackupRecord> records)
    {
        var source = records.GetAsyncEnumerator(CancellationToken.None);
        await using var disposal = source.ConfigureAwait(false);
        while (await source.MoveNextAsync().ConfigureAwait(false))
        {
            var record = source.Current;
            var key = new Key(source.Current.Key);
            yield return (
                key,
                record.IsChunk ? await BuildAsync(key, source).ConfigureAwait(false) : Mark(CreateWrite(record), record)
            );
        }
    }

    // Builds a B-tree from the chunks of one collection, and returns the operation that writes its root. Each page is written
    // either here or in the transaction that commits the root.
    private async Task<Operation> BuildAsync(Key key, IAsyncEnumerator<BackupRecord> source)
    {
        _cluster ??= await ClusterView.FetchAsync(client, stop).ConfigureAwait(false);
        var first = source.Current;
        var elementBytes = 0L;
        var builder = new TreeBuilder(_cluster.Limits);
        var restore = new TreeRestore(client.Transactions.Context, key);
        BackupRegistration? registration = null;
        var put = CreateWrite(first);
        var pages = BuildPagesAsync().GetAsyncEnumerator(CancellationToken.None);
        await using var disposal = pages.ConfigureAwait(false);
        // Create a bulk writer only if there are pages to write, because it costs more than writing a small list.
        if (await pages.MoveNextAsync().ConfigureAwait(false))
            await WriteAllAsync(CreatePagePutsAsync(), new ProgressStep("pages", null)).ConfigureAwait(false);
        var needsCommit = registration is not null || builder.Pages.Count > 0;
        return new RootPut(Mark(put, first)) { ElementBytes = elementBytes, CommitAsync = needsCommit ? CommitAsync : null };

        async IAsyncEnumerable<byte[]> ReadChunksAsync()
        {
            while (true)
            {
                elementBytes += source.Current.Value.Length;
                yield return source.Current.Value;
                if (source.Current.EndOffset == first.Count)
                    yield break;
                stop.ThrowIfCancellationRequested();
                step.Add(0, 0);
                Invariant.That(await source.MoveNextAsync().ConfigureAwait(false));
            }
        }

        async IAsyncEnumerable<TreePage> BuildPagesAsync()
        {
            var entries =
                first.ValueKind == ValueKind.Stream
                    ? IndexStreamAsync(ReadChunksAsync(), builder)
                    : SortAsync(ReadChunksAsync(), ValueKinds.ToType(first.ValueKind), builder);
            await foreach (var entry in entries.ConfigureAwait(false))
            {
                builder.Add(entry);
                if (builder.Bytes <= MaxLockedPages * _cluster.Limits.PageBytes)
                    continue;
                if (!RestoresCell)
                    registration ??= await TryRegisterAsync(key, builder.Bytes).ConfigureAwait(false);
                while (TakePage() is { } page)
                    yield return page;
            }
            put = put with { Value = builder.EncodeRoot(restore.TreeId) };
            while (TakePage() is { } page)
                yield return page;
        }

        async IAsyncEnumerable<(Key, Operation)> CreatePagePutsAsync()
        {
            do
            {
                step.Add(0, 0);
                var page = restore.CreatePagePut(pages.Current);
                yield return (page.Key, Mark(page.Operation, first));
            } while (await pages.MoveNextAsync().ConfigureAwait(false));
        }

        // Returns the next B-tree page to write ahead of its root, but only if garbage collection cannot delete that page. This
        // holds while a registration pauses the collector, and in a cell restore, where the collector cannot read unrestored
        // keys.
        TreePage? TakePage() =>
            (RestoresCell || registration is not null) && builder.Pages.TryDequeue(out var page) ? page : null;

        async Task<OperationResult> CommitAsync()
        {
            var priority = client.Transactions.CreatePriority();
            var timeoutMs = Math.Min(GetTimeoutMs(builder.Bytes), MaxCommitTimeoutMs);
            var phases = registration is null
                ? restore.CommitWithPages(put, builder.Pages, timeoutMs, priority)
                : restore.CommitRegistered(put, registration.FirstEntry, AttemptTimeoutMs, priority);
            // The transaction is not cancellable, because a cancellation would leave its lock behind.
            await client.Transactions.RunAsync(phases, client.Operations.Flow, CancellationToken.None).ConfigureAwait(false);
            return restore.Result!.Value with { Outcome = restore.Outcome, Version = restore.Version };
        }
    }

    // Pauses garbage collection in the key's shard. If the client lacks the rights to do so, returns null if the B-tree pages fit
    // into one transaction, and throws otherwise.
    private async ValueTask<BackupRegistration?> TryRegisterAsync(Key key, long pageBytes)
    {
        var shard = key.Shard(_cluster!.Configuration.Shards);
        var maxBytes = _cluster.Limits.MaxTreeWriteBytes;
        if (!_registrationsByShard.TryGetValue(shard, out var registration))
        {
            registration = await BackupRegistration
                .TryProtectPagesAsync(client, [shard], isRestore: true, stop)
                .ConfigureAwait(false);
            _registrationsByShard[shard] = registration;
        }
        return registration is not null || pageBytes <= maxBytes
            ? registration
            : throw new FirecloudRefusedException(
                RefusalReason.PermissionDenied,
                $"The collection {Quote(key.Span)} was not written, because it exceeds {maxBytes} bytes, which is the limit "
                    + "without admin rights. Use the members' secret (--secret-file)."
            );
    }

    private Operation CreateWrite(BackupRecord record) =>
        GetExpectedVersion is not null ? record.ToPutIf(GetExpectedVersion(record.Key))
        : OnKept is not null ? record.ToPutIf(RecordVersion.None)
        : record.ToPut();

    private Operation Mark(Operation put, BackupRecord record) =>
        put with
        {
            IsBulk = put.ExpectedVersion.IsNone, // The wire format cannot mark the update of a version.
            Restore = RestoresCell ? new RestoredValue(record.Version) : null,
        };

    // Wraps the commit of a B-tree root as a put, so that the bulk writer orders, throttles and retries it like any other write.
    private sealed record RootPut : Operation
    {
        [SetsRequiredMembers]
        public RootPut(Operation put)
            : base(put) { }

        public long ElementBytes { get; init; }

        // If set, this function commits the root in a transaction, and no plain put is sent.
        public Func<Task<OperationResult>>? CommitAsync { get; init; }
    }
}
