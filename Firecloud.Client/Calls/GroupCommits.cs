using Firecloud.Client.Connections;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;

namespace Firecloud.Client.Calls;

/// <summary>
/// Executes the writes that need a transaction on keys that many calls share: large hashes, streams and the index of a lock's
/// attached keys. Concurrent calls that share a key form a <see cref="CommandGroup"/> and one commit. The class is thread-safe.
/// </summary>
/// <param name="runner">The runner that sends the requests of each transaction phase.</param>
/// <param name="connection">The connection, which knows the size limits.</param>
/// <param name="timeout">The default timeout of a call.</param>
internal sealed class GroupCommits(TransactionRunner runner, IClusterConnection connection, TimeSpan timeout)
{
    // A lower bound for the group commit timeout, because individual calls may have longer timeouts than the client's default.
    private const int MinGroupTimeoutMs = 2000;

    private readonly GroupQueue _queue = new(runner.Context, Math.Max(MinGroupTimeoutMs, (int)timeout.TotalMilliseconds));
    private readonly TreeKeys _treeKeys = new();

    public long NowMs => runner.Context.NowMs;

    /// <summary>Returns true if the key held a B-tree when it was last written. The result is only a hint.</summary>
    public bool IsLikelyTree(Key key) => _treeKeys.Contains(key);

    /// <summary>Records that a hash has been found to be a B-tree.</summary>
    public void OnTreeFound(Key key) => _treeKeys.Set(key, ValueKind.HashTree);

    /// <summary>
    /// Returns true if a single-key write was not applied and must be repeated as a B-tree write, because the hash is too large
    /// for one value.
    /// </summary>
    public bool IsNeededAfter(ClientCall call, in OperationResult result) =>
        result.Outcome == Outcome.NeedsTree
        || (result.Reason == RefusalCode.BadRequest && call.Operation.Value!.Length > connection.Store.Limits?.MaxValueBytes);

    /// <summary>Executes and completes a call that has not been applied. The task never faults.</summary>
    /// <param name="call">The call.</param>
    /// <param name="write">The writes of the call.</param>
    /// <param name="startMs">The value of <see cref="NowMs"/> at which the call's timeout has started.</param>
    /// <param name="isReported">True if the request metrics do not include the call yet.</param>
    /// <param name="cancellationToken">The caller's token.</param>
    public async Task RunAsync(
        ClientCall call,
        GroupWrite write,
        long startMs,
        bool isReported,
        CancellationToken cancellationToken
    )
    {
        using var stop = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        stop.CancelAfter((int)Math.Max(0, startMs + call.TimeoutMs - NowMs));
        OperationResult result;
        try
        {
            result = await ValidateAsync(call, write, cancellationToken).ConfigureAwait(false)
                ?? await CommitAsync(call, write, stop.Token).ConfigureAwait(false);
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
        if (isReported)
        {
            var reported = new OperationResult(call.Kind) { Reason = call.Reason };
            runner.Report(CompletedRequest.From(call.Operation.Kind, reported, TimeSpan.FromMilliseconds(NowMs - startMs)));
        }
    }

    private async ValueTask<OperationResult?> ValidateAsync(ClientCall call, GroupWrite write, CancellationToken token)
    {
        try
        {
            if (connection.Store.Limits is null)
                await connection.WaitUntilConnectedAsync(TimeSpan.FromMilliseconds(call.TimeoutMs), token).ConfigureAwait(false);
        }
        catch (FirecloudRefusedException e)
        {
            return OperationResult.Refused(RefusalCode.NotReady, e.Message);
        }
        return Transaction.ValidateKeyCount(write.Keys.DistinctBy(use => use.Key).Count())
            ?? write.Keys.Select(use => runner.Validate(use.Key, use.MayWrite)).FirstOrDefault(refusal => refusal is not null);
    }

    private async Task<OperationResult> CommitAsync(ClientCall call, GroupWrite write, CancellationToken stop)
    {
        for (var priority = runner.CreatePriority(); ; )
        {
            stop.ThrowIfCancellationRequested();
            write.Result = null;
            var pipeline = new WritePipeline(call, write, priority);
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
            if (write.Result is null or { Kind: ResultKind.Refused })
                call.MarkNotApplied();
            // The write was deferred, or the group commit timed out. Retry until the call's own timeout expires.
            if (write.Result is not { Reason: not RefusalCode.TimedOut } result)
                continue;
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
        group.Run(StartFinish).SelectMany(phase => phase == Phase.Evaluation ? Evaluate(group) : [phase]);

    private IEnumerable<Phase> Evaluate(CommandGroup group)
    {
        var pipeline = (WritePipeline)group.Current.Pipeline;
        var write = (GroupWrite)group.Current.Command;
        foreach (var fetch in write.Evaluate(group.Workspace))
            yield return fetch;
        _treeKeys.Set(write.Key, group.Workspace.GetKind(write.Key));
        // Abort if the call has already timed out or been cancelled, because its caller may assume that nothing was written.
        if (!pipeline.Call.TryMarkSent() && pipeline.Call.IsCompleted)
            write.Abort = FailureResults.Cancelled;
    }

    private void StartFinish(IEnumerator<Phase> phases)
    {
        _ = runner.RunAsync(GetRemaining(), flow: null, CancellationToken.None);

        IEnumerable<Phase> GetRemaining()
        {
            do yield return phases.Current;
            while (phases.MoveNext());
        }
    }

    private sealed class WritePipeline(ClientCall call, GroupWrite write, long priority) : Pipeline([write], priority)
    {
        private readonly TaskCompletionSource _completion = new(TaskCreationOptions.RunContinuationsAsynchronously);

        public ClientCall Call => call;

        public Task Completion => _completion.Task;

        public override void Complete() => _completion.TrySetResult();

        public void Fail(Exception cause)
        {
            write.Result ??= OperationResult.Unknown($"The write may have been applied. An internal error occurred: {cause}");
            Complete();
        }
    }
}
