using Firecloud.Client;

namespace Firecloud.Tests.Client;

/// <summary>Calls one operation of a client with the given key, prefix or lock name.</summary>
internal delegate Task ClientMethod(IFirecloudClient client, StoreKey key, CancellationToken token);

/// <summary>
/// Provides a sample call for each client operation, to test the rules that all operations share. Each dictionary key starts with
/// the name of the called method.
/// </summary>
internal static class ClientCalls
{
    /// <summary>Gets the writes that consist of exactly one request.</summary>
    public static Dictionary<string, ClientMethod> SingleWrites { get; } =
        new()
        {
            ["PutAsync"] = (c, k, t) => c.PutAsync(k, "2", t),
            ["PutAsync that keeps the expiration"] = (c, k, t) => c.PutAsync(k, "2", Expiry.Keep, t),
            ["GetAndPutAsync"] = (c, k, t) => c.GetAndPutAsync(k, "2", default, t),
            ["DeleteAsync"] = (c, k, t) => c.DeleteAsync(k, t),
            ["GetAndDeleteAsync"] = (c, k, t) => c.GetAndDeleteAsync(k, t),
            ["CompareAndSetAsync by version"] = (c, k, t) => c.CompareAndSetAsync(k, EntryVersion.None, "2", default, t),
            ["CompareAndSetAsync by value"] = (c, k, t) => c.CompareAndSetAsync(k, "1", "2", default, t),
            ["CompareAndDeleteAsync by version"] = (c, k, t) => c.CompareAndDeleteAsync(k, EntryVersion.Parse("1.1.0.1.1"), t),
            ["CompareAndDeleteAsync by value"] = (c, k, t) => c.CompareAndDeleteAsync(k, "1", t),
            ["TryAddAsync"] = (c, k, t) => c.TryAddAsync(k, "2", default, t),
            ["ExpireAsync"] = (c, k, t) => c.ExpireAsync(k, Expiry.After(TimeSpan.FromHours(1)), t),
            ["IncrementAsync"] = (c, k, t) => c.IncrementAsync(k, 1, default, t),
            ["PutManyAsync"] = (c, k, t) => c.PutManyAsync([new(k, "2")], default, t),
            ["DeleteManyAsync"] = (c, k, t) => c.DeleteManyAsync([k], t),
            ["HashSetAsync of one field"] = (c, k, t) => c.HashSetAsync(k, "f", "2", t),
            ["HashSetAsync of several fields"] = (c, k, t) => c.HashSetAsync(k, [new("f", "2"), new("g", "3")], t),
            ["HashDeleteAsync"] = (c, k, t) => c.HashDeleteAsync(k, "f", t),
            ["HashIncrementAsync"] = (c, k, t) => c.HashIncrementAsync(k, "f", 1, t),
            ["PutJsonAsync"] = (c, k, t) => c.PutJsonAsync(k, 2, cancellationToken: t),
            ["CompareAndSetJsonAsync"] = (c, k, t) => c.CompareAndSetJsonAsync(k, EntryVersion.None, 2, cancellationToken: t),
        };

    /// <summary>Gets the writes that read the key first.</summary>
    public static Dictionary<string, ClientMethod> Updates { get; } =
        new()
        {
            ["UpdateAsync"] = (c, k, t) => c.UpdateAsync(k, _ => EntryChange.Set("2"), t),
            ["UpdateJsonAsync"] = (c, k, t) => c.UpdateJsonAsync<int>(k, n => n + 1, cancellationToken: t),
        };

    /// <summary>Gets the reads that consist of exactly one request.</summary>
    public static Dictionary<string, ClientMethod> Reads { get; } =
        new()
        {
            ["GetAsync"] = (c, k, t) => c.GetAsync(k, t),
            ["CompareAndDeleteAsync of an absent key"] = (c, k, t) => c.CompareAndDeleteAsync(k, EntryVersion.None, t),
            ["GetManyAsync"] = (c, k, t) => c.GetManyAsync([k], t),
            ["HashGetAsync"] = (c, k, t) => c.HashGetAsync(k, "f", t),
            ["HashGetAllAsync"] = (c, k, t) => c.HashGetAllAsync(k, t),
            ["ElementsAsync"] = (c, k, t) => StartAsync(c.ElementsAsync(k, t)),
            ["GetJsonAsync"] = (c, k, t) => c.GetJsonAsync<int>(k, cancellationToken: t),
        };

    /// <summary>Gets all operations that require a key or a lock name.</summary>
    public static Dictionary<string, ClientMethod> WithKey { get; } =
        new([.. SingleWrites, .. Updates, .. Reads])
        {
            ["ExecuteAsync"] = (c, k, t) => c.ExecuteAsync(new Txn().Then(TxnOperation.Put(k, "2")), t),
            ["SnapshotAsync"] = (c, k, t) => c.SnapshotAsync([k], t),
            ["TransactAsync"] = (c, k, t) => c.TransactAsync(async tx => tx.Put(k, $"{await tx.GetAsync(k)}2"), t),
            ["GetAndRenewAsync"] = (c, k, t) => c.GetAndRenewAsync(k, t),
            ["DeletePrefixAsync"] = (c, k, t) => c.DeletePrefixAsync(k, null, t),
            ["WatchKeyAsync"] = (c, k, t) => StartAsync(c.WatchKeyAsync(k, null, t)),
            ["LockAsync"] = (c, k, t) => c.LockAsync(k, null, t),
            ["TryLockAsync"] = (c, k, t) => c.TryLockAsync(k, null, t),
            ["GetLockHolderAsync"] = (c, k, t) => c.GetLockHolderAsync(k, t),
        };

    /// <summary>Gets all operations.</summary>
    public static Dictionary<string, ClientMethod> All { get; } =
        new(WithKey)
        {
            ["KeysAsync"] = (c, k, t) => StartAsync(c.KeysAsync(k.Text, t)),
            ["EntriesAsync"] = (c, k, t) => StartAsync(c.EntriesAsync(k.Text, t)),
            ["KeysAsync of a range"] = (c, k, t) => StartAsync(c.KeysAsync(KeyRange.From(k), 1, t)),
            ["EntriesAsync of a range"] = (c, k, t) => StartAsync(c.EntriesAsync(KeyRange.From(k), 1, t)),
            ["GetPageAsync"] = (c, k, t) => c.GetPageAsync(KeyRange.Prefix(k), 1, t),
            ["CountAsync"] = (c, k, t) => c.CountAsync(KeyRange.Prefix(k), t),
            ["WatchAsync"] = (c, k, t) => StartAsync(c.WatchAsync(k.Text, null, t)),
            ["GrantLeaseAsync"] = (c, _, t) => c.GrantLeaseAsync(TimeSpan.FromSeconds(10), cancellationToken: t),
            ["GetLimitsAsync"] = (c, _, t) => c.GetLimitsAsync(t),
        };

    private static async Task StartAsync<T>(IAsyncEnumerable<T> sequence) => await sequence.AnyAsync();
}
