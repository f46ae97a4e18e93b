using Firecloud.Client.Calls;
using Firecloud.Protocol.Transactions;

namespace Firecloud.Client.Transactions;

/// <summary>The restrictions under which a server executes a transaction for one of its users.</summary>
/// <param name="MayLock">True if the transaction may lock keys; false for a read-only user.</param>
/// <param name="Filter">A filter that sees each read result and may discard its value.</param>
/// <param name="BeforeCommit">
/// A callback that receives the tentative result of each attempt, and can throw to prevent the commit. The callback must throw if
/// the filter has discarded a value.
/// </param>
/// <param name="MaxListedBytes">See <see cref="TxnEvaluation.MaxListedBytes"/>.</param>
internal sealed record TxnRestrictions(bool MayLock, ReadFilter Filter, Action<TxnResult> BeforeCommit, long MaxListedBytes);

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
        using var call = new TransactionCall(store, cancellationToken);
        if (Transaction.ValidateRangeCount(txn.RangeCount) is { } refusal)
            call.ThrowIfFailed(refusal);
        var evaluation = new TxnEvaluation(txn, store.Transactions)
        {
            MaxListedBytes = restrictions?.MaxListedBytes ?? long.MaxValue,
        };
        TxnResult? result = null;
        var isPlainRead =
            restrictions is null && evaluation.Ranges.Length == 0 && !Array.Exists(evaluation.Keys, key => key.MayWrite);
        if (isPlainRead && await call.TryReadAsync(evaluation.Keys).ConfigureAwait(false))
            return evaluation.Run(transaction: null)!;
        await call.RunAsync(
                evaluation.Keys,
                Evaluate,
                restrictions?.Filter,
                restrictions?.MayLock ?? true,
                needsValidatedReads: false,
                evaluation.Ranges
            )
            .ConfigureAwait(false);
        return result!;

        ValueTask Evaluate(Transaction transaction)
        {
            result = evaluation.Run(transaction);
            // After an abort, the callback must still detect a discarded value, which may have caused the abort.
            restrictions?.BeforeCommit(result ?? new TxnResult(Succeeded: false, []));
            return ValueTask.CompletedTask;
        }
    }
}
