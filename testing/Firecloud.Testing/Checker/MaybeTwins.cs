// Finds indeterminate operations that are interchangeable, so that the search does not try them in every order.
//
// Two operations are equivalent if they have the same arguments. Two blind writes with different values are also equivalent if no
// other operation expects, returns or increments either value. This keeps histories with many lost responses cheap, because all
// writes that were never observed form one group.
namespace Firecloud.Testing.Checker;

internal static class MaybeTwins
{
    /// <returns>
    /// For each operation in <paramref name="maybe"/>, the index of the previous equivalent operation in call order, or -1 if
    /// there is none.
    /// </returns>
    public static int[] Find(IReadOnlyList<Operation> all, IReadOnlyList<Operation> maybe)
    {
        var told = new HashSet<string?>(all.SelectMany(TellingValues));
        var counts = all.Any(o => o.IsComputed);
        var last = new Dictionary<(OperationKind Kind, string? Value, string?, HistoryVersion?, long), int>();
        var twins = new int[maybe.Count];
        for (var i = 0; i < maybe.Count; i++)
        {
            var o = maybe[i];
            var effect = Effect(o);
            if (effect.Kind == OperationKind.Put && !counts && !told.Contains(o.Value))
                effect.Value = null;
            twins[i] = last.GetValueOrDefault(effect, -1);
            last[effect] = i;
        }
        return twins;
    }

    /// <summary>
    /// Returns the effect of an indeterminate operation. A put or delete that returns the old value has the same effect as a
    /// plain one.
    /// </summary>
    public static (OperationKind Kind, string? Value, string? Expected, HistoryVersion? Version, long Delta) Effect(Operation o)
    {
        var kind = o.Kind switch
        {
            OperationKind.PutReturningOld => OperationKind.Put,
            OperationKind.DeleteReturningOld => OperationKind.Delete,
            _ => o.Kind,
        };
        return (kind, o.Value, o.Expected, o.ExpectedVersion, o.Delta);
    }

    private static IEnumerable<string?> TellingValues(Operation o)
    {
        if (o.Expected is not null)
            yield return o.Expected;
        if (o.IsCertain && o.Answer.ValueKnown)
            yield return o.Answer.Value;
        // Written values are included, because a write of the same value can leave an indeterminate operation without effect.
        if (o.IsCertain || o.Kind == OperationKind.CompareAndSetByVersion)
            yield return o.Value;
    }
}
