using System.Collections.Concurrent;
using Firecloud.Client.Connections;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Model;

namespace Firecloud.Client.Calls;

/// <summary>
/// Submits calls to the store of a connection and tracks them until they complete, so that every call gets a result even if the
/// call is cancelled or the client closes. This class is thread-safe.
/// </summary>
/// <remarks>The connection may keep a call's key and value arrays after the call completes, so never modify them.</remarks>
/// <param name="connection">The connection that executes the calls.</param>
/// <param name="log">The log that observes each result.</param>
internal sealed class CallDispatcher(IClusterConnection connection, ClientLog log)
{
    private readonly ConcurrentDictionary<PendingRequest, bool> _inFlightCalls = [];
    private volatile bool _closed;

    // The number of calls in flight. It is tracked separately, because ConcurrentDictionary.Count takes all locks.
    private int _inFlightCount;

    /// <summary>Gets a value indicating whether new calls can be submitted.</summary>
    public bool IsOpen => !_closed;

    /// <summary>Refuses new calls from now on. Calls in flight continue.</summary>
    public void Close() => _closed = true;

    /// <summary>
    /// Refuses new calls and aborts all calls in flight. An aborted call completes as Refused, or as Unknown if it is a write
    /// that was already sent.
    /// </summary>
    public void AbortAll()
    {
        Close();
        foreach (var call in _inFlightCalls.Keys)
            call.Complete(ClientClosedResult);
    }

    /// <summary>Submits independent operations as one batch, and returns their results in the order of the input.</summary>
    public async Task<OperationResult[]> RunBatchAsync(
        IReadOnlyList<(StoreKey Key, Operation Operation)> operations,
        TimeSpan timeout,
        Flow? flow,
        bool isInternal,
        CancellationToken cancellationToken,
        bool isUrgent = false,
        Func<Key, OperationResult, OperationResult>? filter = null
    )
    {
        var calls = operations.Select(o => RegisterCall(o.Key, o.Operation, GetConverter(o), timeout, flow, null)).ToArray();
        PendingRequest[] sent = [.. calls.Where(call => !call.IsCompleted)];
        foreach (var call in sent)
        {
            call.IsInternal = isInternal;
            call.IsUrgent = isUrgent;
        }
        if (GetEarlyRefusal(cancellationToken) is { } refusal)
            Array.ForEach(sent, call => call.Complete(refusal));
        else
            connection.Store.Submit(sent);
        await using var registration = cancellationToken
            .Register(() => Array.ForEach(sent, connection.Store.Cancel))
            .ConfigureAwait(false);
        var results = new OperationResult[calls.Length];
        for (var i = 0; i < calls.Length; i++)
            results[i] = await calls[i].Task.ConfigureAwait(false);
        return results;

        Func<OperationResult, OperationResult> GetConverter((StoreKey Key, Operation Operation) request) =>
            filter is not null ? result => filter(new Key(request.Key.Bytes), result) : result => result;
    }

    /// <summary>Submits one operation. The task never faults, because the result describes any failure.</summary>
    public Task<OperationResult> RunAsync(
        StoreKey key,
        Operation operation,
        TimeSpan timeout,
        Flow? flow,
        CancellationToken cancellationToken
    ) => SubmitAsync(RegisterCall(key, operation, r => r, timeout, flow, null), cancellationToken);

    /// <summary>
    /// Submits one operation, and passes its result to a callback without using the thread pool. The callback must neither block
    /// nor throw.
    /// </summary>
    public void Submit(StoreKey key, Operation operation, TimeSpan timeout, Flow? flow, Action<OperationResult> onResult)
    {
        _ = SubmitAsync(RegisterCall(key, operation, Deliver, timeout, flow, null), CancellationToken.None);

        bool Deliver(OperationResult result)
        {
            onResult(result);
            return true;
        }
    }

    /// <summary>Submits one operation and converts its result. The task faults if the operation fails.</summary>
    public Task<T> CallAsync<T>(
        StoreKey key,
        Operation operation,
        Func<OperationResult, T> convert,
        TimeSpan timeout,
        Flow? flow,
        CancellationToken cancellationToken
    ) => SubmitAsync(RegisterCall(key, operation, convert, timeout, flow, cancellationToken), cancellationToken);

    /// <summary>
    /// Submits a write to a hash. Unlike <see cref="CallAsync"/>, this method also handles large hashes that are stored as
    /// B-trees.
    /// </summary>
    public Task<T> WriteHashAsync<T>(
        StoreKey key,
        Operation operation,
        Func<OperationResult, T> convert,
        TimeSpan timeout,
        GroupCommits groups,
        CancellationToken cancellationToken
    )
    {
        var timeoutMs = (int)timeout.TotalMilliseconds;
        var call = new HashWriteCall<T>(new Key(key.Bytes), operation, timeoutMs, convert, this, groups, cancellationToken);
        return SubmitAsync(Register(key, call), cancellationToken);
    }

    /// <summary>Submits writes that commit in a group. The task never faults, because the result describes any failure.</summary>
    /// <param name="write">The writes.</param>
    /// <param name="timeout">The timeout of the call.</param>
    /// <param name="isReported">False if the writes belong to a call that has its own telemetry.</param>
    /// <param name="groups">The executor of the groups.</param>
    /// <param name="cancellationToken">The caller's token.</param>
    public Task<OperationResult> RunInGroupAsync(
        GroupWrite write,
        TimeSpan timeout,
        bool isReported,
        GroupCommits groups,
        CancellationToken cancellationToken
    )
    {
        var call = new GroupCall(write, (int)timeout.TotalMilliseconds, isReported, this, groups, cancellationToken);
        return SubmitAsync(Register(write.Key.Bytes, call), cancellationToken, isReported);
    }

    /// <summary>Stops tracking a call that has completed.</summary>
    public void OnCompleted(ClientCall call, in OperationResult result)
    {
        if (call.IsTracked && _inFlightCalls.TryRemove(call, out _))
            Interlocked.Decrement(ref _inFlightCount);
        if (result.Kind != ResultKind.Done)
            connection.Outage?.OnResult(result);
        log.OnResult(result);
    }

    // The method is not async, so that no state machine is allocated for a call without a cancellation token.
    private Task<T> SubmitAsync<T>(TaskCall<T> call, CancellationToken cancellationToken, bool isReported = true)
    {
        var isInstrumented = isReported && ClientTelemetry.IsEnabled;
        var activity = isInstrumented ? ClientTelemetry.StartActivity(call) : null;
        if (GetEarlyRefusal(cancellationToken) is { } refusal)
            call.Complete(refusal);
        else if (!call.IsCompleted)
            call.Submit(connection.Store);
        var resultTask = cancellationToken.CanBeCanceled ? WaitWithCancellationAsync(call, cancellationToken) : call.Task;
        return isInstrumented ? ClientTelemetry.RecordAsync(call, resultTask, activity) : resultTask;
    }

    private async Task<T> WaitWithCancellationAsync<T>(TaskCall<T> call, CancellationToken cancellationToken)
    {
        await using var registration = cancellationToken.Register(() => connection.Store.Cancel(call)).ConfigureAwait(false);
        return await call.Task.ConfigureAwait(false);
    }

    private TaskCall<T> RegisterCall<T>(
        StoreKey key,
        Operation operation,
        Func<OperationResult, T> convert,
        TimeSpan timeout,
        Flow? flow,
        CancellationToken? throwingToken
    )
    {
        var call = new TaskCall<T>(new Key(key.Bytes), operation, (int)timeout.TotalMilliseconds, convert, throwingToken, this);
        if (flow is not null)
            call.Flow = flow;
        return Register(key, call);
    }

    // Adds a call to the set of in-flight calls, or refuses the call if its key is invalid.
    // The caller must check whether the dispatcher is closed only after this method
    // returns. A call that races with closing is then completed by either the caller or AbortAll.
    private TaskCall<T> Register<T>(StoreKey key, TaskCall<T> call)
    {
        // Shed excess calls here. The gateway would refuse them too, but only after two thread switches, which take CPU time from
        // the admitted calls.
        if (connection is not LocalConnection && _inFlightCount >= FirecloudClientOptions.GatewayLimits.MaxPending)
        {
            call.Complete(TooManyCallsResult);
            return call;
        }
        Interlocked.Increment(ref _inFlightCount);
        call.IsTracked = true;
        _inFlightCalls.TryAdd(call, true);
        if ((key.ValidationError ?? ValidateReservedKey(call)) is { } error)
            call.Complete(OperationResult.Refused(RefusalCode.BadRequest, error));
        return call;
    }

    // An embedded node lets in-process callers use any reserved key, so the client must validate such keys itself.
    private string? ValidateReservedKey(PendingRequest call) =>
        connection is LocalConnection && ReservedKeys.Contains(call.Key)
            ? connection.Store.Limits!.ValidateRequest(call.Key, call.Operation)
            : null;

    private OperationResult? GetEarlyRefusal(CancellationToken cancellationToken) =>
        _closed ? ClientClosedResult
        : cancellationToken.IsCancellationRequested
            ? OperationResult.Refused(RefusalCode.Cancelled, "The operation was cancelled. Nothing was written.")
        : connection.Outage?.Refusal;

    private static OperationResult TooManyCallsResult { get; } =
        FailureResults.Busy(
            $"The client has reached its limit of {FirecloudClientOptions.GatewayLimits.MaxPending} pending requests."
        );

    private static OperationResult ClientClosedResult { get; } =
        OperationResult.Refused(RefusalCode.NotReady, "The client or its ActorSystem was closed. Nothing was written.");
}
