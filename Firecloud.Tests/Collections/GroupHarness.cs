using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;
using Firecloud.TestSupport.Data;

namespace Firecloud.Tests.Collections;

/// <summary>
/// Runs command groups one at a time against an in-memory dictionary, and counts their B-tree page reads and writes.
/// </summary>
internal sealed class GroupHarness
{
    public static readonly Key Key = new("k");

    private ulong _sequence;

    public GroupHarness(int maxValueBytes, ICache<PageAddress, TreeNode>? cache = null, ClusterMap? map = null)
    {
        var (random, limits) = (new Random(1), new SizeLimits(100, maxValueBytes));
        map ??= Make.Map(4);
        Context = new(() => NowMs, () => (ulong)random.NextInt64(), () => limits, () => map) { Pages = cache };
    }

    public TransactionContext Context { get; }

    public Dictionary<Key, (byte[]? Value, ValueKind Kind)> Values { get; } = [];

    /// <summary>Gets the operations that run instead of declared ones, because they depend on earlier results.</summary>
    public Dictionary<Operation, Operation> Replacements { get; } = new(ReferenceEqualityComparer.Instance);

    public long NowMs { get; set; }

    public int PageGets { get; set; }

    public int PagePuts { get; set; }

    public int Rounds { get; set; }

    public long MaxReadBytes { get; init; } = long.MaxValue;

    /// <summary>Gets or sets a function that may replace the result of a request, which is then not executed.</summary>
    public Func<Key, Operation, OperationResult?>? Intercept { get; set; }

    /// <summary>Gets a value indicating whether the commands of <see cref="RunCommands"/> are scripts.</summary>
    public bool RunsScripts { get; init; }

    /// <summary>Gets the value of <see cref="AtomicCommand.Bytes"/> for the commands of <see cref="RunCommands"/>.</summary>
    public long CommandBytes { get; init; }

    /// <summary>Gets or sets an action that runs before each evaluation.</summary>
    public Action<CommandGroup>? OnEvaluation { get; set; }

    public TreeRoot? Root =>
        Values.GetValueOrDefault(Key) is ({ } value, var kind) && ValueKinds.IsTree(kind) ? TreeRoot.Decode(kind, value) : null;

    /// <summary>Runs each operation as one command of a group, and returns the results.</summary>
    public OperationResult[] Run(params IEnumerable<Operation> operations) =>
        RunCommands(operations.Select(operation => new[] { (Key, operation) }));

    /// <summary>Runs commands that each consist of several operations, and returns each command's last result.</summary>
    public OperationResult[] RunCommands(params IEnumerable<(Key Key, Operation Operation)[]> operations)
    {
        Command[] commands =
        [
            .. operations.Select(each => new Command(each) { MayUseAnyKey = RunsScripts, Bytes = CommandBytes }),
        ];
        var group = new CommandGroup(Context, 5000);
        group.Add(new TestPipeline(commands, MaxReadBytes) { SubmittedMs = NowMs });
        RunGroup(group);
        return Array.ConvertAll(commands, each => each.Result!.Value.Kind == ResultKind.Done ? each.Last : each.Result.Value);
    }

    /// <summary>Submits a pipeline of direct operations to an empty queue, and returns it when it has completed.</summary>
    public Pipeline RunPipeline(IEnumerable<(Key Key, Operation Operation)> operations)
    {
        var pipeline = new TestPipeline([.. operations.Select(each => new Command([each]) { IsDirect = true })], MaxReadBytes);
        if (new GroupQueue(Context, 5000).Add(pipeline) is { } group)
            RunGroup(group);
        return pipeline;
    }

    private void RunGroup(CommandGroup group)
    {
        foreach (var phase in group.Run(Finish))
        {
            if (phase == Phase.Evaluation)
                Evaluate(group);
            else
                Send(phase);
        }
    }

    public T Read<T>(Func<Collection, T> read)
    {
        T value = default!;
        var result = Run(CollectionOperation.Read(null, collection => value = read(collection)))[0];
        return result.Outcome == Outcome.Applied ? value : throw new InvalidOperationException(result.Message);
    }

    private void Evaluate(CommandGroup group)
    {
        OnEvaluation?.Invoke(group);
        var command = (Command)group.Current.Command;
        foreach (var (key, operation) in command.Operations)
        {
            OperationResult result;
            while (group.Workspace.TryRun(key, Replacements.GetValueOrDefault(operation, operation), out result) is { } fetch)
                Send(fetch);
            command.Last = result;
        }
    }

    private void Finish(IEnumerator<Phase> phases)
    {
        do Send(phases.Current);
        while (phases.MoveNext());
    }

    public void Send(Phase phase)
    {
        Rounds++;
        phase.Results = [.. phase.Requests.Select(r => Intercept?.Invoke(r.Key, r.Operation) ?? Execute(r.Key, r.Operation))];
        if (phase.Filter is { } filter)
            phase.Results = [.. phase.Requests.Zip(phase.Results, (request, result) => filter(request.Key, result))];
    }

    private OperationResult Execute(Key key, Operation operation)
    {
        if (PageKeys.Contains(key.Span))
            _ = operation.IsGet ? PageGets++ : PagePuts++;
        if (!operation.IsRead && operation.Step is null or { Writes: true })
            Values[key] = (operation.Value, operation.ValueKind);
        var (value, kind) = Values.GetValueOrDefault(key);
        var version = new RecordVersion(new Ballot(1, 1, 0, 1), ++_sequence);
        return OperationResult.Applied with
        {
            Value = value,
            ValueKind = kind,
            ValueKnown = true,
            Version = version,
            Chosen = version,
        };
    }

    private sealed class Command : AtomicCommand
    {
        public Command((Key Key, Operation Operation)[] operations)
        {
            Operations = operations;
            Keys.AddRange(operations.Select(use => new KeyUse(use.Key, !use.Operation.IsRead, NeedsValue: true)));
        }

        public override IEnumerable<(Key Key, Operation Operation)> Operations { get; }

        public OperationResult Last { get; set; }
    }

    private sealed class TestPipeline(AtomicCommand[] commands, long maxReadBytes) : Pipeline(commands, 1)
    {
        public override OperationResult? ChargeReads(long bytes) =>
            bytes > maxReadBytes ? OperationResult.Refused(RefusalCode.BadRequest, "The values are too large.") : null;

        public override void Complete() { }
    }
}
