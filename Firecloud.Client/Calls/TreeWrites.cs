using Firecloud.Client.Connections;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;

namespace Firecloud.Client.Calls;

/// <summary>
/// Executes writes to large collections, which are stored as B-trees. Such a write needs a transaction, because each B-tree page
/// is a separate key. Concurrent calls on one collection form a <see cref="CommandGroup"/> and share a commit. The class is
/// thread-safe.
/// </summary>
/// <param name="runner">The runner that sends the requests of each transaction phase.</param>
/// <param name="connection">The connection, which knows the size limits.</param>
/// <param name="timeout">The default timeout of a call.</param>
internal sealed class TreeWrites(TransactionRunner runner, IClusterConnection connection, TimeSpan timeout)
{
    // A lower bound for the group commit timeout, because individual calls may have longer timeouts than the client's default.
    private const int MinGroupTimeoutMs = 2000;

    private readonly GroupQueue _queue = new(runner.Context, Math.Max(MinGroupTimeoutMs, (int)timeout.TotalMilliseconds));
    private readonly TreeKeys _treeKeys = new();

    public long NowMs => runner.Context.NowMs;

    /// <summary>Returns true if the key held a B-tree when it was last written. The result is only a hint.</summary>
    public bool IsLikelyTree(Key key) => _treeKeys.Contains(key);

    /// <summary>
    /// Returns true if a single-key write was not applied and must be repeated as a B-tree write, because the hash is too large
    /// for one value.
    /// </summary>
    public bool IsNeededAfter(ClientCall call, in OperationResult result) =>
        result.Outcome == Outcome.NeedsTree
        || (result.Reason == RefusalCode.BadRequest && call.Operation.Value!.Length > connection.Store.Limits?.MaxValueBytes);

    /// <summary>Executes and completes a call that has not been applied. The task never faults.</summary>
    /// <param name="call">The call.</param>
    /// <param name="startMs">The value of <see cref="NowMs"/> at which the call's timeout has started.</param>
    /// <param name="isFirstAttempt">True if the call was not first sent to the key's owner as an ordinary write.</param>
    /// <param name="cancellationToken">The caller's token.</param>
    public async Task RunAsync(ClientCall call, long startMs, bool isFirstAttempt, CancellationToken cancellationToken)
    {
        if (!isFirstAttempt)
            _treeKeys.Set(call.Key, ValueKind.HashTree);
        using var stop = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        stop.CancelAfter((int)Math.Max(0, startMs + call.TimeoutMs - NowMs));
        OperationResult result;
        try
        {
            result = runner.Validate(call.Key, mayWrite: true) ?? await CommitAsync(call, stop.Token).ConfigureAwait(false);
        }
        catch (OperationCanceledException)
        {
            // The group commit continues for the other calls. If it already includes this call, Complete converts the refusal to
            // an unknown outcome.
            result = cancellationToken.IsCancellationRequested
                ? FailureResults.Cancelled
                : OperationResult.Refused(
                    RefusalCode.TimedOut,
                    $"The write did not complete within {call.TimeoutMs} ms. Its key may be in heavy use, or the nodes may be "
                        + "unreachable. Nothing was written, so it is safe to retry."
                );
        }
        call.Complete(result);
        if (isFirstAttempt) // Otherwise, the request metrics already include the call's first attempt.
        {
            var reported = new OperationResult(call.Kind) { Reason = call.Reason };
            runner.Report(CompletedRequest.From(call.Operation.Kind, reported, TimeSpan.FromMilliseconds(NowMs - startMs)));
        }
    }

    private async Task<OperationResult> CommitAsync(ClientCall call, CancellationToken stop)
    {
        for (var priority = runner.CreatePriority(); ; )
        {
            stop.ThrowIfCancellationRequested();
            var write = new Write(call, _treeKeys) { Keys = { new(call.Key, MayWrite: true, NeedsValue: true) } };
            write.NeedsLock = true;
            write.Bytes = call.Operation.Value!.Length;
            var pipeline = new WritePipeline(write, priority);
            lock (_queue)
                Start(_queue.Add(pipeline));
            try
            {
                await pipeline.Completion.WaitAsync(stop).ConfigureAwait(false);
            }
            finally
            {
                pipeline.Cancel();
            }
            var result = write.Result!.Value;
            if (result.Kind == ResultKind.Refused)
                call.MarkNotApplied();
            if (result.Reason == RefusalCode.TimedOut)
                continue; // The group commit timed out. Retry until the call's own timeout expires.
            await runner.LocalFlow.Backpressure.WaitAsync(stop).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            return result.Kind == ResultKind.Done ? write.Evaluated : result;
        }
    }

    // Runs the group on the thread pool, because the caller may be the gateway's thread, which must not evaluate commands.
    private void Start(CommandGroup? group)
    {
        if (group is not null)
            _ = Task.Run(() => RunGroupAsync(group));
    }

    private async Task RunGroupAsync(CommandGroup group)
    {
        try
        {
            await runner.RunAsync(GetRequests(group), flow: null, CancellationToken.None).ConfigureAwait(false);
        }
        catch (Exception e)
        {
            foreach (var pipeline in group.Pipelines)
                ((WritePipeline)pipeline).Fail(e);
        }
        lock (_queue)
            _queue.Remove(group).ForEach(Start);
    }

    // Returns the group's transaction phases. In place of each Phase.Evaluation marker, evaluates the current write and yields
    // the reads for any B-tree pages that the write needs.
    private IEnumerable<Phase> GetRequests(CommandGroup group) =>
        group
            .Run(StartFinish)
            .SelectMany(phase => phase == Phase.Evaluation ? ((Write)group.Current.Command).Evaluate(group.Workspace) : [phase]);

    private void StartFinish(IEnumerator<Phase> phases)
    {
        _ = runner.RunAsync(GetRemaining(), flow: null, CancellationToken.None);

        IEnumerable<Phase> GetRemaining()
        {
            do yield return phases.Current;
            while (phases.MoveNext());
        }
    }

    private sealed class Write(ClientCall call, TreeKeys treeKeys) : AtomicCommand
    {
        public OperationResult Evaluated { get; private set; }

        public override IEnumerable<(Key Key, Operation Operation)> Operations => [(call.Key, call.Operation)];

        public IEnumerable<Phase> Evaluate(Workspace workspace)
        {
            OperationResult result;
            while (workspace.TryRun(call.Key, call.Operation, out result) is { } fetch)
                yield return fetch;
            Evaluated = result;
            treeKeys.Set(call.Key, workspace.GetKind(call.Key));
            // Abort if the call has already timed out or been cancelled, because its caller may assume that nothing was written.
            if (!call.TryMarkSent() && call.IsCompleted)
                Abort = FailureResults.Cancelled;
        }
    }

    private sealed class WritePipeline(Write write, long priority) : Pipeline([write], priority)
    {
        private readonly TaskCompletionSource _completion = new(TaskCreationOptions.RunContinuationsAsynchronously);

        public Task Completion => _completion.Task;

        public override void Complete() => _completion.TrySetResult();

        public void Fail(Exception cause)
        {
            write.Result ??= OperationResult.Unknown($"The write may have been applied. An internal error occurred: {cause}");
            Complete();
        }
    }
}
