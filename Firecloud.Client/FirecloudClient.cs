using System.Diagnostics.Contracts;
using System.Runtime.CompilerServices;
using Akka.Actor;
using Akka.Configuration;
using Firecloud.Client.Calls;
using Firecloud.Client.Connections;
using Firecloud.Client.Entries;
using Firecloud.Client.Keys;
using Firecloud.Client.Locks;
using Firecloud.Client.Ranges;
using Firecloud.Client.Streams;
using Firecloud.Client.Transactions;
using Firecloud.Client.Watches;
using Firecloud.Common.Timing;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;
using Firecloud.Transport;

namespace Firecloud.Client;

/// <summary>
/// A client of Firecloud, a linearizable replicated key-value store. The client is thread-safe. Create one instance and reuse it
/// for the lifetime of the application.
/// </summary>
/// <remarks>See <see cref="IFirecloudClient"/> for the guarantees of the operations and the ways in which they fail.</remarks>
/// <example>
/// <code>
/// await using var store = await FirecloudClient.ConnectAsync("localhost:8808");
/// await store.PutAsync("greeting", "hello");
/// Console.WriteLine((await store.GetAsync("greeting"))?.Text);
/// </code>
/// </example>
public sealed class FirecloudClient : IFirecloudClient
{
    private readonly FirecloudClientOptions _options;
    private readonly Func<ValueTask>? _dispose; // Replaces closing if this instance shares the connection of another client.

    internal FirecloudClient(StoreOperations operations, FirecloudClientOptions options, Func<ValueTask>? dispose = null)
    {
        Operations = operations;
        _options = options;
        _dispose = dispose;
    }

    internal FirecloudClient(IClusterConnection connection, FirecloudClientOptions options)
        : this(new StoreOperations(connection, options), options) { }

    /// <summary>
    /// Gets the configuration that an application's actor system must include to communicate with Firecloud nodes directly.
    /// </summary>
    public static Config ActorSystemConfig => AkkaOverUdp.Config;

    /// <summary>
    /// Gets the internal implementation of the operations. Unlike the public methods, it does not copy the caller's arrays.
    /// </summary>
    internal StoreOperations Operations { get; }

    /// <inheritdoc cref="StoreOperations.IsOpen"/>
    internal bool IsOpen => Operations.IsOpen;

    /// <inheritdoc cref="StoreOperations.Nodes"/>
    internal NodeCalls Nodes => Operations.Nodes;

    /// <inheritdoc cref="StoreOperations.Time"/>
    internal TimeProvider Time
    {
        get => Operations.Time;
        set => Operations.Time = value;
    }

    internal SharedWatches Watches => Operations.Watches;

    internal RangeCalls Ranges => Operations.Ranges;

    internal TransactionRunner Transactions => Operations.Transactions;

    internal ClientLog Log => Operations.Log;

    internal TimeSpan OperationTimeout => Operations.Timeout;

    /// <summary>
    /// Creates a client that connects in the background. The nodes do not need to be running yet, because operations wait
    /// for the connection. See <see cref="FirecloudClientOptions.ConnectTimeout"/> for the limit.
    /// </summary>
    /// <param name="connectionString">
    /// A comma-separated list of one or more node addresses (host:port), followed by optional settings, for example
    /// <c>db1:8808,db2:8808,secret=file:/run/secret,operationTimeout=2s</c>. The settings are <c>secret</c>,
    /// <c>allowInsecure</c>, <c>nodeSystemName</c>, and the durations <c>operationTimeout</c>, <c>connectTimeout</c> and
    /// <c>quorumGrace</c>, which take the unit <c>ms</c> or <c>s</c>. The client discovers the remaining nodes automatically.
    /// </param>
    /// <param name="options">The client options, or null to use the defaults. The connection string overrides them.</param>
    /// <exception cref="ArgumentException">The connection string is null, has no address or is malformed.</exception>
    /// <exception cref="FirecloudRefusedException">The secret is invalid or cannot be read.</exception>
    public static FirecloudClient Create(string connectionString, FirecloudClientOptions? options = null)
    {
        var parsed = ConnectionString.Parse(connectionString, options);
        return Create(parsed.Nodes, parsed.Options);
    }

    /// <inheritdoc cref="Create(string, FirecloudClientOptions)" path="/summary"/>
    /// <param name="nodes">
    /// The addresses of one or more nodes, as host:port. The client discovers the remaining nodes automatically.
    /// </param>
    /// <param name="options">The client options, or null to use the defaults.</param>
    /// <exception cref="FirecloudRefusedException">The secret is invalid or cannot be read.</exception>
    /// <exception cref="ArgumentException">The list of nodes is empty, or an address is not of the form host:port.</exception>
    public static FirecloudClient Create(IReadOnlyList<string> nodes, FirecloudClientOptions? options = null)
    {
        ArgumentNullException.ThrowIfNull(nodes);
        options ??= new();
        return new(new RemoteConnection(ClientSystem.ParseAddresses(nodes), options, TimeProvider.System), options);
    }

    /// <summary>Creates a client and waits until a node has responded.</summary>
    /// <param name="connectionString">
    /// One or more node addresses and optional settings, for example <c>db1:8808,db2:8808,operationTimeout=2s</c>. See
    /// <see cref="Create(string, FirecloudClientOptions)"/> for the format.
    /// </param>
    /// <param name="options">The client options, or null to use the defaults. The connection string overrides them.</param>
    /// <param name="cancellationToken">A token that cancels the connection attempt.</param>
    /// <exception cref="ArgumentException">The connection string is null, has no address or is malformed.</exception>
    /// <exception cref="FirecloudRefusedException">
    /// No node responded within <see cref="FirecloudClientOptions.ConnectTimeout"/>, or the secret is invalid.
    /// </exception>
    /// <exception cref="OperationCanceledException">The connection attempt was cancelled.</exception>
    public static Task<FirecloudClient> ConnectAsync(
        string connectionString,
        FirecloudClientOptions? options = null,
        CancellationToken cancellationToken = default
    )
    {
        var parsed = ConnectionString.Parse(connectionString, options);
        return ConnectAsync(parsed.Nodes, parsed.Options, cancellationToken);
    }

    /// <summary>Creates a client and waits until a node has responded.</summary>
    /// <param name="nodes">
    /// The addresses of one or more nodes, as host:port. The client discovers the remaining nodes automatically.
    /// </param>
    /// <param name="options">The client options, such as timeouts and the secret.</param>
    /// <param name="cancellationToken">A token that cancels the connection attempt.</param>
    /// <exception cref="FirecloudRefusedException">
    /// No node responded within <see cref="FirecloudClientOptions.ConnectTimeout"/>, the secret is invalid, or a required native
    /// library is missing.
    /// </exception>
    /// <exception cref="ArgumentException">The list of nodes is empty, or an address is not of the form host:port.</exception>
    public static async Task<FirecloudClient> ConnectAsync(
        IReadOnlyList<string> nodes,
        FirecloudClientOptions? options = null,
        CancellationToken cancellationToken = default
    )
    {
        cancellationToken.ThrowIfCancellationRequested();
        var client = Create(nodes, options);
        try
        {
            await client.WaitUntilConnectedAsync(cancellationToken).ConfigureAwait(false);
            return client;
        }
        catch
        {
            await client.DisposeAsync().ConfigureAwait(false);
            throw;
        }
    }

    /// <inheritdoc cref="ConnectAsync(string, FirecloudClientOptions, CancellationToken)"/>
    [OverloadResolutionPriority(-1)] // A target-typed new() must select the overload that takes options.
    public static Task<FirecloudClient> ConnectAsync(string connectionString, CancellationToken cancellationToken) =>
        ConnectAsync(connectionString, null, cancellationToken);

    /// <inheritdoc cref="ConnectAsync(IReadOnlyList{string}, FirecloudClientOptions, CancellationToken)"/>
    [OverloadResolutionPriority(-1)] // A target-typed new() must select the overload that takes options.
    public static Task<FirecloudClient> ConnectAsync(IReadOnlyList<string> nodes, CancellationToken cancellationToken) =>
        ConnectAsync(nodes, null, cancellationToken);

    /// <summary>
    /// Creates a client with the default options for an application that has an actor system. If no addresses are given, the
    /// client uses the node that runs in the actor system. The client is closed when the actor system terminates.
    /// </summary>
    /// <inheritdoc cref="For(ActorSystem, FirecloudClientOptions, string[])" path="/param|/exception"/>
    public static FirecloudClient For(ActorSystem system, params string[] nodes) =>
        For(system, new FirecloudClientOptions(), nodes);

    /// <summary>
    /// Creates a client for an application that has an actor system. The actor system's configuration is never changed, and the
    /// client is closed when the actor system terminates. If no addresses are given, the client uses the node that runs in the
    /// actor system. Otherwise, the client connects to remote nodes through the application's actor system if its configuration
    /// includes <see cref="ActorSystemConfig"/>, or else through a private actor system.
    /// </summary>
    /// <param name="system">The application's actor system.</param>
    /// <param name="options">The client options, such as timeouts and the secret.</param>
    /// <param name="nodes">
    /// The addresses of remote nodes as host:port, or an empty array to use the node that runs in the actor system.
    /// </param>
    /// <exception cref="ArgumentException">
    /// No address was given and the actor system does not run a node, or an address is not of the form host:port.
    /// </exception>
    public static FirecloudClient For(ActorSystem system, FirecloudClientOptions options, params string[] nodes)
    {
        ArgumentNullException.ThrowIfNull(system);
        ArgumentNullException.ThrowIfNull(options);
        ArgumentNullException.ThrowIfNull(nodes);
        if (nodes.Length == 0 && LocalNode.Find(system) is not null)
            return new FirecloudClient(StoreOperations.ForLocalNode(system, options), options);
        var transports = system.Settings.Config.GetStringList("akka.remote.enabled-transports", []);
        var client = transports.Contains("akka.remote.firecloud-udp")
            ? new FirecloudClient(
                new RemoteConnection(ClientSystem.ParseAddresses(nodes), options, system.Time(), system),
                options
            )
            : Create(nodes, options);
        client.Operations.AttachTo(system);
        return client;
    }

    /// <inheritdoc cref="IFirecloudClient.WithTimeout"/>
    [Pure]
    public FirecloudClient WithTimeout(TimeSpan timeout) =>
        new(Operations.WithTimeout(FirecloudClientOptions.ValidateTimeout(timeout, nameof(timeout))), _options, () => default);

    IFirecloudClient IFirecloudClient.WithTimeout(TimeSpan timeout) => WithTimeout(timeout);

    /// <inheritdoc/>
    public async Task<FirecloudLimits> GetLimitsAsync(CancellationToken cancellationToken = default)
    {
        Operations.ThrowIfClosed();
        cancellationToken.ThrowIfCancellationRequested();
        if (Operations.Connection.Store.Limits is null)
            await Operations.Connection.WaitUntilConnectedAsync(OperationTimeout, cancellationToken).ConfigureAwait(false);
        var limits = Operations.Transactions.Limits;
        return new FirecloudLimits(limits.MaxKeyBytes, limits.MaxValueBytes, Transaction.MaxKeys, limits.MaxCommitBytes);
    }

    /// <inheritdoc/>
    public Task<Entry?> GetAsync(StoreKey key, CancellationToken cancellationToken = default) =>
        CallAsync(key, ClientOperations.Get, ResultConverter.ToEntry, cancellationToken);

    /// <inheritdoc/>
    public Task<Entry?> GetAndRenewAsync(StoreKey key, CancellationToken cancellationToken = default) =>
        CompoundOperations.GetAndRenewAsync(Operations, CheckCall(key), cancellationToken);

    /// <inheritdoc/>
    public Task<EntryVersion> PutAsync(
        StoreKey key,
        StoreValue value,
        Expiry expiry = default,
        CancellationToken cancellationToken = default
    ) => CallAsync(key, ClientOperations.CreatePut(value, expiry), ResultConverter.ToVersion, cancellationToken);

    /// <inheritdoc/>
    public Task<ReplaceResult> GetAndPutAsync(
        StoreKey key,
        StoreValue value,
        Expiry expiry = default,
        CancellationToken cancellationToken = default
    )
    {
        var put = ClientOperations.CreatePut(value, expiry) with { ReturnsOld = true };
        return Replacements.RunAsync(Operations, CheckCall(key), put, expiry, cancellationToken);
    }

    /// <inheritdoc/>
    public Task<bool> DeleteAsync(StoreKey key, CancellationToken cancellationToken = default) =>
        CallAsync(key, ClientOperations.Delete, ResultConverter.IsApplied, cancellationToken);

    /// <inheritdoc/>
    public Task<ReplaceResult> GetAndDeleteAsync(StoreKey key, CancellationToken cancellationToken = default) =>
        Replacements.RunAsync(Operations, CheckCall(key), Operation.Delete(returnsOld: true), default, cancellationToken);

    /// <inheritdoc/>
    public Task<CompareAndSetResult> CompareAndSetAsync(
        StoreKey key,
        EntryVersion expected,
        StoreValue value,
        Expiry expiry = default,
        CancellationToken cancellationToken = default
    ) => CompareAsync(key, ClientOperations.CreateCompareAndSet(expected, value, expiry), cancellationToken);

    /// <inheritdoc/>
    public Task<CompareAndSetResult> CompareAndSetAsync(
        StoreKey key,
        StoreValue expected,
        StoreValue value,
        Expiry expiry = default,
        CancellationToken cancellationToken = default
    ) => CompareAsync(key, ClientOperations.CreateCompareAndSet(expected, value, expiry), cancellationToken);

    /// <inheritdoc/>
    public Task<CompareAndSetResult> CompareAndDeleteAsync(
        StoreKey key,
        EntryVersion expected,
        CancellationToken cancellationToken = default
    ) =>
        // EntryVersion.None requires the key to be absent, so there is nothing to delete. A read is enough to check that.
        expected.IsNone
            ? CallAsync(
                key,
                ClientOperations.Get,
                result => new CompareAndSetResult(result.Value is null, EntryVersion.None, ResultConverter.ToEntry(result)),
                cancellationToken
            )
            : CompareAsync(key, ClientOperations.CreateCompareAndDelete(expected), cancellationToken);

    /// <inheritdoc/>
    public Task<CompareAndSetResult> CompareAndDeleteAsync(
        StoreKey key,
        StoreValue expected,
        CancellationToken cancellationToken = default
    ) => CompareAsync(key, ClientOperations.CreateCompareAndDelete(expected), cancellationToken);

    /// <inheritdoc/>
    public Task<Entry?> UpdateAsync(
        StoreKey key,
        Func<Entry?, EntryChange> update,
        CancellationToken cancellationToken = default
    ) => CompoundOperations.UpdateAsync(Operations, CheckCall(key), update, cancellationToken);

    /// <inheritdoc/>
    public Task<bool> ExpireAsync(StoreKey key, Expiry expiry, CancellationToken cancellationToken = default)
    {
        var touch = expiry.ApplyTo(Operation.FromUpdate(new Update { Change = UpdateChange.Keep, Expiry = expiry.Rule }));
        return CallAsync(key, touch, ResultConverter.IsApplied, cancellationToken);
    }

    /// <inheritdoc/>
    public Task<long> IncrementAsync(
        StoreKey key,
        long delta = 1,
        Expiry initialExpiry = default,
        CancellationToken cancellationToken = default
    ) => CallAsync(key, initialExpiry.ApplyTo(Operation.Increment(delta)), result => result.Number, cancellationToken);

    /// <inheritdoc/>
    public Task<TxnResult> ExecuteAsync(Txn txn, CancellationToken cancellationToken = default) =>
        ConditionalTransactions.ExecuteAsync(Operations, txn, cancellationToken);

    /// <inheritdoc/>
    public Task<T> TransactAsync<T>(Func<ITransaction, Task<T>> body, CancellationToken cancellationToken = default) =>
        FunctionTransaction.RunAsync(Operations, body, cancellationToken);

    /// <inheritdoc/>
    public Task<IReadOnlyList<Entry?>> SnapshotAsync(IEnumerable<StoreKey> keys, CancellationToken cancellationToken = default) =>
        ConditionalTransactions.SnapshotAsync(Operations, keys, cancellationToken);

    /// <inheritdoc/>
    public Task<IReadOnlyList<KeyValuePair<StoreKey, Entry>>> SnapshotAsync(
        KeyRange range,
        CancellationToken cancellationToken = default
    ) => FirecloudScans.SnapshotAsync(Operations, range, cancellationToken);

    /// <inheritdoc/>
    public Task<IReadOnlyList<Entry?>> GetManyAsync(IEnumerable<StoreKey> keys, CancellationToken cancellationToken = default) =>
        Batches.GetAsync(Operations, keys, cancellationToken);

    /// <inheritdoc/>
    public Task<IReadOnlyList<EntryVersion>> PutManyAsync(
        IEnumerable<KeyValuePair<StoreKey, StoreValue>> entries,
        Expiry expiry = default,
        CancellationToken cancellationToken = default
    ) => Batches.PutAsync(Operations, entries, expiry, cancellationToken);

    /// <inheritdoc/>
    public Task<int> DeleteManyAsync(IEnumerable<StoreKey> keys, CancellationToken cancellationToken = default) =>
        Batches.DeleteAsync(Operations, keys, cancellationToken);

    /// <inheritdoc/>
    public Task<StoreValue?> HashGetAsync(StoreKey key, StoreKey field, CancellationToken cancellationToken = default) =>
        CollectionReads.GetFieldAsync(Operations, CheckCall(key), field.Bytes.AsSpan().ToArray(), cancellationToken);

    /// <inheritdoc/>
    public Task<IReadOnlyDictionary<StoreKey, StoreValue>> HashGetAllAsync(
        StoreKey key,
        CancellationToken cancellationToken = default
    ) => CollectionReads.GetFieldsAsync(Operations, CheckCall(key), cancellationToken);

    /// <inheritdoc/>
    public Task<bool> HashSetAsync(
        StoreKey key,
        StoreKey field,
        StoreValue value,
        CancellationToken cancellationToken = default
    ) => WriteHashAsync(key, Hashes.CreateChange(UpdateChange.HashSet, field, value), r => r.Number > 0, cancellationToken);

    /// <inheritdoc/>
    public Task<int> HashSetAsync(
        StoreKey key,
        IEnumerable<KeyValuePair<StoreKey, StoreValue>> fields,
        CancellationToken cancellationToken = default
    ) => WriteHashAsync(key, Hashes.CreateChange(UpdateChange.HashSet, fields), r => (int)r.Number, cancellationToken);

    /// <inheritdoc/>
    public Task<bool> HashDeleteAsync(StoreKey key, StoreKey field, CancellationToken cancellationToken = default) =>
        WriteHashAsync(
            key,
            Hashes.CreateChange(UpdateChange.HashRemove, field, ""),
            ResultConverter.IsApplied,
            cancellationToken
        );

    /// <inheritdoc/>
    public Task<long> HashIncrementAsync(
        StoreKey key,
        StoreKey field,
        long delta = 1,
        CancellationToken cancellationToken = default
    ) => WriteHashAsync(key, Hashes.CreateIncrement(field, delta), r => r.Number, cancellationToken);

    /// <inheritdoc/>
    public IAsyncEnumerable<CollectionElement> ElementsAsync(StoreKey key, CancellationToken cancellationToken = default) =>
        CollectionReads.GetElementsAsync(Operations, CheckCall(key), cancellationToken);

    /// <inheritdoc/>
    public IAsyncEnumerable<StoreKey> KeysAsync(
        KeyRange range,
        int? limit = null,
        CancellationToken cancellationToken = default
    ) => FirecloudScans.KeysAsync(Operations, range, limit, cancellationToken);

    /// <inheritdoc/>
    public IAsyncEnumerable<KeyValuePair<StoreKey, Entry>> EntriesAsync(
        KeyRange range,
        int? limit = null,
        CancellationToken cancellationToken = default
    ) => FirecloudScans.EntriesAsync(Operations, range, limit, cancellationToken);

    /// <inheritdoc/>
    public Task<EntryPage> GetPageAsync(KeyRange range, int limit, CancellationToken cancellationToken = default) =>
        FirecloudScans.GetPageAsync(Operations, range, limit, cancellationToken);

    /// <inheritdoc/>
    public Task<long> DeletePrefixAsync(
        StoreKey prefix,
        IProgress<BulkProgress>? progress = null,
        CancellationToken cancellationToken = default
    ) => PrefixDeletion.RunAsync(Operations, prefix, database: 0, progress, cancellationToken);

    /// <inheritdoc/>
    public IAsyncEnumerable<WatchEvent> WatchAsync(
        string prefix = "",
        WatchOptions? options = null,
        CancellationToken cancellationToken = default
    ) => FirecloudWatches.WatchPrefixAsync(Operations, prefix, options, cancellationToken);

    /// <inheritdoc/>
    public IAsyncEnumerable<WatchEvent> WatchKeyAsync(
        StoreKey key,
        WatchOptions? options = null,
        CancellationToken cancellationToken = default
    ) => FirecloudWatches.WatchKeyAsync(Operations, CheckCall(key), options, cancellationToken);

    /// <inheritdoc/>
    public Task<IFirecloudLock> LockAsync(
        StoreKey name,
        LockOptions? options = null,
        CancellationToken cancellationToken = default
    ) => FirecloudLocks.LockAsync(Operations, name, options ?? new(), cancellationToken);

    /// <inheritdoc/>
    public Task<IFirecloudLock?> TryLockAsync(
        StoreKey name,
        LockOptions? options = null,
        CancellationToken cancellationToken = default
    ) => FirecloudLocks.AcquireAsync(Operations, name, options ?? new(), TimeSpan.Zero, cancellationToken);

    /// <inheritdoc/>
    public Task<LockHolder?> GetLockHolderAsync(StoreKey name, CancellationToken cancellationToken = default) =>
        FirecloudLocks.GetHolderAsync(Operations, name, cancellationToken);

    /// <inheritdoc/>
    [Pure]
    public FirecloudLog<StoreValue> GetLog(StoreKey key, LogOptions? options = null) =>
        new(new DurableLog(Operations, key.CopyToKey(), options ?? new()), StreamCodec.Bytes);

    /// <inheritdoc/>
    [Pure]
    public FirecloudQueue<StoreValue> GetQueue(StoreKey key, QueueOptions? options = null) =>
        new(new WorkQueue(Operations, key.CopyToKey(), options ?? new()), StreamCodec.Bytes);

    /// <summary>Requests the status of one node, which includes that node's view of the other members.</summary>
    /// <param name="node">The address of the node, as host:port.</param>
    /// <param name="timeout">The maximum time to wait for the node's response.</param>
    /// <exception cref="FirecloudRefusedException">The node did not respond in time.</exception>
    internal Task<NodeStatus> StatusAsync(string node, TimeSpan timeout) => Nodes.StatusAsync(node, timeout);

    /// <summary>Waits until a node has responded, and throws if none does within the connect timeout.</summary>
    internal Task WaitUntilConnectedAsync(CancellationToken cancellationToken) =>
        Operations.Connection.WaitUntilConnectedAsync(_options.ConnectTimeout, cancellationToken);

    /// <summary>
    /// Closes the client. Pending operations are refused, or have an unknown outcome if a write was already sent.
    /// </summary>
    public ValueTask DisposeAsync() => _dispose?.Invoke() ?? ProcessExit.DelayUntilAsync(Operations.CloseAsync().AsTask());

    /// <summary>
    /// Starts closing the client and returns without waiting. Prefer <see cref="DisposeAsync"/>, which waits until the client is
    /// closed.
    /// </summary>
    public void Dispose() => _ = DisposeAsync().AsTask();

    /// <summary>Returns a view of this client whose disposal runs a callback instead of closing the connection.</summary>
    internal FirecloudClient WithDisposal(Func<ValueTask> dispose) => new(Operations, _options, dispose);

    /// <summary>Executes an operation and returns its result without converting it to a public result type.</summary>
    internal Task<OperationResult> RunAsync(
        StoreKey key,
        Operation operation,
        TimeSpan? timeout,
        CancellationToken cancellationToken
    ) => Operations.RunAsync(key, operation, GetTimeout(timeout), cancellationToken);

    /// <summary>
    /// Submits several independent operations as one batch, and returns their results in the order of the input.
    /// </summary>
    internal Task<OperationResult[]> RunAsync(
        IReadOnlyList<(StoreKey Key, Operation Operation)> operations,
        TimeSpan? timeout,
        CancellationToken cancellationToken,
        bool isInternal = false
    ) => Operations.RunBatchAsync(operations, GetTimeout(timeout), isInternal, cancellationToken);

    private TimeSpan GetTimeout(TimeSpan? timeout) =>
        timeout is { } value ? FirecloudClientOptions.ValidateTimeout(value, nameof(timeout)) : OperationTimeout;

    internal Task<T> CallAsync<T>(
        StoreKey key,
        Operation operation,
        Func<OperationResult, T> convert,
        CancellationToken cancellationToken
    ) => Operations.CallAsync(CheckCall(key), operation, convert, cancellationToken);

    private Task<T> WriteHashAsync<T>(StoreKey key, Operation edit, Func<OperationResult, T> convert, CancellationToken token) =>
        Operations.WriteHashAsync(CheckCall(key), edit, convert, token);

    /// <summary>Throws if the client is closed or the key is empty, and otherwise returns a copy of the key.</summary>
    private StoreKey CheckCall(StoreKey key)
    {
        Operations.ThrowIfClosed();
        return key.Copy();
    }

    private Task<CompareAndSetResult> CompareAsync(StoreKey key, Operation operation, CancellationToken cancellationToken) =>
        CallAsync(key, operation, ResultConverter.ToCompareAndSetResult, cancellationToken);
}
