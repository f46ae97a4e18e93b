// A group evaluates the commands of its pipelines in order on one copy of their keys, and commits them as one transaction. The
// commands therefore take effect in order at a single instant. A group that does not fit into one transaction runs several in
// sequence. See docs/internals/command-groups.md.
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Transactions;

/// <summary>The state machine that executes several command pipelines from the same user in shared transactions.</summary>
/// <param name="context">The state that the transactions share.</param>
/// <param name="timeoutMs">The timeout for each transaction and for a queued command, in milliseconds.</param>
internal sealed class CommandGroup(TransactionContext context, int timeoutMs)
{
    /// <summary>The limit on the number of commands, and on the number of declared keys, to batch into one transaction.</summary>
    public const int MaxCommands = 1024;

    /// <summary>The interval at which the host must send <see cref="CreateRenewal"/>, in milliseconds.</summary>
    public const int RenewalIntervalMs = 80;

    // The time limit for evaluating a batch, so that its locks do not time out. The remaining commands run in the next batch.
    private const int MaxEvaluationMs = 50;

    // Up to this much time spent waiting for B-tree pages does not count toward MaxEvaluationMs. Later commands of the batch
    // reuse the pages, so a fetch should not end the batch early.
    private const int MaxPageWaitMs = 100;

    // A transaction gets one additional timeout period per KeysPerTimeout keys, and one per BytesPerTimeout bytes.
    private const int KeysPerTimeout = 4096;
    private const int BytesPerTimeout = 8 << 20;

    // If one key's value names the next key, each evaluation discovers only one more key. After this many evaluations in one
    // attempt, the host therefore reads undeclared keys on demand.
    private const int MaxEvaluationsWithoutHints = 3;

    // The timeout multiplier for contended scripts. Job queue scripts wait for each other, and a timeout fails the job.
    private const int TimeoutsOfContendedScript = 6;

    // The queueing timeout multiplier for pipelines that span cells. One failed cell can make two transactions time out first.
    private const int TimeoutsAcrossCells = 3;

    // Large groups of different nodes almost always conflict, and across cells each attempt takes several rounds. After this many
    // attempts, the pipelines are split into single commands, which mostly need no locks.
    private const int MaxAttemptsAcrossCells = 2;

    private static readonly Operation SpeculativePeek = TransactionStep.CreatePeek(
        TransactionStep.AlwaysWaits,
        isSpeculative: true
    );

    private readonly List<Pipeline> _pipelines = [];
    private int _maxCommands = MaxCommands;
    private HashSet<Key>? _absentPages;
    private bool _hasTimedOut;
    private bool _hasScripts;

    // The state of the current transaction.
    private readonly List<(Pipeline Pipeline, AtomicCommand Command)> _batch = [];
    private OperationResult? _result;
    private TransactionAttempt? _lastAttempt;
    private bool _mustRunAlone; // The first command must start again in a transaction of its own.
    private volatile (Key Key, RecordVersion Version)[] _locksToRenew = [];

    /// <summary>Gets the pipelines that have not completed.</summary>
    public IReadOnlyList<Pipeline> Pipelines => _pipelines;

    /// <summary>
    /// Gets or sets the time of the latest commit of this group or of a group that it has waited for, on the monotonic clock in
    /// milliseconds. Queued commands time out only while no progress is made.
    /// </summary>
    public long ProgressMs { get; set; } = long.MinValue;

    /// <summary>Gets the working copy of the keys, against which the host evaluates the <see cref="Current"/> command.</summary>
    public Workspace Workspace { get; private set; } = null!;

    /// <summary>
    /// Gets the command that the host must evaluate in <see cref="Phase.Evaluation"/>. A command can be evaluated several times,
    /// even against states that never existed, so an evaluation must change nothing but the working copy of the keys.
    /// </summary>
    public (Pipeline Pipeline, AtomicCommand Command) Current { get; private set; }

    /// <summary>
    /// Gets the committed commands whose Pub/Sub messages the host must deliver in <see cref="Phase.Publication"/>.
    /// </summary>
    public IEnumerable<AtomicCommand> Publishers =>
        _batch
            .Select(entry => entry.Command)
            .Where(command => command is { Publishes: true, Abort: null, IsDeferred: false, Result: null })
            .Where(command => _lastAttempt is null || _lastAttempt.Committer.GetResult(command.Part).Kind == ResultKind.Done);

    /// <summary>Gets a value indicating whether the current transaction has ended without any effect.</summary>
    public bool IsAborted => _result is null or { Kind: ResultKind.Refused };

    /// <summary>Returns the pipelines that have commands in the current transaction.</summary>
    public List<Pipeline> GetCurrentPipelines()
    {
        List<Pipeline> current = [];
        foreach (var (pipeline, _) in _batch)
        {
            if (current.Count == 0 || current[^1] != pipeline)
                current.Add(pipeline);
        }
        return current;
    }

    /// <summary>Gets a value indicating whether a script or a wide command of the group can outlast its lock timeout.</summary>
    public bool NeedsRenewals { get; private set; }

    /// <summary>Adds a pipeline to a group that has not started.</summary>
    public void Add(Pipeline pipeline)
    {
        _pipelines.Add(pipeline);
        foreach (var command in pipeline.Commands)
        {
            _hasScripts |= command.MayUseAnyKey;
            NeedsRenewals |= command.MayUseAnyKey || command.IsWide;
        }
    }

    /// <summary>
    /// Returns a phase that renews the group's locks, which the host runs beside the other phases if the group
    /// <see cref="NeedsRenewals"/>. Its results do not matter. This method is thread-safe.
    /// </summary>
    public Phase CreateRenewal() =>
        new(Array.ConvertAll(_locksToRenew, held => (held.Key, (Operation)new CheckOperation(held.Version))), timeoutMs)
        {
            IsUrgent = true,
        };

    /// <summary>
    /// Yields the phases that the host must execute to run the group. All pipelines are complete when the enumeration ends.
    /// </summary>
    /// <param name="finish">
    /// Receives the phases that remove the locks of a transaction. The host must submit the requests of the current phase before
    /// it returns, and run the others in the background.
    /// </param>
    public IEnumerable<Phase> Run(Action<IEnumerator<Phase>> finish)
    {
        while (TakeBatch())
        {
            var keys = Workspace.GetKeys(_batch.Exists(entry => entry.Command.MayUseAnyKey));
            if (keys is [{ MayWrite: true } only] && !_batch.Exists(entry => NeedsTransaction(entry.Command)))
            {
                foreach (var phase in RunOnOneKey(only))
                    yield return phase;
            }
            if (_result is null && !_mustRunAlone)
            {
                foreach (var phase in RunTransaction(keys, finish))
                    yield return phase;
            }
            if (_result is { Kind: ResultKind.Done })
                Workspace.RememberKeys(_hasScripts);
            _batch[0].Pipeline.ChargeReads(0);
            if (_mustRunAlone)
                _maxCommands = 1;
            else if (_result is { } result)
                SetResults(result);
        }
    }

    private static bool NeedsTransaction(AtomicCommand command) =>
        command is { Publishes: true } or { NeedsLock: true } or { UndeclaredKeys: not null };

    // Completes the pipelines that cannot continue, and selects the commands of the next transaction.
    private bool TakeBatch()
    {
        _batch.Clear();
        _pipelines.RemoveAll(TryComplete);
        if (_pipelines.Count == 0)
            return false;
        Workspace = new Workspace(context, _pipelines[0], timeoutMs) { RemainingCommands = GetRemainingCommands() };
        _result = null;
        _lastAttempt = null;
        _mustRunAlone = false;
        var freeBytes = context.Limits.MaxLoggedBytes / 2;
        foreach (var pipeline in _pipelines)
        {
            var commands = pipeline.Commands;
            for (var i = pipeline.CompletedCount; i < commands.Count; i++)
            {
                var command = commands[i];
                freeBytes -= command.Bytes;
                var fits =
                    _batch.Count < _maxCommands && freeBytes >= 0 && Workspace.KeyCount + command.Keys.Count <= MaxCommands;
                if (!fits && _batch.Count > 0)
                    return true;
                var mustWait = command.Result is null && !Workspace.TryDeclare(command);
                if (mustWait)
                    return true;
                _batch.Add((pipeline, command));
            }
        }
        if (_batch.Count > 0)
            return true;
        return TakeBatch(); // The pipelines may have been canceled in the meantime.
    }

    private bool TryComplete(Pipeline pipeline)
    {
        var commands = pipeline.Commands;
        if (pipeline.CompletedCount < commands.Count && pipeline is { IsDeferred: false, IsSplit: false, WriteToFence: null })
        {
            var maxWaitMs = (pipeline.SpansCells ? TimeoutsAcrossCells : 1L) * timeoutMs;
            // Wide commands take turns, and each turn can outlast the normal timeout.
            if (commands[pipeline.CompletedCount] is { IsWide: true } wide)
                maxWaitMs += (long)timeoutMs * (wide.Keys.Count / KeysPerTimeout);
            if (context.NowMs < Math.Max(pipeline.SubmittedMs, ProgressMs) + maxWaitMs)
                return false;
            for (; pipeline.CompletedCount < commands.Count; pipeline.CompletedCount++)
                commands[pipeline.CompletedCount].Result ??= CreateQueueTimeout(commands[pipeline.CompletedCount], maxWaitMs);
        }
        pipeline.Complete();
        return true;
    }

    // The error names the command's cells, because the earlier commands may have been waiting for a failed one among them.
    private OperationResult CreateQueueTimeout(AtomicCommand command, long waitedMs)
    {
        var cells = context.MultiCellMap is { } map ? command.Keys.Select(use => map.Locate(use.Key).Cell).Distinct() : [];
        var location = cells.Any() ? $" in cell {string.Join(" or cell ", cells.Order())}" : "";
        return OperationResult.Refused(
            RefusalCode.TimedOut,
            $"The command waited for earlier commands{location} for {waitedMs} ms. Nothing was written, so it is safe to retry."
        );
    }

    // Tries to commit with a compare-and-set, which writes one record instead of the three of a logged commit. Leaves _result
    // null if a transaction is needed.
    private IEnumerable<Phase> RunOnOneKey(TransactionKey key)
    {
        var read = new Phase([(key.Key, SpeculativePeek)], timeoutMs) { Filter = Workspace.Filter };
        yield return read;
        _result = read.IsDone ? null : read.Results[0];
        if (_result is not null || Workspace.ReadFailure is not null)
            yield break;
        key.Reset(read.Results[0]);
        foreach (var phase in Evaluate([key], isValidated: !key.Read.IsSpeculative))
            yield return phase;
        // An absent key has no version, so a compare-and-set can neither detect nor record that it briefly existed.
        var needsVersion = Workspace.WatchesAbsentKey || key.Changes is { HasChanges: true, StaysAbsent: true };
        if (_mustRunAlone || needsVersion || Workspace.HasGuesses || Publishers.Any())
            yield break;
        if (Workspace.NeedsLock)
            yield break;
        var operation = key.Changes.CommitOperation ?? new CheckOperation(key.Read.Chosen, key.MustSettle(context.Rules));
        var commit = new Phase([(key.Key, operation)], timeoutMs) { Filter = Workspace.Filter, IsCommit = true };
        yield return commit;
        if (commit.Results[0] is { Kind: ResultKind.Done, Outcome: not Outcome.Applied })
            yield break;
        key.SetNewVersion(commit.Results[0].Version);
        _result = commit.Results[0];
    }

    private IEnumerable<Phase> RunTransaction(TransactionKey[] keys, Action<IEnumerator<Phase>> finish)
    {
        var first = _batch[0].Pipeline;
        var transaction = new Transaction(context, keys, GetTimeoutMs(), first.Priority)
        {
            MayLockReads = first.MayLock,
            ContendedTimeoutMs = _batch.Exists(entry => entry.Command.MayUseAnyKey) ? TimeoutsOfContendedScript * timeoutMs : 0,
            MaxAttempts = _batch.Exists(entry => entry.Pipeline.MaySplit) ? MaxAttemptsAcrossCells : int.MaxValue,
            IsWide = _batch[0].Command.IsWide && keys.Length > Transaction.MaxKeys,
            IsBlind = MayCommitBlindly(),
        };
        // The owner's cache cannot be expected to keep the locks of a wide transaction.
        if (transaction.IsWide)
            transaction.PreferredMode = CommitMode.ReplicatedLocks;
        // An attempt to use the log would read all previous values, only to find that the commit is too large.
        if (_batch[0].Command.Bytes >= SizeLimits.LargeWriteBytes && Array.TrueForAll(keys, key => key.MayWrite))
            transaction.PreferredMode = CommitMode.ReplicatedLocks;
        var phases = transaction.Run().GetEnumerator();
        var evaluations = 0;
        var guessingAttempt = 0;
        var hasPhase = phases.MoveNext();
        for (; hasPhase && transaction.Result is null; hasPhase = phases.MoveNext())
        {
            var attempt = transaction.Attempt!;
            if (attempt != _lastAttempt)
            {
                Workspace.ClearReadFailure();
                evaluations = 0;
            }
            _lastAttempt = attempt;
            if (NeedsRenewals)
                _locksToRenew = GetLocksToRenew(transaction);
            // Without locks, concurrent writes may keep invalidating the reads. Halve the batch to reduce conflicts, which is
            // safe because separate commands need not commit atomically.
            var isRetryWithoutLocks = !first.MayLock && transaction.Attempts > 1;
            if (isRetryWithoutLocks && _batch.Count > 1)
            {
                _maxCommands = _batch.Count / 2;
                yield break;
            }
            if (phases.Current != Phase.Evaluation)
            {
                if (phases.Current.Requests is [(_, { Kind: OperationKind.Lock or OperationKind.Peek }), ..])
                    phases.Current.Filter = Workspace.Filter;
                yield return phases.Current;
            }
            else if (Workspace.ReadFailure is { } failure)
            {
                // An outdated guess may have caused the failed reads, so retry without the cache, which only a commit updates.
                if (Workspace.TryStopUsingGuessCache())
                    attempt.FailAndRequireValidatedReads();
                else
                    transaction.Abort(failure);
            }
            else
            {
                Workspace.OnRead(transaction);
                var areGuessesConfirmed = guessingAttempt == transaction.Attempts && Workspace.TryConfirmGuesses();
                if (areGuessesConfirmed)
                    continue;
                evaluations++;
                Workspace.WantsHints = evaluations > MaxEvaluationsWithoutHints;
                foreach (var phase in Evaluate(transaction.Keys, attempt.IsValidated))
                    yield return phase;
                transaction.ExtendTimeout(GetTimeoutMs());
                // A refused command may have used up a time limit, so its next evaluation must be the last.
                transaction.NeedsValidatedReads |= _batch.Exists(entry => entry.Command.Abort is { Kind: ResultKind.Refused });
                attempt.Committer.KeepsLocks = _batch.Exists(entry => entry.Command.Publishes);
                attempt.Committer.IsBatch = _batch.Count > 1;
                guessingAttempt = Workspace.HasGuesses ? transaction.Attempts : 0;
                if (_mustRunAlone)
                    transaction.Abort(FailureResults.Cancelled);
                else
                    Workspace.AcquireGuesses(transaction);
            }
        }
        _locksToRenew = [];
        _result = transaction.Result;
        if (_result is null)
            _pipelines.ForEach(pipeline => pipeline.IsSplit = pipeline.MaySplit);
        // Publish the Pub/Sub messages before unlocking, so that later transactions on these keys cannot publish first.
        if (_result is { Kind: not ResultKind.Refused } && Publishers.Any())
            yield return Phase.Publication;
        // Removing the locks of a wide transaction takes so long that the client's next command could time out behind them.
        for (; hasPhase && transaction.IsWide; hasPhase = phases.MoveNext())
            yield return phases.Current;
        if (hasPhase)
            finish(phases);
    }

    // A full store admits a write only if it shrinks the value that it replaces.
    private bool MayCommitBlindly() =>
        context.AllowsBlindCommits
        && context.GetGrowthBudgetBytes() == long.MaxValue
        && _batch.TrueForAll(entry => entry.Command.IsBlind && !NeedsTransaction(entry.Command));

    private static (Key, RecordVersion)[] GetLocksToRenew(Transaction transaction) =>
        [.. transaction.GetKeysToRenew().Select(key => (key.Key, key.Read.Chosen))];

    private int GetTimeoutMs()
    {
        var bytes = Workspace.ReadBytes + Workspace.WrittenBytes + Workspace.RewriteBytes;
        return timeoutMs * (1 + (Workspace.KeyCount / KeysPerTimeout) + (int)(bytes / BytesPerTimeout));
    }

    // Evaluates the batch in order. Commands that exceed the transaction's limits are left for the next transaction.
    private IEnumerable<Phase> Evaluate(IReadOnlyList<TransactionKey> keys, bool isValidated)
    {
        Workspace.Reset(keys);
        _pipelines.ForEach(pipeline => pipeline.IsDeferred = false);
        var endMs = context.NowMs + MaxEvaluationMs;
        var count = 0;
        for (; count < _batch.Count; count++)
        {
            var isOutOfTime = count > 0 && context.NowMs - Math.Min(Workspace.WaitedMs, MaxPageWaitMs) > endMs;
            if (isOutOfTime)
                break;
            Current = _batch[count];
            var (pipeline, command) = Current;
            command.Abort = null;
            command.IsDeferred = pipeline.IsDeferred;
            command.HasWrites = false;
            if (command.IsDeferred || command.Result is not null)
                continue;
            Workspace.BeginCommand(command);
            yield return Phase.Evaluation;
            var isFirst = count == 0;
            var mustRepeat = Workspace.CrossesParts;
            if (!mustRepeat)
                mustRepeat = isFirst ? TryRecordAbsentPage() : Workspace.IsFull;
            _mustRunAlone = isFirst && mustRepeat;
            if (mustRepeat)
            {
                Workspace.Undo();
                break;
            }
            command.Abort ??= Workspace.Violation;
            if (command.IsDeferred || command.Abort is not null)
                Workspace.Undo();
            pipeline.IsDeferred = command.IsDeferred;
            command.HasWrites = Workspace.HasWrites;
            // Make the refusal final, so that retries skip the command, unless it ran on a state that may never have existed.
            if (command is { IsDeferred: false, Abort.Kind: ResultKind.Refused } && isValidated && !Workspace.HasGuesses)
                command.Result = command.Abort;
        }
        if (count == _batch.Count || _mustRunAlone)
            yield break;
        _batch.RemoveRange(count, _batch.Count - count);
        _maxCommands = count;
    }

    // Returns true the first time that a B-tree page is found missing, because garbage collection may have deleted it after the
    // root was read. If the same page is missing on the retry, the tree is corrupt.
    private bool TryRecordAbsentPage()
    {
        if (Workspace.TreeFailure?.AbsentPage is not { } page)
            return false;
        _absentPages ??= [];
        return _absentPages.Add(page);
    }

    private IEnumerable<AtomicCommand> GetRemainingCommands() =>
        _batch.Select(entry => entry.Command).SkipWhile(command => command != Current.Command);

    private void SetResults(in OperationResult result)
    {
        if (result.Kind == ResultKind.Done)
        {
            ProgressMs = context.NowMs;
            _maxCommands = Math.Min(2 * _maxCommands, MaxCommands);
        }
        if (result.Kind == ResultKind.Refused)
        {
            _pipelines.ForEach(pipeline => pipeline.IsDeferred = false);
            if (TryPrepareRetry(result.Reason))
                return;
        }
        foreach (var (pipeline, command) in _batch)
        {
            if (command.IsDeferred && result.Kind != ResultKind.Refused)
                continue;
            pipeline.CompletedCount++;
            var own =
                _lastAttempt is null || result.Kind == ResultKind.Refused
                    ? result
                    : _lastAttempt.Committer.GetResult(command.Part);
            command.Result ??= own.Kind switch
            {
                ResultKind.Done => command.Abort ?? OperationResult.Applied,
                ResultKind.Unknown when !command.HasWrites => GetResultWithoutWrites(command),
                _ => own,
            };
            if (command.HasWrites && own.Kind == ResultKind.Unknown)
                pipeline.WriteToFence = own.UnknownWrite;
        }
    }

    // Returns true if the next transaction repeats commands of the refused batch, or false if the refusal is final.
    private bool TryPrepareRetry(RefusalCode reason)
    {
        var isTimeout = reason == RefusalCode.TimedOut;
        var isTimeoutAcrossCells = isTimeout && _batch[0].Pipeline.SpansCells;
        // Retry once, because a newly failed cell may have used up the timeout. Requests to that cell now fail fast.
        if (isTimeoutAcrossCells && !_hasTimedOut)
        {
            _hasTimedOut = true;
            return true;
        }
        if (context.MultiCellMap is not null && TryRefuseUnavailable(reason))
            return true;
        // One unavailable key or invalid write must not fail the other commands, so they are retried in smaller batches.
        var mayBeCausedByOneCommand = !isTimeout || isTimeoutAcrossCells;
        if (_batch.Count > 1 && mayBeCausedByOneCommand)
        {
            _maxCommands = _batch.Count / 2;
            return true;
        }
        return false;
    }

    // Refuses the commands whose keys the transaction could not reach. The next transaction repeats the others.
    private bool TryRefuseUnavailable(RefusalCode reason)
    {
        var hasRefused = false;
        foreach (var (_, command) in _batch)
        {
            for (var i = 0; i < command.Keys.Count && command.Result is null; i++)
            {
                var outage = _lastAttempt?.FindOutage(command.Keys[i].Key);
                command.Result = outage?.Reason == reason ? outage : null;
                hasRefused |= command.Result is not null;
            }
        }
        return hasRefused;
    }

    // Returns a retryable refusal for a read-only command whose transaction has an unknown outcome. The command's own result must
    // not be returned, because it may reflect writes that never take effect.
    private static OperationResult GetResultWithoutWrites(AtomicCommand command) =>
        OperationResult.Refused(
            RefusalCode.TimedOut,
            "The command was executed together with a write whose outcome is unknown. It had no effect, so it is safe to retry."
                + (command.Part < 0 ? "" : $" The write was sent to cell {command.Part}.")
        );
}
