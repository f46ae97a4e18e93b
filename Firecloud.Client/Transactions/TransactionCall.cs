using System.Diagnostics;
using Firecloud.Client.Calls;
using Firecloud.Client.Keys;
using Firecloud.Common.Timing;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;

namespace Firecloud.Client.Transactions;

/// <summary>
/// Tracks one application call to a transaction API. All reads and commit attempts share one timeout. Disposing the instance
/// records the call as a single request in the client's telemetry and the nodes' metrics.
/// </summary>
/// <param name="store">The operations that execute the call.</param>
/// <param name="cancellationToken">The caller's token.</param>
internal sealed class TransactionCall(StoreOperations store, CancellationToken cancellationToken) : IDisposable
{
    private const string Name = "Transaction";

    private readonly long _startedAt = Stopwatch.GetTimestamp();
    private readonly long _priority = store.Transactions.CreatePriority();
    private readonly Activity? _activity = ClientTelemetry.StartActivity(Name);
    private OperationKind _kind = OperationKind.Get;

    // The failure of the last step, or null. It is volatile because the caller's transaction delegate may run concurrent reads.
    private volatile Failure? _failure;

    /// <summary>Gets the wall-clock time of the client, in Unix milliseconds.</summary>
    public long WallMs => store.Time.UnixMs();

    private TimeSpan Remaining => store.Timeout - Stopwatch.GetElapsedTime(_startedAt);

    /// <summary>Reads a key with an ordinary get, and throws if that fails.</summary>
    public async Task<OperationResult> ReadAsync(Key key) =>
        ThrowIfFailed(await SendAsync(key, ClientOperations.Get).ConfigureAwait(false));

    /// <summary>Reads a range at one instant, and throws if that fails.</summary>
    public async Task<RangeResponse> ReadAsync(RangeRequest range)
    {
        var request = range with { Extent = RangeExtent.Whole, TimeoutMs = (int)RequireTime().TotalMilliseconds };
        var response = await store.Ranges.ReadAsync(request, cancellationToken).ConfigureAwait(false);
        if (response.Refusal is { } refusal)
            ThrowIfFailed(refusal);
        return response;
    }

    /// <summary>
    /// Reads the keys with a single atomic read, and throws if the read fails. Returns false if the keys must be read in a
    /// transaction instead.
    /// </summary>
    public async Task<bool> TryReadAsync(TransactionKey[] keys)
    {
        if (store.Transactions.TryCreateAtomicRead(Array.ConvertAll(keys, key => key.Key)) is not { } read)
            return false;
        var snapshot = await SendAsync(keys[0].Key, read).ConfigureAwait(false);
        if (AtomicRead.IsDeclined(snapshot))
            return false;
        ThrowIfFailed(snapshot);
        for (var i = 0; i < keys.Length; i++)
            keys[i].Reset(AtomicRead.GetResult(snapshot, i));
        return true;
    }

    /// <summary>Runs a transaction in the remaining time, and throws if it fails.</summary>
    public async Task<OperationResult> RunAsync(
        TransactionKey[] keys,
        Func<Transaction, ValueTask> evaluate,
        ReadFilter? filter = null,
        bool mayLock = true,
        bool needsValidatedReads = true,
        IReadOnlyList<RangeRequest>? ranges = null
    )
    {
        _kind = Array.Exists(keys, key => key.MayWrite) ? OperationKind.Update : OperationKind.Get;
        _failure = null;
        return ThrowIfFailed(
            await store
                .Transactions.RunAsync(
                    keys,
                    evaluate,
                    RequireTime(),
                    store.Flow,
                    cancellationToken,
                    _priority,
                    filter,
                    mayLock,
                    needsValidatedReads,
                    ranges
                )
                .ConfigureAwait(false)
        );
    }

    /// <summary>Commits writes in a group in the remaining time, and throws if that fails.</summary>
    public async Task RunAsync(GroupWrite write)
    {
        _kind = OperationKind.Update;
        _failure = null;
        ThrowIfFailed(
            await store.RunInGroupAsync(write, RequireTime(), isReported: false, cancellationToken).ConfigureAwait(false)
        );
    }

    /// <summary>Returns a result if it is a success. Otherwise, records it as the outcome of the call and throws.</summary>
    public OperationResult ThrowIfFailed(OperationResult result)
    {
        if (ResultConverter.GetException(result, cancellationToken) is not { } exception)
            return result;
        var error = exception switch
        {
            FirecloudRefusedException refused => refused.Reason.ToString(),
            OperationCanceledException => nameof(RefusalCode.Cancelled),
            _ => nameof(ResultKind.Unknown),
        };
        _failure = new Failure(result, error);
        throw exception;
    }

    public void Dispose()
    {
        var failure = _failure;
        var duration = Stopwatch.GetElapsedTime(_startedAt);
        ClientTelemetry.Record(Name, _activity, duration, failure?.ErrorType);
        if (store.IsOpen)
            store.Transactions.Report(CompletedRequest.From(_kind, failure?.Result ?? new(ResultKind.Done), duration));
    }

    private async Task<OperationResult> SendAsync(Key key, Operation read)
    {
        var phase = new Phase([(key, read)], (long)RequireTime().TotalMilliseconds);
        await store.Transactions.RunAsync([phase], store.Flow, cancellationToken).ConfigureAwait(false);
        return phase.Results[0];
    }

    private TimeSpan RequireTime()
    {
        var remainingMs = Math.Ceiling(Remaining.TotalMilliseconds);
        if (remainingMs <= 0)
        {
            ThrowIfFailed(
                OperationResult.Refused(
                    RefusalCode.TimedOut,
                    $"The transaction did not complete within {store.Timeout.TotalMilliseconds:0} ms, including "
                        + "the time of its function. Nothing was written. Try again, or use a longer timeout."
                )
            );
        }
        return TimeSpan.FromMilliseconds(remainingMs);
    }

    private sealed record Failure(OperationResult Result, string ErrorType);
}
