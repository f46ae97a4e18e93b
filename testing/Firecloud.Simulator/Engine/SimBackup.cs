using Firecloud.Common.Primitives;
using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;
using Firecloud.Protocol.Transactions;
using Firecloud.Simulator.Options;
using Checked = Firecloud.TestSupport.Checker;

namespace Firecloud.Simulator.Engine;

/// <summary>
/// A mutant that makes <see cref="SimBackup"/> unregister itself, and so lose its protection from garbage collection, before it
/// reads the pages. The class overrides no rule, because the simulator determines the order of these steps.
/// </summary>
internal sealed class BackupEndsBeforePages : PageRules;

/// <summary>
/// Runs one backup or restore of collections as the client library does, but stops at the first failed request.
/// </summary>
internal sealed class SimBackup(Simulation simulation, TreeWorkload workload)
{
    private const int TimeoutMs = SimOptions.HealedTimeoutMs;

    private readonly RunningBackup _entry = new(new Guid(simulation.Random.Next(), 1, 1, new byte[8]), long.MaxValue, 1);
    private readonly long _calledAt = simulation.Workload.NextTimestamp();
    private readonly Dictionary<Key, (byte[]? Value, ValueKind Kind, long ExpiresAt)> _records = [];
    private string? _defect;

    public bool HasFailed { get; private set; }

    private ValueKind Type => workload.Options.Type;

    public static Phase CreateGets(IEnumerable<Key> keys) =>
        new([.. keys.Select(key => (key, Operation.Get with { ReturnsExpiry = true }))], TimeoutMs);

    /// <summary>
    /// Returns the request phases of a backup. As long as the backup stays registered, garbage collection must not delete any
    /// B-tree page that it needs.
    /// </summary>
    public IEnumerable<Phase> Save()
    {
        var verification = SetEntry(expectedEntries: 1);
        var snapshot = new SimSnapshot(simulation, timeoutMs: 10);
        var ending =
            simulation.Rules.Pages is BackupEndsBeforePages
                ? Run(verification, Unregister(), ReadCollections(snapshot))
                : Run(ReadCollections(snapshot), verification);
        foreach (var phase in Run(Register(), Read(snapshot), ending))
            yield return phase;
        if (!HasFailed && _defect is not null)
            throw new InvariantViolationException($"A backup could not read a collection. {_defect}");
        foreach (var phase in Unregister())
            yield return phase;
    }

    /// <summary>Returns the request phases that read all collections into the history without registering a backup.</summary>
    public IEnumerable<Phase> ReadUnregistered() => Run(ScanKeys(), ReadCollections(snapshot: null));

    /// <summary>
    /// Returns the request phases of a restore. The restore protects the B-tree pages that it writes from garbage collection,
    /// either by registering itself or by locking the key.
    /// </summary>
    public IEnumerable<Phase> Restore(SimNode node, Key key)
    {
        var context = simulation.Transactions!.GetContext(node);
        var (contents, restore) = (workload.Saved ??= workload.Steps.CreateContents(), new TreeRestore(context, key));
        var (builder, priority) = (Build(contents.ToMembers(Type)), context.CreatePriority(node.WallMs));
        var put = Operation.Put(builder.EncodeRoot(1)) with { ValueKind = ValueKinds.ToTree(Type) };
        var phases = simulation.Random.OneIn(4)
            ? Record(restore.CommitWithPages(put, builder.Pages, TimeoutMs, priority))
            : Run(
                Register(),
                Send(new Phase([.. builder.Pages.Select(restore.CreatePagePut)], TimeoutMs)),
                Record(restore.CommitRegistered(put, _entry, TimeoutMs, priority))
            );
        return phases.Concat(Unregister());

        IEnumerable<Phase> Record(IEnumerable<Phase> commit)
        {
            var index = workload.History.Count;
            workload.History.Add(CollectionSteps.ToPut(key, contents.Text) with { Call = simulation.Workload.NextTimestamp() });
            foreach (var phase in commit)
                yield return simulation.Transactions.TrackSlot(phase);
            var kind = restore.Result!.Value.Kind;
            workload.Count(TreeEvent.RestoredTrees, kind == ResultKind.Done ? 1 : 0);
            workload.History[index] = workload.History[index] with
            {
                Return = simulation.Workload.NextTimestamp(),
                Response =
                    kind == ResultKind.Done ? Checked.Response.Written()
                    : kind == ResultKind.Refused ? Checked.Response.Refused
                    : Checked.Response.Unknown,
            };
        }
    }

    /// <summary>
    /// Returns the phases that remove the backup's registration. Running them during the backup simulates an unnoticed
    /// expiration.
    /// </summary>
    public IEnumerable<Phase> Unregister() => UpdateLists(list => list.RemoveAll(entry => entry.Id == _entry.Id) > 0, false);

    public IEnumerable<Phase> UnregisterAll() => UpdateLists(list => list.RemoveAll(_ => true) > 0, mustSucceed: false);

    private IEnumerable<Phase> Run(params IEnumerable<Phase>[] steps) => steps.SelectMany(step => HasFailed ? [] : step);

    private IEnumerable<Phase> Send(Phase phase)
    {
        yield return phase;
        HasFailed |= !phase.IsDone;
    }

    private IEnumerable<Phase> Register() => SetEntry(expectedEntries: 0);

    private IEnumerable<Phase> SetEntry(int expectedEntries) =>
        UpdateLists(
            list =>
            {
                var found = list.RemoveAll(entry => entry.Id == _entry.Id);
                list.Add(_entry);
                return found == expectedEntries;
            },
            mustSucceed: true
        );

    private IEnumerable<Phase> UpdateLists(Predicate<List<RunningBackup>> tryChange, bool mustSucceed)
    {
        var gets = CreateGets(
            Enumerable
                .Range(0, simulation.Options.Shards)
                .Select(shard => TransactionKeys.ForBackupList(shard, simulation.Options.Shards))
        );
        yield return gets;
        List<(Key, Operation)> requests = [];
        foreach (var ((key, _), read) in gets.Requests.Zip(gets.Results))
        {
            var list = RunningBackup.Decode(read.Value);
            if (read.Kind == ResultKind.Done && tryChange(list))
                requests.Add((key, Operation.CompareAndSet(read.Version, RunningBackup.Encode(list))));
        }
        var writes = new Phase(requests, TimeoutMs);
        yield return writes;
        var applied = writes.Results.Count(result => result is { Kind: ResultKind.Done, Outcome: Outcome.Applied });
        HasFailed |= mustSucceed && applied < gets.Requests.Count;
    }

    private IEnumerable<Phase> ScanKeys()
    {
        var gets = CreateGets(workload.Keys);
        yield return gets;
        HasFailed |= !gets.IsDone;
        foreach (var (key, read) in workload.Keys.Zip(gets.Results))
            _records[key] = (read.Value, read.ValueKind, read.ExpiresAt);
    }

    private IEnumerable<Phase> Read(SimSnapshot snapshot)
    {
        for (snapshot.Start(); !snapshot.IsFinished; )
            yield return SimPhaseRunner.Stall;
        HasFailed = !snapshot.IsComplete;
        foreach (var key in workload.Keys)
            _records[key] = (snapshot.Get(key).Value, snapshot.Get(key).ValueKind, snapshot.Get(key).ExpiresAt);
    }

    // Without a snapshot, each collection counts as a separate read.
    private IEnumerable<Phase> ReadCollections(SimSnapshot? snapshot)
    {
        var (returnedAt, reads) = (simulation.Workload.NextTimestamp(), new List<Checked.Operation>());
        while (!simulation.IsHealed && !simulation.Random.OneIn(3))
            yield return SimPhaseRunner.Stall;
        foreach (var (key, (value, kind, expiresAt)) in _records)
        {
            var isString = value is not null && kind == ValueKind.String;
            var root = value is not null && ValueKinds.IsTree(kind) ? TreeRoot.Decode(kind, value) : null;
            var scan = root is null ? null : new TreeScan(key, root.Id, root.Indexes[0], TimeoutMs);
            foreach (var phase in scan?.Run() ?? [])
                yield return phase;
            (HasFailed, _defect) = (scan?.Failure is not null, scan?.Defect);
            if (HasFailed || _defect is not null)
                yield break;
            var members = scan?.Leaves.SelectMany(GetMembers) ?? CollectionValue.Decode(isString ? null : value, Type);
            var state = CollectionState.From(Type, members, expiresAt);
            var read = CollectionSteps.ToGet(key, isString ? CollectionState.WrongType : state.Text);
            (snapshot is null ? workload.History : reads).Add(read with { Call = _calledAt, Return = returnedAt });
            if (root is not { PageCount: > 0 } || snapshot is null)
                continue;
            workload.Saved ??= new(state.Elements);
            workload.Count(TreeEvent.SavedTrees);
        }
        snapshot?.Check(reads);
    }

    private IEnumerable<CollectionMember> GetMembers(TreeNode leaf)
    {
        for (var remaining = leaf.Entries; remaining.Count > 0; )
        {
            var (key, value) = TreeEntry.Read(ref remaining);
            yield return Type == ValueKind.List
                ? new(value, 1)
                : CollectionValue.CreateMember(key[IndexKeys.HashBytes..], value, Type);
        }
    }

    private TreeBuilder Build(CollectionMember[] members)
    {
        var builder = new TreeBuilder(workload.Options.Limits);
        if (Type == ValueKind.List)
            AddIndex(member => new(default, member.Name));
        else
            AddIndex(member => new(IndexKeys.ForName(member.Name), CollectionValue.GetField(member, Type)));
        if (Type == ValueKind.SortedSet)
            AddIndex(member => new(IndexKeys.ForScore(member.Score, member.Name), default));
        return builder;

        void AddIndex(Func<CollectionMember, TreeEntry> toEntry)
        {
            foreach (var entry in members.Select(toEntry).OrderBy(entry => entry.Key.AsSpan().ToArray(), HashValue.ByName))
                builder.Add(entry);
            builder.CompleteIndex();
        }
    }
}
