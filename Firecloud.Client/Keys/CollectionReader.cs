using System.Diagnostics;
using Firecloud.Client.Calls;
using Firecloud.Common.Logs;
using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;

namespace Firecloud.Client.Keys;

/// <summary>Consecutive elements of a collection.</summary>
/// <param name="Elements">
/// The elements. They point into cached B-tree pages, so copy them before returning them to an application.
/// </param>
/// <param name="Next">The cursor of the following elements, or 0 at the end.</param>
internal readonly record struct ElementChunk(ArraySegment<CollectionMember> Elements, ulong Next);

/// <summary>
/// Reads a collection's elements without locking its key. All reads see the same version of the collection, unless a B-tree page
/// of that version is garbage-collected. The reader then continues with the current version. The operation timeout applies to
/// each read.
/// </summary>
/// <param name="store">The operations that execute the gets.</param>
/// <param name="key">The key.</param>
/// <param name="state">The result of reading the key, which determines the initial version.</param>
/// <param name="cancellationToken">A token that cancels the reads.</param>
internal sealed class CollectionReader(
    StoreOperations store,
    StoreKey key,
    OperationResult state,
    CancellationToken cancellationToken
)
{
    /// <summary>
    /// The maximum number of bytes that one chunk may return or load from B-tree pages, unless a single element needs more.
    /// </summary>
    public const int MaxChunkBytes = 256 << 10;

    private const int MaxChunkElements = 2048;
    private const int MaxSnapshotBytes = 256 << 20;
    private const int MaxSnapshotAttempts = 3;

    /// <summary>Gets the result of the last read of the key, which identifies the collection version being read.</summary>
    public OperationResult State { get; private set; } = state;

    /// <summary>
    /// Gets a callback that receives a read's memory usage in bytes before more B-tree pages are fetched. The callback may throw
    /// to abort the read.
    /// </summary>
    public Action<long>? Charge { get; init; }

    /// <summary>
    /// Gets the maximum number of bytes of B-tree nodes or elements that one read may process before it is refused.
    /// </summary>
    public long MaxWorkBytes { get; init; } = long.MaxValue;

    private TreeRoot? Root => ValueKinds.IsTree(State.ValueKind) ? TreeRoot.Decode(State.ValueKind, State.Value!) : null;

    /// <summary>Reads a key, and returns a reader for the current version of its collection.</summary>
    public static Task<CollectionReader> OpenAsync(StoreOperations store, StoreKey key, CancellationToken token) =>
        store.CallAsync(key, ClientOperations.Get, state => new CollectionReader(store, key, state, token), token);

    /// <summary>Returns the named hash field or set member, or null if it does not exist or the key has another type.</summary>
    public Task<CollectionMember?> FindAsync(ValueKind type, byte[] name) =>
        ReadAsync(1, (collection, _) => collection.Type == type ? collection.Find(name) : null);

    /// <summary>Applies a function to the stream, which is null if the key does not exist.</summary>
    /// <param name="count">The number of entries for the function to read, which is lowered if they are too large.</param>
    /// <param name="read">The function, which can run several times.</param>
    public Task<T> ReadStreamAsync<T>(long count, Func<StreamTree?, long, T> read) =>
        ReadAsync(count, (collection, fitting) => State.Value is null ? read(null, fitting)
            : State.ValueKind == ValueKind.Stream ? read(new StreamTree((TreeCollection)collection), fitting)
            : throw new FirecloudRefusedException(
                RefusalReason.WrongType,
                $"The key {Escaping.Word(key.Bytes)} is not a stream, so it cannot be used as a log or a queue."
            ));

    /// <summary>
    /// Reads up to roughly the given number of elements, starting at a cursor. A small collection that is stored as a single
    /// value is returned whole.
    /// </summary>
    public Task<ElementChunk> ReadChunkAsync(ulong cursor, int limit = MaxChunkElements) =>
        ReadAsync(
            Root is { } root ? Math.Clamp(MaxChunkBytes / 2 * root.Count / root.Bytes, 1, limit) : limit,
            (collection, count) => new ElementChunk(collection.Scan(cursor, count, out var next), next)
        );

    /// <summary>
    /// Enumerates the collection in chunks. An element that exists throughout the enumeration is returned exactly once. A list or
    /// a stream is returned as a snapshot.
    /// </summary>
    public async IAsyncEnumerable<ElementChunk> ReadChunksAsync()
    {
        var version = State.Version;
        var treeId = Root?.Id;
        var chunk = default(ElementChunk);
        do
        {
            chunk = await ReadChunkAsync(chunk.Next).ConfigureAwait(false);
            // Fail if the cursor has become invalid. The cursor of a list or a stream is an index, which a write can shift.
            if (State.Version != version && (State.ValueKind is ValueKind.List or ValueKind.Stream || Root?.Id != treeId))
                throw Refuse(RefusalReason.Busy, "has changed, and its earlier elements are no longer stored. Read it again");
            yield return chunk;
        } while (chunk.Next != 0);
    }

    /// <summary>Returns a consistent snapshot of all elements.</summary>
    public async Task<List<CollectionMember>> ReadAllAsync()
    {
        const string Remedy = "Read it with ElementsAsync";
        for (var attempt = 0; attempt < MaxSnapshotAttempts; attempt++)
        {
            if (Root is { Bytes: > MaxSnapshotBytes and var bytes })
                throw Refuse(RefusalReason.InvalidRequest, $"has {bytes} bytes, but the limit is {MaxSnapshotBytes}. {Remedy}");
            var version = State.Version;
            var all = new List<CollectionMember>();
            var chunk = default(ElementChunk);
            do
            {
                chunk = await ReadChunkAsync(chunk.Next).ConfigureAwait(false);
                all.AddRange(chunk.Elements.AsSpan());
            } while (chunk.Next != 0 && State.Version == version);
            if (State.Version == version)
                return all;
        }
        throw Refuse(RefusalReason.Busy, $"has changed during each of {MaxSnapshotAttempts} attempts to read it. {Remedy}");
    }

    private async Task<T> ReadAsync<T>(long count, Func<Collection, long, T> read)
    {
        var startedAt = Stopwatch.GetTimestamp();
        var pages = CreatePageSet();
        var absent = new HashSet<Key>();
        while (true)
        {
            cancellationToken.ThrowIfCancellationRequested();
            var (result, failure) = TryRead(pages, count, read);
            var bytes = Math.Max(pages.Bytes, pages.SelectedBytes);
            if (bytes > MaxChunkBytes && count > 1)
            {
                count /= 2;
                pages = CreatePageSet();
                continue;
            }
            Charge?.Invoke(bytes);
            if (failure is null && !pages.HasMissing)
                return result!;
            // A missing B-tree page may have been garbage-collected, so retry from the current root. Throw on any other failure,
            // or if the same page is missing twice, which means that the tree is corrupt.
            if (failure is not null && (failure.AbsentPage is not { } page || !absent.Add(page)))
                throw ResultConverter.GetException(failure.Result, cancellationToken)!;
            var remainingMs = (long)(store.Timeout - Stopwatch.GetElapsedTime(startedAt)).TotalMilliseconds;
            if (remainingMs <= 0)
                throw Refuse(RefusalReason.TimedOut, $"was not read within {store.Timeout.TotalMilliseconds:0} ms. Try again");
            if (failure is null)
            {
                await FetchAsync(pages, remainingMs).ConfigureAwait(false);
            }
            else
            {
                State = await GetStateAsync(remainingMs).ConfigureAwait(false);
                pages = CreatePageSet();
            }
        }
    }

    private (T? Result, CollectionRefusedException? Failure) TryRead<T>(PageSet pages, long count, Func<Collection, long, T> read)
    {
        var name = new Key(key.Bytes);
        var kind = State.ValueKind;
        try
        {
            pages.BeginOperation(MaxWorkBytes);
            return (read(Collection.Open(name, kind == ValueKind.String ? null : State.Value, kind, pages), count), null);
        }
        catch (Exception e) when (e is PagesMissingException or CollectionRefusedException)
        {
            return (default, e as CollectionRefusedException);
        }
        catch (LongOperationException)
        {
            return (default, new(name, $"would process more than {MaxWorkBytes} bytes", "Read it with 'firecloud get'."));
        }
        catch (MalformedBytesException e)
        {
            return (default, CollectionRefusedException.ForCorruption(name, e.Message));
        }
    }

    private async Task FetchAsync(PageSet pages, long timeoutMs)
    {
        // Cap the total size of the fetched B-tree pages, because in a maliciously crafted tree, pages can be much larger than
        // their parents declare.
        var freeBytes = (2 * pages.Bytes) + pages.Limits.MaxRecordBytes;
        var gets = new Phase(pages.TakeMissing().ConvertAll(page => (page, Operation.Get)), timeoutMs)
        {
            Filter = (_, page) =>
            {
                freeBytes -= page.Value?.Length ?? 0;
                return freeBytes < 0 ? page with { Value = [] } : page;
            },
        };
        await store.Transactions.RunAsync([gets], store.Flow, cancellationToken).ConfigureAwait(false);
        foreach (var (request, result) in gets.Requests.Zip(gets.Results))
            pages.Add(request.Key, result);
    }

    private async Task<OperationResult> GetStateAsync(long timeoutMs)
    {
        var get = new Phase([(new Key(key.Bytes), ClientOperations.Get)], timeoutMs);
        await store.Transactions.RunAsync([get], store.Flow, cancellationToken).ConfigureAwait(false);
        return ResultConverter.GetException(get.Results[0], cancellationToken) is { } failure ? throw failure : get.Results[0];
    }

    private PageSet CreatePageSet() => new(store.Transactions.Context.Pages, store.Transactions.Limits);

    private FirecloudRefusedException Refuse(RefusalReason reason, string problem) =>
        new(reason, $"The collection {Escaping.Word(key.Bytes)} {problem}.");
}
