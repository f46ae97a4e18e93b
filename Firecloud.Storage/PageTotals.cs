// A store tracks a page balance for each collection: the number of its stored B-tree pages minus the number that its tree
// references. Only nonzero balances are stored, so the search for unreferenced pages skips collections that have none.
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;

namespace Firecloud.Storage;

/// <summary>The page counts of all collections that one store holds as B+-trees.</summary>
/// <param name="Records">The number of page records, including tombstones.</param>
/// <param name="Garbage">The number of surplus pages, summed over the keys that store more pages than their trees use.</param>
internal readonly record struct PageTotals(long Records, long Garbage)
{
    /// <summary>
    /// Returns the totals after a change to one collection, whose previous balance (stored minus referenced pages) is given.
    /// </summary>
    public PageTotals Apply(in PageChange change, long balance) =>
        new(Records + change.Records, Garbage - Math.Max(0, balance) + Math.Max(0, balance + change.Balance));
}

/// <summary>The change in a collection's page counts when the record of a B-tree page or root is replaced.</summary>
/// <param name="Key">The key of the collection.</param>
/// <param name="Records">The change of <see cref="PageTotals.Records"/>.</param>
/// <param name="Balance">The change in the number of stored pages minus referenced pages.</param>
internal readonly record struct PageChange(Key Key, int Records, long Balance)
{
    /// <summary>Returns how replacing a record changes the B-tree page counts, or null if no pages are involved.</summary>
    public static PageChange? From(Key key, in RecordMetadata before, in RecordMetadata after) =>
        PageKeys.TryParse(key.Span, out var collection, out _, out _)
            ? new(collection, GetChange(before.Exists, after.Exists), GetChange(before.HasValue, after.HasValue))
        : before.TreePages != after.TreePages ? new PageChange(key, 0, before.TreePages - after.TreePages)
        : null;

    private static int GetChange(bool was, bool isNow) => (isNow ? 1 : 0) - (was ? 1 : 0);
}
