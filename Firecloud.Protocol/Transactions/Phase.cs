// The transaction state machines are iterators over phases. They perform no I/O: the host sends the requests of each phase,
// stores their results in it, and then advances the iterator. The simulator therefore runs the same code as the client.
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Transactions;

/// <summary>Independent operations that run in parallel. The state machine continues when all of them have a result.</summary>
/// <param name="requests">The operations and their keys.</param>
/// <param name="timeoutMs">The timeout of each operation, in milliseconds. A value below 1 counts as 1.</param>
internal sealed class Phase(IReadOnlyList<(Key Key, Operation Operation)> requests, long timeoutMs)
{
    /// <summary>
    /// The number of requests at which a step is divided into several phases, because a gateway limits its pending requests.
    /// </summary>
    public const int MaxRequests = 4096;

    /// <summary>The phase in which the host must compute a transaction's writes instead of sending requests.</summary>
    public static readonly Phase Evaluation = new([], 0);

    /// <summary>
    /// The phase in which the host must deliver the Pub/Sub messages that a <see cref="CommandGroup"/> has published.
    /// </summary>
    public static readonly Phase Publication = new([], 0);

    /// <summary>
    /// The phase in which the host must switch to a thread that a slow command evaluation may block for milliseconds.
    /// </summary>
    public static readonly Phase LongOperation = new([], 0);

    public IReadOnlyList<(Key Key, Operation Operation)> Requests => requests;

    /// <summary>Gets the range that the host must read instead of sending requests, or null.</summary>
    public RangeRequest? Range { get; init; }

    /// <summary>Gets or sets the response to <see cref="Range"/>.</summary>
    public RangeResponse? RangeResult { get; set; }

    /// <inheritdoc cref="PendingRequest.Fences"/>
    public UnknownWrite? Fences { get; private init; }

    /// <summary>
    /// Gets or sets a function that receives each result as it arrives, on the gateway's thread, and returns the result to keep.
    /// </summary>
    public Func<Key, OperationResult, OperationResult>? Filter { get; set; }

    public int TimeoutMs { get; } = (int)Math.Clamp(timeoutMs, 1, int.MaxValue);

    /// <inheritdoc cref="PendingRequest.IsUrgent"/>
    public bool IsUrgent { get; init; }

    /// <summary>Gets a value indicating whether the host may cancel the requests when the caller cancels.</summary>
    public bool IsCancellable { get; init; }

    /// <summary>Gets a value indicating whether the phase decides that the writes of a transaction take effect.</summary>
    public bool IsCommit { get; init; }

    /// <summary>Gets or sets the results, in the order of <see cref="Requests"/>.</summary>
    public OperationResult[] Results { get; set; } = [];

    /// <summary>Gets a value indicating whether every operation was executed.</summary>
    public bool IsDone => Array.TrueForAll(Results, result => result.Kind == ResultKind.Done);

    /// <summary>Gets the last <see cref="OperationResult.Backpressure"/> of the results, or null if there is none.</summary>
    public Task? Backpressure => Array.FindLast(Results, result => result.Backpressure is not null).Backpressure;

    /// <summary>Creates a phase that fences a write with an unknown outcome, so that it cannot take effect later.</summary>
    public static Phase CreateFence(UnknownWrite write, long timeoutMs) =>
        new([(write.Key, Operation.Fence)], timeoutMs) { Fences = write };

    /// <summary>Creates the phase that removes an attempt's locks and applies its writes.</summary>
    /// <param name="id">The attempt.</param>
    /// <param name="lockedKeys">The keys to unlock, in addition to the written keys.</param>
    /// <param name="commit">The attempt's commit, or null if the attempt can no longer commit.</param>
    /// <param name="timeoutMs">The timeout of the phase, in milliseconds.</param>
    public static Phase CreateFinish(TransactionId id, IEnumerable<Key> lockedKeys, CommitRecord? commit, long timeoutMs)
    {
        var writes = commit?.Writes ?? [];
        return new Phase(
            [
                .. writes.Select(write => (write.Key, TransactionStep.CreateFinish(id, write))),
                .. lockedKeys
                    .Except(writes.Select(write => write.Key))
                    .Select(key => (key, TransactionStep.CreateFinish(id, null))),
            ],
            timeoutMs
        )
        {
            IsUrgent = true,
        };
    }

    /// <summary>Submits the requests to a gateway. They must not complete on another thread before this method returns.</summary>
    /// <param name="submit">Passes a request to the gateway.</param>
    /// <param name="flow">The flow to which the requests are charged.</param>
    /// <param name="completed">Runs when all requests have a result.</param>
    /// <param name="workspace">The keys of the phase's transaction, which supply the scopes of its writes, or null.</param>
    public void Start(Action<PendingRequest> submit, Flow flow, Action completed, Workspace? workspace = null)
    {
        var remaining = requests.Count + 1;
        Action onResult = OnResult;
        Results = new OperationResult[requests.Count];
        for (var i = 0; i < requests.Count; i++)
            submit(
                new PhaseRequest(this, i, workspace?.GetScope(requests[i].Key), onResult)
                {
                    Flow = flow,
                    IsInternal = true,
                    IsUrgent = IsUrgent,
                    Fences = Fences,
                }
            );
        OnResult();

        void OnResult()
        {
            remaining--;
            if (remaining == 0)
                completed();
        }
    }

    private sealed class PhaseRequest(Phase phase, int index, WriteScope? scope, Action completed)
        : PendingRequest(phase.Requests[index].Key, phase.Requests[index].Operation, phase.TimeoutMs)
    {
        internal override WriteScope Scope => scope ?? base.Scope;

        public override void Complete(in OperationResult result)
        {
            phase.Results[index] = phase.Filter is null ? result : phase.Filter(Key, result);
            completed();
        }
    }
}
