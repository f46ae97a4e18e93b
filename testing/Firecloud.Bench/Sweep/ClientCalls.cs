using Firecloud.Client;

namespace Firecloud.Bench.Sweep;

/// <summary>Defines the calls of the .NET client that a row can name after <c>@client</c>.</summary>
internal static class ClientCalls
{
    private static readonly TimeSpan TimeToLive = TimeSpan.FromHours(1);

    /// <summary>Gets the calls by the name of their method. Each receives the further words of its step.</summary>
    public static IReadOnlyDictionary<string, Func<IFirecloudClient, string[], Task>> All { get; } =
        new Dictionary<string, Func<IFirecloudClient, string[], Task>>
        {
            ["GetLimitsAsync"] = (client, _) => client.GetLimitsAsync(),
            ["GetAsync"] = (client, words) => client.GetAsync(words[0]),
            ["GetAndRenewAsync"] = (client, words) => client.GetAndRenewAsync(words[0]),
            ["PutAsync"] = (client, words) => client.PutAsync(words[0], words[1]),
            ["GetAndPutAsync"] = (client, words) => client.GetAndPutAsync(words[0], words[1]),
            ["DeleteAsync"] = (client, words) => client.DeleteAsync(words[0]),
            ["GetAndDeleteAsync"] = (client, words) => client.GetAndDeleteAsync(words[0]),
            ["CompareAndSetAsync"] = (client, words) => client.CompareAndSetAsync(words[0], (StoreValue)words[1], words[2]),
            ["CompareAndDeleteAsync"] = (client, words) => client.CompareAndDeleteAsync(words[0], (StoreValue)words[1]),
            ["UpdateAsync"] = (client, words) => client.UpdateAsync(words[0], _ => EntryChange.Set(words[1])),
            ["ExpireAsync"] = (client, words) => client.ExpireAsync(words[0], TimeToLive),
            ["IncrementAsync"] = (client, words) => client.IncrementAsync(words[0]),
            ["ExecuteAsync"] = (client, words) =>
                client.ExecuteAsync(new Txn().Then(ToPairs(words).Select(pair => TxnOperation.Put(pair.Key, pair.Value)))),
            ["TransactAsync"] = (client, words) => client.TransactAsync(transaction => RewriteAsync(transaction, words)),
            ["SnapshotAsync"] = (client, words) =>
                words is [var prefix] ? client.SnapshotAsync(KeyRange.Prefix(prefix)) : client.SnapshotAsync(ToKeys(words)),
            ["GetManyAsync"] = (client, words) => client.GetManyAsync(ToKeys(words)),
            ["PutManyAsync"] = (client, words) => client.PutManyAsync(ToPairs(words)),
            ["DeleteManyAsync"] = (client, words) => client.DeleteManyAsync(ToKeys(words)),
            ["HashGetAsync"] = (client, words) => client.HashGetAsync(words[0], words[1]),
            ["HashGetAllAsync"] = (client, words) => client.HashGetAllAsync(words[0]),
            ["HashSetAsync"] = (client, words) => client.HashSetAsync(words[0], ToPairs(words[1..])),
            ["HashDeleteAsync"] = (client, words) => client.HashDeleteAsync(words[0], words[1]),
            ["HashIncrementAsync"] = (client, words) => client.HashIncrementAsync(words[0], words[1]),
            ["ElementsAsync"] = (client, words) => ReadAllAsync(client.ElementsAsync(words[0])),
            ["KeysAsync"] = (client, words) => ReadAllAsync(client.KeysAsync(KeyRange.Prefix(words[0]))),
            ["EntriesAsync"] = (client, words) => ReadAllAsync(client.EntriesAsync(KeyRange.Prefix(words[0]))),
            ["GetPageAsync"] = (client, words) => client.GetPageAsync(KeyRange.Prefix(words[0]), limit: 10),
            ["CountAsync"] = (client, words) => client.CountAsync(KeyRange.Prefix(words[0])),
            ["DeletePrefixAsync"] = (client, words) => client.DeletePrefixAsync(words[0]),
            ["WatchAsync"] = (client, words) => CatchUpAsync(client.WatchAsync(words[0])),
            ["WatchKeyAsync"] = (client, words) => CatchUpAsync(client.WatchKeyAsync(words[0])),
            ["LockAsync"] = async (client, words) => await (await client.LockAsync(words[0])).DisposeAsync(),
            ["TryLockAsync"] = async (client, words) => await (await client.TryLockAsync(words[0]))!.DisposeAsync(),
            ["GetLockHolderAsync"] = (client, words) => client.GetLockHolderAsync(words[0]),
            ["GetLog"] = AppendAndReadAsync,
            ["GetQueue"] = PassJobAsync,
        };

    private static IEnumerable<StoreKey> ToKeys(string[] words) => words.Select(word => (StoreKey)word);

    private static IEnumerable<KeyValuePair<StoreKey, StoreValue>> ToPairs(string[] words) =>
        words.Chunk(2).Select(pair => KeyValuePair.Create<StoreKey, StoreValue>(pair[0], pair[1]));

    private static async Task RewriteAsync(ITransaction transaction, string[] words)
    {
        await Task.WhenAll(ToPairs(words).Select(pair => transaction.GetAsync(pair.Key)));
        foreach (var (key, value) in ToPairs(words))
            transaction.Put(key, value);
    }

    private static async Task CatchUpAsync(IAsyncEnumerable<WatchEvent> events)
    {
        await foreach (var each in events)
        {
            if (each.Kind == WatchEventKind.CaughtUp)
                return;
        }
    }

    private static async Task ReadAllAsync<T>(IAsyncEnumerable<T> items)
    {
        await foreach (var _ in items) { }
    }

    private static async Task AppendAndReadAsync(IFirecloudClient client, string[] words)
    {
        var log = client.GetLog(words[0]);
        await log.AppendAsync(words[1]);
        await log.GetPageAsync(after: null, limit: 10);
    }

    private static async Task PassJobAsync(IFirecloudClient client, string[] words)
    {
        var queue = client.GetQueue(words[0]);
        await queue.EnqueueAsync(words[1]);
        await (await queue.TryReceiveAsync())!.AcknowledgeAsync();
    }
}
