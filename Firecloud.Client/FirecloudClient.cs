using System.Collections.Concurrent;
using Akka.Actor;
using Akka.Configuration;
using Firecloud.Protocol;
using Firecloud.Transport;
using Firecloud.Transport.Timing;

namespace Firecloud.Client;

/// <summary>A linearizable key-value store. Thread-safe; use one for the life of the application.</summary>
/// <remarks>Every operation is tried at other nodes by itself until its time is up, and takes effect at most once.</remarks>
public sealed class FirecloudClient : IAsyncDisposable, IDisposable
{
    internal static readonly Operation Get = Operation.Get with { ReturnsExpiry = true };
    private static readonly Operation Renew = Operation.Of(
        new Update
        {
            Change = UpdateChange.Keep,
            Expiry = ExpiryRule.Renew,
            ReturnsNew = true,
        }
    ) with
    {
        ReturnsExpiry = true,
    };

    private readonly IStore _store;
    private readonly FirecloudClientOptions _options;
    private readonly ConcurrentDictionary<PendingRequest, bool> _underWay = [];
    private volatile bool _closed;

    private FirecloudClient(IStore store, FirecloudClientOptions options) =>
        (_store, _options, Nodes) = (store, options, new NodeCalls(store, options));

    /// <summary>What an application's own ActorSystem needs in its configuration to speak with nodes by itself.</summary>
    public static Config ActorSystemConfig => AkkaOverUdp.Config;

    /// <summary>It was not closed, and neither was its ActorSystem.</summary>
    internal bool IsOpen => !_closed;

    /// <summary>Questions and orders to single nodes.</summary>
    internal NodeCalls Nodes { get; }

    /// <summary>The clock that locks, watches, backups and the cache use. Tests replace it.</summary>
    internal TimeProvider Time { get; set; } = TimeProvider.System;

    internal SharedWatches Watches => LazyInitializer.EnsureInitialized(ref field, () => new SharedWatches(Nodes));

    /// <summary>
    /// A client that connects by itself, also when the nodes start later: operations wait for that as long as they have time.
    /// </summary>
    /// <param name="nodes">host:port of one node or more; the others are learnt from it.</param>
    /// <param name="options">How the client behaves.</param>
    /// <exception cref="FirecloudException">The secret can't be used.</exception>
    /// <exception cref="ArgumentException">An address is not host:port.</exception>
    public static FirecloudClient Create(IReadOnlyList<string> nodes, FirecloudClientOptions? options = null)
    {
        options ??= new FirecloudClientOptions();
        return new FirecloudClient(new ConnectingStore(ClientSystem.Addresses(nodes), options, TimeProvider.System), options);
    }

    /// <summary>Whether a client can be created so.</summary>
    /// <exception cref="ArgumentException">An address is not host:port, there is none, or a time is out of range.</exception>
    internal static void Check(IReadOnlyList<string> nodes, TimeSpan operationTimeout)
    {
        _ = ClientSystem.Addresses(nodes);
        _ = FirecloudClientOptions.Checked(operationTimeout, nameof(FirecloudClientOptions.OperationTimeout));
    }

    /// <summary>Connects, and waits until a node has answered.</summary>
    /// <param name="nodes">host:port of one node or more; the others are learnt from it.</param>
    /// <exception cref="FirecloudException">No node answered within
    /// <see cref="FirecloudClientOptions.ConnectTimeout"/>.</exception>
    /// <exception cref="ArgumentException">An address is not host:port.</exception>
    public static Task<FirecloudClient> ConnectAsync(params string[] nodes) => ConnectAsync(nodes, new FirecloudClientOptions());

    /// <summary>Connects, and waits until a node has answered.</summary>
    /// <param name="nodes">host:port of one node or more; the others are learnt from it.</param>
    /// <param name="options">How the client behaves.</param>
    /// <param name="cancellationToken">Stops waiting for the first node.</param>
    /// <exception cref="FirecloudException">No node answered within <see cref="FirecloudClientOptions.ConnectTimeout"/>, the
    /// secret can't be used, or a library is missing.</exception>
    /// <exception cref="ArgumentException">An address is not host:port.</exception>
    public static async Task<FirecloudClient> ConnectAsync(
        IReadOnlyList<string> nodes,
        FirecloudClientOptions options,
        CancellationToken cancellationToken = default
    )
    {
        var client = Create(nodes, options);
        try
        {
            await client._store.ConnectedAsync(options.ConnectTimeout, cancellationToken).ConfigureAwait(false);
            return client;
        }
        catch
        {
            await client.DisposeAsync().ConfigureAwait(false);
            throw;
        }
    }

    /// <summary>A client for an application with an ActorSystem: see the other overload.</summary>
    public static FirecloudClient For(ActorSystem system, params string[] nodes) =>
        For(system, new FirecloudClientOptions(), nodes);

    /// <summary>
    /// A client for an application with an ActorSystem. It uses the node in that system, if there is one and no addresses are
    /// given. Else it goes to nodes elsewhere: through that system where its configuration includes <see cref="ActorSystemConfig"/>, and by a
    /// small one of its own where not. The application's is never changed; the client ends with it.
    /// </summary>
    /// <param name="system">The application's.</param>
    /// <param name="options">How the client behaves.</param>
    /// <param name="nodes">host:port of nodes elsewhere.</param>
    /// <exception cref="ArgumentException">No address where there is no node, or one that is not host:port.</exception>
    public static FirecloudClient For(ActorSystem system, FirecloudClientOptions options, params string[] nodes)
    {
        FirecloudClient client;
        if (nodes.Length == 0 && LocalGateways.Find(system) is { } node)
        {
            options = options with { NodeSystemName = system.Name };
            client = new FirecloudClient(new LocalStore(system, node), options);
        }
        else
        {
            var transports = system.Settings.Config.GetStringList("akka.remote.enabled-transports", []);
            client = transports.Contains("akka.remote.firecloud-udp")
                ? new FirecloudClient(new RemoteStore(system, ClientSystem.Addresses(nodes), options), options)
                : Create(nodes, options);
        }
        client.Time = system.Time();
        _ = system.WhenTerminated.ContinueWith(_ => client.EndAsync(), TaskScheduler.Default);
        return client;
    }

    /// <summary>Reads a key.</summary>
    /// <param name="key">1 byte to the nodes' limit, as UTF-8.</param>
    /// <param name="timeout">Instead of <see cref="FirecloudClientOptions.OperationTimeout"/>.</param>
    /// <param name="cancellationToken">Gives up: the answer is then Refused with <see cref="RefusalReason.Cancelled"/>.</param>
    /// <returns>The value and its version, null for none.</returns>
    public ValueTask<Answer<Entry?>> GetAsync(
        StoreKey key,
        TimeSpan? timeout = null,
        CancellationToken cancellationToken = default
    ) => CallAsync(key, Get, Answers.ToEntry, timeout, cancellationToken);

    /// <summary>Reads a key, which counts as use: see <see cref="Expiry.WhenIdleFor"/>. Of others it changes nothing.</summary>
    /// <remarks>A renewal is a write, so the result can be Unknown. It is always safe to retry.</remarks>
    /// <inheritdoc cref="GetAsync"/>
    public async ValueTask<Answer<Entry?>> GetAndRenewAsync(
        StoreKey key,
        TimeSpan? timeout = null,
        CancellationToken cancellationToken = default
    )
    {
        var result = await RunAsync(key, Renew, timeout, cancellationToken).ConfigureAwait(false);
        // The renewal normally returns the value. Fall back to a separate read if the renewal's result no longer includes the
        // value because later writes replaced it, or if the renewal was refused because the disks are full.
        if (result is not ({ Kind: ResultKind.Done, ValueKnown: false } or { Reason: RefusalReason.DiskFull }))
            return Answers.ToEntry(result);
        var read = await GetAsync(key, timeout, cancellationToken).ConfigureAwait(false);
        return read is Refused<Entry?> refused && result is { Kind: ResultKind.Done, Outcome: Outcome.Applied }
            ? new Unknown<Entry?>($"The expiration was renewed, but the value could not be read ({refused.Reason}). Try again.")
            : read;
    }

    /// <summary>Sets a key.</summary>
    /// <param name="key">1 byte to the nodes' limit, as UTF-8.</param>
    /// <param name="value">Up to the nodes' limit; not copied, don't change it before the task ends.</param>
    /// <param name="expires">When the value expires. Normally never.</param>
    /// <param name="timeout">Instead of <see cref="FirecloudClientOptions.OperationTimeout"/>.</param>
    /// <param name="cancellationToken">Gives up: the answer is then Refused, or Unknown if something was sent.</param>
    /// <returns>The version written.</returns>
    public ValueTask<Answer<EntryVersion>> PutAsync(
        StoreKey key,
        StoreValue value,
        Expiry expires = default,
        TimeSpan? timeout = null,
        CancellationToken cancellationToken = default
    ) => CallAsync(key, Put(value, expires), Answers.ToVersion, timeout, cancellationToken);

    /// <summary>Sets a key and returns what was there. Costs a look-up where the owner has not seen the key lately.</summary>
    /// <inheritdoc cref="PutAsync"/>
    public ValueTask<Answer<Replaced>> PutReturningOldAsync(
        StoreKey key,
        StoreValue value,
        Expiry expires = default,
        TimeSpan? timeout = null,
        CancellationToken cancellationToken = default
    )
    {
        var put = Put(value, expires) with { ReturnsOld = true };
        return CallAsync(key, put, Answers.ToReplaced, timeout, cancellationToken);
    }

    /// <summary>Removes a key, whether it is there or not.</summary>
    /// <inheritdoc cref="PutAsync"/>
    public ValueTask<Answer<bool>> DeleteAsync(
        StoreKey key,
        TimeSpan? timeout = null,
        CancellationToken cancellationToken = default
    ) => CallAsync(key, Operation.Delete(), Answers.ToDone, timeout, cancellationToken);

    /// <summary>Removes a key and returns what was there.</summary>
    /// <inheritdoc cref="PutAsync"/>
    public ValueTask<Answer<Replaced>> DeleteReturningOldAsync(
        StoreKey key,
        TimeSpan? timeout = null,
        CancellationToken cancellationToken = default
    ) => CallAsync(key, Operation.Delete(true), Answers.ToReplaced, timeout, cancellationToken);

    /// <summary>Sets a key if its value is the expected one.</summary>
    /// <param name="key">1 byte to the nodes' limit, as UTF-8.</param>
    /// <param name="expected">The value expected; null for none.</param>
    /// <param name="value">The new value; null removes the key.</param>
    /// <param name="expires">When the new value expires. Normally never.</param>
    /// <param name="timeout">Instead of <see cref="FirecloudClientOptions.OperationTimeout"/>.</param>
    /// <param name="cancellationToken">Gives up: the answer is then Refused, or Unknown if something was sent.</param>
    public ValueTask<Answer<Swap>> CompareAndSetAsync(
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
            : expected is null ? Set(UpdateCondition.Absent, value.Value, expires)
            : Set(UpdateCondition.ValueEquals, value.Value, expires) with { Expected = expected.Value.Bytes };
        return CallAsync(key, operation, Answers.ToSwap, timeout, cancellationToken);
    }

    /// <summary>Sets a key if its version is the expected one.</summary>
    /// <param name="key">1 byte to the nodes' limit, as UTF-8.</param>
    /// <param name="expected">A version from an earlier answer; <see cref="EntryVersion.None"/> for an absent key.</param>
    /// <param name="value">The new value; null removes the key.</param>
    /// <param name="expires">When the new value expires. Normally never.</param>
    /// <param name="timeout">Instead of <see cref="FirecloudClientOptions.OperationTimeout"/>.</param>
    /// <param name="cancellationToken">Gives up: the answer is then Refused, or Unknown if something was sent.</param>
    public ValueTask<Answer<Swap>> CompareAndSetAsync(
        StoreKey key,
        EntryVersion expected,
        StoreValue? value,
        Expiry expires = default,
        TimeSpan? timeout = null,
        CancellationToken cancellationToken = default
    )
    {
        var operation =
            value is null || expires == Expiry.Never
                ? Operation.CompareAndSet(expected, value?.Bytes)
                : Set(UpdateCondition.VersionEquals, value.Value, expires) with
                {
                    ExpectedVersion = expected,
                };
        return CallAsync(key, operation, Answers.ToSwap, timeout, cancellationToken);
    }

    /// <summary>
    /// Changes a key by a function of what is there. When others change it meanwhile the function is called again, with what they
    /// left; it should do nothing else. The expiry stays as it is.
    /// </summary>
    /// <param name="key">1 byte to the nodes' limit, as UTF-8.</param>
    /// <param name="change">Receives the current entry or null, and returns the new value or null to delete the key.</param>
    /// <param name="timeout">For all of it, instead of <see cref="FirecloudClientOptions.OperationTimeout"/>.</param>
    /// <param name="cancellationToken">Gives up: the answer is then Refused, or Unknown if something was sent.</param>
    /// <returns>What the function left; null for nothing.</returns>
    public async ValueTask<Answer<Entry?>> UpdateAsync(
        StoreKey key,
        Func<Entry?, StoreValue?> change,
        TimeSpan? timeout = null,
        CancellationToken cancellationToken = default
    )
    {
        var (clock, time) = (System.Diagnostics.Stopwatch.StartNew(), timeout ?? _options.OperationTimeout);
        var seen = await GetAsync(key, timeout, cancellationToken).ConfigureAwait(false);
        while (seen is Done<Entry?>(var old))
        {
            var value = change(old);
            if (value is null && old is null)
                return seen;
            var left = time - clock.Elapsed;
            if (left < FirecloudClientOptions.Shortest)
            {
                return new Refused<Entry?>(
                    RefusalReason.TimedOut,
                    $"Others changed the key each time for {time.TotalMilliseconds:0} ms. Nothing was written; try again later.",
                    0,
                    0
                );
            }
            var expected = old?.Version ?? EntryVersion.None;
            switch (await CompareAndSetAsync(key, expected, value, Expiry.Same, left, cancellationToken).ConfigureAwait(false))
            {
                case Done<Swap> { Value: { Swapped: true } swap }:
                    var entry = value is null ? null : new Entry(value.Value.Bytes, swap.Version) { ExpiresAt = old?.ExpiresAt };
                    return new Done<Entry?>(entry);
                case Done<Swap> { Value.Current: { } current }:
                    seen = new Done<Entry?>(current);
                    break;
                case Done<Swap>:
                    seen = await GetAsync(key, left, cancellationToken).ConfigureAwait(false);
                    break;
                case Refused<Swap> no:
                    return new Refused<Entry?>(no.Reason, no.Message, no.VotesReachable, no.VotesNeeded);
                case Unknown<Swap> unknown:
                    return new Unknown<Entry?>(unknown.Message);
            }
        }
        return seen;
    }

    /// <summary>Changes when the value of a key expires.</summary>
    /// <param name="key">1 byte to the nodes' limit, as UTF-8.</param>
    /// <param name="expires">When.</param>
    /// <param name="timeout">Instead of <see cref="FirecloudClientOptions.OperationTimeout"/>.</param>
    /// <param name="cancellationToken">Gives up: the answer is then Refused, or Unknown if something was sent.</param>
    /// <returns>False where there is no value.</returns>
    public ValueTask<Answer<bool>> ExpireAsync(
        StoreKey key,
        Expiry expires,
        TimeSpan? timeout = null,
        CancellationToken cancellationToken = default
    )
    {
        var touch = expires.On(Operation.Of(new Update { Change = UpdateChange.Keep, Expiry = expires.Rule }));
        return CallAsync(key, touch, Answers.ToApplied, timeout, cancellationToken);
    }

    /// <summary>Adds to a whole number of 64 bits kept as decimal text; an absent key counts as 0.</summary>
    /// <param name="key">1 byte to the nodes' limit, as UTF-8.</param>
    /// <param name="delta">What to add.</param>
    /// <param name="timeout">Instead of <see cref="FirecloudClientOptions.OperationTimeout"/>.</param>
    /// <param name="cancellationToken">Gives up: the answer is then Refused, or Unknown if something was sent.</param>
    /// <returns>The sum; Refused when the value is not such a number or the sum would not be one.</returns>
    public ValueTask<Answer<long>> IncrementAsync(
        StoreKey key,
        long delta = 1,
        TimeSpan? timeout = null,
        CancellationToken cancellationToken = default
    ) => CallAsync(key, Operation.Increment(delta), Answers.ToSum, timeout, cancellationToken);

    /// <summary>A node's own view of itself and the others.</summary>
    /// <param name="node">host:port.</param>
    /// <param name="timeout">How long to wait.</param>
    /// <exception cref="FirecloudException">The node did not answer.</exception>
    public Task<NodeStatus> StatusAsync(string node, TimeSpan timeout) => Nodes.StatusAsync(node, timeout);

    /// <summary>Whatever is written from now on gets versions above this one.</summary>
    internal async Task RaiseFloorsAsync(EntryVersion floor, CancellationToken cancellationToken)
    {
        await _store.ConnectedAsync(_options.ConnectTimeout, cancellationToken).ConfigureAwait(false);
        _store.RaiseFloors(floor);
    }

    /// <summary>Closes the client. Operations under way are answered: refused, or unknown if something was sent.</summary>
    public async ValueTask DisposeAsync()
    {
        _closed = true;
        try
        {
            await _store.DisposeAsync().ConfigureAwait(false);
        }
        finally
        {
            if (_store is not LocalStore)
                AbortPendingCalls();
        }
    }

    /// <summary>Begins to close the client, for who can't wait until it is: see <see cref="DisposeAsync"/>.</summary>
    public void Dispose() => _ = DisposeAsync().AsTask();

    /// <summary>Runs an operation.</summary>
    internal Task<OperationResult> RunAsync(
        StoreKey key,
        Operation operation,
        TimeSpan? timeout,
        CancellationToken cancellationToken
    ) => CallAsync(key, operation, Answers.AsItIs, timeout, cancellationToken).AsTask();

    /// <summary>Runs several operations at a time, which travel together. Each has its own answer, in their order.</summary>
    internal async Task<OperationResult[]> RunAsync(
        IReadOnlyList<(StoreKey Key, Operation Operation)> operations,
        TimeSpan? timeout,
        CancellationToken cancellationToken
    )
    {
        var time = TimeoutMs(timeout);
        var calls = operations
            .Select(o => o.Key.Bytes is { Length: > 0 } ? NewCall(o.Key, o.Operation, Answers.AsItIs, time) : null)
            .ToArray();
        PendingRequest[] sent = [.. calls.OfType<PendingRequest>()];
        if (RefusalBeforeSending(cancellationToken) is { } refusal)
            Array.ForEach(sent, call => call.Complete(refusal));
        else
            _store.Submit(sent);
        await using var registration = cancellationToken.Register(() => Array.ForEach(sent, _store.Cancel)).ConfigureAwait(false);
        var results = new OperationResult[calls.Length];
        for (var i = 0; i < calls.Length; i++)
            results[i] = calls[i] is { } call ? await call.Task.ConfigureAwait(false) : NoKey;
        return results;
    }

    // The way of every single operation: without a token nothing waits here, and nothing is kept for that.
    private ValueTask<T> CallAsync<T>(
        StoreKey key,
        Operation operation,
        Func<OperationResult, T> convert,
        TimeSpan? timeout,
        CancellationToken cancellationToken
    )
    {
        var time = TimeoutMs(timeout);
        if (key.Bytes is not { Length: > 0 })
            return new ValueTask<T>(convert(NoKey));
        var call = NewCall(key, operation, convert, time);
        var (isTold, activity) = ClientTelemetry.IsOn ? (true, ClientTelemetry.Begin(call)) : (false, null);
        if (RefusalBeforeSending(cancellationToken) is { } refusal)
            call.Complete(refusal);
        else
            _store.Submit(call);
        var answer = cancellationToken.CanBeCanceled ? CancellableAsync(call, cancellationToken) : call.Task;
        return new ValueTask<T>(isTold ? ClientTelemetry.TellAsync(call, answer, activity) : answer);
    }

    private async Task<T> CancellableAsync<T>(ClientCall<T> call, CancellationToken cancellationToken)
    {
        await using var registration = cancellationToken.Register(() => _store.Cancel(call)).ConfigureAwait(false);
        return await call.Task.ConfigureAwait(false);
    }

    // Known before it is looked whether the client is closed: then one of the two refuses it.
    private ClientCall<T> NewCall<T>(StoreKey key, Operation operation, Func<OperationResult, T> convert, int timeoutMs)
    {
        var call = new ClientCall<T>(new Key(key.Bytes), operation, timeoutMs, convert, _underWay);
        _underWay.TryAdd(call, true);
        return call;
    }

    private OperationResult? RefusalBeforeSending(CancellationToken cancellationToken) =>
        _closed ? ClosedBefore
        : cancellationToken.IsCancellationRequested
            ? OperationResult.Refused(RefusalReason.Cancelled, "The operation was cancelled. Nothing was written.")
        : null;

    private static OperationResult ClosedBefore { get; } =
        OperationResult.Refused(RefusalReason.NotReady, "The client or its ActorSystem was closed. Nothing was written.");

    private static OperationResult NoKey { get; } =
        OperationResult.Refused(RefusalReason.BadRequest, "The key is empty; a key has at least one byte.");

    private int TimeoutMs(TimeSpan? timeout) =>
        (int)
            (
                timeout is null ? _options.OperationTimeout : FirecloudClientOptions.Checked(timeout.Value, nameof(timeout))
            ).TotalMilliseconds;

    internal static Operation Put(StoreValue value, Expiry expires) =>
        expires.Keeps ? Set(UpdateCondition.None, value, expires) : expires.On(Operation.Put(value.Bytes ?? []));

    private static Operation Set(UpdateCondition condition, StoreValue value, Expiry expires) =>
        expires.On(
            Operation.Of(
                new Update
                {
                    If = condition,
                    Change = UpdateChange.Set,
                    Expiry = expires.Rule,
                },
                value.Bytes ?? []
            ) with
            {
                ReturnsExpiry = true,
            }
        );

    // Its ActorSystem is gone, or that of the application.
    private async Task EndAsync()
    {
        AbortPendingCalls();
        if (_store is ConnectingStore)
            await _store.DisposeAsync().ConfigureAwait(false);
    }

    // Completes all pending calls as refused. ClientCall converts the result to Unknown for writes that were already sent.
    private void AbortPendingCalls()
    {
        _closed = true;
        foreach (var call in _underWay.Keys)
            call.Complete(ClosedBefore);
    }
}
