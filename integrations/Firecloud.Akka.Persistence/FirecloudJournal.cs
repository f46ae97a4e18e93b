using System.Collections.Concurrent;
using System.Collections.Immutable;
using Akka.Actor;
using Akka.Configuration;
using Akka.Persistence;
using Akka.Persistence.Journal;
using Firecloud.Client;
using Firecloud.Hosting;

namespace Firecloud.Persistence;

/// <summary>The journal plugin. See docs/internals/akka-persistence.md.</summary>
internal sealed class FirecloudJournal : AsyncWriteJournal
{
    private const int ReplayWindowBytes = 4 << 20;

    // Carries the recovering actor to ReplayMessagesAsync, because Akka does not pass it as an argument.
    private static readonly AsyncLocal<IActorRef?> ReplayTarget = new();

    private readonly ExtendedActorSystem _system = (ExtendedActorSystem)Context.System;
    private readonly FirecloudClient _client = Context.System.Firecloud();
    private readonly PersistenceSettings _settings;
    private readonly bool _skipsDeletedEvents;
    private readonly JournalStore _store;
    private readonly JournalWriter _writer;
    private readonly EntityQueues _queues = new();

    // The last sequence number that each actor incarnation has recovered or stored. It cannot be derived from the next write,
    // because a rejected or failed event also uses up a sequence number.
    private readonly ConcurrentDictionary<(string PersistenceId, string WriterGuid), long> _expected = [];
    private readonly Dictionary<IActorRef, List<(string PersistenceId, string WriterGuid)>> _incarnations = [];

    // The entities that recovered from a snapshot with a higher sequence number than their last stored event, which happens after
    // a rejected event. An entity's next write removes its entry.
    private readonly ConcurrentDictionary<string, (long Snapshot, long Highest)> _snapshotGaps = [];

    public FirecloudJournal(Config config)
    {
        _settings = new PersistenceSettings(config);
        _skipsDeletedEvents = config.GetBoolean("skip-deleted-events");
        _store = new JournalStore(_client, _settings);
        _writer = new JournalWriter(_client, _settings);
    }

    public override Task<long> ReadHighestSequenceNrAsync(
        string persistenceId,
        long fromSequenceNr,
        CancellationToken cancellationToken
    ) => _queues.RunInOrderAsync(persistenceId, async () =>
        {
            var highest = await _store.ReadHighestAsync(persistenceId, cancellationToken);
            if (fromSequenceNr > highest)
                _snapshotGaps[persistenceId] = (fromSequenceNr, highest);
            return highest;
        });

    public override async Task ReplayMessagesAsync(
        IActorContext context,
        string persistenceId,
        long fromSequenceNr,
        long toSequenceNr,
        long max,
        Action<IPersistentRepresentation> recoveryCallback
    )
    {
        var target = ReplayTarget.Value as ActorRefWithCell;
        var head = await _store.ReadHeadAsync(persistenceId, CancellationToken.None);
        var isStaleAsync = SnapshotLoads.Take(ReplayTarget.Value);
        // Skip deleted events only if the actor's snapshot is current. Another incarnation may have saved a newer snapshot and
        // then deleted the events that it covers.
        if (fromSequenceNr <= head.DeletedTo)
        {
            if (isStaleAsync is null)
                RequireMaySkip(target, persistenceId, fromSequenceNr, head.DeletedTo);
            else if (await isStaleAsync())
                ThrowDeleted(persistenceId, fromSequenceNr);
        }
        var events = _store.ReadHistoryAsync(head, fromSequenceNr, toSequenceNr, max, first =>
            ThrowDeleted(persistenceId, first)
        );
        var windowEvents = 0;
        var windowBytes = 0;
        await foreach (var (sequenceNr, entry) in events)
        {
            recoveryCallback(EventRecord.Deserialize(_system, persistenceId, sequenceNr, entry).Message);
            windowEvents++;
            windowBytes += entry.Value.Length;
            if (windowBytes < ReplayWindowBytes)
                continue;
            // Wait for the mailbox to drain. Akka's replay has no backpressure, so a slow actor would buffer the whole history.
            while (target?.Underlying is { IsTerminated: false } cell && cell.NumberOfMessages > windowEvents)
                await Task.Delay(5);
            windowEvents = 0;
            windowBytes = 0;
        }
    }

    // Overridden because Akka's default health check only reports the circuit breaker's state, and the breaker is disabled.
    public override Task<PersistenceHealthCheckResult> CheckHealthAsync(CancellationToken cancellationToken = default) =>
        PersistenceHealth.CheckAsync(_client, _settings.Keys, cancellationToken);

    protected override bool AroundReceive(Receive receive, object message)
    {
        // Capture the persistent actor from the request message, because Akka does not pass it to the plugin's methods.
        if (message is WriteMessages request)
            Register(request);
        ReplayTarget.Value = (message as ReplayMessages)?.PersistentActor;
        var isHandled = base.AroundReceive(receive, message);
        ReplayTarget.Value = null;
        return isHandled;
    }

    protected override bool ReceivePluginInternal(object message)
    {
        if (message is not Terminated terminated)
            return false;
        _incarnations.Remove(terminated.ActorRef, out var ended);
        foreach (var each in ended ?? [])
            _ = _queues.RunInOrderAsync(each.PersistenceId, () => Task.FromResult(_expected.TryRemove(each, out _)));
        return true;
    }

    protected override async Task<IImmutableList<Exception?>?> WriteMessagesAsync(
        IEnumerable<AtomicWrite> messages,
        CancellationToken cancellationToken
    )
    {
        AtomicWrite[] writes = [.. messages];
        var rejections = new Exception?[writes.Length];
        var areStored = await Task.WhenAll(
            writes
                .Index()
                .GroupBy(write => GetIncarnation(write.Item))
                .Select(own =>
                    _queues.RunInOrderAsync(own.Key.PersistenceId, () => WriteAsync(own, rejections, cancellationToken))
                )
        );
        return areStored.Contains(false) ? [.. rejections] : null;
    }

    protected override async Task DeleteMessagesToAsync(
        string persistenceId,
        long toSequenceNr,
        CancellationToken cancellationToken
    )
    {
        var deletedTo = await _queues.RunInOrderAsync(persistenceId, () =>
            _store.MarkDeletedAsync(persistenceId, toSequenceNr, cancellationToken)
        );
        await _store.RemoveAsync(persistenceId, deletedTo, cancellationToken);
    }

    private static IImmutableList<IPersistentRepresentation> GetMessages(AtomicWrite write) =>
        (IImmutableList<IPersistentRepresentation>)write.Payload;

    private static (string PersistenceId, string WriterGuid) GetIncarnation(AtomicWrite write) =>
        (write.PersistenceId, GetMessages(write)[0].WriterGuid);

    private void Register(WriteMessages request)
    {
        foreach (var write in request.Messages.OfType<AtomicWrite>())
        {
            if (!_expected.TryAdd(GetIncarnation(write), write.LowestSequenceNr - 1))
                continue;
            if (_incarnations.TryAdd(request.PersistentActor, []))
                Context.Watch(request.PersistentActor);
            _incarnations[request.PersistentActor].Add(GetIncarnation(write));
        }
    }

    // Stores the writes of one actor incarnation, and returns false if any is rejected.
    private async Task<bool> WriteAsync(
        IGrouping<(string PersistenceId, string WriterGuid), (int Index, AtomicWrite Write)> writes,
        Exception?[] rejections,
        CancellationToken stop
    )
    {
        var id = writes.Key.PersistenceId;
        var expected = writes.First().Write.LowestSequenceNr - 1;
        if (_expected.TryGetValue(writes.Key, out var known))
            expected = Math.Min(expected, known);
        if (_snapshotGaps.TryRemove(id, out var recovered) && recovered.Snapshot == expected)
            expected = recovered.Highest;
        var limits = await _settings.RetryAsync(() => _client.GetLimitsAsync(stop), stop);
        var append = new Append(id, expected, [], default);
        var areStored = true;
        foreach (var (index, write) in writes)
        {
            List<EventRecord> events = [];
            WriteSize size;
            try
            {
                foreach (var message in GetMessages(write))
                    events.Add(EventRecord.Serialize(_system, message, events.Count == 0 ? expected : events[^1].SequenceNr));
                size = WriteSize.Measure(id, events, _settings.Keys, limits);
            }
            catch (Exception e)
            {
                rejections[index] = e;
                areStored = false;
                continue;
            }
            if (append.Events.Count > 0 && !(append.Size + size).FitsGroup(limits))
            {
                await _writer.AppendAsync(append, limits, stop);
                append = new Append(id, expected, [], default);
            }
            append.Events.AddRange(events);
            append = append with { Size = append.Size + size };
            expected = write.HighestSequenceNr;
        }
        if (append.Events.Count > 0)
            await _writer.AppendAsync(append, limits, stop);
        _expected.TryUpdate(writes.Key, expected, known);
        return areStored;
    }

    // Throws if a persistent actor would skip deleted events, unless skip-deleted-events is on. With a third-party snapshot
    // store, the journal cannot verify that the actor has loaded its latest snapshot. Other readers are exempt, because they
    // recover no state and Akka requires their replays to skip deleted events.
    private void RequireMaySkip(ActorRefWithCell? target, string persistenceId, long first, long last)
    {
        if (!_skipsDeletedEvents && typeof(Eventsourced).IsAssignableFrom(target?.Underlying.Props.Type))
            throw new JournalConflictException(
                $"Events {first} to {last} of '{persistenceId}' are deleted, and the actor has loaded no snapshot that covers "
                    + "them. Restart the actor, so that it recovers from the latest snapshot. If the actor deletes events "
                    + "without a snapshot, use Firecloud's snapshot store or set the journal's skip-deleted-events = on."
            );
    }

    private static void ThrowDeleted(string persistenceId, long sequenceNr) =>
        throw new JournalConflictException(
            $"Event {sequenceNr} of '{persistenceId}' was deleted during the recovery. Restart the actor, so that it "
                + "recovers from the latest snapshot."
        );
}
