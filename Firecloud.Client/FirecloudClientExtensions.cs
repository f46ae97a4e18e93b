using System.ComponentModel;
using System.Diagnostics.Contracts;
using System.Runtime.CompilerServices;
using Firecloud.Client.Ranges;
using Firecloud.Client.Transactions;

namespace Firecloud.Client;

/// <summary>Provides shorter forms of common <see cref="IFirecloudClient"/> operations.</summary>
public static class FirecloudClientExtensions
{
    private const string UnsupportedResult =
        "A transaction function must return a Task, a ValueTask or nothing. Make the function async, and await its operations.";

    /// <summary>Sets a key to a value that never expires.</summary>
    /// <param name="client">The client that executes the operation.</param>
    /// <param name="key">The key, from 1 byte up to the cluster's key size limit.</param>
    /// <param name="value">The value, up to the cluster's value size limit.</param>
    /// <param name="cancellationToken">A token that cancels the operation.</param>
    /// <inheritdoc cref="IFirecloudClient.PutAsync" path="/returns|/exception"/>
    public static Task<EntryVersion> PutAsync(
        this IFirecloudClient client,
        StoreKey key,
        StoreValue value,
        CancellationToken cancellationToken
    ) => client.PutAsync(key, value, default, cancellationToken);

    /// <summary>Atomically sets a key if it does not exist.</summary>
    /// <param name="client">The client that executes the operation.</param>
    /// <param name="key">The key, from 1 byte up to the cluster's key size limit.</param>
    /// <param name="value">The value, up to the cluster's value size limit.</param>
    /// <param name="expiry">The expiration of the value. By default, the value never expires.</param>
    /// <param name="cancellationToken">A token that cancels the operation.</param>
    /// <returns>True if the key was created; false if it already exists.</returns>
    /// <inheritdoc cref="IFirecloudClient.PutAsync" path="/exception"/>
    public static async Task<bool> TryAddAsync(
        this IFirecloudClient client,
        StoreKey key,
        StoreValue value,
        Expiry expiry = default,
        CancellationToken cancellationToken = default
    ) =>
        (await client.CompareAndSetAsync(key, EntryVersion.None, value, expiry, cancellationToken).ConfigureAwait(false)).Swapped;

    /// <summary>Runs a function without a result as a transaction. See <see cref="IFirecloudClient.TransactAsync"/>.</summary>
    /// <param name="client">The client that executes the transaction.</param>
    /// <param name="body">The function, which must have no side effects because it can run several times.</param>
    /// <param name="cancellationToken">A token that cancels the transaction, unless its commit has been sent.</param>
    /// <inheritdoc cref="IFirecloudClient.ExecuteAsync" path="/exception"/>
    public static Task TransactAsync(
        this IFirecloudClient client,
        Func<ITransaction, Task> body,
        CancellationToken cancellationToken = default
    )
    {
        ArgumentNullException.ThrowIfNull(body);
        return client.TransactAsync(
            async transaction =>
            {
                var task = body(transaction);
                await task.ConfigureAwait(false);
                // Returning a task makes the transaction fail.
                return Transactions.FunctionTransaction.IsNestedTask(task.GetType()) ? task : null;
            },
            cancellationToken
        );
    }

    /// <inheritdoc cref="TransactAsync(IFirecloudClient, Func{ITransaction, Task}, CancellationToken)"/>
    [OverloadResolutionPriority(-1)] // An async lambda would otherwise be ambiguous between Task and ValueTask.
    public static Task TransactAsync(
        this IFirecloudClient client,
        Func<ITransaction, ValueTask> body,
        CancellationToken cancellationToken = default
    )
    {
        ArgumentNullException.ThrowIfNull(body);
        return client.TransactAsync(transaction => body(transaction).AsTask(), cancellationToken);
    }

    /// <inheritdoc cref="IFirecloudClient.TransactAsync"/>
    [OverloadResolutionPriority(-1)]
    public static Task<T> TransactAsync<T>(
        this IFirecloudClient client,
        Func<ITransaction, ValueTask<T>> body,
        CancellationToken cancellationToken = default
    )
    {
        ArgumentNullException.ThrowIfNull(body);
        return client.TransactAsync(transaction => body(transaction).AsTask(), cancellationToken);
    }

    /// <summary>
    /// Causes a compiler error for a function whose result would be discarded, such as the result of <c>ConfigureAwait</c>.
    /// </summary>
    /// <inheritdoc cref="IFirecloudClient.TransactAsync" path="/param"/>
    /// <exception cref="NotSupportedException">Always.</exception>
    [Obsolete(UnsupportedResult, error: true), EditorBrowsable(EditorBrowsableState.Never), OverloadResolutionPriority(-2)]
    public static Task TransactAsync<T>(
        this IFirecloudClient client,
        Func<ITransaction, T> body,
        CancellationToken cancellationToken = default
    ) => throw new NotSupportedException(UnsupportedResult);

    /// <summary>Runs a synchronous function that only writes, and commits its writes atomically.</summary>
    /// <exception cref="InvalidOperationException">The function is async void, or it reads. Nothing was written.</exception>
    /// <inheritdoc cref="TransactAsync(IFirecloudClient, Func{ITransaction, Task}, CancellationToken)"/>
    [OverloadResolutionPriority(-3)]
    public static Task TransactAsync(
        this IFirecloudClient client,
        Action<ITransaction> body,
        CancellationToken cancellationToken = default
    )
    {
        ArgumentNullException.ThrowIfNull(body);
        return client.TransactAsync(
            transaction =>
            {
                WriteOnlyTransaction.Run(transaction, body);
                return Task.FromResult(true);
            },
            cancellationToken
        );
    }

    /// <summary>Lists the keys that start with a prefix, in byte order.</summary>
    /// <param name="client">The client that executes the operation.</param>
    /// <param name="prefix">The key prefix, or an empty string to list all keys.</param>
    /// <param name="cancellationToken">A token that cancels the scan.</param>
    /// <inheritdoc cref="IFirecloudClient.KeysAsync" path="/remarks|/exception"/>
    public static IAsyncEnumerable<StoreKey> KeysAsync(
        this IFirecloudClient client,
        string prefix = "",
        CancellationToken cancellationToken = default
    ) => client.KeysAsync(KeyRange.Prefix(prefix), null, cancellationToken);

    /// <summary>Lists the keys that start with a prefix together with their values, in byte order.</summary>
    /// <inheritdoc cref="KeysAsync" path="/remarks|/param|/exception"/>
    public static IAsyncEnumerable<KeyValuePair<StoreKey, Entry>> EntriesAsync(
        this IFirecloudClient client,
        string prefix = "",
        CancellationToken cancellationToken = default
    ) => client.EntriesAsync(KeyRange.Prefix(prefix), null, cancellationToken);

    /// <summary>Counts the keys of a range at one instant. The node counts them, so no keys are transferred.</summary>
    /// <remarks>
    /// A range that exceeds the limits of a snapshot, which allow for at least a million keys, is counted in several parts. An
    /// implementation other than <see cref="FirecloudClient"/> counts the result of <see cref="IFirecloudClient.KeysAsync"/>.
    /// </remarks>
    /// <param name="client">The client that executes the operation.</param>
    /// <param name="range">The keys to count.</param>
    /// <param name="cancellationToken">A token that cancels the scan.</param>
    /// <inheritdoc cref="IFirecloudClient.KeysAsync" path="/exception"/>
    public static Task<long> CountAsync(
        this IFirecloudClient client,
        KeyRange range,
        CancellationToken cancellationToken = default
    ) =>
        client switch
        {
            FirecloudClient own => FirecloudScans.CountAsync(own.Operations, range, cancellationToken),
            PrefixedClient view => view.Inner.CountAsync(view.Prefix.Add(range), cancellationToken),
            _ => client.KeysAsync(range, null, cancellationToken).LongCountAsync(cancellationToken).AsTask(),
        };

    /// <summary>
    /// Acquires a lease, which is a lock with a new, unique name. Attach keys to it with <see cref="Expiry.With"/>. The client
    /// renews the lease until it is disposed.
    /// </summary>
    /// <param name="client">The client that holds the lease.</param>
    /// <param name="duration">The time for which the lease outlasts its last renewal, from 1 second to 1 hour.</param>
    /// <param name="namePrefix">The start of the lock's name, which must be within the key prefixes of a restricted user.</param>
    /// <param name="cancellationToken">A token that cancels the operation.</param>
    /// <inheritdoc cref="IFirecloudClient.LockAsync" path="/exception"/>
    public static Task<IFirecloudLock> GrantLeaseAsync(
        this IFirecloudClient client,
        TimeSpan duration,
        string namePrefix = "lease/",
        CancellationToken cancellationToken = default
    )
    {
        ArgumentNullException.ThrowIfNull(namePrefix);
        ArgumentOutOfRangeException.ThrowIfLessThan(duration, LockOptions.MinLease);
        ArgumentOutOfRangeException.ThrowIfGreaterThan(duration, LockOptions.MaxLease);
        var options = new LockOptions { Lease = duration, Watch = false };
        return client.LockAsync($"{namePrefix}{Guid.NewGuid():N}", options, cancellationToken);
    }

    /// <summary>
    /// Returns a view of the keys that start with a prefix. The view adds the prefix to every key, range and lock name, and
    /// removes it from the results. Disposing the view has no effect.
    /// </summary>
    /// <param name="client">The client or view whose connection the new view shares.</param>
    /// <param name="prefix">The prefix, which must not be empty.</param>
    /// <exception cref="ArgumentException">The prefix is null or empty.</exception>
    /// <example><code>var flags = store.WithPrefix("t/acme/flags/").As&lt;Flag&gt;();</code></example>
    [Pure]
    public static IFirecloudClient WithPrefix(this IFirecloudClient client, string prefix)
    {
        ArgumentNullException.ThrowIfNull(client);
        ArgumentException.ThrowIfNullOrEmpty(prefix);
        return client is PrefixedClient view
            ? new PrefixedClient(view.Inner, new KeyPrefix(view.Prefix.Text + prefix))
            : new PrefixedClient(client, new KeyPrefix(prefix));
    }
}
