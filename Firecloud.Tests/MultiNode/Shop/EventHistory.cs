using System.Collections.Concurrent;

namespace Firecloud.Tests.MultiNode.Shop;

/// <summary>An event that is number <paramref name="Part"/> in an atomic write of <paramref name="Parts"/> events.</summary>
internal sealed record ItemAdded(int Command, int Part, int Parts);

/// <summary>An event and its position in the journal.</summary>
internal sealed record JournalEvent(string Entity, long SequenceNr, ItemAdded Item);

/// <summary>An event and its position in a query by tag.</summary>
internal sealed record TaggedEvent(long Offset, JournalEvent Event);

/// <summary>The state with which an incarnation of an entity started.</summary>
/// <param name="Entity">The persistence ID.</param>
/// <param name="Acknowledged">The highest sequence number that was acknowledged before the recovery began.</param>
/// <param name="State">The events from the snapshot, followed by the replayed events.</param>
/// <param name="UsedSnapshot">Whether the recovery loaded a snapshot.</param>
internal sealed record EntityRecovery(string Entity, long Acknowledged, ItemAdded[] State, bool UsedSnapshot = false);

/// <summary>Records what all entities observe, and checks it against the journal. The class is thread-safe.</summary>
internal sealed class EventHistory
{
    public ConcurrentQueue<(int Node, JournalEvent Event)> Acknowledged { get; } = [];

    public ConcurrentQueue<ItemAdded> Rejected { get; } = [];

    public ConcurrentQueue<EntityRecovery> Recoveries { get; } = [];

    /// <summary>Returns the differences between the expected events and the events that a query by tag returned.</summary>
    public static IEnumerable<string> CheckTag(JournalEvent[] expected, TaggedEvent[] result)
    {
        var events = result.Select(tagged => tagged.Event).ToArray();
        var successors = events.GroupBy(e => e.Entity).SelectMany(entity => entity.Zip(entity.Skip(1)));
        return
        [
            .. Report("Missed", expected.Except(events)),
            .. Report("Unexpected", events.Except(expected)),
            .. Report("Repeated or reordered", successors.Where(pair => pair.First.SequenceNr >= pair.Second.SequenceNr)),
            .. Report("Offset not increasing", result.Zip(result.Skip(1)).Where(pair => pair.First.Offset >= pair.Second.Offset)),
        ];
    }

    public long GetHighestAcknowledged(string entity) =>
        Acknowledged.Where(a => a.Event.Entity == entity).Select(a => a.Event.SequenceNr).DefaultIfEmpty().Max();

    /// <summary>
    /// Checks the replayed events of all entities and returns the consistency violations. An unacknowledged write may be present
    /// or absent.
    /// </summary>
    public IEnumerable<string> CheckJournal(JournalEvent[] journal)
    {
        var entities = journal.ToLookup(e => e.Entity);
        var items = journal.Select(e => e.Item).ToArray();
        return
        [
            .. Report("Lost", Acknowledged.Select(a => a.Event).Except(journal)),
            .. Report("Duplicated", items.CountBy(item => item).Where(count => count.Value > 1)),
            .. Report("Out of sequence", entities.SelectMany(events => events.Where((e, i) => e.SequenceNr != i + 1))),
            .. Report("Not atomic", journal.SelectMany(GetWholeWrite).Except(journal)),
            .. Report("Rejected but stored", Rejected.Intersect(items)),
            .. Report("Stale recovery", Recoveries.Where(r => r.State.Length < r.Acknowledged)),
            .. Report("Partial recovery", Recoveries.Where(r => r.State is [.., var last] && last.Part != last.Parts)),
            .. Report("Forked recovery", Recoveries.Where(r => !IsPrefix(r))),
        ];

        bool IsPrefix(EntityRecovery r) => entities[r.Entity].Select(e => e.Item).Take(r.State.Length).SequenceEqual(r.State);
    }

    private static IEnumerable<JournalEvent> GetWholeWrite(JournalEvent e) =>
        Enumerable
            .Range(1, e.Item.Parts)
            .Select(part => new JournalEvent(e.Entity, e.SequenceNr - e.Item.Part + part, e.Item with { Part = part }));

    private static IEnumerable<string> Report<T>(string rule, IEnumerable<T> violations) =>
        violations.Take(3).Select(violation => $"{rule}: {violation}");
}
