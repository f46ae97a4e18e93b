using Firecloud.Client.Calls;
using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;

namespace Firecloud.Client.Transactions;

/// <summary>The keys of a <see cref="Transaction"/> that is in its evaluation phase.</summary>
internal sealed class TransactionKeySet(Transaction transaction, TransactionContext context) : IAcquiredKeys
{
    private readonly Dictionary<Key, TransactionKey> _keys = transaction.Keys.ToDictionary(key => key.Key);

    private TreeEvaluator Trees => field ??= new(context, int.CreateSaturating(transaction.RemainingUntilCommitMs));

    public TransactionKey GetState(Key key) => _keys[key];

    public Phase? TryRun(Key key, Operation operation, out OperationResult result)
    {
        result = operation is CollectionOperation ? default : _keys[key].Run(operation, context.Limits.MaxValueBytes);
        if (operation is not CollectionOperation)
            return null;
        if (Trees.ContinueFetch() is { } fetch)
            return fetch;
        try
        {
            result = Trees.Run(_keys[key], operation, mustBeShort: false);
            Trees.Pages.CheckWrite(key, _keys[key].Changes.ChangedTree?.InlineBytes ?? 0);
        }
        catch (PagesMissingException)
        {
            return Trees.CreateFetch();
        }
        catch (CollectionRefusedException e)
        {
            result = e.Result;
        }
        return null;
    }
}
