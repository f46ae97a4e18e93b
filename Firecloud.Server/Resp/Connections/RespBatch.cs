// A batch holds the operations parsed from one read buffer. They are submitted to the coordinator in one message and run
// concurrently, except that operations on the same key run sequentially in the client's order. A pipelining client therefore sees
// its own writes, as in Redis.
//
// Consecutive operations of the same kind on one key are coalesced. Consecutive gets become a single get. Of consecutive plain
// puts, only the last is sent. This is linearizable, because all of the puts were issued before any of them completed, so they
// may take effect in order at a single instant. All coalesced operations share the outcome (done, refused or unknown) of the
// operation that was sent.
//
// Consecutive increments with the same sign are sent as their sum, and the individual results are derived from the final value.
// If the sum overflows, each increment is sent separately, because the first few may still succeed.
//
// Scripts and commands with several keys run after these operations, as transactions (see ITransactionBatch).
//
// The connection builds the batch, the coordinator's thread completes the requests, and the connection reads the results after
// all requests have completed.
using System.IO.Pipelines;
using System.Runtime.InteropServices;
using Firecloud.Actors.Node;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Commands;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Connections;

/// <summary>A single store operation that is issued on behalf of a Redis command.</summary>
internal sealed class RespRequest : PendingRequest
{
    private readonly RespBatch _batch;
    private readonly CommandSpec _spec;

    // The amount of this request's own increment, excluding any increments that were coalesced into it.
    private long _delta;
    private bool _isSum;

    // True if this request only resends the increment in Coalesced, and so does not belong to a command itself.
    private bool _isResend;

    /// <param name="batch">The batch that the request belongs to.</param>
    /// <param name="spec">The command that issued the request.</param>
    /// <param name="key">The key to operate on.</param>
    /// <param name="operation">The operation to perform on the key.</param>
    /// <param name="timeoutMs">The timeout in milliseconds, measured from when the request is sent.</param>
    public RespRequest(RespBatch batch, CommandSpec spec, Key key, Operation operation, int timeoutMs)
        : base(key, operation, timeoutMs)
    {
        _batch = batch;
        _spec = spec;
        _delta = operation.Delta;
    }

    /// <summary>Gets the result of the operation. The result is valid after the batch has completed.</summary>
    public OperationResult Result
    {
        get;
        private set
        {
            field = value;
            if (Watched is not null && (value.Value is not null || !value.Version.IsNone))
                Watched.WasFound = true;
        }
    }

    /// <summary>Gets the state of the key if an earlier WATCH applies to it, or null.</summary>
    public WatchedKey? Watched { get; init; }

    /// <summary>True if the operation completed and was applied.</summary>
    public bool Applied => Result is { Kind: ResultKind.Done, Outcome: Outcome.Applied };

    /// <summary>Gets the Redis error if the operation was refused or its outcome is unknown, or null if it completed.</summary>
    public string? Failure => Result.Kind == ResultKind.Done ? null : RespErrors.FromResult(_spec.Name, Result);

    /// <summary>
    /// Gets the error for the client, or null if there is none. This is <see cref="Failure"/>, or WRONGTYPE if the key holds a
    /// different type than the command requires.
    /// </summary>
    public string? Error => Failure ?? (HasWrongType ? RespErrors.WrongType : null);

    // True if the key holds a different type than the command requires. The store reports NotANumber both for a wrong type and
    // for an increment of a non-numeric string. For increments, the value's type is inspected to distinguish the two cases.
    private bool HasWrongType
    {
        get
        {
            if (_spec.RequiredKind is not { } requiredKind)
                return false;
            var isOtherType = Result.Value is not null && Result.ValueKind != requiredKind;
            var addsNumber =
                Operation.Kind == OperationKind.Increment
                || Operation.Update?.Change is UpdateChange.AddDecimal or UpdateChange.HashAdd or UpdateChange.HashAddDecimal
                || CollectionEdit.IsIncrement(Operation);
            return Result.Outcome == Outcome.NotANumber ? isOtherType || !addsNumber : Operation.IsGet && isOtherType;
        }
    }

    /// <summary>
    /// The function that creates the operation of a transaction from earlier results, or null if the operation is fixed.
    /// </summary>
    public Func<Operation?>? CreateOperation { get; init; }

    /// <summary>The next request for the same key, which is sent after this request completes.</summary>
    public RespRequest? Next { get; set; }

    /// <summary>
    /// The next request in the linked list of requests that were merged into one. Only one request is sent, and all share its
    /// result.
    /// </summary>
    public RespRequest? Coalesced { get; set; }

    /// <summary>
    /// Returns true if this request can be coalesced with the previous one. Gets, puts that do not return the previous value, and
    /// increments with the same sign can be coalesced.
    /// </summary>
    /// <param name="previous">The previous request for the same key.</param>
    public bool CanCoalesceWith(RespRequest previous) =>
        Operation.Kind == previous.Operation.Kind
        && Operation.Kind switch
        {
            OperationKind.Get => previous.Operation.ReturnsExpiry == Operation.ReturnsExpiry,
            OperationKind.Put => !Operation.ReturnsOld && !previous.Operation.ReturnsOld,
            OperationKind.Increment => CanSumSafely(Operation.Delta, previous.Operation.Delta),
            _ => false,
        };

    /// <summary>Coalesces the previous request into this one, so that only this request is sent.</summary>
    /// <param name="previous">
    /// The previous request for the same key. The caller must first check it with <see cref="CanCoalesceWith"/>.
    /// </param>
    public void CoalesceWith(RespRequest previous)
    {
        Coalesced = previous;
        _isSum = Operation.Kind == OperationKind.Increment;
        if (_isSum)
            Operation = Operation.Increment(Operation.Delta + previous.Operation.Delta);
    }

    /// <summary>Refuses the request without sending it. Call this method only before the batch runs.</summary>
    public void Refuse(string reason) => Result = OperationResult.Refused(RefusalCode.BadRequest, reason);

    /// <summary>Sets the result of a request that is not sent, such as an operation of a transaction.</summary>
    public void SetResult(in OperationResult result) => Result = result;

    /// <inheritdoc/>
    public override void Complete(in OperationResult result)
    {
        if (HasSumOverflowed(result))
        {
            ResendIndividually();
            return;
        }
        var next = Next;
        var completedCount = CountCoalesced();
        var retained = _batch.TryReserve((long)completedCount * (result.Value?.Length ?? 0))
            ? result
            : result with
            {
                Value = null,
            };
        for (var request = this; request is not null; request = request.Coalesced)
        {
            request.Result = retained;
            retained = retained with { Number = retained.Number - request._delta };
        }
        if (next is not null)
            _batch.Send(next);
        _batch.OnCompleted(completedCount);
    }

    internal override int CountClientRequests(in OperationResult result) =>
        HasSumOverflowed(result) ? 0
        : _isResend ? 1
        : CountCoalesced();

    // Returns the number of requests that share this request's result, including this request.
    private int CountCoalesced()
    {
        var count = 0;
        for (var request = this; request is not null; request = request.Coalesced)
            count++;
        return count;
    }

    private bool HasSumOverflowed(in OperationResult result) =>
        _isSum && result.Outcome == Outcome.NotANumber && (result.Value is null || Operation.TryReadNumber(result.Value, out _));

    // Resends coalesced increments individually after their sum caused an overflow.
    private void ResendIndividually()
    {
        var (next, count) = (Next, 0);
        for (RespRequest? request = this, previous; request is not null; request = previous)
        {
            (previous, request.Coalesced) = (request.Coalesced, null);
            var operation = Operation.Increment(request._delta);
            next = new RespRequest(_batch, _spec, Key, operation, TimeoutMs)
            {
                Flow = Flow,
                Coalesced = request,
                Next = next,
                _delta = 0,
                _isResend = true,
            };
            count++;
        }
        _batch.SendAdditional(next!, count);
    }

    // Returns true if both increments have the same sign and their sum does not overflow. With equal signs, every intermediate
    // value lies between the initial value and the final value.
    private static bool CanSumSafely(long delta, long other) =>
        (delta >= 0) == (other >= 0) && (unchecked(delta + other) >= 0) == (delta >= 0);
}

/// <summary>A batch of pipelined operations from one client, which are submitted together.</summary>
/// <param name="node">The node that executes the operations.</param>
/// <param name="maxBytes">
/// The maximum total size of the returned values, in bytes. Beyond this limit, further values are discarded and the client is
/// disconnected.
/// </param>
/// <param name="memoryAccount">The client's memory account, which is charged for the returned values.</param>
internal sealed class RespBatch(FirecloudNode node, long maxBytes, ClientMemoryAccount memoryAccount)
{
    private const long MaxExpectedBytes = 4 << 20;
    private const int MaxSmallCount = 64;

    private readonly List<RespRequest> _initialRequests = [];
    private readonly Dictionary<Key, KeyChain> _chains = [];
    private volatile TaskCompletionSource? _completion;
    private volatile bool _isAbandoned;
    private int _pendingCount;
    private long _bytes;
    private long _expectedBytes; // The size of the large values that the operations may return.

    /// <summary>
    /// Gets the scheduler on which the connection continues after a small batch. Other batches continue on the thread pool.
    /// </summary>
    public PipeScheduler SmallBatchScheduler { get; init; } = PipeScheduler.ThreadPool;

    /// <summary>True if the batch should run before more commands are added, because it will return many bytes.</summary>
    public bool IsLarge => _expectedBytes >= Math.Min(MaxExpectedBytes, maxBytes / 4);

    /// <summary>The scripts or the commands with several keys, or null if the batch has neither.</summary>
    public ITransactionBatch? Transactions { get; set; }

    /// <summary>Gets the number of operations in the batch.</summary>
    public int Count { get; private set; }

    /// <summary>Gets the total size of the returned values, in bytes.</summary>
    public long Bytes => Interlocked.Read(ref _bytes);

    /// <summary>Adds a request that is not expected to return a large value.</summary>
    public void Add(RespRequest request) => Add(request, 0);

    /// <summary>Adds a request to the batch, and coalesces it with the previous request for the same key if possible.</summary>
    /// <param name="request">The request to add.</param>
    /// <param name="expectedBytes">The size of the value that the request may return, or 0 if it is small or unknown.</param>
    public void Add(RespRequest request, int expectedBytes)
    {
        Count++;
        _expectedBytes += expectedBytes;
        ref var chain = ref CollectionsMarshal.GetValueRefOrAddDefault(_chains, request.Key, out var exists);
        if (!exists)
        {
            chain = new KeyChain { FirstIndex = _initialRequests.Count, Last = request };
            _initialRequests.Add(request);
        }
        else if (!request.CanCoalesceWith(chain.Last))
        {
            chain.Last.Next = request;
            (chain.Previous, chain.Last) = (chain.Last, request);
        }
        else if (request.Operation.IsGet)
        {
            (request.Coalesced, chain.Last.Coalesced) = (chain.Last.Coalesced, request);
        }
        else
        {
            request.CoalesceWith(chain.Last);
            chain.Last = request;
            if (chain.Previous is { } previous)
                previous.Next = request;
            else
                _initialRequests[chain.FirstIndex] = request;
        }
    }

    /// <summary>Reserves memory for the expected values, and then submits the operations of the batch to the node.</summary>
    /// <returns>
    /// A task that completes when all operations have completed. The task is canceled if the batch is abandoned.
    /// </returns>
    public Task RunAsync(ClientReservations reservations) =>
        Transactions is null ? RunRequestsAsync(reservations) : Transactions.RunAfterAsync(RunRequestsAsync(reservations));

    private Task RunRequestsAsync(ClientReservations reservations) =>
        _expectedBytes < ClientReservations.MinBytes ? SubmitAsync() : ReserveAndSubmitAsync(reservations);

    private async Task ReserveAndSubmitAsync(ClientReservations reservations)
    {
        if (await reservations.TryReserveOutputAsync(_expectedBytes))
        {
            await SubmitAsync();
            return;
        }
        var refusal = OperationResult.Refused(RefusalCode.Busy, RespErrors.NoMemoryReason);
        foreach (var first in _initialRequests)
        {
            for (var sent = first; sent is not null; sent = sent.Next)
            {
                for (var request = sent; request is not null; request = request.Coalesced)
                    request.SetResult(refusal);
            }
        }
    }

    private Task SubmitAsync()
    {
        if (Count == 0)
            return Task.CompletedTask;
        var done = new TaskCompletionSource(); // The scheduler completes it, because the connection continues on that thread.
        (_completion, _pendingCount) = (done, Count);
        if (_isAbandoned)
            done.TrySetCanceled();
        else if (_initialRequests.Count == 1)
            node.Submit(_initialRequests[0]);
        else
            // Submit a copy of the list. The original is cleared when the batch completes, which can happen while the node is
            // still iterating.
            node.Submit(_initialRequests.ToArray());
        return done.Task;
    }

    /// <summary>
    /// Cancels the task that <see cref="RunAsync"/> returned, and the tasks of all future calls. This method is thread-safe.
    /// </summary>
    public void Abandon()
    {
        _isAbandoned = true;
        PipeScheduler.ThreadPool.Schedule(static done => ((TaskCompletionSource?)done)?.TrySetCanceled(), _completion);
    }

    /// <summary>Resets the batch for reuse and releases the memory that was charged for its values.</summary>
    public void Clear()
    {
        Transactions?.Release();
        (Count, Transactions) = (0, null);
        _initialRequests.Clear();
        _chains.Clear();
        memoryAccount.Adjust(_bytes, 0);
        (_bytes, _expectedBytes) = (0, 0);
    }

    /// <summary>Frees the capacity that a large batch has left behind.</summary>
    public void Trim()
    {
        ClientOverhead.Trim(_chains);
        if (_initialRequests.Capacity > ClientOverhead.SmallCapacity)
            _initialRequests.TrimExcess();
    }

    internal void Send(RespRequest request)
    {
        if (!_isAbandoned)
            node.Submit(request);
    }

    /// <summary>Sends a chain of additional requests. The batch does not complete until they have completed too.</summary>
    /// <param name="first">The first request of the chain. Each further request is sent when the previous one completes.</param>
    /// <param name="count">The number of additional requests.</param>
    internal void SendAdditional(RespRequest first, int count)
    {
        Interlocked.Add(ref _pendingCount, count);
        Send(first);
    }

    internal bool TryReserve(long bytes)
    {
        var totalBytes = Interlocked.Add(ref _bytes, bytes);
        return totalBytes <= maxBytes && memoryAccount.Adjust(totalBytes - bytes, totalBytes);
    }

    internal void OnCompleted(int count)
    {
        if (Interlocked.Add(ref _pendingCount, -count) != 0)
            return;
        var isSmall = Count <= MaxSmallCount && Bytes < ClientReservations.MinBytes && Transactions is null;
        var scheduler = isSmall ? SmallBatchScheduler : PipeScheduler.ThreadPool;
        scheduler.Schedule(static done => ((TaskCompletionSource)done!).TrySetResult(), _completion);
    }

    // Tracks the requests for one key, which run in sequence. Holds the index of the key's first request in _initialRequests, and
    // the key's last two requests.
    private struct KeyChain
    {
        public int FirstIndex;
        public RespRequest? Previous;
        public RespRequest Last;
    }
}
