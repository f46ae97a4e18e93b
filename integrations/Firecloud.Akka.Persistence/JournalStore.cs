using System.Globalization;
using System.Runtime.CompilerServices;
using Firecloud.Client;

namespace Firecloud.Persistence;

/// <summary>Reads and deletes the records of a journal. Each request is retried after transient failures.</summary>
internal sealed class JournalStore(IFirecloudClient client, PersistenceSettings settings)
{
    private const int PageSize = 4096;
    private const int BatchSize = 128;

    private readonly PersistenceKeys _keys = settings.Keys;

    public static long DecodeCounter(Entry? entry) =>
        entry is null ? 0 : long.Parse(entry.Value.Span, CultureInfo.InvariantCulture);

    public async Task<Head> ReadHeadAsync(string persistenceId, CancellationToken stop) =>
        Head.Decode(await settings.RetryAsync(() => client.GetAsync(_keys.Head(persistenceId), stop), stop));

    /// <summary>Reads an entity's highest sequence number for a recovery, and checks that no event is stored beyond it.</summary>
    /// <exception cref="InvalidDataException">An update of the head has been lost.</exception>
    public async Task<long> ReadHighestAsync(string persistenceId, CancellationToken stop)
    {
        var highest = (await ReadHeadAsync(persistenceId, stop)).Highest;
        if (settings.SkipsLostEvents)
            return highest;
        await foreach (var (key, _) in ReadEventsAsync(persistenceId, highest + 1, long.MaxValue, max: 1))
        {
            // Another incarnation may have written the event since the head was read.
            var sequenceNr = PersistenceKeys.GetNumber(key);
            if ((await ReadHeadAsync(persistenceId, stop)).Highest < sequenceNr)
                throw CreateLoss($"Event {sequenceNr} of '{persistenceId}' is stored, but the entity's head ends at {highest}.");
        }
        return highest;
    }

    public async Task<long> ReadTagCounterAsync(string tag, CancellationToken stop) =>
        DecodeCounter(await settings.RetryAsync(() => client.GetAsync(_keys.TagCounter(tag), stop), stop));

    public IAsyncEnumerable<string> ReadPersistenceIdsAsync() =>
        ScanAsync(KeyRange.Prefix(_keys.Heads), long.MaxValue).Select(pair => Head.Decode(pair.Value).PersistenceId);

    /// <summary>Reads an entity's events between two sequence numbers, inclusive, and checks that none is missing.</summary>
    /// <param name="head">The entity's head. A range read is not atomic, so only the events up to this head are read.</param>
    /// <param name="first">The first sequence number.</param>
    /// <param name="last">The last sequence number.</param>
    /// <param name="max">The maximum number of events.</param>
    /// <param name="onDeleted">Receives the first number of each gap that a concurrent deletion has caused.</param>
    /// <exception cref="InvalidDataException">An event has been lost.</exception>
    public async IAsyncEnumerable<(long SequenceNr, Entry Entry)> ReadHistoryAsync(
        Head head,
        long first,
        long last,
        long max,
        Action<long>? onDeleted = null
    )
    {
        var next = Math.Max(first, head.DeletedTo + 1);
        last = Math.Min(last, head.Highest);
        if (next > last)
            yield break;
        // The range extends beyond the last number, because only the next event shows whether an absent one was rejected.
        await foreach (
            var (key, entry) in ReadEventsAsync(head.PersistenceId, next, head.Highest, Math.Min(max, last - next + 1))
        )
        {
            var sequenceNr = PersistenceKeys.GetNumber(key);
            if (sequenceNr > next)
                await CheckGapAsync(head.PersistenceId, next, EventRecord.GetPrevious(entry), onDeleted);
            if (sequenceNr > last)
                yield break;
            yield return (sequenceNr, entry);
            next = sequenceNr + 1;
            max--;
        }
        if (next <= last && max > 0)
            await CheckGapAsync(head.PersistenceId, next, head.Highest, onDeleted);
    }

    /// <summary>
    /// Reads the events with a tag whose offsets are greater than <paramref name="after"/> and at most
    /// <paramref name="counter"/>, which is a previously read value of the tag's offset counter.
    /// </summary>
    public async IAsyncEnumerable<(EventPointer Pointer, Entry Entry)> ReadTaggedAsync(
        string tag,
        long after,
        long counter,
        [EnumeratorCancellation] CancellationToken stop
    )
    {
        if (after >= counter)
            yield break;
        var batches = ScanAsync(PersistenceKeys.Between(_keys.TagIndex(tag), after + 1, counter), long.MaxValue, stop)
            .SelectMany(pair => EventPointer.Decode(pair.Value))
            .Where(pointer => pointer.Offset > after)
            .Chunk(BatchSize);
        await foreach (var pointers in batches)
        {
            var keys = pointers.Select(pointer => PersistenceKeys.At(_keys.Events(pointer.PersistenceId), pointer.SequenceNr));
            foreach (var (pointer, entry) in pointers.Zip(await settings.RetryAsync(() => client.GetManyAsync(keys, stop), stop)))
            {
                if (entry is not null)
                    yield return (pointer, entry);
            }
        }
    }

    /// <summary>Marks events as deleted so that replays skip them, and returns the highest deleted sequence number.</summary>
    public Task<long> MarkDeletedAsync(string persistenceId, long toSequenceNr, CancellationToken stop)
    {
        return settings.RetryAsync(() => client.TransactAsync(MarkAsync, stop), stop);

        async Task<long> MarkAsync(ITransaction transaction)
        {
            var head = Head.Decode(await transaction.GetAsync(_keys.Head(persistenceId)));
            var deletedTo = Math.Clamp(toSequenceNr, head.DeletedTo, head.Highest);
            if (deletedTo > head.DeletedTo)
                transaction.Put(_keys.Head(persistenceId), (head with { DeletedTo = deletedTo }).Encode());
            return deletedTo;
        }
    }

    /// <summary>
    /// Removes the events that are marked as deleted, and their tag index pointers, including any that an interrupted deletion
    /// left behind.
    /// </summary>
    public async Task RemoveAsync(string persistenceId, long deletedTo, CancellationToken stop)
    {
        var batches = ReadEventsAsync(persistenceId, 1, deletedTo, long.MaxValue)
            .Select(pair => (pair.Key, IndexKeys: EventRecord.GetIndexKeys(pair.Value, _keys)))
            .Chunk(BatchSize);
        await foreach (var events in batches.WithCancellation(stop))
        {
            // Remove the tag index pointers before the events, because the events are needed to locate the pointers.
            foreach (var keys in events.SelectMany(each => each.IndexKeys).Distinct().Chunk(BatchSize))
                await Task.WhenAll(keys.Select(key => settings.RetryAsync(() => client.UpdateAsync(key, Prune, stop), stop)));
            await settings.RetryAsync(() => client.DeleteManyAsync(events.Select(each => each.Key), stop), stop);
        }

        EntryChange Prune(Entry? entry)
        {
            var pointers = entry is null ? [] : EventPointer.Decode(entry);
            if (pointers.RemoveAll(pointer => pointer.PersistenceId == persistenceId && pointer.SequenceNr <= deletedTo) == 0)
                return EntryChange.None;
            return pointers.Count == 0 ? EntryChange.Delete : EntryChange.Set(EventPointer.Encode(pointers));
        }
    }

    // A rejected event uses up a sequence number, so a gap is harmless unless it contains an event that was stored.
    private async Task CheckGapAsync(string persistenceId, long firstAbsent, long lastStored, Action<long>? onDeleted)
    {
        var deletedTo = (await ReadHeadAsync(persistenceId, CancellationToken.None)).DeletedTo;
        if (deletedTo >= firstAbsent)
            onDeleted?.Invoke(firstAbsent);
        var firstLost = Math.Max(firstAbsent, deletedTo + 1);
        if (firstLost > lastStored || settings.SkipsLostEvents)
            return;
        var gap = firstLost == lastStored ? $"event {firstLost}" : $"events {firstLost} to {lastStored}";
        throw CreateLoss($"The history of '{persistenceId}' lacks {gap}, which no actor has deleted.");
    }

    private static InvalidDataException CreateLoss(string evidence) =>
        new(
            $"{evidence} A forced recovery of the cluster can lose writes. Restore a backup, or accept the loss with the "
                + "journal's setting skip-lost-events = on."
        );

    private IAsyncEnumerable<KeyValuePair<StoreKey, Entry>> ReadEventsAsync(string id, long first, long last, long max) =>
        first > last || max <= 0
            ? AsyncEnumerable.Empty<KeyValuePair<StoreKey, Entry>>()
            : ScanAsync(PersistenceKeys.Between(_keys.Events(id), first, last), max);

    private async IAsyncEnumerable<KeyValuePair<StoreKey, Entry>> ScanAsync(
        KeyRange range,
        long max,
        [EnumeratorCancellation] CancellationToken stop = default
    )
    {
        for (var next = ReadPageAsync(range); next is not null; )
        {
            var page = await next;
            max -= page.Entries.Count;
            next = page.Cursor is not null && max > 0 ? ReadPageAsync(range with { After = page.Cursor }) : null;
            foreach (var pair in page.Entries)
                yield return pair;
        }

        Task<EntryPage> ReadPageAsync(KeyRange remaining) =>
            settings.RetryAsync(() => client.GetPageAsync(remaining, (int)Math.Min(max, PageSize), stop), stop);
    }
}
