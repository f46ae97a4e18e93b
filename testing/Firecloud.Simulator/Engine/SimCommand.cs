using Firecloud.Common.Primitives;
using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;
using Checked = Firecloud.TestSupport.Checker;

namespace Firecloud.Simulator.Engine;

/// <summary>One operation of a <see cref="SimCommand"/>.</summary>
/// <param name="Key">The key, or null if a script derives the key from the last value that it has read.</param>
/// <param name="Operation">The operation.</param>
internal readonly record struct CommandStep(Key? Key, Operation Operation)
{
    /// <summary>
    /// Gets the function that converts a collection operation's result to a history entry, or null for other operations.
    /// </summary>
    public Func<OperationResult, Checked.Operation>? ToHistory { get; init; }

    /// <summary>Gets the function that creates an operation that depends on the results of earlier steps, or null.</summary>
    public Func<Operation>? Recreate { get; init; }
}

/// <summary>A simulated command, script, WATCH or EXEC, which records the results of its latest evaluation.</summary>
/// <param name="simulation">The simulation run.</param>
/// <param name="steps">The operations. A WATCH has a single Peek.</param>
internal sealed class SimCommand(Simulation simulation, CommandStep[] steps) : AtomicCommand
{
    private static readonly OperationResult WatchedKeyChanged = new(ResultKind.Done) { Outcome = Outcome.NotMatched };
    private static readonly OperationResult LimitExceeded = OperationResult.Refused(RefusalCode.BadRequest, "A limit was hit.");

    private readonly List<(Key Key, Operation Operation, OperationResult Result, Checked.Operation? Converted)> _results = [];
    private bool _hasGuessed;

    public IReadOnlyList<CommandStep> Steps => steps;

    public override IEnumerable<(Key Key, Operation Operation)> Operations =>
        MayUseAnyKey ? [] : steps.Select(step => (step.Key!.Value, step.Operation));

    /// <summary>Gets the WATCH whose key must not have changed, or null.</summary>
    public SimCommand? Watch { get; init; }

    /// <summary>Gets the number of operations after which the command aborts, or 0 if it does not.</summary>
    public int AbortsAfter { get; init; }

    /// <summary>Gets a value indicating whether the command publishes a message if it runs to completion.</summary>
    public bool HasMessage { get; init; }

    /// <summary>
    /// Gets a value indicating whether a script always fetches an undeclared key's current value as a hint, even if
    /// <see cref="Workspace.WantsHints"/> is false.
    /// </summary>
    public bool PrefersHints { get; init; }

    /// <summary>Gets a value indicating whether the evaluation takes a long time.</summary>
    public bool IsSlow { get; init; }

    /// <summary>
    /// Gets or sets a value indicating whether the command is deferred if it reads a value, as if memory were low.
    /// </summary>
    public bool NeedsReservation { get; set; }

    /// <summary>Gets or sets the number of times that the command's message has been delivered.</summary>
    public int DeliveryCount { get; set; }

    public int Connection { get; private set; }

    public long CalledAt { get; private set; }

    /// <summary>Gets the time at which the client received <see cref="AtomicCommand.Result"/>, or null.</summary>
    public long? ReturnedAt { get; private set; }

    /// <summary>Gets or sets the requests of the command's latest execution, which other commands may share.</summary>
    public IReadOnlyList<PendingRequest> Requests { get; set; } = [];

    /// <inheritdoc cref="Checked.HistoryTransaction.GivenUpAt"/>
    public long GivenUpAt => Math.Max(ReturnedAt ?? CalledAt, simulation.Lifetimes.GetGivenUpAt(Requests));

    public bool IsWatch => steps[0].Operation.Kind == OperationKind.Peek;

    /// <summary>Gets a value indicating whether the client knows that the command has taken effect.</summary>
    public bool IsDone => ReturnedAt is not null && Result is { Kind: ResultKind.Done } && _results.Count > 0;

    /// <summary>Gets a value indicating whether the command has taken effect or may have.</summary>
    public bool MayHaveEffect => _results.Count > 0 && Result is not { Kind: ResultKind.Refused };

    private GroupWorkload Workload => simulation.Transactions!.Groups!;

    /// <summary>Records that a connection has received the command.</summary>
    public void OnCalled(int connection)
    {
        (Connection, CalledAt) = (connection, simulation.Workload.NextTimestamp());
        simulation.Log?.Add($"{simulation.NowMs, 7} {this} starts");
    }

    /// <summary>Records the operation results of a command that was executed directly instead of in a command group.</summary>
    public void SetDirectResults(params OperationResult[] results)
    {
        _results.Clear();
        foreach (var (step, received) in steps.Zip(results))
        {
            var result = (step.Operation as CollectionOperation)?.ReadFlat(received) ?? received;
            _results.Add((step.Key!.Value, IsWatch ? Operation.Get : step.Operation, result, step.ToHistory?.Invoke(result)));
        }
    }

    /// <summary>Discards the results of a direct operation or an evaluation that had no effect.</summary>
    public void DiscardResults() => _results.Clear();

    /// <summary>Records that the client has received a result.</summary>
    public void Return(in OperationResult result)
    {
        (Result, ReturnedAt) = (result, simulation.Workload.NextTimestamp());
        simulation.Log?.Add($"{simulation.NowMs, 7} {this}");
        var isApplied = result is { Kind: ResultKind.Done, Outcome: Outcome.Applied };
        if (isApplied && _results.Count == 0)
            throw new InvariantViolationException($"The {this} succeeded without a complete evaluation.");
        if (result.Message?.Contains("corrupt collection", StringComparison.Ordinal) == true)
            throw new InvariantViolationException($"A collection is corrupt: {this}");
        if (DeliveryCount != (isApplied && HasMessage ? 1 : 0))
            throw new InvariantViolationException($"The message published by {this} was delivered {DeliveryCount} times.");
        Workload.Count(GroupEvent.RightGuesses, isApplied && _hasGuessed);
        Workload.Count(GroupEvent.PassedWatches, isApplied && Watch is not null);
        Workload.Count(GroupEvent.AbortedCommands, result.Message == LimitExceeded.Message);
        Workload.Count(
            result.Kind switch
            {
                ResultKind.Done => GroupEvent.DoneCommands,
                ResultKind.Refused => GroupEvent.RefusedCommands,
                _ => GroupEvent.UnknownCommands,
            }
        );
    }

    /// <summary>
    /// Evaluates the command, yielding each batch of requests (phase) that must complete before it can continue.
    /// </summary>
    public IEnumerable<Phase> Evaluate(Workspace workspace, int timeoutMs)
    {
        Workload.Count(GroupEvent.WrongGuesses, _hasGuessed);
        _results.Clear();
        _hasGuessed = false;
        if (Watch is not null && HasWatchedKeyChanged(workspace))
        {
            Abort = WatchedKeyChanged;
            yield break;
        }
        var value = default(byte[]);
        foreach (var (index, step) in steps.Index())
        {
            var operation = step.Recreate?.Invoke() ?? step.Operation;
            var key = step.Key ?? simulation.Keys[(index + (value?.Sum(digit => digit) ?? 0)) % simulation.Keys.Length];
            _hasGuessed |= !workspace.Contains(key);
            if ((workspace.WantsHints || PrefersHints) && !workspace.Contains(key))
            {
                var peek = new Phase([(key, TransactionStep.CreatePeek(TransactionStep.NeverWaits))], timeoutMs);
                yield return peek;
                workspace.Guess(key, peek.Results[0]);
                Workload.Count(GroupEvent.Hints);
            }
            OperationResult result;
            while (workspace.TryRun(key, operation, out result) is { } fetch)
            {
                if (!simulation.IsHealed && simulation.Random.OneIn(operation.IsRead ? 3 : 20))
                    yield return SimPhaseRunner.Stall; // Gives garbage collection time to delete the B-tree page first.
                yield return fetch;
            }
            simulation.Transactions!.Trees?.Count(TreeEvent.OvertakenReads, workspace.TreeFailure?.AbsentPage is null ? 0 : 1);
            _results.Add((key, operation, result, step.ToHistory?.Invoke(result)));
            var isDeclaredRead = MayUseAnyKey && Keys.Exists(use => use.Key == key && !use.MayWrite);
            Workload.Count(GroupEvent.Upgrades, isDeclaredRead && !operation.IsRead);
            value = result.ValueKnown ? result.Value : value;
            if ((Abort = index + 1 == AbortsAfter ? LimitExceeded : workspace.Violation) is not null)
                break;
        }
        if (IsSlow)
            yield return SimPhaseRunner.Stall;
        (Publishes, IsDeferred) = (HasMessage, Abort is null && NeedsReservation && value is not null);
        if (Abort is not null || IsDeferred)
            _results.Clear();
        simulation.Log?.Add($"{simulation.NowMs, 7} {this} is evaluated: {FormatResults()}");
    }

    /// <summary>Returns the latest evaluation's operations on strings, with the results that it saw.</summary>
    public IEnumerable<ClientOperation> GetOperations() =>
        _results
            .Where(step => step.Converted is null)
            .Select(step => new ClientOperation(-1, Connection, step.Key, step.Operation)
            {
                CalledAt = CalledAt,
                ReturnedAt = ReturnedAt ?? CalledAt,
                Result = step.Result,
            });

    /// <summary>Returns all operations of the latest evaluation. The operations on each key are in execution order.</summary>
    public List<Checked.Operation> GetHistory() =>
        [.. GetOperations().Select(SimHistory.ToHistory), .. _results.Select(step => step.Converted).OfType<Checked.Operation>()];

    public override string ToString() =>
        $"command {CalledAt} of connection {Connection} ("
        + string.Join("; ", steps.Select(step => $"{step.Key?.ToString() ?? "?"} {PacketFormatter.Format(step.Operation)}"))
        + $") -> {Result?.Kind} {Result?.Reason} {Result?.Message}";

    private bool HasWatchedKeyChanged(Workspace workspace)
    {
        var (key, watched) = (Watch!.Steps[0].Key!.Value, Watch.Result!.Value);
        if (!workspace.HasChangedSince(key, watched))
        {
            _results.Add((key, Operation.Get, watched with { Version = RecordVersion.None }, null));
            return false;
        }
        Workload.Count(GroupEvent.FailedWatches);
        Workload.Count(GroupEvent.WatchedDeletions, watched.Value is null && workspace.Run(key, Operation.Get).Value is null);
        return true;
    }

    private string FormatResults() =>
        Abort is not null ? "aborted"
        : IsDeferred ? "deferred"
        : string.Join("; ", _results.Select(step => $"{step.Key} {PacketFormatter.FormatValue(step.Result.Value)}"));
}
