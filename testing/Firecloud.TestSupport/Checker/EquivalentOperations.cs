// Finds indeterminate operations that are interchangeable, so that the search does not try them in every order.
//
// Two operations are equivalent if they have the same arguments. Two blind writes with different values are also equivalent if no
// other operation expects, returns or increments either value. This keeps histories with many lost responses cheap, because all
// writes that were never observed form one group.
namespace Firecloud.TestSupport.Checker;

internal static class EquivalentOperations
{
    /// <returns>
    /// For each operation in <paramref name="indeterminate"/>, the index of the previous equivalent operation, or -1 if there is
    /// none. The operations are ordered by the time at which they were given up, and then by their calls.
    /// </returns>
    public static int[] Find(IReadOnlyList<Operation> all, IReadOnlyList<Operation> indeterminate)
    {
        var distinguishableValues = new HashSet<string?>(all.SelectMany(GetDistinguishableValues));
        var hasComputedWrites = all.Any(o => o.IsComputed);
        var last = new Dictionary<(OperationKind Kind, string? Value, string?, HistoryVersion?, long), int>();
        var previousEquivalents = new int[indeterminate.Count];
        foreach (var (i, o) in indeterminate.Index().OrderBy(entry => entry.Item.GivenUpAt))
        {
            var effect = GetEffect(o);
            if (effect.Kind == OperationKind.Put && !hasComputedWrites && !distinguishableValues.Contains(o.Value))
                effect.Value = null;
            previousEquivalents[i] = last.GetValueOrDefault(effect, -1);
            last[effect] = i;
        }
        return previousEquivalents;
    }

    /// <summary>
    /// Returns a tuple that identifies an operation's effect on the stored value. The tuple is the same whether or not a put or
    /// delete also returns the old value.
    /// </summary>
    public static (OperationKind Kind, string? Value, string? Expected, HistoryVersion? Version, long Delta) GetEffect(
        Operation o
    )
    {
        var kind = o.Kind switch
        {
            OperationKind.PutReturningOld => OperationKind.Put,
            OperationKind.DeleteReturningOld => OperationKind.Delete,
            _ => o.Kind,
        };
        return (kind, o.Value, o.Expected, o.ExpectedVersion, o.Delta);
    }

    private static IEnumerable<string?> GetDistinguishableValues(Operation o)
    {
        if (o.Expected is not null)
            yield return o.Expected;
        if (o.IsCertain && o.Response.ValueKnown)
            yield return o.Response.Value;
        // The value that this operation wrote must be distinguished from other values. A later write with an unknown outcome
        // changes nothing if it writes the same value, but changes the state if it writes any other.
        if (o.IsCertain || o.Kind == OperationKind.CompareAndSetByVersion)
            yield return o.Value;
    }
}
