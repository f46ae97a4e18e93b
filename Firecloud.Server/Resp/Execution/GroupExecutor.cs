using System.Collections.Concurrent;
using Firecloud.Actors.Settings;
using Firecloud.Client.Calls;
using Firecloud.Common.Runtime;
using Firecloud.Common.Timing;
using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Ranges;
using Firecloud.Protocol.Transactions;

namespace Firecloud.Server.Resp.Execution;

/// <summary>
/// Runs a node's <see cref="CommandGroup"/> state machines, each of which commits a set of Redis commands together. They execute
/// pipelines, EXECs, scripts and multi-key commands. The class is thread-safe.
/// </summary>
/// <param name="server">The server whose node executes the operations.</param>
internal sealed class GroupExecutor(ServerContext server)
{
    private static readonly TimeSpan RenewalInterval = TimeSpan.FromMilliseconds(CommandGroup.RenewalIntervalMs);

    private readonly ConcurrentDictionary<string, GroupQueue> _queuesByUser = new(StringComparer.Ordinal);

    // Timeouts use the system clock, like those of other requests.
    private readonly TransactionContext _context = new(
        () => TimeProvider.System.MonotonicMs(),
        RandomId.Next128,
        () => server.Node.Limits,
        () => server.Node.Cells.Placement.Map
    )
    {
        Pages = new ClockCache<PageAddress, TreeNode>(server.Node.Settings.Memory.PageBytes),
        Guesses = new(new ClockCache<Key, Record>(server.Node.Settings.Memory.GuessBytes)),
        GetGrowthBudgetBytes = () => server.Node.CellSpace.GrowthBudgetBytes,
        AllowsBlindCommits = true,
        AllowsWideCommits = () => server.Node.HaveAllMembersSupported(CommitRecord.WideVersion),
    };

    /// <inheritdoc cref="TransactionContext.CreatePriority" path="/summary"/>
    public long CreatePriority() => _context.CreatePriority(server.Node.ClusterNow.ToUnixTimeMilliseconds());

    /// <summary>Queues a pipeline to run after the same user's earlier pipelines that use any of its keys.</summary>
    public void Submit(RespPipeline pipeline)
    {
        // Outside the queue, a throttled connection delays no other connection, and its pipeline cannot time out.
        if (pipeline.Client.Account.Flow.Backpressure is { IsCompleted: false } backpressure && pipeline.MayWrite)
            _ = EnqueueAfterAsync(backpressure, pipeline);
        else
            Enqueue(pipeline);
    }

    /// <summary>Returns true if a direct write of a key would overtake a delayed pipeline of the same user.</summary>
    public bool IsHeldBack(Key key, string user)
    {
        if (!_queuesByUser.TryGetValue(user, out var queue) || queue.IsIdle)
            return false;
        lock (queue)
            return queue.IsHeldBack(key);
    }

    /// <summary>Removes the keys that are attached to a lock, unless their holder still has it.</summary>
    /// <returns>The result of the step that has failed, or null.</returns>
    public async Task<OperationResult?> RemoveAttachedKeysAsync(byte[] lockName, Flow client)
    {
        // The removal must release its transaction locks even if the client disconnects.
        var flow = new Flow(client.Principal);
        var cleanup = new AttachmentCleanup(_context, lockName, server.Node.Settings.RequestTimeoutMs, CreatePriority());
        foreach (var phase in cleanup.RemoveIfEnded())
            await SendAsync(phase, flow);
        return cleanup.Failure;
    }

    private async Task EnqueueAfterAsync(Task backpressure, RespPipeline pipeline)
    {
        await backpressure;
        Enqueue(pipeline);
    }

    // Large groups, bulk groups and all other requests each have a third of the gateway.
    private GroupQueue CreateQueue() =>
        new(_context, server.Node.Settings.RequestTimeoutMs, maxRunningKeys: server.Node.Settings.Gateway.MaxPending / 3);

    private void Enqueue(RespPipeline pipeline)
    {
        var user = pipeline.Client.Account.Flow.Principal;
        var queue = pipeline.RunsAlone
            ? CreateQueue()
            : _queuesByUser.GetOrAdd(user, static (_, self) => self.CreateQueue(), this);
        CommandGroup? group;
        lock (queue)
            group = queue.Add(pipeline);
        if (group is not null)
            _ = RunAsync(queue, group, user);
    }

    /// <summary>
    /// Submits the store requests of a transaction phase synchronously, and returns a task that completes when all have a result.
    /// </summary>
    /// <param name="phase">The phase.</param>
    /// <param name="flow">The flow to which the requests are charged.</param>
    /// <param name="workspace">The keys of the phase's transaction, or null if it belongs to none.</param>
    public Task SendAsync(Phase phase, Flow flow, Workspace? workspace = null)
    {
        var done = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        var requests = new List<PendingRequest>(phase.Requests.Count);
        phase.Start(requests.Add, flow, done.SetResult, workspace);
        server.Node.Submit(requests);
        return done.Task;
    }

    private async Task RunAsync(GroupQueue queue, CommandGroup group, string user)
    {
        // Requests in a connection's fair-queuing flow are discarded on disconnect. Unlock requests must still be sent, so they
        // use a separate flow.
        var sharedFlow = new Flow(user) { IsNoTouch = IsNoTouch(group) };
        var ownFlow = group.Pipelines is [RespPipeline only] ? only.Client.Account.Flow : null;
        using var renewalTimer = group.NeedsRenewals ? new PeriodicTimer(RenewalInterval) : null;
        if (renewalTimer is not null)
            _ = RenewLocksAsync(group, renewalTimer, sharedFlow);
        try
        {
            foreach (var phase in group.Run(phases => _ = FinishAsync(group, phases, GetFinishFlow(group, sharedFlow))))
            {
                if (phase == Phase.Evaluation)
                    await ((RespPipeline)group.Current.Pipeline).EvaluateAsync(
                        (StoreCommand)group.Current.Command,
                        group.Workspace
                    );
                else if (phase == Phase.Publication)
                    await MessagePublisher.SendAsync(server, [.. group.Publishers.SelectMany(c => ((StoreCommand)c).Messages)]);
                else if (phase.Range is { } range)
                    phase.RangeResult = await ReadAsync(range, ownFlow ?? sharedFlow);
                else if (phase.IsCancellable && ownFlow is not null)
                    await SendAsync(phase, ownFlow, group.Workspace);
                else
                    await SendAsync(phase, GetFlow(group, phase, sharedFlow), group.Workspace);
                ApplyBackpressure(group, phase);
            }
        }
        catch (Exception e)
        {
            foreach (var pipeline in group.Pipelines)
                ((RespPipeline)pipeline).Fail(e);
        }
        List<CommandGroup> ready;
        lock (queue)
            ready = queue.Remove(group);
        // Use the thread pool, because groups without store operations complete synchronously and could overflow the stack.
        foreach (var next in ready)
            _ = Task.Run(() => RunAsync(queue, next, user));
    }

    // The commands have limited their ranges to the keys of the user.
    private Task<RangeResponse> ReadAsync(RangeRequest range, Flow flow) =>
        server.Node.ReadRangeAsync(range, AccessPolicy.Member, server.Stopping, flow, RangeScope.ForAllDatabases([]));

    private static bool IsNoTouch(CommandGroup group)
    {
        for (var i = 0; i < group.Pipelines.Count; i++)
        {
            if (!((RespPipeline)group.Pipelines[i]).Client.Account.Flow.IsNoTouch)
                return false;
        }
        return true;
    }

    private static Flow GetFlow(CommandGroup group, Phase phase, Flow shared) =>
        phase.Requests is [(_, { Kind: OperationKind.Finish }), ..]
            ? GetFinishFlow(group, shared)
            : shared.For(new GroupClients(group.GetCurrentPipelines(), phase.IsCommit));

    // A transaction that removes its locks before it has a result is about to start another attempt.
    private static Flow GetFinishFlow(CommandGroup group, Flow shared) =>
        shared.For(group.IsAborted ? GroupClients.Aborted : new GroupClients(group.GetCurrentPipelines(), isCommit: false));

    private async Task RenewLocksAsync(CommandGroup group, PeriodicTimer timer, Flow flow)
    {
        while (await timer.WaitForNextTickAsync())
            await SendAsync(group.CreateRenewal(), flow);
    }

    private static void ApplyBackpressure(CommandGroup group, Phase phase)
    {
        if (phase.Backpressure is not { } backpressure)
            return;
        foreach (var pipeline in group.Pipelines)
            ((RespPipeline)pipeline).Client.Account.Flow.Backpressure = backpressure;
    }

    private async Task FinishAsync(CommandGroup group, IEnumerator<Phase> phases, Flow flow)
    {
        var workspace = group.Workspace; // The group replaces it for its next transaction.
        do
        {
            await SendAsync(phases.Current, flow, workspace);
            ApplyBackpressure(group, phases.Current);
        } while (phases.MoveNext());
    }
}
