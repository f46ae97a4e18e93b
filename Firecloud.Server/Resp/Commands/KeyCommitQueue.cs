// A transaction on one key normally takes no lock. It reads the key, is evaluated locally (see KeyTransaction), and writes the
// result on the condition that the key has not changed. The transactions of one user that wait for the same key form a group,
// which shares the read and the write. They take effect in order at the instant of the write, or at that of the read if nothing
// is written. All of them are running at that instant.
//
// A group that keeps losing against other nodes or users locks the key instead, because locks are granted oldest first.
using System.Diagnostics;
using System.Runtime.InteropServices;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;
using Firecloud.Server.Resp.Connections;
using Firecloud.Transport.Timing;

namespace Firecloud.Server.Resp.Commands;

/// <summary>Evaluates a transaction on one key. It is called again after a conflict.</summary>
/// <param name="read">The state of the key before the transaction's group.</param>
/// <param name="hasChanged">True if an earlier transaction of the group has written the key.</param>
/// <param name="run">Applies an operation to the group's copy of the key.</param>
/// <returns>Null to commit the operations. Otherwise, the result of the transaction, whose operations are then undone.</returns>
internal delegate ValueTask<OperationResult?> KeyEvaluation(
    OperationResult read,
    bool hasChanged,
    Func<Key, Operation, OperationResult> run
);

/// <summary>Commits the transactions that use a single key in groups. The class is thread-safe.</summary>
/// <param name="server">The server whose node executes the operations.</param>
internal sealed class KeyCommitQueue(RespServer server)
{
    /// <summary>The operation that reads the state from which a <see cref="KeyTransaction"/> starts.</summary>
    public static readonly Operation Read = Operation.Get with { ReturnsExpiry = true };

    /// <summary>The result of a transaction that has taken effect.</summary>
    public static readonly OperationResult Committed = new(ResultKind.Done) { Outcome = Outcome.Applied };

    private const int MaxGroupSize = 256;
    private const int MaxOptimisticAttempts = 12;

    // A group ends early after this time, so that its write is unlikely to fail and its lock does not become overdue.
    private static readonly TimeSpan MaxEvaluationTime = TimeSpan.FromMilliseconds(20);

    // A queue exists for as long as one of its groups is running.
    private readonly Dictionary<QueueId, List<Member>> _queues = [];

    /// <summary>Runs a transaction after the earlier ones of the same user, key and kind.</summary>
    /// <param name="flow">The flow of the transaction's connection.</param>
    /// <param name="key">The key.</param>
    /// <param name="mayWrite">False if the transaction only reads, so that it does not share the failure of a write.</param>
    /// <param name="evaluate">The evaluation. If it throws, its operations are undone and the task faults.</param>
    /// <param name="terminated">A token that cancels the task, after which the outcome is unknown.</param>
    /// <returns>The result of the evaluation if it has one, and otherwise that of the commit.</returns>
    public async Task<OperationResult> RunAsync(
        Flow flow,
        Key key,
        bool mayWrite,
        KeyEvaluation evaluate,
        CancellationToken terminated = default
    )
    {
        var (id, member) = (new QueueId(flow.Principal, key, mayWrite), new Member(flow, evaluate));
        using var registration = terminated.UnsafeRegister(static state => ((Member)state!).Cancel(), member);
        if (Add(id, member))
            _ = RunGroupsAsync(id);
        return await member.Completion.Task;
    }

    // Returns true if the queue is new.
    private bool Add(QueueId id, Member member)
    {
        lock (_queues)
        {
            ref var queue = ref CollectionsMarshal.GetValueRefOrAddDefault(_queues, id, out var isRunning);
            (queue ??= []).Add(member);
            return !isRunning;
        }
    }

    private async Task RunGroupsAsync(QueueId id)
    {
        var (flow, group) = (new Flow(id.Principal), new List<Member>()); // The flow of a member closes with its connection.
        while (true)
        {
            try
            {
                var result = await CommitAsync(flow, id, group);
                group.ForEach(member => member.Complete(result));
            }
            catch (Exception e)
            {
                group.ForEach(member => member.Completion.TrySetException(e));
            }
            lock (_queues)
            {
                _queues[id].RemoveRange(0, group.Count);
                if (_queues[id].Count == 0 && _queues.Remove(id))
                    return;
            }
            group.Clear();
        }
    }

    // A group is the start of its queue. Returns true if transactions have joined the group.
    private bool Fill(QueueId id, List<Member> group)
    {
        lock (_queues)
        {
            var added = Math.Min(_queues[id].Count, MaxGroupSize) - group.Count;
            group.AddRange(CollectionsMarshal.AsSpan(_queues[id]).Slice(group.Count, added));
            return added > 0;
        }
    }

    private async Task<OperationResult> CommitAsync(Flow flow, QueueId id, List<Member> group)
    {
        Fill(id, group);
        var (read, conflicts) = (await server.RunAsync(flow, id.Key, Read), 0);
        for (var mayJoin = id.MayWrite; read.Kind == ResultKind.Done; )
        {
            // Transactions that have started after the read may join, because a successful write shows that it is still current.
            var (hasLateMembers, copy) = (mayJoin && Fill(id, group), new KeyTransaction(read));
            await EvaluateAsync(group, read, copy, server.Time.UnixMs());
            if (copy.CommitOperation is not { } write)
            {
                if (!hasLateMembers)
                    return Committed;
                (read, mayJoin) = (await server.RunAsync(flow, id.Key, Read), false);
                continue;
            }
            var written = await server.RunAsync(flow, id.Key, write);
            if (written.Kind != ResultKind.Done || written.Outcome == Outcome.Applied)
                return written;
            if (++conflicts == MaxOptimisticAttempts)
                return await CommitWithLockAsync(flow, id.Key, group);
            read = written.ValueKnown ? written : await server.RunAsync(flow, id.Key, Read);
        }
        return read;
    }

    private Task<OperationResult> CommitWithLockAsync(Flow flow, Key key, List<Member> group)
    {
        var locked = new TransactionKey(key, mayWrite: true);
        return server.Transactions.RunAsync(
            [locked],
            _ => EvaluateAsync(group, locked.Read, locked.Changes, locked.WallMs),
            TimeSpan.FromMilliseconds(server.Node.Settings.RequestTimeoutMs),
            flow,
            server.Stopping
        );
    }

    // Removes the members that it does not reach from the group, which leaves them to the next one.
    private async ValueTask EvaluateAsync(List<Member> group, OperationResult read, KeyTransaction copy, long wallMs)
    {
        var (startedAt, maxValueBytes) = (Stopwatch.GetTimestamp(), server.Node.Settings.Limits.MaxValueBytes);
        for (var i = 0; i < group.Count; i++)
        {
            var savepoint = copy.Save();
            if (
                !await group[i]
                    .TryEvaluateAsync(read, copy.HasChanges, (_, operation) => copy.Run(operation, maxValueBytes, wallMs))
            )
                copy.Restore(savepoint);
            if (Stopwatch.GetElapsedTime(startedAt) > MaxEvaluationTime)
                group.RemoveRange(i + 1, group.Count - i - 1);
        }
    }

    private readonly record struct QueueId(string Principal, Key Key, bool MayWrite);

    private sealed class Member(Flow flow, KeyEvaluation evaluate)
    {
        private KeyEvaluation? _evaluate = evaluate;
        private OperationResult? _ownResult;

        public TaskCompletionSource<OperationResult> Completion { get; } =
            new(TaskCreationOptions.RunContinuationsAsynchronously);

        public async ValueTask<bool> TryEvaluateAsync(
            OperationResult read,
            bool hasChanged,
            Func<Key, Operation, OperationResult> run
        )
        {
            try
            {
                if (flow.IsClosed)
                    Cancel();
                // A refusal is final, so that a script that has exceeded a limit does not delay its group again.
                return !Completion.Task.IsCompleted
                    && _ownResult is not { Kind: ResultKind.Refused }
                    && _evaluate is { } pending
                    && (_ownResult = await pending(read, hasChanged, run)) is null;
            }
            catch (Exception e)
            {
                Completion.TrySetException(e);
                return false;
            }
        }

        // The evaluation refers to the arguments of its commands, which are no longer charged to a connection that has ended.
        public void Cancel()
        {
            Completion.TrySetCanceled();
            _evaluate = null;
        }

        // A member that was undone has written nothing, whatever the outcome of its group is.
        public void Complete(in OperationResult groupResult) => Completion.TrySetResult(_ownResult ?? groupResult);
    }
}
