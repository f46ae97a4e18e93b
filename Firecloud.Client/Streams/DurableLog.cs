using System.Runtime.CompilerServices;
using Firecloud.Client.Calls;
using Firecloud.Client.Keys;
using Firecloud.Common.Logs;
using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Model;

namespace Firecloud.Client.Streams;

/// <summary>Implements <see cref="FirecloudLog{T}"/> on a stream. See docs/internals/coordination.md.</summary>
internal sealed class DurableLog(StoreOperations store, Key key, LogOptions options)
{
    private const int MaxPageEntries = 1024;

    private readonly KeyChanges _changes = new(store, key);

    public StoreOperations Store => store;

    public Key Key => key;

    public StreamAppend CreateAppend(byte[] value) => new(key, value, Trim);

    public Task<StreamPosition> GetEndAsync(CancellationToken token) =>
        ReadAsync(count: 1, (stream, _) => StreamPosition.GetEnd(stream), token);

    /// <summary>Reads the next entries, and returns them with the position after them.</summary>
    /// <exception cref="LogTrimmedException">An entry after the position has been removed.</exception>
    public Task<Page> ReadPageAsync(StreamPosition? after, int limit, CancellationToken token) =>
        ReadAsync(Math.Min(limit, MaxPageEntries), (stream, count) => GetPage(stream, after, count), token);

    public async IAsyncEnumerable<(StreamPosition Position, byte[] Value)> ReadAsync(
        StreamPosition? after,
        [EnumeratorCancellation] CancellationToken token
    )
    {
        _changes.AddReader();
        try
        {
            while (true)
            {
                var changed = _changes.Next;
                var page = await _changes
                    .RetryAsync(() => ReadPageAsync(after, MaxPageEntries, token), token)
                    .ConfigureAwait(false);
                after = page.Next;
                foreach (var entry in page.Entries)
                {
                    token.ThrowIfCancellationRequested();
                    yield return entry;
                }
                if (page.IsAtEnd)
                    await _changes.WaitAsync(changed, Timeout.InfiniteTimeSpan, token).ConfigureAwait(false);
            }
        }
        finally
        {
            _changes.RemoveReader();
        }
    }

    private async Task<T> ReadAsync<T>(long count, Func<StreamTree?, long, T> read, CancellationToken token)
    {
        var reader = await CollectionReader.OpenAsync(store, key.Bytes, token).ConfigureAwait(false);
        return await reader.ReadStreamAsync(count, read).ConfigureAwait(false);
    }

    private Page GetPage(StreamTree? stream, StreamPosition? after, long count)
    {
        var start = after ?? StreamPosition.GetStart(stream);
        var stored = stream?.CountAfter(start.Id) ?? 0;
        var added = StreamPosition.GetEnd(stream).Number - start.Number;
        if (stored != added)
        {
            var cause =
                stored < added
                    ? $"has lost {added - stored} entries after the position {start.Format(key)} to its retention or to a deletion"
                    : $"does not contain the position {start.Format(key)}. It has been deleted, replaced or restored from an earlier backup";
            throw new LogTrimmedException(
                $"The log {Escaping.Word(key.Span)} {cause}. Rebuild the reader's state, and continue from a new position."
            );
        }
        var entries = stream?.GetAfter(start.Id, count, CollectionReader.MaxChunkBytes / 2) ?? [];
        (StreamPosition Position, byte[] Value)[] read =
        [
            .. entries.Select((entry, i) => (new StreamPosition(entry.Id, start.Number + i + 1), StreamCodec.GetValue(entry))),
        ];
        return new Page(read, read is [.., var last] ? last.Position : start, IsAtEnd: read.Length == stored);
    }

    private void Trim(StreamTree stream, long nowMs)
    {
        var oldestMs = Math.Max(0, nowMs - (long?)options.MaxAge?.TotalMilliseconds ?? 0);
        var count = Math.Max(stream.CountBefore(new StreamId((ulong)oldestMs, 0)), stream.Length - options.MaxLength ?? 0);
        if (count > 0)
            stream.RemoveRange(0, count);
    }

    internal sealed record Page((StreamPosition Position, byte[] Value)[] Entries, StreamPosition Next, bool IsAtEnd);
}
