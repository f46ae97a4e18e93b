using Firecloud.Client.Connections;
using Firecloud.Common.Logs;
using Firecloud.Common.Runtime;
using Firecloud.Common.Timing;
using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;

namespace Firecloud.Client.Calls;

/// <summary>
/// Intercepts each read result of a transaction, and returns the result to keep. A server uses the filter to discard values that
/// exceed its memory budget. The filter can run on any thread, and must not block or throw.
/// </summary>
internal delegate OperationResult ReadFilter(Key key, OperationResult result);

/// <summary>Hosts the transaction state machines of a client. The Redis and HTTP servers use it too. It is thread-safe.</summary>
/// <param name="calls">The dispatcher that sends the operations.</param>
/// <param name="ranges">The reader of the transactions' ranges.</param>
/// <param name="connection">The connection, which knows the size limits.</param>
/// <param name="getTime">
/// Returns the wall clock of the client. Timeouts use the system clock, like those of other requests.
/// </param>
internal sealed class TransactionRunner(
    CallDispatcher calls,
    RangeCalls ranges,
    IClusterConnection connection,
    Func<TimeProvider> getTime
)
{
    private const int PageCacheBytes = 8 << 20;

    /// <summary>Gets the state that this client's transactions and B-tree readers share.</summary>
    public TransactionContext Context { get; } =
        new(
            () => TimeProvider.System.MonotonicMs(),
            RandomId.Next128,
            () => connection.Store.Limits!,
            () => connection.Store.Cells?.Placement.Map
        )
        {
            Pages = new ClockCache<PageAddress, TreeNode>(PageCacheBytes),
        };

    /// <summary>Gets the flow of the application's own transactions.</summary>
    public Flow LocalFlow { get; } = new(Flow.Local.Principal);

    /// <summary>
    /// Gets the cluster's size limits. They are always known inside the callback of a transaction that has at least one key.
    /// </summary>
    public SizeLimits Limits => Context.Limits;

    /// <inheritdoc cref="TransactionContext.CreatePriority" path="/summary"/>
    public long CreatePriority() => Context.CreatePriority(getTime().UnixMs());

    /// <inheritdoc cref="IStore.Report"/>
    public void Report(CompletedRequest request) => connection.Store.Report(request);

    /// <summary>Runs a transaction. The locks are removed in the background after the task has completed.</summary>
    /// <param name="keys">The distinct keys. A server must have authorized them for its user.</param>
    /// <param name="evaluate">
    /// Runs operations on the keys, or calls <see cref="Transaction.Abort"/>. It can be called again with a newer state. If
    /// it throws, nothing is written and the task faults with the exception.
    /// </param>
    /// <param name="timeout">The time in which the transaction must produce its result.</param>
    /// <param name="flow">
    /// The fair-queuing flow that an embedded node charges for the operations, or null to charge the local application.
    /// </param>
    /// <param name="cancellationToken">A token that cancels the transaction, unless its commit has already been sent.</param>
    /// <param name="priority">The priority to inherit if this transaction retries an earlier one, and otherwise null.</param>
    /// <param name="filter">The filter for the reads, or null to keep all values.</param>
    /// <param name="mayLock">False if a server runs the transaction for a user who may only read. No key is then locked.</param>
    /// <param name="needsValidatedReads">False if <paramref name="evaluate"/> may see a state that fails the validation.</param>
    /// <param name="rangeReads">The <see cref="Transaction.Ranges"/>, or null if there are none.</param>
    /// <returns>A result that is done, refused or unknown for the transaction as a whole.</returns>
    public Task<OperationResult> RunAsync(
        TransactionKey[] keys,
        Func<Transaction, ValueTask> evaluate,
        TimeSpan timeout,
        Flow? flow,
        CancellationToken cancellationToken,
        long? priority = null,
        ReadFilter? filter = null,
        bool mayLock = true,
        bool needsValidatedReads = true,
        IReadOnlyList<RangeRequest>? rangeReads = null
    )
    {
        var transaction = new Transaction(Context, keys, (int)timeout.TotalMilliseconds, priority ?? CreatePriority())
        {
            MayLockReads = mayLock && !connection.Rights.IsReadOnly,
            NeedsValidatedReads = needsValidatedReads,
            Ranges = rangeReads ?? [],
        };
        var result = new TaskCompletionSource<OperationResult>(TaskCreationOptions.RunContinuationsAsynchronously);
        _ = RunAsync(transaction, evaluate, flow ?? LocalFlow, filter, result, cancellationToken);
        return result.Task;
    }

    /// <summary>
    /// Runs a state machine by sending the requests of each phase in turn. No transaction callback is involved.
    /// </summary>
    public async Task RunAsync(IEnumerable<Phase> phases, Flow? flow, CancellationToken cancellationToken)
    {
        foreach (var phase in phases)
            await SendAsync(phase, flow ?? LocalFlow, cancellationToken).ConfigureAwait(false);
    }

    /// <summary>
    /// Returns a refusal if the client cannot use a key, and otherwise null. Call this method only after a node has reported the
    /// size limits and the client's rights.
    /// </summary>
    public OperationResult? Validate(Key key, bool mayWrite)
    {
        var rights = connection.Rights;
        if (Limits.ValidateKeyOrLock(key.Span, valueLength: 0) is { } error)
            return OperationResult.Refused(RefusalCode.BadRequest, $"{error} Nothing was written.");
        if (mayWrite && rights.IsReadOnly)
            return Deny("this client may only read. Grant write rights");
        if (!rights.Covers(key.Span))
            return Deny(
                $"{Escaping.Word(LockNames.TrimPrefix(key.Span))} is outside the key prefixes of this client. "
                    + "Use another key, or add a prefix"
            );
        return null;

        static OperationResult Deny(string reason) =>
            OperationResult.Refused(
                RefusalCode.PermissionDenied,
                $"Permission denied: {reason} in firecloud.security.users. Nothing was written."
            );
    }

    /// <summary>
    /// Creates an <see cref="AtomicRead"/> for several keys. Returns null if an atomic read cannot be used for these keys.
    /// </summary>
    public Operation? TryCreateAtomicRead(Key[] keys) =>
        keys.Length > 1 && connection.Store.Limits is not null && keys.All(key => Validate(key, mayWrite: false) is null)
            ? AtomicRead.TryCreate(keys, Context.MultiCellMap)
            : null;

    private async Task RunAsync(
        Transaction transaction,
        Func<Transaction, ValueTask> evaluate,
        Flow flow,
        ReadFilter? filter,
        TaskCompletionSource<OperationResult> result,
        CancellationToken cancellationToken
    )
    {
        try
        {
            var isValidated = false;
            if (TryRefuse(ref isValidated))
                return;
            if (!flow.Backpressure.IsCompleted && transaction.Keys.Any(key => key.MayWrite))
            {
                var maxDelay = TimeSpan.FromMilliseconds(Math.Max(0, transaction.RemainingMs / 2));
                var delay = flow.Backpressure.WaitAsync(maxDelay, cancellationToken);
                await delay.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            }
            foreach (var phase in transaction.Run())
            {
                if (TryRefuse(ref isValidated))
                    return;
                if (phase == Phase.Evaluation)
                {
                    await EvaluateAsync().ConfigureAwait(false);
                    continue;
                }
                if (phase.Range is { } range)
                {
                    phase.RangeResult = await ranges.ReadAsync(range, cancellationToken).ConfigureAwait(false);
                    continue;
                }
                if (filter is not null && phase.Requests[0].Operation.Kind is OperationKind.Lock or OperationKind.Peek)
                    phase.Filter = filter.Invoke;
                var sending = SendAsync(phase, flow, phase.IsCancellable ? cancellationToken : default);
                // Complete the caller's task only after sending the lock releases, so that the caller's next request follows
                // them.
                if (transaction.Result is { } early)
                    result.TrySetResult(early);
                await sending.ConfigureAwait(false);
            }
            result.TrySetResult(transaction.Result!.Value);
        }
        catch (Exception e)
        {
            result.TrySetException(e);
        }

        // Validates the keys as soon as the limits and the client's rights are known. A new client learns them during the first
        // phase, which is early enough because that phase takes no locks.
        bool TryRefuse(ref bool isValidated)
        {
            if (isValidated || connection.Store.Limits is null)
                return false;
            isValidated = true;
            foreach (var key in transaction.Keys)
            {
                if (Validate(key.Key, key.MayWrite) is { } refusal)
                    return result.TrySetResult(refusal);
            }
            return false;
        }

        async ValueTask EvaluateAsync()
        {
            try
            {
                await evaluate(transaction).ConfigureAwait(false);
                if (cancellationToken.IsCancellationRequested)
                    transaction.Abort(FailureResults.Cancelled);
            }
            catch (FirecloudRefusedException) when (!transaction.NeedsValidatedReads && !transaction.Attempt!.IsValidated)
            {
                transaction.Attempt.FailAndRequireValidatedReads();
            }
            catch (Exception e)
            {
                transaction.Abort(FailureResults.Cancelled);
                result.TrySetException(e);
            }
        }
    }

    private async Task SendAsync(Phase phase, Flow flow, CancellationToken cancellationToken)
    {
        // Lock releases need a flow of their own, because the caller's flow may be closed.
        var releasesLocks = phase.Requests is [(_, { Kind: OperationKind.Finish }), ..];
        var sending = calls.RunBatchAsync(
            [.. phase.Requests.Select(request => (new StoreKey(request.Key.Bytes) { IsInternal = true }, request.Operation))],
            TimeSpan.FromMilliseconds(phase.TimeoutMs),
            releasesLocks ? new Flow(flow.Principal) : flow,
            isInternal: true,
            cancellationToken,
            phase.IsUrgent,
            phase.Filter
        );
        phase.Results = await sending.ConfigureAwait(false);
        if (phase.Backpressure is { } backpressure)
            flow.Backpressure = backpressure;
    }
}
