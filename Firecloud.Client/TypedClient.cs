using System.Text.Json;
using System.Text.Json.Serialization.Metadata;
using Firecloud.Client.Transactions;
using static Firecloud.Client.Json.JsonValues;

namespace Firecloud.Client;

/// <summary>
/// A view of a client whose values are JSON of one type. It is thread-safe, and its operations have the guarantees and the
/// exceptions of <see cref="IFirecloudClient"/>. A stored value that is not valid for the type causes a <see cref="JsonException"/>.
/// </summary>
/// <typeparam name="T">The type of the values.</typeparam>
/// <example><code>var flags = store.WithPrefix("t/acme/flags/").As&lt;Flag&gt;();</code></example>
public sealed class TypedClient<T>
{
    private readonly JsonTypeInfo<T> _type;

    internal TypedClient(IFirecloudClient client, JsonTypeInfo<T> type)
    {
        ArgumentNullException.ThrowIfNull(client);
        ArgumentNullException.ThrowIfNull(type);
        Client = client;
        _type = type;
    }

    /// <summary>Gets the untyped client with the same prefix, for the operations that need no type.</summary>
    public IFirecloudClient Client { get; }

    /// <summary>Reads a key, or returns null if it does not exist.</summary>
    public Task<JsonEntry<T>?> GetAsync(StoreKey key, CancellationToken cancellationToken = default) =>
        Client.GetJsonAsync(key, _type, cancellationToken);

    /// <summary>Sets the value of a key, and returns its new version.</summary>
    public Task<EntryVersion> PutAsync(
        StoreKey key,
        T value,
        Expiry expiry = default,
        CancellationToken cancellationToken = default
    ) => Client.PutJsonAsync(key, value, _type, expiry, cancellationToken);

    /// <summary>Sets a key if it has the expected version, which is <see cref="EntryVersion.None"/> for an absent key.</summary>
    public Task<CompareAndSetResult> CompareAndSetAsync(
        StoreKey key,
        EntryVersion expected,
        T value,
        Expiry expiry = default,
        CancellationToken cancellationToken = default
    ) => Client.CompareAndSetJsonAsync(key, expected, value, _type, expiry, cancellationToken);

    /// <summary>Atomically replaces a value with the result of a function, which may be called several times.</summary>
    public Task<JsonEntry<T>> UpdateAsync(
        StoreKey key,
        Func<T?, T> update,
        Expiry expiry = default,
        CancellationToken cancellationToken = default
    ) => Client.UpdateJsonAsync(key, update, _type, expiry, cancellationToken);

    /// <summary>Deletes a key, and returns true if it existed.</summary>
    public Task<bool> DeleteAsync(StoreKey key, CancellationToken cancellationToken = default) =>
        Client.DeleteAsync(key, cancellationToken);

    /// <summary>Reads several keys independently of each other. An entry is null if its key does not exist.</summary>
    public async Task<IReadOnlyList<JsonEntry<T>?>> GetManyAsync(
        IEnumerable<StoreKey> keys,
        CancellationToken cancellationToken = default
    ) =>
        [
            .. (await Client.GetManyAsync(keys, cancellationToken).ConfigureAwait(false)).Select(entry =>
                Deserialize(entry, _type)
            ),
        ];

    /// <summary>Sets several keys, not atomically as a group, and returns their new versions.</summary>
    public Task<IReadOnlyList<EntryVersion>> PutManyAsync(
        IEnumerable<KeyValuePair<StoreKey, T>> entries,
        Expiry expiry = default,
        CancellationToken cancellationToken = default
    ) =>
        Client.PutManyAsync(
            entries.Select(row => KeyValuePair.Create(row.Key, new StoreValue(Serialize(row.Value, _type)))),
            expiry,
            cancellationToken
        );

    /// <summary>Reads all keys of a range at one instant. The default range is the whole view.</summary>
    public async Task<IReadOnlyList<KeyValuePair<StoreKey, JsonEntry<T>>>> SnapshotAsync(
        KeyRange? range = null,
        CancellationToken cancellationToken = default
    ) => Deserialize(await Client.SnapshotAsync(range ?? KeyRange.All, cancellationToken).ConfigureAwait(false), _type);

    /// <summary>Lists the keys of a range in pages. The default range is the whole view.</summary>
    public IAsyncEnumerable<KeyValuePair<StoreKey, JsonEntry<T>>> EntriesAsync(
        KeyRange? range = null,
        int? limit = null,
        CancellationToken cancellationToken = default
    ) => Client.EntriesAsync(range ?? KeyRange.All, limit, cancellationToken).Select(row => Deserialize(row, _type));

    /// <summary>Reads the first keys of a range, and returns a cursor for <see cref="KeyRange.After"/>.</summary>
    public async Task<JsonPage<T>> GetPageAsync(KeyRange range, int limit, CancellationToken cancellationToken = default)
    {
        var page = await Client.GetPageAsync(range, limit, cancellationToken).ConfigureAwait(false);
        return new JsonPage<T>(Deserialize(page.Entries, _type), page.Cursor);
    }

    /// <summary>Watches the keys that start with a prefix. See <see cref="IFirecloudClient.WatchAsync"/>.</summary>
    public IAsyncEnumerable<JsonWatchEvent<T>> WatchAsync(
        string prefix = "",
        WatchOptions? options = null,
        CancellationToken cancellationToken = default
    ) => Client.WatchAsync(prefix, options, cancellationToken).Select(change => new JsonWatchEvent<T>(change, _type));

    /// <summary>Returns this view within a transaction, so that one transaction can use several views.</summary>
    /// <param name="transaction">A transaction of this view's client, or of a client with a shorter prefix.</param>
    /// <exception cref="ArgumentException">The keys of this view are outside the prefix of the transaction.</exception>
    public TypedTransaction<T> In(ITransaction transaction)
    {
        ArgumentNullException.ThrowIfNull(transaction);
        return new(PrefixedTransaction.Narrow(transaction, (Client as PrefixedClient)?.Prefix.Text ?? ""), _type);
    }
}

/// <summary>The keys of a <see cref="TypedClient{T}"/> within a transaction. See <see cref="ITransaction"/>.</summary>
/// <typeparam name="T">The type of the values.</typeparam>
public sealed class TypedTransaction<T>
{
    private readonly ITransaction _transaction;
    private readonly JsonTypeInfo<T> _type;

    internal TypedTransaction(ITransaction transaction, JsonTypeInfo<T> type)
    {
        _transaction = transaction;
        _type = type;
    }

    /// <summary>Reads a key, or returns null if it does not exist.</summary>
    public Task<JsonEntry<T>?> GetAsync(StoreKey key) => _transaction.GetJsonAsync(key, _type);

    /// <summary>Reads the first keys of a range. The default range is the whole view.</summary>
    public async Task<IReadOnlyList<KeyValuePair<StoreKey, JsonEntry<T>>>> EntriesAsync(
        KeyRange? range = null,
        int? limit = null
    ) => Deserialize(await _transaction.EntriesAsync(range ?? KeyRange.All, limit).ConfigureAwait(false), _type);

    /// <summary>Counts the keys of a range. The default range is the whole view.</summary>
    public Task<long> CountAsync(KeyRange? range = null) => _transaction.CountAsync(range ?? KeyRange.All);

    /// <summary>Sets the value of a key when the transaction commits.</summary>
    public void Put(StoreKey key, T value, Expiry expiry = default) => _transaction.PutJson(key, value, _type, expiry);

    /// <summary>Deletes a key when the transaction commits.</summary>
    public void Delete(StoreKey key) => _transaction.Delete(key);
}

/// <summary>One page of a scan of a <see cref="TypedClient{T}"/>.</summary>
/// <typeparam name="T">The type of the values.</typeparam>
/// <inheritdoc cref="EntryPage" path="/param"/>
public sealed record JsonPage<T>(IReadOnlyList<KeyValuePair<StoreKey, JsonEntry<T>>> Entries, string? Cursor);

/// <summary>An event of a watch of a <see cref="TypedClient{T}"/>.</summary>
/// <typeparam name="T">The type of the values.</typeparam>
public sealed class JsonWatchEvent<T>
{
    private readonly WatchEvent _change;
    private readonly JsonTypeInfo<T> _type;

    internal JsonWatchEvent(WatchEvent change, JsonTypeInfo<T> type)
    {
        _change = change;
        _type = type;
    }

    /// <summary>Gets the kind of the event.</summary>
    public WatchEventKind Kind => _change.Kind;

    /// <summary>Gets the affected key, which is empty unless the event is Set or Deleted.</summary>
    public StoreKey Key => _change.Key;

    /// <summary>Gets the value and version of the key for a Set event, and otherwise null.</summary>
    /// <exception cref="JsonException">The value is not valid for the type. The watch can still continue.</exception>
    public JsonEntry<T>? Entry => field ??= Deserialize(_change.Entry, _type);

    /// <summary>Gets a value indicating whether a Deleted event was caused by an expiration.</summary>
    public bool HasExpired => _change.HasExpired;

    /// <inheritdoc cref="WatchEvent.ResumeToken"/>
    public string? ResumeToken => _change.ResumeToken;
}
