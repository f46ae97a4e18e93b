using Firecloud.Common.Primitives;
using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Transactions;

/// <summary>
/// Evaluates a transaction's operations on collections that may be stored as B-trees, and fetches the pages that they need.
/// </summary>
/// <param name="context">The state that the transactions share.</param>
/// <param name="timeoutMs">The time in which the evaluation must fetch and process its pages, in milliseconds.</param>
internal sealed class TreeEvaluator(TransactionContext context, int timeoutMs)
{
    private const int MaxPrefetchMs = 20;
    private const int MaxPrefetchBytes = 8 << 20;
    private const int MaxPrefetchWorkBytes = 64 << 10;

    // Edits at one end of a list or a stream all lack the same page, because a dry run does not see the edits before it.
    private const int MaxRedundantDryRuns = 8;

    // An operation within these limits takes about a millisecond.
    private const int MaxShortWorkBytes = 512 << 10;
    private const int MaxShortPutCount = 1024;

    private readonly long _deadlineMs = context.NowMs + timeoutMs;
    private readonly Dictionary<byte[], TreeRoot> _rootsByValue = [];
    private Dictionary<Operation, TransactionKey>? _toPrefetch;
    private (Phase Phase, long StartMs)? _fetch;

    public PageSet Pages => field ??= new(context.Pages, context.Limits) { CheckTime = CheckTime };

    /// <summary>Gets the total time spent waiting for B-tree pages, in milliseconds.</summary>
    public long WaitedMs { get; private set; }

    /// <summary>Evaluates an operation. The key is unchanged if the method throws.</summary>
    /// <exception cref="PagesMissingException">The caller must send <see cref="CreateFetch"/> and call again.</exception>
    /// <exception cref="CollectionRefusedException">The operation exceeds a limit, or a page cannot be read.</exception>
    /// <exception cref="LongOperationException">The operation is expensive and mustBeShort is true.</exception>
    public OperationResult Run(TransactionKey key, Operation operation, bool mustBeShort)
    {
        _toPrefetch?.Remove(operation);
        Pages.BeginOperation(mustBeShort ? MaxShortWorkBytes : long.MaxValue);
        var function = operation as CollectionOperation;
        if (function is { CopiedTree: { } copy, Type: { } type })
            return Store(key, function, new TreeCollection(key.Key, type, copy, Pages));
        if (function is { Kind: OperationKind.Put })
        {
            if (mustBeShort && function.Members.Count > MaxShortPutCount)
                throw new LongOperationException();
            return Replace(key, function);
        }
        var state = key.Run(operation.IsRead ? operation : Operation.Get, 0);
        if (function?.Accepts(state) == false)
            return state with { Outcome = Outcome.NotANumber };
        if (operation.IsRead && !ValueKinds.IsTree(state.ValueKind))
            return function!.ReadFlat(state);
        try
        {
            var (tree, result) = TreeOperations.Apply(Open(key, GetRequiredType(operation)), operation);
            // The value is the encoded B-tree root. Truncate it, so that the caller is not charged for bytes that it does not
            // need.
            if (operation.IsRead)
                return state with { Value = state.Value![..sizeof(long)] };
            if (result.Outcome == Outcome.Applied)
                Store(key, operation, tree);
            return result;
        }
        catch (MalformedBytesException e)
        {
            throw CollectionRefusedException.ForCorruption(key.Key, e.Message);
        }
    }

    /// <summary>Dry-runs upcoming operations, so that the next fetch also includes the B-tree pages that they need.</summary>
    /// <param name="later">The operations. Only the first call enumerates them.</param>
    public void Prefetch(IEnumerable<(TransactionKey Key, Operation Operation)> later)
    {
        if (_toPrefetch is null)
        {
            _toPrefetch = new(ReferenceEqualityComparer.Instance);
            foreach (var (key, operation) in later)
                _toPrefetch[operation] = key;
        }
        var endMs = context.NowMs + MaxPrefetchMs;
        var redundantRuns = 0;
        foreach (var (operation, key) in _toPrefetch)
        {
            if (context.NowMs > endMs || Pages.Bytes > MaxPrefetchBytes)
                return;
            var isEditor = operation is CollectionOperation { Editor: not null };
            if (isEditor && redundantRuns == MaxRedundantDryRuns)
                continue;
            var bytesBefore = Pages.Bytes;
            if (!LacksPages(key, operation))
                _toPrefetch.Remove(operation);
            else if (isEditor && Pages.Bytes == bytesBefore)
                redundantRuns++;
        }
    }

    /// <summary>Creates the phase that reads the next batch of missing B-tree pages.</summary>
    public Phase CreateFetch()
    {
        var gets = Pages.TakeMissing().ConvertAll(page => (page, Operation.Get));
        var bytes = 0L;
        var phase = new Phase(gets, _deadlineMs - context.NowMs)
        {
            // Apply the read limit to the bytes received, because a forged B-tree page can be much larger than its parent
            // declares.
            Filter = (_, result) =>
            {
                bytes += result.Value?.Length ?? 0;
                return bytes > Pages.Limits.MaxTreeReadBytes ? result with { Value = [] } : result;
            },
        };
        _fetch = (phase, context.NowMs);
        return phase;
    }

    /// <summary>Stores the fetched B-tree pages, and returns the next fetch, or null if no more pages are missing.</summary>
    public Phase? ContinueFetch()
    {
        if (_fetch is not var (phase, startMs))
            return null;
        _fetch = null;
        WaitedMs = WaitedMs + context.NowMs - startMs;
        for (var i = 0; i < phase.Requests.Count; i++)
        {
            // The results can be missing if the command was stopped before its fetch was sent.
            var result = phase.Results.ElementAtOrDefault(i);
            if (!Pages.Add(phase.Requests[i].Key, result))
                Pages.DiscardMissing();
        }
        return Pages.HasMissing ? CreateFetch() : null;
    }

    private static ValueKind? GetRequiredType(Operation operation) =>
        operation is CollectionOperation function ? function.Type : CollectionEdit.GetEditedType(operation);

    // Writes the changed B-tree to the key. The write is a copy of the original operation, so that it has the same effect on the
    // key's expiration.
    private static OperationResult Store(TransactionKey key, Operation operation, TreeCollection tree)
    {
        if (tree.Root is null)
            return key.Run(Operation.Delete(), 0);
        var write = operation with
        {
            Value = tree.Root.CreatePlaceholder(),
            ValueKind = ValueKinds.ToTree(tree.Type),
            ReturnsOld = false,
            Update = operation.Update is { } update ? update with { Change = UpdateChange.Set } : null,
        };
        var result = key.Run(write, int.MaxValue);
        Invariant.That(result.Outcome == Outcome.Applied);
        key.Changes.ChangedTree = tree.Root;
        return result;
    }

    // Checks the deadline explicitly, because an evaluation whose B-tree pages are all cached sends no request that could time
    // out.
    private void CheckTime(Key key)
    {
        if (context.NowMs > _deadlineMs)
            throw new CollectionRefusedException(
                key,
                $"did not complete within {timeoutMs} ms",
                "Retry it, or use fewer elements or commands at a time.",
                RefusalCode.TimedOut
            );
    }

    private bool LacksPages(TransactionKey key, Operation operation)
    {
        var kind = key.Changes.Current.ValueKind;
        if (!ValueKinds.IsTree(kind) || GetRequiredType(operation) != ValueKinds.ToType(kind))
            return false;
        try
        {
            Pages.BeginOperation(MaxPrefetchWorkBytes);
            TreeOperations.Apply(Open(key, null), operation);
            return false;
        }
        catch (Exception e)
            when (e is PagesMissingException or LongOperationException or CollectionRefusedException or MalformedBytesException)
        {
            return e is PagesMissingException;
        }
    }

    private OperationResult Replace(TransactionKey key, CollectionOperation put)
    {
        var type = put.Type!.Value;
        var maxValueBytes = Pages.Limits.MaxValueBytes;
        var minBytes = put.Members.Count == 0 ? 0 : put.Members.Sum(member => member.Name.Count + member.Value.Count + 2L);
        Pages.CheckWrite(key.Key, minBytes);
        if (minBytes == 0)
            return key.Run(Operation.Delete(), 0);
        var flat =
            !ValueKinds.IsTree(type) && minBytes <= maxValueBytes ? CollectionValue.Encode(type, put.Members.ToArray()) : null;
        return flat is null || TreeRoot.IsNeededFor(flat, maxValueBytes)
            ? Store(key, put, TreeOperations.Fill(new TreeCollection(key.Key, type, null, Pages), put.Members))
            : key.Run(put with { Value = flat, ValueKind = type }, maxValueBytes);
    }

    // Opens the key's value as a B-tree. A small (flat-encoded) or absent collection is converted to a B-tree of the given type.
    private TreeCollection Open(TransactionKey key, ValueKind? type)
    {
        var value = key.Changes.Current.Value;
        var kind = key.Changes.Current.ValueKind;
        if (!ValueKinds.IsTree(kind))
            return TreeOperations.Fill(
                new TreeCollection(key.Key, type!.Value, null, Pages),
                CollectionValue.Decode(value, kind)
            );
        var root = key.Changes.ChangedTree;
        if (root is null && !_rootsByValue.TryGetValue(value!, out root))
        {
            root = TreeRoot.Decode(kind, value!);
            _rootsByValue[value!] = root;
        }
        return new TreeCollection(key.Key, ValueKinds.ToType(kind), root, Pages);
    }
}
