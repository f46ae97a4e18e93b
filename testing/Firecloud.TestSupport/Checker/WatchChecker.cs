// Checks the events that one watcher received against the history of the writers (see watches in docs/internals/protocol.md).
// There are three checks.
//
// 1. Every reported value must be chosen. Each value is added to the history as a get that ended at the time of the event, and
// that history must be linearizable.
//
// 2. Events must be in order. The versions of a key never decrease, a value does not return after its removal, and only a delete
// removes a value.
//
// 3. No change may be missed, so the watcher must know the final state of every key. If the watcher was notified of lost
// events, only the events after the last such notification count.
//
// A later write to a key hides a missed change, so tests should write each key only for a short time.
namespace Firecloud.TestSupport.Checker;

/// <summary>One event that a watcher received.</summary>
/// <param name="At">The time of the event, from <see cref="HistoryRecorder.Now"/>.</param>
/// <param name="Key">The key that changed, or null if the event reports that changes may have been missed.</param>
/// <param name="Value">The key's value, or null if the key is absent.</param>
/// <param name="Version">The version of the value.</param>
public sealed record WatchObservation(long At, string? Key, string? Value = null, HistoryVersion Version = default);

public static class WatchChecker
{
    /// <summary>Returns a description of each violation. The result is empty if the watcher's events are correct.</summary>
    /// <param name="history">The operations of all clients that wrote the keys.</param>
    /// <param name="observations">The events that the watcher received, in order.</param>
    /// <param name="finalValues">The final values of the keys that exist at the end of the test.</param>
    public static IEnumerable<string> Check(
        IReadOnlyList<Operation> history,
        IReadOnlyList<WatchObservation> observations,
        IReadOnlyDictionary<string, string> finalValues
    ) =>
        FindUnchosenValues(history, observations)
            .Concat(FindOrderViolations(history, observations))
            .Concat(FindMissedChanges(observations, finalValues));

    /// <inheritdoc cref="Check"/>
    public static IEnumerable<string> FindMissedChanges(
        IReadOnlyList<WatchObservation> observations,
        IReadOnlyDictionary<string, string> finalValues
    )
    {
        var known = observations
            .Reverse()
            .TakeWhile(t => t.Key is not null)
            .DistinctBy(t => t.Key)
            .ToDictionary(t => t.Key!, t => t.Value);
        return from key in known.Keys.Union(finalValues.Keys)
            let observed = known.GetValueOrDefault(key)
            where observed != finalValues.GetValueOrDefault(key)
            select $"missed: the watcher last saw {key} as {observed ?? "absent"}, but its final value is {finalValues.GetValueOrDefault(key, "absent")}";
    }

    private static IEnumerable<string> FindUnchosenValues(
        IReadOnlyList<Operation> history,
        IReadOnlyList<WatchObservation> observations
    )
    {
        var gets = observations
            .Where(t => t.Value is not null)
            .DistinctBy(t => t with { At = 0 })
            .Select(t => Operation.Get(-1, t.Key!).At(0, t.At, Response.Read(t.Value, t.Version)));
        if (LinearizabilityChecker.Check([.. gets, .. history]) is { IsOk: false } check)
            yield return $"not chosen: {check}";
    }

    private static IEnumerable<string> FindOrderViolations(
        IReadOnlyList<Operation> history,
        IReadOnlyList<WatchObservation> observations
    )
    {
        var deletes = history
            .Where(o => o.Kind == OperationKind.Delete && o.Response.Outcome != Outcome.Refused)
            .ToLookup(o => o.Key);
        foreach (var states in observations.Where(t => t.Key is not null).GroupBy(t => t.Key!))
        {
            var (last, isRemoved) = (default(WatchObservation), false);
            foreach (var state in states)
            {
                if (state.Value is null && last is not null && !deletes[states.Key].Any(d => d.Call < state.At))
                    yield return $"order: the watcher saw key {states.Key} disappear after value {last.Value}, but no client deleted it";
                if (state.Value is not null && (state.Version < last?.Version || (isRemoved && state.Version == last?.Version)))
                    yield return $"order: the watcher received the outdated value {state.Value} of key {states.Key} after a newer event";
                (last, isRemoved) = state.Value is null ? (last, true) : (state, false);
            }
        }
    }
}
