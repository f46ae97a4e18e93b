using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Replicas;

/// <summary>Keeps the <see cref="KeyTotals"/> of databases 1 to 15 in a store. Database 0 has the remaining keys.</summary>
internal sealed class DatabaseTotals
{
    private readonly KeyTotals[] _totals = new KeyTotals[DatabaseKeys.Count];

    /// <summary>Gets a value indicating whether all keys are in database 0.</summary>
    public bool IsEmpty => !_totals.ContainsAnyExcept(default(KeyTotals));

    /// <summary>Restores the result of <see cref="Divide"/>.</summary>
    public void Load(KeyTotals[] totals) => totals.AsSpan(1).CopyTo(_totals.AsSpan(1));

    public void OnReplaced(Key key, in RecordMetadata before, in RecordMetadata after)
    {
        if (DatabaseKeys.GetNumber(key.Span) is > 0 and var database)
            _totals[database] = after.UpdateTotals(_totals[database], key, before);
    }

    /// <summary>Returns the totals of each database, given those of the whole store.</summary>
    public KeyTotals[] Divide(KeyTotals all) => [_totals.Aggregate(all, KeyTotals.Subtract), .. _totals.AsSpan(1)];
}
