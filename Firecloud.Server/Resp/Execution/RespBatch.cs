// A batch holds the commands that a connection has received together. ConnectionOrder decides how and in which order they run,
// and this class executes them and tracks their memory use.
using System.IO.Pipelines;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;
using Firecloud.Server.Limits;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Execution;

/// <summary>Collects the commands of one connection that access the store, and runs them together.</summary>
/// <param name="client">The connection.</param>
/// <param name="smallBatchScheduler">
/// The scheduler on which the connection continues after a small batch. Other batches continue on the thread pool.
/// </param>
internal sealed class RespBatch(IClientContext client, PipeScheduler smallBatchScheduler) : IBatchHost<CommandCall>
{
    private const long MaxExpectedBytes = 4 << 20;
    private const int MaxSmallCount = 64;

    private readonly List<CommandCall> _calls = [];
    private readonly List<PendingRequest> _direct = [];
    private readonly Dictionary<Key, int> _useCounts = [];
    private volatile TaskCompletionSource? _completion;
    private volatile bool _isAbandoned;
    private Key _sampledKey; // A random sample from the collection keys that this batch edits, used to detect contention.
    private int _sampleCount;
    private bool _hasEdits;
    private int? _hotEdit;
    private int _operationCount;
    private int _pendingCount;
    private long _bytes;
    private long _queuedBytes; // The size of the commands that were queued for the batch's EXECs.
    private long _expectedBytes; // The size of the large values that the commands may read.

    /// <inheritdoc cref="ServerContext.IsInOutage"/>
    public bool IsInOutage => client.Server.IsInOutage;

    /// <summary>True if the batch must run before more commands are added.</summary>
    public bool IsFull => _operationCount >= Server.Settings.MaxPipeline || _expectedBytes + _queuedBytes >= MaxBytes;

    /// <summary>Gets the total size of the values that the responses retain, in bytes.</summary>
    public long Bytes => Interlocked.Read(ref _bytes);

    public bool IsOrdered => client.Session.User is not { IsUnordered: true };

    private ConnectionOrder<CommandCall> Order => field ??= new(this);

    private ServerContext Server => client.Server;

    private long MaxBytes => Math.Min(MaxExpectedBytes, Server.Settings.MaxOutputBytes / 4);

    /// <summary>Adds a command to the batch. A command that neither accesses a key nor publishes a message is ignored.</summary>
    public void Add(CommandCall call)
    {
        if (call is { FirstRequest: null, Message: null, Command: null })
            return;
        var expectedBefore = _expectedBytes;
        var command = call.Command;
        HashSet<Key>? largeKeys = null;
        for (var request = call.FirstRequest; request is not null; request = request.Next)
            AddUse(call.GetUse(request), request.Operation.Value?.Length ?? 0, ref largeKeys);
        foreach (var use in CollectionsMarshal.AsSpan(command?.Keys))
            AddUse(use, 0, ref largeKeys);
        if (_expectedBytes - expectedBefore is var bytes && bytes > Server.Settings.MaxOutputBytes)
        {
            _expectedBytes = expectedBefore;
            call.Fail(RespPipeline.CreateSizeRefusal(Server, "read", bytes));
            return;
        }
        _operationCount += call.FirstRequest is null ? 1 : 0;
        _calls.Add(call);
        if (!call.Spec.UsesVersions)
            Route(call);
    }

    /// <summary>Charges the client for the memory of an EXEC's queued commands until this batch is cleared.</summary>
    public void ChargeQueuedBytes(long bytes) => client.Account.SetUsage(ref _queuedBytes, _queuedBytes + bytes);

    /// <summary>Runs the commands and sets their responses.</summary>
    /// <returns>A task that is canceled if the batch is abandoned.</returns>
    public ValueTask RunAsync()
    {
        if (_sampleCount > 0)
            _hotEdit ??= Server.HotCollections.BeginEdit(_sampledKey);
        // A write that overtook the pipelines of clients that have closed their connections would stop them.
        if (
            _calls is [{ Command: null, Spec.UsesVersions: false, FirstRequest: { Operation.IsRead: false } write } call]
            && Server.Groups.IsHeldBack(write.Key, client.Account.Flow.Principal)
        )
        {
            call.Command = new PlannedCommand(call);
        }
        if (!Order.IsLoneDirect(_calls) || _expectedBytes >= MemoryReservation.MinBytes)
            return _calls.Count == 0 ? default : new(RunInStepsAsync());
        var only = _calls[0];
        AddDirect(only);
        return _hasEdits || only.FirstRequest!.Operation is CollectionOperation
            ? RunDirectOrOnTreeAsync(only)
            : new(SubmitDirectAsync());
    }

    /// <summary>Ensures that no earlier write of the connection can still take effect.</summary>
    /// <returns>Null on success, or else the refusal with which the next command must fail.</returns>
    public async Task<OperationResult?> FenceAsync()
    {
        if (Order.WriteToFence is not { } write)
            return null;
        var fence = Phase.CreateFence(write, Server.Node.Settings.RequestTimeoutMs);
        await Server.Groups.SendAsync(fence, client.Account.Flow).WaitAsync(client.Account.Terminated);
        Order.OnFenceCompleted(fence);
        if (fence.IsDone)
            return null;
        // Disconnect the client, so that it can reconnect and use the keys in other cells (replica groups).
        if (Server.Node.Configuration.Placement.HasOtherCells)
            client.Close();
        var cell = Server.Node.Cells.Placement.Map is { Cells.Count: > 1 } map ? $" in cell {map.Locate(write.Key).Cell}" : "";
        var reason = fence.Results[0].Reason;
        return OperationResult.Refused(
            reason is RefusalCode.None ? RefusalCode.NoQuorum : reason,
            "An earlier write of this connection has an unknown outcome and could still take effect, because its key"
                + $"{cell} is unavailable. Nothing was written. Retry later, or use a new connection."
        );
    }

    /// <summary>
    /// Stops waiting for current and future requests that were sent directly to shard owners. This method is thread-safe.
    /// </summary>
    public void Abandon()
    {
        _isAbandoned = true;
        PipeScheduler.ThreadPool.Schedule(static done => ((TaskCompletionSource?)done)?.TrySetCanceled(), _completion);
    }

    /// <summary>Resets the batch for reuse and releases the memory that was charged for it.</summary>
    public void Clear()
    {
        _calls.Clear();
        _useCounts.Clear();
        client.Account.Charge(-Interlocked.Exchange(ref _bytes, 0) - _queuedBytes);
        _operationCount = 0;
        _expectedBytes = 0;
        _queuedBytes = 0;
        Server.HotCollections.EndEdit(_hotEdit);
        _hotEdit = null;
        _sampleCount = 0;
        _hasEdits = false;
    }

    /// <summary>Frees the capacity that a large batch has left behind.</summary>
    public void Trim()
    {
        ClientOverhead.Trim(_useCounts);
        ClientOverhead.Trim(_calls);
        ClientOverhead.Trim(_direct);
    }

    /// <summary>
    /// Adds to <see cref="Bytes"/>, and returns false if the client then exceeds a memory limit. This method is thread-safe.
    /// </summary>
    public bool TryCharge(long bytes)
    {
        var totalBytes = Interlocked.Add(ref _bytes, bytes);
        return client.Account.Charge(bytes) && totalBytes <= Server.Settings.MaxOutputBytes;
    }

    internal void OnCompleted(in OperationResult result)
    {
        Order.OnDirectCompleted(result);
        if (Interlocked.Decrement(ref _pendingCount) > 0)
            return;
        var isSmall = _operationCount <= MaxSmallCount && Bytes < MemoryReservation.MinBytes;
        var scheduler = isSmall ? smallBatchScheduler : PipeScheduler.ThreadPool;
        scheduler.Schedule(static done => ((TaskCompletionSource)done!).TrySetResult(), _completion);
    }

    public bool IsIndependent(CommandCall call) => _useCounts[call.FirstRequest!.Key] == 1;

    // Returns true if the command can be sent directly to its key's owner. Above the batch's memory limit, commands must run in a
    // transaction group instead, because only a group can reject or defer a command whose response is too large.
    public bool IsDirect(CommandCall call) =>
        call.FirstRequest is { NeedsTree: false } first
        && (
            call.Command is { } command
                ? command is { IsDirect: true, Result: null } && Bytes < MaxBytes
                : call.Spec.UsesVersions || first is { Next: null, CreateOperation: null }
        );

    // Returns true if the command only reads. Returns false if it reads more than one collection, because the response to a
    // collection command is built from its first read only.
    public bool IsPlainRead(CommandCall call) =>
        call is { Command: null, Message: null, Spec.UsesVersions: false, FirstRequest: { NeedsTree: false } first }
        && (
            first.Next is null
                ? first.Operation.IsRead
                : call.Requests.All(request => request.Operation is { IsRead: true } and not CollectionOperation)
        );

    public ResultKind? GetResult(CommandCall call) => call.Result;

    // Marks a command to run in a transaction if a collection that it uses requires one, for example a large or contended one.
    // See "Collections" in docs/internals/command-groups.md.
    private void Route(CommandCall call)
    {
        if (call.Command is ExecCommand exec)
        {
            foreach (var (key, operation) in exec.Operations)
                Route(call, key, operation);
        }
        for (var request = call.FirstRequest; request is not null; request = request.Next)
            Route(call, request.Key, request.Operation);
    }

    private void Route(CommandCall call, Key key, Operation operation)
    {
        if (operation is not CollectionOperation && operation.Update is null)
            return;
        var needsLock = CollectionOperation.NeedsGroup(operation);
        var values = Server.Node.LargeValues;
        if (CollectionEdit.GetEditedType(operation) is { } type)
        {
            _hasEdits = true;
            needsLock |= operation.Value!.Length > Server.Node.Limits.MaxValueBytes;
            // Skip contention detection for small hashes. The shard owner edits them as fast as strings, and locking them would
            // nearly halve the throughput.
            if (type != ValueKind.Hash || values.Get(key) > 0)
            {
                // Sample one edit per batch. Its edits run one at a time, so counting all would overestimate the contention.
                if (Random.Shared.Next(++_sampleCount) == 0)
                    _sampledKey = key;
                needsLock |= Server.HotCollections.Contains(key);
            }
        }
        if (needsLock || values.Trees.Contains(key) || (operation.IsRead && values.Get(key) > 0))
            (call.Command ??= new PlannedCommand(call)).NeedsLock |= needsLock;
    }

    private void AddUse(KeyUse use, int valueBytes, ref HashSet<Key>? largeKeys)
    {
        _operationCount++;
        // A command reads each value once, however often it uses the key.
        if (use.NeedsValue && Server.GetExpectedBytes(use.Key) is > 0 and var bytes && (largeKeys ??= []).Add(use.Key))
            _expectedBytes += bytes;
        // The store throttles the operations that it receives, so refund part of their processor time to the client. Do so only
        // once per key, because repeated uses of a key send nothing more to the store.
        if (CollectionsMarshal.GetValueRefOrAddDefault(_useCounts, use.Key, out _)++ == 0)
            client.Account.CreditOperation(use.Key.Length + valueBytes);
    }

    private async Task RunInStepsAsync()
    {
        var reservedBytes = 0L;
        var wantedBytes = _expectedBytes;
        foreach (var (route, calls) in Order.Run(_calls))
        {
            OperationResult? refusal = null;
            if (route == BatchRoute.Fence)
            {
                refusal = await FenceAsync();
            }
            else if (wantedBytes > reservedBytes)
            {
                reservedBytes = wantedBytes;
                refusal = await ReserveAsync(reservedBytes);
            }
            if (refusal is not null)
                FailRemaining(refusal.Value);
            else if (route == BatchRoute.AtomicRead)
                await ReadAtomicallyAsync(calls);
            else if (route == BatchRoute.Direct)
                await RunDirectAsync(calls);
            else if (route == BatchRoute.Pipeline)
                (reservedBytes, wantedBytes) = await RunPipelineAsync(calls, reservedBytes);
        }
    }

    private void FailRemaining(OperationResult refusal) =>
        _calls.FindAll(call => call.Result is null).ForEach(call => call.Fail(refusal));

    private async Task ReadAtomicallyAsync(List<CommandCall> calls)
    {
        if (_expectedBytes > AtomicRead.MaxBytes || BatchAtomicRead.TryCreate(client, calls) is not { } atomicRead)
            return;
        _direct.Add(atomicRead);
        await SubmitDirectAsync();
        atomicRead.SetResults(calls, MaxBytes);
    }

    private async Task RunDirectAsync(List<CommandCall> calls)
    {
        foreach (var call in calls)
        {
            if (call.Command is { } evaluated)
                DiscardEvaluation(evaluated);
            AddDirect(call);
        }
        await SubmitDirectAsync();
        foreach (var call in calls)
            call.Result = call.FirstRequest!.NeedsTree ? null : call.FirstRequest.Result.Kind;
    }

    private async Task<(long ReservedBytes, long WantedBytes)> RunPipelineAsync(List<CommandCall> calls, long reservedBytes)
    {
        var commands = calls.ConvertAll(call => call.Command ??= new PlannedCommand(call) { IsDirect = IsDirect(call) });
        var runsAlone = commands[0] is PlannedCommand { IsLongRead: true };
        var pipeline = new RespPipeline(client, runsAlone ? commands[..1] : commands, reservedBytes) { RunsAlone = runsAlone };
        await pipeline.RunAsync();
        Order.OnPipelineCompleted(pipeline);
        return (pipeline.ReservedBytes, pipeline.WantedBytes);
    }

    private void DiscardEvaluation(StoreCommand command)
    {
        TryCharge(-command.Retained.ResponseBytes);
        command.Call.FirstRequest!.Result = default;
        command.Call.Command = null;
    }

    private async ValueTask<OperationResult?> ReserveAsync(long bytes) =>
        bytes < MemoryReservation.MinBytes || await client.Account.Reservation.TryReplaceAsync(bytes)
            ? null
            : OperationResult.Refused(RefusalCode.Busy, RespErrors.NoMemoryReason);

    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder))]
    private async ValueTask RunDirectOrOnTreeAsync(CommandCall call)
    {
        await SubmitDirectAsync();
        if (call.FirstRequest!.NeedsTree)
            await RunInStepsAsync();
    }

    private void AddDirect(CommandCall call)
    {
        for (var request = call.FirstRequest; request is not null; request = request.Next)
        {
            client.Notifications.Tracking?.OnSubmitted(request);
            var scope = CommandScopes.Get(call, request);
            _direct.Add(request.ToDirect(client.Account.Flow, scope, Server.Node.Settings.RequestTimeoutMs));
        }
    }

    private Task SubmitDirectAsync()
    {
        var done = new TaskCompletionSource(); // Continuations run inline, on the scheduler that OnCompleted selects.
        _completion = done;
        _pendingCount = _direct.Count;
        if (_isAbandoned)
            done.TrySetCanceled();
        else if (_direct.Count == 1)
            Server.Node.Submit(_direct[0]);
        else
            Server.Node.Submit(_direct.ToArray());
        _direct.Clear();
        return done.Task;
    }
}
