using System.Collections.Concurrent;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Model;

namespace Firecloud.Client;

/// <summary>
/// Submits the calls of a client to its connection and tracks them until they complete, so that every call gets a result even if
/// the call is cancelled or the client closes. This class is thread-safe.
/// </summary>
/// <param name="connection">The connection that executes the calls.</param>
/// <param name="options">The client options, which supply the default timeout.</param>
internal sealed class CallDispatcher(IClusterConnection connection, FirecloudClientOptions options)
{
    private readonly ConcurrentDictionary<PendingRequest, bool> _inFlightCalls = [];
    private volatile bool _closed;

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
    public async Task<OperationResult[]> CallBatchAsync(
        IReadOnlyList<(StoreKey Key, Operation Operation)> operations,
        TimeSpan? timeout,
        CancellationToken cancellationToken,
        bool isInternal = false
    )
    {
        var timeoutMs = GetTimeoutMs(timeout);
        var calls = operations
            .Select(o =>
                o.Key.ValidationError is null ? RegisterCall(o.Key, o.Operation, ResultConverter.Identity, timeoutMs) : null
            )
            .ToArray();
        PendingRequest[] sent = [.. calls.OfType<PendingRequest>()];
        foreach (var call in sent)
            call.IsInternal = isInternal;
        if (GetEarlyRefusal(cancellationToken) is { } refusal)
            Array.ForEach(sent, call => call.Complete(refusal));
        else
            connection.Submit(sent);
        await using var registration = cancellationToken
            .Register(() => Array.ForEach(sent, connection.Cancel))
            .ConfigureAwait(false);
        var results = new OperationResult[calls.Length];
        for (var i = 0; i < calls.Length; i++)
            results[i] = calls[i] is { } call ? await call.Task.ConfigureAwait(false) : RefuseKey(operations[i].Key);
        return results;
    }

    /// <summary>Submits one operation and converts its result.</summary>
    /// <remarks>The method is not async, so that no state machine is allocated for a call without a cancellation token.</remarks>
    public ValueTask<T> CallAsync<T>(
        StoreKey key,
        Operation operation,
        Func<OperationResult, T> convert,
        TimeSpan? timeout,
        CancellationToken cancellationToken
    )
    {
        var timeoutMs = GetTimeoutMs(timeout);
        if (key.ValidationError is not null)
            return new ValueTask<T>(convert(RefuseKey(key)));
        var call = RegisterCall(key, operation, convert, timeoutMs);
        var (isInstrumented, activity) = ClientTelemetry.IsEnabled ? (true, ClientTelemetry.StartActivity(call)) : (false, null);
        if (GetEarlyRefusal(cancellationToken) is { } refusal)
            call.Complete(refusal);
        else
            connection.Submit(call);
        var resultTask = cancellationToken.CanBeCanceled ? WaitWithCancellationAsync(call, cancellationToken) : call.Task;
        return new ValueTask<T>(isInstrumented ? ClientTelemetry.RecordAsync(call, resultTask, activity) : resultTask);
    }

    private async Task<T> WaitWithCancellationAsync<T>(ClientCall<T> call, CancellationToken cancellationToken)
    {
        await using var registration = cancellationToken.Register(() => connection.Cancel(call)).ConfigureAwait(false);
        return await call.Task.ConfigureAwait(false);
    }

    // Adds a call to the set of in-flight calls. The caller must check whether the dispatcher is closed only after this method
    // returns. A call that races with closing is then completed by either the caller or AbortAll.
    private ClientCall<T> RegisterCall<T>(StoreKey key, Operation operation, Func<OperationResult, T> convert, int timeoutMs)
    {
        var call = new ClientCall<T>(new Key(key.Bytes), operation, timeoutMs, convert, _inFlightCalls);
        _inFlightCalls.TryAdd(call, true);
        return call;
    }

    private OperationResult? GetEarlyRefusal(CancellationToken cancellationToken) =>
        _closed ? ClientClosedResult
        : cancellationToken.IsCancellationRequested
            ? OperationResult.Refused(RefusalCode.Cancelled, "The operation was cancelled. Nothing was written.")
        : null;

    private static OperationResult ClientClosedResult { get; } =
        OperationResult.Refused(RefusalCode.NotReady, "The client or its ActorSystem was closed. Nothing was written.");

    private static OperationResult RefuseKey(StoreKey key) =>
        OperationResult.Refused(RefusalCode.BadRequest, key.ValidationError!);

    private int GetTimeoutMs(TimeSpan? timeout) =>
        (int)
            (
                timeout is null
                    ? options.OperationTimeout
                    : FirecloudClientOptions.ValidateTimeout(timeout.Value, nameof(timeout))
            ).TotalMilliseconds;
}
