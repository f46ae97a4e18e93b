namespace Firecloud.Client.Transactions;

internal enum RangeAction
{
    List,
    Count,
    Delete,
}

/// <summary>What a <see cref="TxnOperation"/> does with a range.</summary>
/// <param name="Action">The kind of the operation.</param>
/// <param name="Keys">The range.</param>
/// <param name="Limit">The maximum number of keys to list, or null.</param>
internal sealed record RangeOperation(RangeAction Action, KeyRange Keys, int? Limit);
