// WatchChecker.cs - judges what one watcher was told, beside the history of those who wrote (protocol.md section 12).
//
// CHOSEN   each value told is put into the history as a get that ended then: that history has to be linearizable.
// ORDER    a key's versions do not go down, a value does not come back after its removal, and only a delete removes one.
// MISSED   in the end he knows what is there. After a gap he is told everything anew, so what he knew before counts for nothing.
// WATCH    a later write of a key hides that one was missed: writers have to leave their keys alone soon.
namespace Firecloud.Testing.Checker;

/// <summary>One thing that a watcher was told.</summary>
/// <param name="At">When, by <see cref="HistoryRecorder.Now"/>.</param>
/// <param name="Key">The key; null for a gap.</param>
/// <param name="Value">Its value; null where it has none.</param>
/// <param name="Version">Of the value.</param>
public sealed record Told(long At, string? Key, string? Value = null, HistoryVersion Version = default);

public static class WatchChecker
{
    /// <summary>What is wrong, in words; nothing where all is well.</summary>
    /// <param name="history">Of all who wrote the keys.</param>
    /// <param name="told">What the watcher was told, in order.</param>
    /// <param name="there">The keys that have a value in the end.</param>
    public static IEnumerable<string> Check(
        IReadOnlyList<Operation> history,
        IReadOnlyList<Told> told,
        IReadOnlyDictionary<string, string> there
    ) => Unchosen(history, told).Concat(OutOfOrder(history, told)).Concat(Missed(told, there));

    /// <inheritdoc cref="Check"/>
    public static IEnumerable<string> Missed(IReadOnlyList<Told> told, IReadOnlyDictionary<string, string> there)
    {
        var known = told.Reverse()
            .TakeWhile(t => t.Key is not null)
            .DistinctBy(t => t.Key)
            .ToDictionary(t => t.Key!, t => t.Value);
        return from key in known.Keys.Union(there.Keys)
            let his = known.GetValueOrDefault(key)
            where his != there.GetValueOrDefault(key)
            select $"missed: knows {key} as {his ?? "absent"}, it is {there.GetValueOrDefault(key, "absent")}";
    }

    private static IEnumerable<string> Unchosen(IReadOnlyList<Operation> history, IReadOnlyList<Told> told)
    {
        var gets = told.Where(t => t.Value is not null)
            .DistinctBy(t => t with { At = 0 })
            .Select(t => Operation.Get(-1, t.Key!).At(0, t.At, Answer.Got(t.Value, t.Version)));
        if (LinearizabilityChecker.Check([.. gets, .. history]) is { IsOk: false } check)
            yield return $"not chosen: {check}";
    }

    private static IEnumerable<string> OutOfOrder(IReadOnlyList<Operation> history, IReadOnlyList<Told> told)
    {
        var deletes = history
            .Where(o => o.Kind == OperationKind.Delete && o.Answer.Outcome != Outcome.Refused)
            .ToLookup(o => o.Key);
        foreach (var states in told.Where(t => t.Key is not null).GroupBy(t => t.Key!))
        {
            var (last, isRemoved) = (default(Told), false);
            foreach (var state in states)
            {
                if (state.Value is null && last is not null && !deletes[states.Key].Any(d => d.Call < state.At))
                    yield return $"order: {states.Key} is absent after {last.Value}, and nobody has deleted it";
                if (state.Value is not null && (state.Version < last?.Version || (isRemoved && state.Version == last?.Version)))
                    yield return $"order: {states.Key} goes back to {state.Value}";
                (last, isRemoved) = state.Value is null ? (last, true) : (state, false);
            }
        }
    }
}
