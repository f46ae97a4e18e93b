using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;

namespace Firecloud.Client;

/// <summary>Executes the transactions whose keys are known in advance.</summary>
internal static class ConditionalTransactions
{
    public static async Task<IReadOnlyList<Entry?>> SnapshotAsync(
        FirecloudClient client,
        IEnumerable<StoreKey> keys,
        CancellationToken cancellationToken
    )
    {
        ArgumentNullException.ThrowIfNull(keys);
        return (
            await ExecuteAsync(client, new Txn().Then(keys.Select(TxnOperation.Get)), cancellationToken).ConfigureAwait(false)
        ).Entries;
    }

    public static async Task<TxnResult> ExecuteAsync(FirecloudClient client, Txn txn, CancellationToken cancellationToken)
    {
        ArgumentNullException.ThrowIfNull(txn);
        ObjectDisposedException.ThrowIf(!client.IsOpen, client);
        var mayWrite = new Dictionary<Key, bool>();
        foreach (var condition in txn.Conditions)
            mayWrite[condition.Key] = false;
        foreach (var operation in txn.ThenOperations.Concat(txn.ElseOperations))
            mayWrite[operation.Key] = mayWrite.GetValueOrDefault(operation.Key) || !operation.Operation.IsGet;
        var keys = mayWrite.ToDictionary(pair => pair.Key, pair => new TransactionKey(pair.Key, pair.Value));
        var (succeeded, entries) = (false, new List<Entry?>());
        using var call = new TransactionCall(client, cancellationToken);
        await call.RunAsync([.. keys.Values], Evaluate).ConfigureAwait(false);
        return new TxnResult(succeeded, entries);

        ValueTask Evaluate(Transaction transaction)
        {
            (succeeded, entries) = (txn.Conditions.All(condition => condition.Holds(keys[condition.Key].Read)), []);
            foreach (var step in succeeded ? txn.ThenOperations : txn.ElseOperations)
            {
                var (key, maxValueBytes) = (keys[step.Key], client.Transactions.Limits.MaxValueBytes);
                var before = GetEntry(key, maxValueBytes);
                if (key.Run(step.Operation, maxValueBytes) is { Outcome: Outcome.NotANumber or Outcome.TooLarge } failed)
                {
                    transaction.Abort(failed);
                    break;
                }
                entries.Add(step.Operation.IsGet || step.Operation.DeletesKey ? before : GetEntry(key, maxValueBytes));
            }
            return ValueTask.CompletedTask;
        }
    }

    private static Entry? GetEntry(TransactionKey key, int maxValueBytes) =>
        ResultConverter.ToEntry(
            key.Write is null ? key.Read : key.Run(ClientOperations.Get, maxValueBytes) with { Version = key.NewVersion }
        );
}
