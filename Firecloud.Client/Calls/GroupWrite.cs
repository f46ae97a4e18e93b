using Firecloud.Client.Entries;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;

namespace Firecloud.Client.Calls;

/// <summary>A command that applies a <see cref="WriteSet"/> in a <see cref="CommandGroup"/> if its conditions hold.</summary>
internal sealed class GroupWrite : AtomicCommand
{
    private readonly WriteSet _writes;
    private readonly IReadOnlyList<(Key Key, RecordVersion Version)> _conditions;

    /// <param name="writes">The writes, of which there must be at least one.</param>
    /// <param name="conditions">The keys that have been read, and the versions that they must still have.</param>
    public GroupWrite(WriteSet writes, IReadOnlyList<(Key Key, RecordVersion Version)> conditions)
    {
        _writes = writes;
        _conditions = conditions;
        Keys.AddRange(writes.Keys);
        Keys.AddRange(conditions.Select(condition => new KeyUse(condition.Key, MayWrite: false, NeedsValue: true)));
        Bytes = writes.Bytes;
        NeedsLock = true;
    }

    /// <summary>Gets the key of the first write.</summary>
    public Key Key => Keys[0].Key;

    /// <summary>Gets the result of the last write, or the state of the key whose condition has failed.</summary>
    public OperationResult Evaluated { get; private set; }

    public bool HasFailedCondition { get; private set; }

    // An edit of a stream depends on the time of its evaluation, and so cannot run early.
    public override IEnumerable<(Key Key, Operation Operation)> Operations => _writes.HasSharedKeys ? [] : _writes.Operations;

    /// <summary>Creates the command for one operation.</summary>
    public static GroupWrite For(Key key, Operation operation)
    {
        var writes = new WriteSet();
        // The working copy of a key has no version, so the comparison becomes a condition of the command.
        var update = operation.Update is { If: UpdateCondition.VersionEquals } compare ? compare : null;
        writes.Add(key, update is null ? operation : operation with { Update = update with { If = UpdateCondition.None } });
        return new GroupWrite(writes, update is null ? [] : [(key, operation.ExpectedVersion)]);
    }

    /// <summary>Creates the command for one edit of a stream, which writes about the given number of bytes.</summary>
    public static GroupWrite For(Key key, StreamEdit edit, int bytes)
    {
        var writes = new WriteSet();
        writes.Add(key, edit, bytes);
        return new GroupWrite(writes, []);
    }

    /// <summary>Evaluates the command, and yields the reads of the B-tree pages that it needs.</summary>
    public IEnumerable<Phase> Evaluate(Workspace workspace)
    {
        // A key receives one version per commit, so a command that compares or assigns a version cannot follow another write.
        var versioned = _writes.Operations.Where(write => !IsHashEdit(write.Operation)).Select(write => write.Key);
        IsDeferred = versioned.Concat(_conditions.Select(read => read.Key)).Any(key => workspace.GetState(key).HasChanges);
        if (IsDeferred)
            yield break;
        var unmet = FindUnmetCondition(workspace);
        HasFailedCondition = unmet is not null;
        Evaluated = unmet.GetValueOrDefault();
        if (HasFailedCondition)
            yield break;
        foreach (var fetch in _writes.Apply(new WorkspaceKeys(workspace)))
            yield return fetch;
        Abort = _writes.Failure;
        Evaluated = _writes.Failure ?? _writes.LastResult with { Version = GetVersion(workspace.GetState(Key)) };
    }

    private static bool IsHashEdit(Operation operation) => operation.Update is { } update && HashEdit.IsHashChange(update.Change);

    private static RecordVersion GetVersion(TransactionKey key) => key.HasChanges ? key.NewVersion : key.Read.Version;

    private OperationResult? FindUnmetCondition(Workspace workspace)
    {
        foreach (var (key, version) in _conditions)
        {
            if (workspace.GetState(key).Read is var read && read.Version != version)
                return read with { Outcome = Outcome.NotMatched };
        }
        // As at an owner, the caller must read the elements of a tree before it replaces them.
        var returnsTree = _writes.Operations.Any(write =>
            write.Operation is AttachedOperation { ReturnsOld: true } && ValueKinds.IsTree(workspace.GetKind(write.Key))
        );
        return returnsTree ? OperationResult.Applied with { Outcome = Outcome.NeedsTree } : null;
    }

    private sealed class WorkspaceKeys(Workspace workspace) : IAcquiredKeys
    {
        public TransactionKey GetState(Key key) => workspace.GetState(key);

        public Phase? TryRun(Key key, Operation operation, out OperationResult result) =>
            workspace.TryRun(key, operation, out result);
    }
}
