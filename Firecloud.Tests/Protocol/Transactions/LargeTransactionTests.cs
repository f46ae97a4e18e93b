using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;
using Firecloud.Protocol.Transactions;
using Firecloud.Tests.Collections;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Protocol.Transactions;

/// <summary>Tests the requests of transactions that have many keys, write much data or take long.</summary>
public sealed class LargeTransactionTests
{
    private const int TimeoutMs = 5000;
    private const int ValueBytes = 1 << 20;

    private readonly List<Phase> _phases = [];
    private readonly TransactionContext _context;
    private Func<Operation, Outcome> _getOutcome = _ => Outcome.Applied;
    private long _nowMs;
    private bool _allowsWideCommits = true;

    public LargeTransactionTests()
    {
        var slotName = UInt128.Zero;
        var limits = new SizeLimits(100, ValueBytes) { MaxCommitBytes = 16 << 20 };
        _context = new TransactionContext(() => _nowMs, () => ++slotName, () => limits, () => Make.Map(4))
        {
            AllowsWideCommits = () => _allowsWideCommits,
        };
    }

    private IEnumerable<Operation> Operations => _phases.Select(phase => phase.Requests[0].Operation);

    [Fact]
    public void Large_commit_bypasses_the_log_and_is_removed_from_its_slot_after_the_finish_phase()
    {
        var transaction = Create(keyCount: 3);

        Run(transaction, () => Write(transaction, ValueBytes));

        Assert.Equal(OperationResult.Applied, transaction.Result);
        Assert.DoesNotContain(Operations, operation => operation.Kind == OperationKind.Commit);
        var (commit, finish, clear) = (Operations.ElementAt(^5), Operations.ElementAt(^2), Operations.Last());
        Assert.Equal(3, CommitRecord.Decode(commit.Value)?.Writes.Count);
        Assert.Equal(OperationKind.Finish, finish.Kind);
        Assert.Equal((OperationKind.CompareVersionAndSet, CommitRecord.Empty), (clear.Kind, clear.Value));
    }

    [Theory, InlineData(1, true), InlineData(ValueBytes, false)]
    public void Commit_does_not_start_if_a_slow_link_could_not_carry_it_in_time(int valueBytes, bool isDone)
    {
        var transaction = Create(keyCount: 10);

        Run(transaction, () =>
        {
            Write(transaction, valueBytes);
            _nowMs = TimeoutMs - 2000;
        });

        Assert.Equal(isDone ? ResultKind.Done : ResultKind.Refused, transaction.Result?.Kind);
    }

    [Theory, InlineData(100, true), InlineData(SizeLimits.LargeWriteBytes, false)]
    public void Large_command_does_not_try_the_log_first(int commandBytes, bool triesLog)
    {
        var harness = new GroupHarness(ValueBytes) { CommandBytes = commandBytes };
        var hasTriedLog = false;
        harness.Intercept = (_, operation) =>
        {
            hasTriedLog |= operation.Step is { IsSpeculative: true };
            return null;
        };

        harness.RunCommands([(new Key("a"), Make.Put("1")), (new Key("b"), Make.Put("2"))]);

        Assert.Equal(triesLog, hasTriedLog);
    }

    [Fact]
    public void Large_commit_is_finished_in_steps_that_do_not_fill_the_window_of_a_gateway()
    {
        var transaction = Create(keyCount: 35);

        Run(transaction, () => Write(transaction, 100_000));

        var steps = _phases.Where(phase => phase.Requests[0].Operation is { Kind: OperationKind.Finish, Value: not null });
        Assert.Equal([10, 10, 10, 5], steps.Select(phase => phase.Requests.Count));
    }

    [Fact]
    public void Attempt_that_is_too_large_for_the_log_passes_its_added_keys_to_the_next_attempt()
    {
        var transaction = Create(keyCount: 2);
        var added = new TransactionKey(new Key("added"), mayWrite: true);

        var evaluations = Run(transaction, () =>
        {
            if (transaction.Keys.Contains(added))
                Write(transaction, ValueBytes);
            else
                transaction.Acquire(added);
        });

        Assert.Equal((OperationResult.Applied, 3), (transaction.Result, evaluations));
    }

    [Fact]
    public void Reads_and_checks_of_many_keys_are_divided_into_phases_that_a_gateway_accepts()
    {
        var transaction = Create(keyCount: 1);
        var added = Enumerable.Range(0, 20_000).Select(i => new TransactionKey(new Key($"absent{i}"), mayWrite: false)).ToList();

        Run(transaction, () => added.FindAll(key => !key.IsAcquired).ForEach(transaction.Acquire));

        Assert.Equal(OperationResult.Applied, transaction.Result);
        Assert.Equal(4096, _phases.Max(phase => phase.Requests.Count));
        Assert.Equal(20_001, _phases.SelectMany(phase => phase.Requests).Count(r => r.Operation.Kind == OperationKind.Check));
    }

    [Fact]
    public void Commit_with_more_reads_than_the_log_accepts_uses_replicated_locks()
    {
        var transaction = Create(keyCount: 1);
        var added = Enumerable
            .Range(0, CommitRecord.MaxReads + 1)
            .Select(i => new TransactionKey(new Key($"r{i}"), false))
            .ToList();

        Run(transaction, () =>
        {
            added.FindAll(key => !key.IsAcquired).ForEach(transaction.Acquire);
            transaction.Keys[0].Run(Operation.Put([1]), ValueBytes);
        });

        Assert.Equal((OperationResult.Applied, 2), (transaction.Result, transaction.Attempts));
        Assert.DoesNotContain(Operations, operation => operation.Kind == OperationKind.Commit);
    }

    [Fact]
    public void Retry_of_a_slow_attempt_uses_a_new_slot_and_a_lock_timeout_that_covers_the_evaluation()
    {
        var transaction = Create(keyCount: 3);

        Run(transaction, () =>
        {
            _nowMs += 1000;
            Write(transaction, ValueBytes);
        });

        var locks = Operations.Select(operation => operation.Step?.Lock).OfType<TransactionLock>().ToList();
        Assert.Equal([250, 2250], locks.Select(each => each.TimeoutMs));
        Assert.NotEqual(locks[0].Id.Slot, locks[1].Id.Slot);
    }

    [Theory]
    [InlineData(0, 3, false), InlineData(30_000, 9, true), InlineData(30_000, 99, false)]
    public void Transaction_uses_the_contended_timeout_after_a_conflict(int contendedTimeoutMs, int conflicts, bool commits)
    {
        var transaction = Create(keyCount: 1, contendedTimeoutMs);
        _getOutcome = operation =>
        {
            if (operation.Kind != OperationKind.Lock || conflicts-- <= 0)
                return Outcome.Applied;
            _nowMs += 2000;
            return Outcome.Conflict;
        };

        Run(transaction, () => Write(transaction, 1));

        Assert.Equal(commits ? ResultKind.Done : ResultKind.Refused, transaction.Result?.Kind);
    }

    [Fact]
    public void Workspace_wants_only_a_limited_number_of_hints_in_one_evaluation()
    {
        var workspace = new Workspace(_context, payer: null!, TimeoutMs) { WantsHints = true };

        while (workspace.WantsHints && workspace.KeyCount < Workspace.MaxKeys)
            workspace.Guess(new Key($"{workspace.KeyCount}"), OperationResult.Applied);

        Assert.Equal(256, workspace.KeyCount);
    }

    [Fact]
    public void Wide_commit_is_finished_in_phases_that_a_gateway_accepts_and_is_removed_from_its_slot()
    {
        var transaction = CreateWide();

        Run(transaction, () => Write(transaction, 1));

        Assert.Equal(OperationResult.Applied, transaction.Result);
        var commit = Assert.Single(Operations, operation => CommitRecord.IsWide(operation.Value));
        Assert.Equal(Transaction.MaxKeys + 1, CommitRecord.Decode(commit.Value)?.Writes.Count);
        Assert.Equal([4096, 4096, 1], CountFinishRequests());
        Assert.Equal(CommitRecord.Empty, Operations.Last().Value);
    }

    [Fact]
    public void Wide_transaction_is_refused_before_it_locks_a_key_while_a_member_is_older()
    {
        var transaction = CreateWide();
        _allowsWideCommits = false;

        Run(transaction, () => Write(transaction, 1));

        Assert.Matches("writes 8193 keys, but the limit is 8192 while a member runs an older", transaction.Result?.Message);
        Assert.Empty(_phases);
    }

    [Fact]
    public void Wide_commit_is_not_sent_if_an_older_member_appears_during_the_attempt()
    {
        var transaction = CreateWide();

        Run(transaction, () =>
        {
            Write(transaction, 1);
            _allowsWideCommits = false;
        });

        Assert.Equal(RefusalCode.BadRequest, transaction.Result?.Reason);
        Assert.DoesNotContain(Operations, operation => CommitRecord.IsWide(operation.Value));
    }

    [Fact]
    public void Snapshot_with_a_wide_commit_is_withheld_from_an_older_backup()
    {
        const byte Older = CommitRecord.WideVersion - 1;
        var (narrow, wide) = (Create(Transaction.MaxKeys), Create(Transaction.MaxKeys + 1));

        Assert.Same(narrow, narrow.ForVersion(Older));
        Assert.Same(wide, wide.ForVersion(CommitRecord.WideVersion));
        Assert.Equal((false, 0), (wide.ForVersion(Older).IsDone, wide.ForVersion(Older).Records.Count));

        static SnapshotResponse Create(int writes) =>
            new(IsDone: true) { Records = [new(TransactionKeys.ForSlot(1), new(new() { Value = EncodeCommit(writes) }, false))] };
    }

    [Fact]
    public void SlotCleaner_finishes_a_wide_commit_in_phases_that_a_gateway_accepts()
    {
        var slot = OperationResult.Applied with { Value = EncodeCommit(Transaction.MaxKeys + 1) };

        foreach (var phase in SlotCleaner.Delete(TransactionKeys.ForSlot(1), slot.Version, Rules.Protocol))
        {
            _phases.Add(phase);
            phase.Results = [.. phase.Requests.Select(_ => slot)];
        }

        Assert.Equal([4096, 4096, 1], CountFinishRequests());
    }

    private static byte[] EncodeCommit(int writes) =>
        new CommitRecord(
            1,
            [.. Enumerable.Range(0, writes).Select(i => new TransactionWrite(new Key($"key{i}"), default, [1], default, 0, 0))]
        ).Encode();

    private IEnumerable<int> CountFinishRequests() =>
        _phases.Where(phase => phase.Requests[0].Operation.Kind == OperationKind.Finish).Select(phase => phase.Requests.Count);

    private Transaction CreateWide() =>
        new(_context, [.. Create(Transaction.MaxKeys + 1).Keys], TimeoutMs, priority: 1)
        {
            IsWide = true,
            PreferredMode = CommitMode.ReplicatedLocks,
        };

    private static void Write(Transaction transaction, int bytes) =>
        transaction.Keys.ForEach(key => key.Run(Operation.Put(new byte[bytes]), ValueBytes));

    private Transaction Create(int keyCount, int contendedTimeoutMs = 0)
    {
        var keys = Enumerable.Range(0, keyCount).Select(i => new TransactionKey(new Key($"{i}"), mayWrite: true));
        return new Transaction(_context, [.. keys], TimeoutMs, priority: 1) { ContendedTimeoutMs = contendedTimeoutMs };
    }

    // Runs a transaction against an owner that has a commit log and no data. Returns the number of evaluations.
    private int Run(Transaction transaction, Action evaluate)
    {
        var evaluations = 0;
        foreach (var phase in transaction.Run())
        {
            if (phase == Phase.Evaluation)
            {
                evaluations++;
                evaluate();
                continue;
            }
            _phases.Add(phase);
            phase.Results = [.. phase.Requests.Select(request => Execute(request.Operation))];
        }
        return evaluations;
    }

    private OperationResult Execute(Operation operation)
    {
        var version = new RecordVersion(new Ballot(1, 1, 0, 1), (ulong)_phases.Count);
        return OperationResult.Applied with
        {
            Outcome = _getOutcome(operation),
            Version = version,
            Chosen = version,
            IsSpeculative = operation.Step is { IsSpeculative: true },
        };
    }
}
