using System.IO.Compression;
using System.Text.Json;
using Akka.Actor;
using Akka.Persistence;
using Akka.Persistence.Journal;
using Akka.Persistence.Query;
using Akka.Streams;
using Akka.Streams.Dsl;
using Firecloud.Client;
using Firecloud.Hosting;
using Firecloud.Persistence;

namespace Firecloud.Tests.MultiNode.Shop;

/// <summary>
/// A sharded entity whose state is the full list of its events, so that any replay error is visible in the state.
/// </summary>
internal sealed class Cart : ReceivePersistentActor
{
    private const int EventsPerSnapshot = 10;

    private readonly EventHistory _history;
    private readonly List<ItemAdded> _items = [];

    public Cart(string id, int node, EventHistory history, CancellationToken loadStopped)
    {
        (PersistenceId, _history) = (id, history);
        var acknowledged = history.GetHighestAcknowledged(id);
        var snapshotAt = 0L;
        Recover<SnapshotOffer>(offer =>
        {
            _items.AddRange(((Contents)offer.Snapshot).Items);
            snapshotAt = offer.Metadata.SequenceNr;
        });
        Recover<ItemAdded>(item => _items.Add(item));
        Recover<RecoveryCompleted>(_ => history.Recoveries.Enqueue(new(id, acknowledged, [.. _items], snapshotAt > 0)));
        Command<AddItems>(add =>
        {
            if (loadStopped.IsCancellationRequested)
                return;
            PersistAll(Enumerable.Range(1, add.Count).Select(part => new ItemAdded(add.Command, part, add.Count)), item =>
            {
                _items.Add(item);
                history.Acknowledged.Enqueue((node, new JournalEvent(id, LastSequenceNr, item)));
                if (item.Part < item.Parts)
                    return;
                Sender.Tell(LastSequenceNr);
                if (LastSequenceNr - snapshotAt < EventsPerSnapshot)
                    return;
                snapshotAt = LastSequenceNr;
                SaveSnapshot(new Contents([.. _items]));
            });
        });
        Command<SaveSnapshotSuccess>(saved => DeleteSnapshots(new SnapshotSelectionCriteria(saved.Metadata.SequenceNr - 1)));
        Command<Unload>(_ =>
        {
            Sender.Tell(LastSequenceNr);
            Context.Stop(Self);
        });
    }

    public override string PersistenceId { get; }

    protected override void OnPersistRejected(Exception cause, object @event, long sequenceNr)
    {
        _history.Rejected.Enqueue((ItemAdded)@event);
        base.OnPersistRejected(cause, @event, sequenceNr);
    }

    internal sealed record AddItems(int Command, int Count);

    /// <summary>Stops the entity after its pending write.</summary>
    internal sealed record Unload;

    internal sealed record Contents(ItemAdded[] Items);
}

/// <summary>Gives one tag to all events, and another to the first event of each write.</summary>
internal sealed class CartTagger : IWriteEventAdapter
{
    public const string All = "cart";
    public const string First = "cart-first";

    public string Manifest(object evt) => "";

    public object ToJournal(object evt) => new Tagged(evt, evt is ItemAdded { Part: 1 } ? new[] { All, First } : [All]);
}

/// <summary>
/// A cluster singleton that appends the results of a live query by tag to one key, and resumes at the last stored offset. It does
/// not remove duplicates, so the key shows exactly what the queries returned.
/// </summary>
internal sealed class CartProjection : ReceiveActor, IWithTimers
{
    private const string Key = "shop/projection";

    public CartProjection()
    {
        var (system, materializer) = (Context.System, Context.Materializer());
        Receive<string>(start =>
        {
            _ = RunAsync(system, materializer).PipeTo(Self);
        });
        Receive<Status.Failure>(_ => Timers.StartSingleTimer(Key, "start", TimeSpan.FromMilliseconds(200)));
    }

    public ITimerScheduler Timers { get; set; } = null!;

    public static FirecloudReadJournal Queries(ActorSystem system) =>
        PersistenceQuery.Get(system).ReadJournalFor<FirecloudReadJournal>(FirecloudReadJournal.Identifier);

    public static TaggedEvent Convert(EventEnvelope e) =>
        new(((Sequence)e.Offset).Value, new JournalEvent(e.PersistenceId, e.SequenceNr, (ItemAdded)e.Event));

    public static async Task<(TaggedEvent[] Events, EntryVersion Version)> ReadAsync(ActorSystem system)
    {
        if (await system.Firecloud().GetAsync(Key) is not { } entry)
            return ([], EntryVersion.None);
        using var json = new GZipStream(new MemoryStream(entry.Value.ToArray()), CompressionMode.Decompress);
        return (JsonSerializer.Deserialize<TaggedEvent[]>(json)!, entry.Version);
    }

    protected override void PreStart() => Self.Tell("start");

    // The events are compressed so that they fit the value size limit even after a long test run.
    private static byte[] Encode(TaggedEvent[] events)
    {
        var bytes = new MemoryStream();
        using (var json = new GZipStream(bytes, CompressionLevel.Fastest))
            JsonSerializer.Serialize(json, events);
        return bytes.ToArray();
    }

    private static async Task RunAsync(ActorSystem system, IMaterializer materializer)
    {
        var (events, version) = await ReadAsync(system);
        await Queries(system)
            .EventsByTag(CartTagger.All, events is [.., var last] ? Offset.Sequence(last.Offset) : Offset.NoOffset())
            .GroupedWithin(1000, TimeSpan.FromMilliseconds(200))
            .SelectAsync(1, async batch =>
            {
                events = [.. events, .. batch.Select(Convert)];
                var result = await system.Firecloud().CompareAndSetAsync(Key, version, Encode(events));
                return version = result.Swapped ? result.Version : throw new InvalidOperationException("The offset has changed.");
            })
            .RunWith(Sink.Ignore<EntryVersion>(), materializer);
    }
}
