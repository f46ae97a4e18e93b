using System.Runtime.CompilerServices;
using Akka;
using Akka.Actor;
using Akka.Configuration;
using Akka.Event;
using Akka.Persistence.Journal;
using Akka.Persistence.Query;
using Akka.Streams;
using Akka.Streams.Dsl;
using Firecloud.Client;
using Firecloud.Hosting;

namespace Firecloud.Persistence;

/// <summary>
/// Queries the events of the journal. While Firecloud is unavailable, live queries wait, whereas the <c>Current*</c> queries fail
/// after the journal's retry timeout.
/// </summary>
/// <example><code>system.ReadJournalFor&lt;FirecloudReadJournal&gt;(FirecloudReadJournal.Identifier)</code></example>
public sealed class FirecloudReadJournal
    : IPersistenceIdsQuery,
        ICurrentPersistenceIdsQuery,
        IEventsByPersistenceIdQuery,
        ICurrentEventsByPersistenceIdQuery,
        IEventsByTagQuery,
        ICurrentEventsByTagQuery
{
    /// <summary>The plugin ID to pass to <c>ReadJournalFor</c>.</summary>
    public const string Identifier = "akka.persistence.query.journal.firecloud";

    private readonly ActorSystem _system;
    private readonly FirecloudClient _client;
    private readonly PersistenceKeys _keys;
    private readonly EventAdapters _adapters;
    private readonly JournalStore _current;
    private readonly JournalStore _live;
    private readonly ChangeNotifier _heads;
    private readonly ChangeNotifier _tagCounters;

    internal FirecloudReadJournal(ActorSystem system, Config config)
    {
        config = config.WithFallback(FirecloudPersistence.DefaultConfiguration.GetConfig(Identifier));
        var journalId = config.GetString("write-plugin");
        var journal = system.Settings.Config.GetConfig(journalId);
        var settings = new PersistenceSettings(journal);
        var refreshInterval = PersistenceSettings.ReadDuration(config, "refresh-interval", TimeSpan.FromMilliseconds(10));
        var log = Logging.GetLogger(system, typeof(FirecloudReadJournal));
        _system = system;
        _client = system.Firecloud();
        _keys = settings.Keys;
        _adapters = Akka.Persistence.Persistence.Instance.Apply(system).AdaptersFor(journalId);
        _current = new JournalStore(_client, settings);
        _live = new JournalStore(_client, new PersistenceSettings(journal) { RetryTimeout = TimeSpan.MaxValue });
        _heads = new ChangeNotifier(_client, _keys.Heads, refreshInterval, log);
        _tagCounters = new ChangeNotifier(_client, _keys.TagCounters, refreshInterval, log);
    }

    /// <summary>Returns the ID of each entity that has stored an event, even if its events were deleted.</summary>
    public Source<string, NotUsed> CurrentPersistenceIds() => ToSource(_current.ReadPersistenceIdsAsync);

    /// <summary>Returns the existing persistence IDs and then the new ones. The query keeps all IDs in memory.</summary>
    public Source<string, NotUsed> PersistenceIds() =>
        ToSource(() =>
            _client
                .WatchAsync(_keys.Heads)
                .Where(change => change.Kind == WatchEventKind.Set)
                .Select(change => Head.Decode(change.Entry).PersistenceId)
                .Distinct()
        );

    /// <summary>Returns the stored events of an entity in order. The offset of an event is its sequence number.</summary>
    /// <param name="persistenceId">The entity's persistence ID.</param>
    /// <param name="fromSequenceNr">The lowest sequence number to return.</param>
    /// <param name="toSequenceNr">The highest sequence number to return.</param>
    public Source<EventEnvelope, NotUsed> CurrentEventsByPersistenceId(
        string persistenceId,
        long fromSequenceNr,
        long toSequenceNr
    ) => ToSource(() => ReadEntityAsync(persistenceId, fromSequenceNr, toSequenceNr, isLive: false));

    /// <summary>Returns the stored events of an entity and then its new ones, until it reaches the upper bound.</summary>
    /// <inheritdoc cref="CurrentEventsByPersistenceId" path="/param"/>
    public Source<EventEnvelope, NotUsed> EventsByPersistenceId(string persistenceId, long fromSequenceNr, long toSequenceNr) =>
        ToSource(() => ReadEntityAsync(persistenceId, fromSequenceNr, toSequenceNr, isLive: true));

    /// <summary>Returns the stored events that have a tag, in commit order.</summary>
    /// <param name="tag">The tag.</param>
    /// <param name="offset">
    /// The offset of the last processed event with this tag, or <see cref="Offset.NoOffset"/> to start at the beginning. The
    /// stream fails if the offset is greater than the tag's latest offset.
    /// </param>
    public Source<EventEnvelope, NotUsed> CurrentEventsByTag(string tag, Offset? offset = null) =>
        QueryTag(tag, offset, isLive: false);

    /// <summary>Returns the stored events that have a tag and then the new ones, in commit order.</summary>
    /// <inheritdoc cref="CurrentEventsByTag" path="/param"/>
    public Source<EventEnvelope, NotUsed> EventsByTag(string tag, Offset? offset = null) => QueryTag(tag, offset, isLive: true);

    // The buffer reads ahead, so that a stream completes after its last element without further demand.
    private static Source<T, NotUsed> ToSource<T>(Func<IAsyncEnumerable<T>> read) =>
        Source.From(read).Buffer(1, OverflowStrategy.Backpressure);

    private Source<EventEnvelope, NotUsed> QueryTag(string tag, Offset? offset, bool isLive)
    {
        var after = offset switch
        {
            null or NoOffset => 0,
            Sequence sequence => Math.Max(sequence.Value, 0),
            _ => throw new ArgumentException(
                $"The offset type {offset.GetType().Name} is not supported. Use Offset.Sequence or Offset.NoOffset.",
                nameof(offset)
            ),
        };
        return ToSource(() => ReadTagAsync(tag, after, isLive));
    }

    private async IAsyncEnumerable<EventEnvelope> ReadEntityAsync(
        string id,
        long next,
        long toSequenceNr,
        bool isLive,
        [EnumeratorCancellation] CancellationToken stop = default
    )
    {
        var store = isLive ? _live : _current;
        using var changes = isLive ? _heads.Subscribe(_keys.Head(id), stop) : null;
        while (true)
        {
            var head = await store.ReadHeadAsync(id, stop);
            var events = store.ReadHistoryAsync(head, next, toSequenceNr, long.MaxValue);
            await foreach (var (sequenceNr, entry) in events.WithCancellation(stop))
            {
                foreach (var envelope in ToEnvelopes(new(sequenceNr, id, sequenceNr), entry, isResumable: false))
                    yield return envelope;
            }
            next = Math.Max(next, Math.Min(toSequenceNr, head.Highest) + 1);
            if (changes is null || next > toSequenceNr)
                yield break;
            await changes.WaitAsync();
        }
    }

    private async IAsyncEnumerable<EventEnvelope> ReadTagAsync(
        string tag,
        long after,
        bool isLive,
        [EnumeratorCancellation] CancellationToken stop = default
    )
    {
        var store = isLive ? _live : _current;
        using var changes = isLive ? _tagCounters.Subscribe(_keys.TagCounter(tag), stop) : null;
        while (true)
        {
            var counter = await store.ReadTagCounterAsync(tag, stop);
            if (after > counter)
                throw new InvalidOperationException(
                    $"The offset {after} is beyond the last offset {counter} of the tag '{tag}', so the query would skip events. "
                        + "The offset belongs to another tag, or is newer than a restored backup. Rebuild the projection."
                );
            await foreach (var (pointer, entry) in store.ReadTaggedAsync(tag, after, counter, stop))
            {
                foreach (var envelope in ToEnvelopes(pointer, entry, isResumable: true))
                    yield return envelope;
            }
            after = counter;
            if (changes is null)
                yield break;
            await changes.WaitAsync();
        }
    }

    private IEnumerable<EventEnvelope> ToEnvelopes(EventPointer pointer, Entry entry, bool isResumable)
    {
        var (offset, id, sequenceNr) = pointer;
        var (message, tags) = EventRecord.Deserialize(_system, id, sequenceNr, entry);
        object[] parts = [.. _adapters.Get(message.Payload.GetType()).FromJournal(message.Payload, message.Manifest).Events];
        foreach (var (i, part) in parts.Index())
        {
            // If an adapter splits an event, only the last part advances the offset, so that a resumed query skips no part.
            var completed = isResumable && i < parts.Length - 1 ? offset - 1 : offset;
            yield return new EventEnvelope(Offset.Sequence(completed), id, sequenceNr, part, message.Timestamp, tags);
        }
    }
}

/// <summary>Creates the read journal. Akka loads this class by name.</summary>
internal sealed class FirecloudReadJournalProvider(ExtendedActorSystem system, Config config) : IReadJournalProvider
{
    public IReadJournal GetReadJournal() => new FirecloudReadJournal(system, config);
}
