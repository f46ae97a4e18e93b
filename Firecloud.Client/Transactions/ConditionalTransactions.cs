using Firecloud.Client.Calls;
using Firecloud.Client.Keys;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;

namespace Firecloud.Client.Transactions;

/// <summary>The restrictions under which a server executes a transaction for one of its users.</summary>
/// <param name="MayLock">True if the transaction may lock keys; false for a read-only user.</param>
/// <param name="Filter">A filter that sees each read result and may discard its value.</param>
/// <param name="BeforeCommit">
/// A callback that receives the tentative result of each attempt, and can throw to prevent the commit. The callback must throw if
/// the filter has discarded a value.
/// </param>
internal sealed record TxnRestrictions(bool MayLock, ReadFilter Filter, Action<TxnResult> BeforeCommit);

/// <summary>Executes the transactions whose keys are known in advance.</summary>
internal static class ConditionalTransactions
{
    public static async Task<IReadOnlyList<Entry?>> SnapshotAsync(
        StoreOperations store,
        IEnumerable<StoreKey> keys,
        CancellationToken cancellationToken
    )
    {
        ArgumentNullException.ThrowIfNull(keys);
        return (
            await ExecuteAsync(store, new Txn().Then(keys.Select(TxnOperation.Get)), cancellationToken).ConfigureAwait(false)
        ).Entries;
    }

    public static Task<TxnResult> ExecuteAsync(StoreOperations store, Txn txn, CancellationToken cancellationToken) =>
        ExecuteAsync(store, txn, restrictions: null, cancellationToken);

    /// <summary>
    /// Executes a conditional transaction, optionally under the restrictions that a server imposes on its user.
    /// </summary>
    /// <param name="store">The operations that execute the transaction.</param>
    /// <param name="txn">The transaction.</param>
    /// <param name="restrictions">The restrictions of the server, or null.</param>
    /// <param name="cancellationToken">A token that cancels the transaction, unless its commit has been sent.</param>
    public static async Task<TxnResult> ExecuteAsync(
        StoreOperations store,
        Txn txn,
        TxnRestrictions? restrictions,
        CancellationToken cancellationToken
    )
    {
        ArgumentNullException.ThrowIfNull(txn);
        store.ThrowIfClosed();
        txn = txn.Copy();
        var mayWrite = new Dictionary<Key, bool>();
        foreach (var condition in txn.Conditions)
            mayWrite[condition.Key] = false;
        foreach (var operation in txn.ThenOperations.Concat(txn.ElseOperations))
            mayWrite[operation.Key] = mayWrite.GetValueOrDefault(operation.Key) || !operation.Operation.IsGet;
        var keys = mayWrite.ToDictionary(pair => pair.Key, pair => new TransactionKey(pair.Key, pair.Value));
        var succeeded = false;
        var entries = new List<Entry?>();
        using var call = new TransactionCall(store, cancellationToken);
        var isPlainRead = restrictions is null && !mayWrite.ContainsValue(true);
        if (isPlainRead && await call.TryReadAsync([.. keys.Values]).ConfigureAwait(false))
            await Evaluate(transaction: null).ConfigureAwait(false);
        else
            await call.RunAsync(
                    [.. keys.Values],
                    Evaluate,
                    restrictions?.Filter,
                    restrictions?.MayLock ?? true,
                    needsValidatedReads: false
                )
                .ConfigureAwait(false);
        return new TxnResult(succeeded, entries);

        ValueTask Evaluate(Transaction? transaction)
        {
            succeeded = txn.Conditions.All(condition => condition.Holds(keys[condition.Key].Read));
            entries = [];
            foreach (var step in txn.GetBranch(succeeded))
            {
                var key = keys[step.Key];
                var maxValueBytes = store.Transactions.Limits.MaxValueBytes;
                var before = GetEntry(key, maxValueBytes);
                if (key.Run(step.Operation, maxValueBytes) is { Outcome: Outcome.NotANumber or Outcome.TooLarge } failed)
                {
                    transaction!.Abort(failed);
                    break;
                }
                entries.Add(step.Operation.IsGet || step.Operation.DeletesKey ? before : GetEntry(key, maxValueBytes));
            }
            restrictions?.BeforeCommit(new TxnResult(succeeded, entries));
            return ValueTask.CompletedTask;
        }
    }

    private static Entry? GetEntry(TransactionKey key, int maxValueBytes) =>
        ResultConverter.ToEntry(
            key.Write is null ? key.Read : key.Run(ClientOperations.Get, maxValueBytes) with { Version = key.NewVersion }
        );
}
