using Akka.Actor;
using Akka.Configuration;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Model;
using Firecloud.Transport;
using Firecloud.Transport.Timing;

namespace Firecloud.Client;

/// <summary>
/// A client of Firecloud, a linearizable replicated key-value store. The client is thread-safe. Create one instance and reuse it
/// for the lifetime of the application.
/// </summary>
/// <remarks>
/// The client automatically retries each operation at other nodes until the operation's timeout expires. An operation takes
/// effect at most once, regardless of retries.
/// </remarks>
public sealed class FirecloudClient : IAsyncDisposable, IDisposable
{
    private readonly IClusterConnection _connection;
    private readonly FirecloudClientOptions _options;
    private readonly CallDispatcher _calls;

    private FirecloudClient(IClusterConnection connection, FirecloudClientOptions options)
    {
        (_connection, _options) = (connection, options);
        _calls = new CallDispatcher(connection, options);
        Nodes = new NodeCalls(connection, options);
    }

    /// <summary>
    /// Gets the configuration that an application's actor system must include to communicate with Firecloud nodes directly.
    /// </summary>
    public static Config ActorSystemConfig => AkkaOverUdp.Config;

    /// <summary>
    /// Gets a value indicating whether the client is usable: it is not disposed and its actor system is running.
    /// </summary>
    internal bool IsOpen => _calls.IsOpen;

    /// <summary>Gets the helper that sends status requests and admin commands to individual nodes.</summary>
    internal NodeCalls Nodes { get; }

    /// <summary>Gets or sets the clock that locks, watches, backups and the cache use. Tests replace the clock.</summary>
    internal TimeProvider Time { get; set; } = TimeProvider.System;

    internal SharedWatches Watches => LazyInitializer.EnsureInitialized(ref field, () => new SharedWatches(Nodes));

    /// <summary>
    /// Creates a client that connects in the background. The nodes do not need to be running yet, because each operation waits
    /// for the connection until its timeout expires.
    /// </summary>
    /// <param name="nodes">
    /// The addresses of one or more nodes, as host:port. The client discovers the remaining nodes automatically.
    /// </param>
    /// <param name="options">The client options, or null to use the defaults.</param>
    /// <exception cref="FirecloudException">The secret is invalid or cannot be read.</exception>
    /// <exception cref="ArgumentException">The list of nodes is empty, or an address is not of the form host:port.</exception>
    public static FirecloudClient Create(IReadOnlyList<string> nodes, FirecloudClientOptions? options = null)
    {
        options ??= new FirecloudClientOptions();
        return new FirecloudClient(
            new DeferredConnection(ClientSystem.ParseAddresses(nodes), options, TimeProvider.System),
            options
        );
    }

    /// <summary>Validates the node addresses and the operation timeout without creating a client.</summary>
    /// <exception cref="ArgumentException">
    /// The list of nodes is empty, an address is not of the form host:port, or the timeout is out of range.
    /// </exception>
    internal static void ValidateSettings(IReadOnlyList<string> nodes, TimeSpan operationTimeout)
    {
        _ = ClientSystem.ParseAddresses(nodes);
        _ = FirecloudClientOptions.ValidateTimeout(operationTimeout, nameof(FirecloudClientOptions.OperationTimeout));
    }

    /// <summary>Creates a client with the default options and waits until a node has responded.</summary>
    /// <param name="nodes">
    /// The addresses of one or more nodes, as host:port. The client discovers the remaining nodes automatically.
    /// </param>
    /// <exception cref="FirecloudException">
    /// No node responded within <see cref="FirecloudClientOptions.ConnectTimeout"/>.
    /// </exception>
    /// <exception cref="ArgumentException">The list of nodes is empty, or an address is not of the form host:port.</exception>
    public static Task<FirecloudClient> ConnectAsync(params string[] nodes) => ConnectAsync(nodes, new FirecloudClientOptions());

    /// <summary>Creates a client and waits until a node has responded.</summary>
    /// <param name="nodes">
    /// The addresses of one or more nodes, as host:port. The client discovers the remaining nodes automatically.
    /// </param>
    /// <param name="options">The client options, such as timeouts and the secret.</param>
    /// <param name="cancellationToken">A token that cancels the connection attempt.</param>
    /// <exception cref="FirecloudException">
    /// No node responded within <see cref="FirecloudClientOptions.ConnectTimeout"/>, the secret is invalid, or a required native
    /// library is missing.
    /// </exception>
    /// <exception cref="ArgumentException">The list of nodes is empty, or an address is not of the form host:port.</exception>
    public static async Task<FirecloudClient> ConnectAsync(
        IReadOnlyList<string> nodes,
        FirecloudClientOptions options,
        CancellationToken cancellationToken = default
    )
    {
        var client = Create(nodes, options);
        try
        {
            await client._connection.WaitUntilConnectedAsync(options.ConnectTimeout, cancellationToken).ConfigureAwait(false);
            return client;
        }
        catch
        {
            await client.DisposeAsync().ConfigureAwait(false);
            throw;
        }
    }

    /// <summary>
    /// Creates a client with the default options for an application that has an actor system. If no addresses are given, the
    /// client uses the node that runs in the actor system. The client is closed when the actor system terminates.
    /// </summary>
    public static FirecloudClient For(ActorSystem system, params string[] nodes) =>
        For(system, new FirecloudClientOptions(), nodes);

    /// <summary>
    /// Creates a client for an application that has an actor system. The actor system's configuration is never changed, and the
    /// client is closed when the actor system terminates.   If no addresses are given, the client uses the node that runs in the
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
        FirecloudClient client;
        if (nodes.Length == 0 && LocalGateways.Find(system) is { } node)
        {
            options = options with { NodeSystemName = system.Name };
            client = new FirecloudClient(new LocalConnection(system, node), options);
        }
        else
        {
            var transports = system.Settings.Config.GetStringList("akka.remote.enabled-transports", []);
            client = transports.Contains("akka.remote.firecloud-udp")
                ? new FirecloudClient(new RemoteConnection(system, ClientSystem.ParseAddresses(nodes), options), options)
                : Create(nodes, options);
        }
        client.Time = system.Time();
        _ = system.WhenTerminated.ContinueWith(_ => client.OnSystemTerminatedAsync(), TaskScheduler.Default);
        return client;
    }

    /// <summary>Reads the value of a key.</summary>
    /// <param name="key">The key to read, from 1 byte up to the cluster's key size limit. Strings are encoded as UTF-8.</param>
    /// <param name="timeout">
    /// The timeout of this operation, or null to use <see cref="FirecloudClientOptions.OperationTimeout"/>.
    /// </param>
    /// <param name="cancellationToken">
    /// A token that cancels the operation. A cancelled read returns Refused with <see cref="RefusalCode.Cancelled"/> instead of
    /// throwing.
    /// </param>
    /// <returns>A result that contains the value and its version, or null if the key does not exist.</returns>
    public ValueTask<FirecloudResult<Entry?>> GetAsync(
        StoreKey key,
        TimeSpan? timeout = null,
        CancellationToken cancellationToken = default
    ) => _calls.CallAsync(key, ClientOperations.Get, ResultConverter.ToEntry, timeout, cancellationToken);

    /// <summary>
    /// Reads a key and resets its sliding expiration (see <see cref="Expiry.Sliding"/>). A key without a sliding expiration
    /// is only read.
    /// </summary>
    /// <remarks>
    /// Resetting the expiration is a write, so the result can be Unknown. This operation is always safe to retry.
    /// </remarks>
    /// <inheritdoc cref="GetAsync"/>
    public async ValueTask<FirecloudResult<Entry?>> GetAndRenewAsync(
        StoreKey key,
        TimeSpan? timeout = null,
        CancellationToken cancellationToken = default
    )
    {
        var result = await RunAsync(key, ClientOperations.Renew, timeout, cancellationToken).ConfigureAwait(false);
        // A renewal normally returns the value. Read the key separately if another write has replaced the value since the
        // renewal, or if the renewal was refused because the disks are full.
        if (result is not ({ Kind: ResultKind.Done, ValueKnown: false } or { Reason: RefusalCode.DiskFull }))
            return ResultConverter.ToEntry(result);
        var read = await GetAsync(key, timeout, cancellationToken).ConfigureAwait(false);
        return read is Refused<Entry?> refused && result is { Kind: ResultKind.Done, Outcome: Outcome.Applied }
            ? new Unknown<Entry?>($"The expiration was renewed, but the value could not be read ({refused.Reason}). Try again.")
            : read;
    }

    /// <summary>Sets the value of a key, replacing any existing value.</summary>
    /// <param name="key">The key, from 1 byte up to the cluster's key size limit. Strings are encoded as UTF-8.</param>
    /// <param name="value">
    /// The value, up to the cluster's value size limit. The array is not copied, so do not modify it until the task completes.
    /// </param>
    /// <param name="expires">The expiration of the value. By default, the value never expires.</param>
    /// <param name="timeout">
    /// The timeout of this operation, or null to use <see cref="FirecloudClientOptions.OperationTimeout"/>.
    /// </param>
    /// <param name="cancellationToken">
    /// A token that cancels the operation. A cancelled operation returns Refused, or Unknown if the write was already sent.
    /// </param>
    /// <returns>A result that contains the version of the new value.</returns>
    public ValueTask<FirecloudResult<RecordVersion>> PutAsync(
        StoreKey key,
        StoreValue value,
        Expiry expires = default,
        TimeSpan? timeout = null,
        CancellationToken cancellationToken = default
    ) => _calls.CallAsync(key, ClientOperations.CreatePut(value, expires), ResultConverter.ToVersion, timeout, cancellationToken);

    /// <summary>
    /// Sets the value of a key and returns the previous value. This operation needs an additional round trip between the nodes if
    /// the node that owns the key has not accessed the key recently.
    /// </summary>
    /// <returns>A result that contains the previous value and the version of the new value.</returns>
    /// <inheritdoc cref="PutAsync"/>
    public ValueTask<FirecloudResult<ReplaceResult>> GetAndPutAsync(
        StoreKey key,
        StoreValue value,
        Expiry expires = default,
        TimeSpan? timeout = null,
        CancellationToken cancellationToken = default
    )
    {
        var put = ClientOperations.CreatePut(value, expires) with { ReturnsOld = true };
        return _calls.CallAsync(key, put, ResultConverter.ToReplaceResult, timeout, cancellationToken);
    }

    /// <summary>Deletes a key. Deleting a key that does not exist succeeds.</summary>
    /// <returns>A result whose value is always true on success, whether or not the key existed.</returns>
    /// <inheritdoc cref="PutAsync"/>
    public ValueTask<FirecloudResult<bool>> DeleteAsync(
        StoreKey key,
        TimeSpan? timeout = null,
        CancellationToken cancellationToken = default
    ) => _calls.CallAsync(key, Operation.Delete(), ResultConverter.ToDone, timeout, cancellationToken);

    /// <summary>Deletes a key and returns its previous value.</summary>
    /// <returns>A result that contains the previous value, which is null if the key did not exist.</returns>
    /// <inheritdoc cref="PutAsync"/>
    public ValueTask<FirecloudResult<ReplaceResult>> GetAndDeleteAsync(
        StoreKey key,
        TimeSpan? timeout = null,
        CancellationToken cancellationToken = default
    ) => _calls.CallAsync(key, Operation.Delete(true), ResultConverter.ToReplaceResult, timeout, cancellationToken);

    /// <summary>Atomically sets or deletes a key if its current value equals the expected value.</summary>
    /// <param name="key">The key, from 1 byte up to the cluster's key size limit. Strings are encoded as UTF-8.</param>
    /// <param name="expected">The value that the key must have, or null if the key must not exist.</param>
    /// <param name="value">The new value, or null to delete the key.</param>
    /// <param name="expires">The expiration of the new value. By default, the value never expires.</param>
    /// <param name="timeout">
    /// The timeout of this operation, or null to use <see cref="FirecloudClientOptions.OperationTimeout"/>.
    /// </param>
    /// <param name="cancellationToken">
    /// A token that cancels the operation. A cancelled operation returns Refused, or Unknown if the write was already sent.
    /// </param>
    public ValueTask<FirecloudResult<CompareAndSetResult>> CompareAndSetAsync(
        StoreKey key,
        StoreValue? expected,
        StoreValue? value,
        Expiry expires = default,
        TimeSpan? timeout = null,
        CancellationToken cancellationToken = default
    )
    {
        var operation =
            value is null || expires == Expiry.Never ? Operation.CompareAndSet(expected?.Bytes, value?.Bytes)
            : expected is null ? ClientOperations.CreateConditionalSet(UpdateCondition.Absent, value.Value, expires)
            : ClientOperations.CreateConditionalSet(UpdateCondition.ValueEquals, value.Value, expires) with
            {
                Expected = expected.Value.Bytes,
            };
        return _calls.CallAsync(key, operation, ResultConverter.ToCompareAndSetResult, timeout, cancellationToken);
    }

    /// <summary>Atomically sets or deletes a key if its current version equals the expected version.</summary>
    /// <param name="key">The key, from 1 byte up to the cluster's key size limit. Strings are encoded as UTF-8.</param>
    /// <param name="expected">
    /// The version that the key must have, taken from an earlier result, or <see cref="RecordVersion.None"/> if the key must not
    /// exist.
    /// </param>
    /// <param name="value">The new value, or null to delete the key.</param>
    /// <param name="expires">The expiration of the new value. By default, the value never expires.</param>
    /// <param name="timeout">
    /// The timeout of this operation, or null to use <see cref="FirecloudClientOptions.OperationTimeout"/>.
    /// </param>
    /// <param name="cancellationToken">
    /// A token that cancels the operation. A cancelled operation returns Refused, or Unknown if the write was already sent.
    /// </param>
    public ValueTask<FirecloudResult<CompareAndSetResult>> CompareAndSetAsync(
        StoreKey key,
        RecordVersion expected,
        StoreValue? value,
        Expiry expires = default,
        TimeSpan? timeout = null,
        CancellationToken cancellationToken = default
    )
    {
        var operation =
            value is null || expires == Expiry.Never
                ? Operation.CompareAndSet(expected, value?.Bytes)
                : ClientOperations.CreateConditionalSet(UpdateCondition.VersionEquals, value.Value, expires) with
                {
                    ExpectedVersion = expected,
                };
        return _calls.CallAsync(key, operation, ResultConverter.ToCompareAndSetResult, timeout, cancellationToken);
    }

    /// <summary>
    /// Atomically updates a key by applying a function to its current entry. If another client modifies the key concurrently, the
    /// function is called again with the new entry, so the function should have no side effects. The key keeps its expiration.
    /// </summary>
    /// <param name="key">The key, from 1 byte up to the cluster's key size limit. Strings are encoded as UTF-8.</param>
    /// <param name="change">
    /// A function that receives the current entry (null if the key does not exist) and returns the new value, or null to delete
    /// the key.
    /// </param>
    /// <param name="timeout">
    /// The total timeout including all retries, or null to use <see cref="FirecloudClientOptions.OperationTimeout"/>.
    /// </param>
    /// <param name="cancellationToken">
    /// A token that cancels the operation. A cancelled operation returns Refused, or Unknown if the write was already sent.
    /// </param>
    /// <returns>A result that contains the entry after the update, or null if the key does not exist after the update.</returns>
    public async ValueTask<FirecloudResult<Entry?>> UpdateAsync(
        StoreKey key,
        Func<Entry?, StoreValue?> change,
        TimeSpan? timeout = null,
        CancellationToken cancellationToken = default
    )
    {
        var (clock, totalTimeout) = (System.Diagnostics.Stopwatch.StartNew(), timeout ?? _options.OperationTimeout);
        var readResult = await GetAsync(key, timeout, cancellationToken).ConfigureAwait(false);
        while (readResult is Done<Entry?>(var existing))
        {
            var value = change(existing);
            if (value is null && existing is null)
                return readResult;
            var remaining = totalTimeout - clock.Elapsed;
            if (remaining < FirecloudClientOptions.MinTimeout)
            {
                return new Refused<Entry?>(
                    RefusalCode.TimedOut,
                    $"The update timed out after {totalTimeout.TotalMilliseconds:0} ms, because other clients kept modifying the key. Nothing was written. Try again later.",
                    0,
                    0
                );
            }
            var expected = existing?.Version ?? RecordVersion.None;
            switch (
                await CompareAndSetAsync(key, expected, value, Expiry.Same, remaining, cancellationToken).ConfigureAwait(false)
            )
            {
                case Done<CompareAndSetResult> { Value: { Swapped: true } swap }:
                    var entry = value is null
                        ? null
                        : new Entry(value.Value.Bytes, swap.Version) { ExpiresAt = existing?.ExpiresAt };
                    return new Done<Entry?>(entry);
                case Done<CompareAndSetResult> { Value.Current: { } current }:
                    readResult = new Done<Entry?>(current);
                    break;
                case Done<CompareAndSetResult>:
                    readResult = await GetAsync(key, remaining, cancellationToken).ConfigureAwait(false);
                    break;
                case Refused<CompareAndSetResult> refused:
                    return new Refused<Entry?>(refused.Reason, refused.Message, refused.VotesReachable, refused.VotesNeeded);
                case Unknown<CompareAndSetResult> unknown:
                    return new Unknown<Entry?>(unknown.Message);
            }
        }
        return readResult;
    }

    /// <summary>Changes the expiration of a key without changing its value.</summary>
    /// <param name="key">The key, from 1 byte up to the cluster's key size limit. Strings are encoded as UTF-8.</param>
    /// <param name="expires">The new expiration. Use <see cref="Expiry.Never"/> to remove the expiration.</param>
    /// <param name="timeout">
    /// The timeout of this operation, or null to use <see cref="FirecloudClientOptions.OperationTimeout"/>.
    /// </param>
    /// <param name="cancellationToken">
    /// A token that cancels the operation. A cancelled operation returns Refused, or Unknown if the write was already sent.
    /// </param>
    /// <returns>A result whose value is true if the expiration was set, or false if the key does not exist.</returns>
    public ValueTask<FirecloudResult<bool>> ExpireAsync(
        StoreKey key,
        Expiry expires,
        TimeSpan? timeout = null,
        CancellationToken cancellationToken = default
    )
    {
        var touch = expires.ApplyTo(Operation.FromUpdate(new Update { Change = UpdateChange.Keep, Expiry = expires.Rule }));
        return _calls.CallAsync(key, touch, ResultConverter.ToApplied, timeout, cancellationToken);
    }

    /// <summary>
    /// Atomically adds to a 64-bit integer that is stored as decimal text. A key that does not exist is treated as 0.
    /// </summary>
    /// <param name="key">The key, from 1 byte up to the cluster's key size limit. Strings are encoded as UTF-8.</param>
    /// <param name="delta">The amount to add. Use a negative amount to decrement.</param>
    /// <param name="timeout">
    /// The timeout of this operation, or null to use <see cref="FirecloudClientOptions.OperationTimeout"/>.
    /// </param>
    /// <param name="cancellationToken">
    /// A token that cancels the operation. A cancelled operation returns Refused, or Unknown if the write was already sent.
    /// </param>
    /// <returns>
    /// A result that contains the new value. The result is Refused if the stored value is not a 64-bit integer or the sum would
    /// overflow.
    /// </returns>
    public ValueTask<FirecloudResult<long>> IncrementAsync(
        StoreKey key,
        long delta = 1,
        TimeSpan? timeout = null,
        CancellationToken cancellationToken = default
    ) => _calls.CallAsync(key, Operation.Increment(delta), ResultConverter.ToSum, timeout, cancellationToken);

    /// <summary>Requests the status of one node, which includes that node's view of the other members.</summary>
    /// <param name="node">The address of the node, as host:port.</param>
    /// <param name="timeout">The maximum time to wait for the node's response.</param>
    /// <exception cref="FirecloudException">The node did not respond in time.</exception>
    public Task<NodeStatus> StatusAsync(string node, TimeSpan timeout) => Nodes.StatusAsync(node, timeout);

    /// <summary>Ensures that all subsequent writes of this client get versions higher than <paramref name="floor"/>.</summary>
    internal async Task RaiseFloorsAsync(RecordVersion floor, CancellationToken cancellationToken)
    {
        await _connection.WaitUntilConnectedAsync(_options.ConnectTimeout, cancellationToken).ConfigureAwait(false);
        _connection.RaiseFloors(floor);
    }

    /// <summary>Closes the client. Pending operations complete as Refused, or as Unknown if a write was already sent.</summary>
    public async ValueTask DisposeAsync()
    {
        _calls.Close();
        try
        {
            await _connection.DisposeAsync().ConfigureAwait(false);
        }
        finally
        {
            if (_connection is not LocalConnection)
                _calls.AbortAll();
        }
    }

    /// <summary>
    /// Starts closing the client and returns without waiting. Prefer <see cref="DisposeAsync"/>, which waits until the client is
    /// closed.
    /// </summary>
    public void Dispose() => _ = DisposeAsync().AsTask();

    /// <summary>Executes an operation and returns its result without converting it to a public result type.</summary>
    internal Task<OperationResult> RunAsync(
        StoreKey key,
        Operation operation,
        TimeSpan? timeout,
        CancellationToken cancellationToken
    ) => _calls.CallAsync(key, operation, ResultConverter.Identity, timeout, cancellationToken).AsTask();

    /// <summary>
    /// Submits several independent operations as one batch, and returns their results in the order of the input.
    /// </summary>
    internal Task<OperationResult[]> RunAsync(
        IReadOnlyList<(StoreKey Key, Operation Operation)> operations,
        TimeSpan? timeout,
        CancellationToken cancellationToken,
        bool isInternal = false
    ) => _calls.CallBatchAsync(operations, timeout, cancellationToken, isInternal);

    // Closes the client after the application's actor system has terminated.
    private async Task OnSystemTerminatedAsync()
    {
        _calls.AbortAll();
        if (_connection is DeferredConnection)
            await _connection.DisposeAsync().ConfigureAwait(false);
    }
}
