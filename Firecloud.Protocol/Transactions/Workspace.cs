using System.Runtime.InteropServices;
using Firecloud.Common.Primitives;
using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Transactions;

/// <summary>
/// A local copy of the keys that a command group uses, against which the commands are evaluated. If a command uses a key that the
/// transaction has not read yet, the key's state is guessed, and the guess is verified before any result is used.
/// </summary>
/// <param name="context">The state that the transactions share.</param>
/// <param name="payer">The pipeline that is charged for the values that are read.</param>
/// <param name="timeoutMs">The timeout for fetching the B-tree pages of one evaluation, in milliseconds.</param>
internal sealed class Workspace(TransactionContext context, Pipeline payer, int timeoutMs)
{
    /// <summary>
    /// The maximum number of keys, including those that are only read. A job queue deletes about six keys for each job, of which
    /// only one exists.
    /// </summary>
    public const int MaxKeys = 8 * Transaction.MaxKeys;

    // A hint is an unlocked read of an undeclared key. Each costs a round trip, whereas other guesses are verified together.
    private const int MaxHints = 256;

    // A value of at least this size is discarded if no command needs it.
    private const int MinDiscardedBytes = 256;

    private readonly Dictionary<Key, Entry> _entries = [];
    private readonly List<(Entry Entry, KeyTransaction Changes)> _guesses = [];
    private readonly List<(Entry Entry, KeyTransaction Changes)> _savepoint = [];
    private readonly SizeLimits _limits = context.Limits;
    private readonly ClusterMap? _map = context.MultiCellMap;
    private GuessCache? _guessCache = context.Guesses;
    private bool _hasUsedGuessCache;
    private int _lastKeylessPart = TransactionPart.Whole;
    private int _part;
    private bool _isWide; // The current command is wide.
    private long _wallMs;
    private long _clockUncertaintyMs;
    private long _readBytes;
    private long _commitBytes;
    private long _treeBytes; // The size of the changed B-trees' nodes that are not stored as separate pages.
    private long _staleNameBytes;
    private TreeEvaluator? _trees;
    private WorkspaceRanges? _ranges;
    private int _writeCount;

    /// <summary>
    /// Gets or sets a value indicating whether the caller should read each undeclared key without a lock and pass the result to
    /// <see cref="Guess"/>.
    /// </summary>
    public bool WantsHints
    {
        get => field && _guesses.Count < MaxHints;
        set;
    }

    /// <summary>Gets the size of the changed keys and their values, in bytes.</summary>
    public long WrittenBytes => _commitBytes + _treeBytes + _staleNameBytes;

    /// <summary>Gets the estimated size of the B-tree pages that the commit must rewrite, in bytes.</summary>
    public long RewriteBytes { get; private set; }

    /// <summary>Gets the size of the values and B-tree pages that have been read, in bytes.</summary>
    public long ReadBytes => _readBytes + PageBytes;

    /// <summary>Gets the total size of the elements that operations have read from B-trees, in bytes.</summary>
    public long SelectedBytes { get; private set; }

    /// <inheritdoc cref="PageSet.Bytes"/>
    public long PageBytes => _trees?.Pages.Bytes ?? 0;

    /// <summary>Gets the total size of the values on which operations have been evaluated, in bytes.</summary>
    public long ProcessedBytes { get; private set; }

    /// <summary>Gets a sequence number that increases each time that the evaluation of a command starts.</summary>
    public int CommandNumber { get; private set; }

    /// <summary>
    /// Gets the refusal if the current command has exceeded a limit, or null. The caller should then stop the command.
    /// </summary>
    public OperationResult? Violation => HasViolation ? ReadFailure ?? TreeFailure?.Result ?? CreateSizeRefusal() : null;

    /// <summary>Gets a value indicating whether <see cref="Violation"/> is set, without copying that large struct.</summary>
    public bool HasViolation => ReadFailure.HasValue || TreeFailure is not null || ValidateSize() is not null;

    /// <summary>Gets the refusal that fails all commands because the values read exceeded the memory limit, or null.</summary>
    internal OperationResult? ReadFailure { get; private set; }

    /// <summary>Gets the error from the current command's failed B-tree operation, or null if none has failed.</summary>
    internal CollectionRefusedException? TreeFailure { get; private set; }

    /// <summary>Gets or sets the current command and the commands that follow it.</summary>
    internal IEnumerable<AtomicCommand> RemainingCommands { get; set; } = [];

    /// <inheritdoc cref="TreeEvaluator.WaitedMs"/>
    internal long WaitedMs => _trees?.WaitedMs ?? 0;

    /// <summary>
    /// Gets a value indicating whether the commit needs a key lock, because a command has changed a B-tree or popped an element.
    /// </summary>
    internal bool NeedsLock { get; private set; }

    internal int KeyCount => _entries.Count;

    /// <summary>Gets a value indicating whether the commands so far are too large to share a transaction.</summary>
    internal bool IsFull =>
        _entries.Count > Transaction.MaxKeys
        || _guesses.Count > CommandGroup.MaxCommands
        || _ranges?.Count > RangeRequest.MaxIntervals
        || TreeFailure is not null
        || RewriteBytes > _limits.MaxLoggedBytes
        || _commitBytes + ((_writeCount + 1L) * CommitRecord.MaxWriteOverheadBytes) > _limits.MaxLoggedBytes;

    /// <summary>
    /// Gets a value indicating whether the current command has used a key that belongs to another transaction part, which commits
    /// separately.
    /// </summary>
    internal bool CrossesParts { get; private set; }

    internal bool HasGuesses => _guesses.Count > 0 || _ranges?.HasGuesses == true;

    /// <summary>Gets a value indicating whether a WATCH condition was checked on a key that does not exist.</summary>
    internal bool WatchesAbsentKey { get; private set; }

    /// <summary>Gets a value indicating whether the current command has written a key.</summary>
    internal bool HasWrites { get; private set; }

    /// <summary>Returns true if the key is already tracked, because a command has declared or used it.</summary>
    public bool Contains(Key key) => _entries.ContainsKey(key);

    /// <summary>Returns the scope of all writes of a key.</summary>
    public WriteScope GetScope(Key key) => _entries.GetValueOrDefault(key)?.Scope ?? WriteScope.Joint;

    /// <summary>Returns the state of a declared key. Change it only through <see cref="TryRun"/>.</summary>
    public TransactionKey GetState(Key key) => _entries[key];

    /// <summary>Returns the kind of the current value of a declared key.</summary>
    public ValueKind GetKind(Key key) => _entries[key].Changes.Current.ValueKind;

    /// <summary>Returns the size of the current value of a key that a command has used.</summary>
    public int GetValueBytes(Key key) => _entries[key].Changes.Current.Value?.Length ?? 0;

    /// <summary>
    /// Adds an undeclared key. Its state is assumed to match an unlocked read, or else the latest state that this node has seen.
    /// </summary>
    public void Guess(Key key, in OperationResult hint)
    {
        var entry = new Entry(key)
        {
            NeedsValue = true,
            Part = _part,
            IsUndeclared = true,
        };
        _entries[key] = entry;
        var absent = OperationResult.Applied with { OwnerWallMs = _wallMs, ClockUncertaintyMs = _clockUncertaintyMs };
        var isValid = hint is { Kind: ResultKind.Done, Outcome: Outcome.Applied };
        var guess = isValid ? hint : _guessCache?.Guess(key, absent) ?? absent;
        _hasUsedGuessCache |= !isValid && guess.Value is not null;
        var state = Filter(key, guess);
        entry.Reset(ReadFailure is null ? state : absent);
        _guesses.Add((entry, entry.Changes));
    }

    /// <summary>Evaluates an operation that is known not to fetch B-tree pages. Use <see cref="TryRun"/> for any other.</summary>
    public OperationResult Run(Key key, Operation operation)
    {
        var fetch = TryRun(key, operation, out var result);
        Invariant.That(fetch is null);
        return result;
    }

    /// <summary>Evaluates an operation of the current command. Its result has no version.</summary>
    /// <returns>
    /// Null if the operation has completed. Otherwise, the reads of missing B-tree pages, which the caller must send before
    /// calling again, or <see cref="Phase.LongOperation"/> if the operation is expensive and mustBeShort is true.
    /// </returns>
    public Phase? TryRun(Key key, Operation operation, out OperationResult result, bool mustBeShort = false)
    {
        if (!_entries.TryGetValue(key, out var entry))
        {
            Guess(key, default);
            entry = _entries[key];
        }
        CrossesParts |= entry.Part != _part;
        ProcessedBytes +=
            (entry.Changes.Current.Value?.Length ?? 0) + (operation.Value?.Length ?? 0) + (operation.Update?.Offset ?? 0);
        if (operation.IsRead)
            return TryApply(entry, operation, mustBeShort, out result);
        if (entry.LastWriter != CommandNumber)
            _savepoint.Add((entry, entry.Changes.Save()));
        var wasWritable = entry.MayWrite;
        entry.MayWrite = true;
        entry.HasAttemptedWrite = true;
        entry.LastWriter = CommandNumber;
        var before = entry.Changes.Current;
        var fetch = TryApply(entry, operation, mustBeShort, out result);
        // An operation that changes nothing, such as the deletion of an absent key, needs no lock.
        entry.MayWrite = wasWritable || entry.HasChanges;
        if (entry.MayWrite && !wasWritable && entry.IsAcquired)
            _guesses.Add((entry, entry.Changes));
        if (entry.Changes.Current != before)
        {
            HasWrites = true;
            NeedsLock |= entry.Changes.ChangedTree is not null || operation.IsPop || ValueKinds.IsTree(before.ValueKind);
        }
        return fetch;
    }

    /// <summary>Returns the keys of a range in ascending order, as the commands so far have left them.</summary>
    public IEnumerable<Key> ListKeys(KeyInterval range)
    {
        var stored = (_ranges ??= new()).List(range).Select(entry => (entry.Key, true));
        var changed = _entries.Values.Where(entry => entry.HasChanges && range.Contains(entry.Key.Span));
        return new RangeOrder(IsReverse: false, IsByLeaf: false, Shards: 0)
            .Overlay(stored, changed.Select(entry => (entry.Key, entry.Changes.HasValue(entry.WallMs))))
            .Where(item => item.Value)
            .Select(item => item.Key);
    }

    /// <summary>Returns true if a key has been written since WATCH read the given state.</summary>
    public bool HasChangedSince(Key key, in OperationResult watched)
    {
        var entry = _entries[key];
        WatchesAbsentKey |= entry.Read.Value is null;
        return context.Rules.Groups.HasChanged(watched, entry.Read, entry.HasChanges);
    }

    /// <summary>Returns the committed version of a key if the given command was its last writer, or null.</summary>
    /// <remarks>Returns None for a deleted key, because its tombstone receives a version only when it is unlocked.</remarks>
    public RecordVersion? GetVersionWrittenBy(int commandNumber, Key key)
    {
        if (!_entries.TryGetValue(key, out var entry))
            return null;
        if (entry.LastWriter != commandNumber || !entry.HasChanges)
            return null;
        return entry.Changes.Current.Value is null ? RecordVersion.None : entry.NewVersion;
    }

    /// <summary>
    /// Adds a command's keys and assigns the command to a transaction part. Returns false if the command must wait for the next
    /// transaction.
    /// </summary>
    internal bool TryDeclare(AtomicCommand command)
    {
        var selected = _map is null ? TransactionPart.Whole : SelectPart(command, _map);
        if (selected is not { } part)
            return false;
        command.Part = part;
        foreach (var use in command.Keys)
        {
            ref var entry = ref CollectionsMarshal.GetValueRefOrAddDefault(_entries, use.Key, out _);
            entry ??= new Entry(use.Key) { Part = part };
            entry.MayWrite |= use.MayWrite;
            entry.NeedsValue |= use.NeedsValue;
            if (use.MayWrite)
                entry.AddScope(use.Scope ?? WriteScope.Joint);
        }
        return true;
    }

    /// <summary>Returns the declared keys.</summary>
    /// <param name="needsAllValues">True if a command may use keys that only other commands have declared.</param>
    internal TransactionKey[] GetKeys(bool needsAllValues)
    {
        if (needsAllValues)
        {
            foreach (var entry in _entries.Values)
            {
                entry.NeedsValue = true;
                entry.AddScope(WriteScope.Joint);
            }
        }
        return [.. _entries.Values];
    }

    /// <summary>
    /// Counts a read value against the memory limit. Drops the value if it is large and unneeded, or does not fit.
    /// </summary>
    internal OperationResult Filter(Key key, OperationResult result)
    {
        if (!result.ValueKnown || !_entries.TryGetValue(key, out var entry))
            return result;
        var bytes = result.Value?.Length ?? 0;
        var isDiscarded = !entry.NeedsValue && bytes >= MinDiscardedBytes;
        var keptBytes = isDiscarded ? 0 : bytes;
        if (keptBytes != entry.ReadBytes)
        {
            _readBytes = _readBytes + keptBytes - entry.ReadBytes;
            entry.ReadBytes = keptBytes;
            ReadFailure ??= payer.ChargeReads(_readBytes);
        }
        var exceedsLimit = ReadFailure is not null && bytes > 0;
        return isDiscarded || exceedsLimit ? result with { Value = [] } : result;
    }

    /// <summary>Discards earlier reads that exceeded the memory limit, because they may never have coexisted.</summary>
    internal void ClearReadFailure()
    {
        if (ReadFailure is null)
            return;
        ReadFailure = null;
        _readBytes = 0;
        foreach (var entry in _entries.Values)
        {
            entry.ReadBytes = 0;
            entry.Reset(default);
        }
    }

    /// <summary>Discards all uncommitted changes and guessed key states, and keeps only the given keys.</summary>
    internal void Reset(IReadOnlyList<TransactionKey> keys)
    {
        if (keys.Count != _entries.Count)
        {
            _entries.Clear();
            foreach (var key in keys)
                _entries.Add(key.Key, (Entry)key);
            _readBytes = _entries.Values.Sum(entry => (long)entry.ReadBytes);
        }
        foreach (var key in keys)
        {
            key.Reset(key.Read);
            _wallMs = key.WallMs;
            _clockUncertaintyMs = key.Read.ClockUncertaintyMs;
        }
        _guesses.Clear();
        _ranges?.Reset();
        _commitBytes = 0;
        _treeBytes = 0;
        _staleNameBytes = 0;
        RewriteBytes = 0;
        _writeCount = 0;
        WatchesAbsentKey = false;
        NeedsLock = false;
        _trees = null;
    }

    /// <summary>Sets the savepoint for the next command.</summary>
    internal void BeginCommand(AtomicCommand command)
    {
        _part = command.Part;
        _isWide = command.IsWide;
        CrossesParts = false;
        TreeFailure = null;
        _savepoint.Clear();
        CommandNumber++;
        HasWrites = false;
    }

    /// <summary>Removes the writes of the current command.</summary>
    internal void Undo()
    {
        foreach (var (entry, changes) in _savepoint)
        {
            CountWrite(entry, -1);
            context.Rules.Groups.Undo(entry.Changes, changes);
            CountWrite(entry, 1);
        }
        HasWrites = false;
    }

    /// <summary>
    /// Stores the committed state of the keys in the <see cref="GuessCache"/>, so that later scripts can run speculatively on it.
    /// </summary>
    /// <param name="hasScripts">
    /// True if the commands include a script. If false, only keys that are already cached are updated, so that plain writes do
    /// not displace the keys that scripts use.
    /// </param>
    internal void RememberKeys(bool hasScripts)
    {
        if (context.Guesses is not { } guesses)
            return;
        foreach (var entry in _entries.Values)
        {
            if (entry.IsUndeclared || (entry.HasChanges && (hasScripts || guesses.Contains(entry.Key))))
                guesses.Remember(entry);
        }
    }

    /// <summary>Makes all further guesses assume that a key is absent. Returns false if no guess has assumed a value.</summary>
    internal bool TryStopUsingGuessCache()
    {
        var hasUsedCache = _hasUsedGuessCache && _guessCache is not null;
        _guessCache = null;
        return hasUsedCache;
    }

    /// <inheritdoc cref="WorkspaceRanges.OnRead"/>
    internal void OnRead(Transaction transaction) => _ranges?.OnRead(transaction);

    internal void AcquireGuesses(Transaction transaction)
    {
        _guesses.ForEach(guess => transaction.Acquire(guess.Entry));
        _ranges?.Acquire(transaction);
    }

    /// <summary>
    /// Returns true if every guessed key state matches the state that was later read. The speculative changes are then kept.
    /// </summary>
    internal bool TryConfirmGuesses()
    {
        if (_ranges?.AreConfirmed == false)
            return false;
        if (!_guesses.TrueForAll(guess => context.Rules.Groups.IsGuessRight(guess.Changes.Initial, guess.Entry.Read)))
            return false;
        foreach (var (entry, changes) in _guesses)
            entry.Changes = changes;
        _guesses.Clear();
        return true;
    }

    private OperationResult CreateSizeRefusal() =>
        OperationResult.Refused(RefusalCode.BadRequest, $"{ValidateSize()} Nothing was written.");

    private string? ValidateSize()
    {
        const string Remedy = "Use fewer keys in each transaction.";
        var maxWrites = _isWide ? CommitRecord.MaxWideKeys : Transaction.MaxKeys;
        var maxKeys = Math.Max(MaxKeys, maxWrites);
        return _writeCount > maxWrites ? $"The transaction writes more than the limit of {maxWrites} keys. {Remedy}"
            : _entries.Count > maxKeys ? $"The transaction uses more than the limit of {maxKeys} keys. {Remedy}"
            : _ranges?.Count > RangeRequest.MaxIntervals
                ? $"The transaction lists more than the limit of {RangeRequest.MaxIntervals} ranges."
            : _limits.ValidateCommit(_commitBytes);
    }

    // Returns the transaction part for a command, or null if none fits. Commands that share a key must commit together, and the
    // commit slot must be in a cell that stores one of the command's keys.
    private int? SelectPart(AtomicCommand command, ClusterMap map)
    {
        if (command.Keys.Count == 0)
        {
            _lastKeylessPart--;
            return _lastKeylessPart;
        }
        int? shared = null;
        var best = (IsReadOnly: true, Cell: int.MaxValue);
        foreach (var use in command.Keys)
        {
            var rank = (!use.MayWrite, map.Locate(use.Key).Cell);
            if (rank.CompareTo(best) < 0)
                best = rank;
            if (!_entries.TryGetValue(use.Key, out var entry))
                continue;
            shared ??= entry.Part;
            if (shared != entry.Part)
                return null;
        }
        if (shared is null)
            return best.Cell;
        foreach (var use in command.Keys)
        {
            if (map.Locate(use.Key).Cell == shared)
                return shared;
        }
        return null;
    }

    private Phase? TryApply(Entry entry, Operation operation, bool mustBeShort, out OperationResult result)
    {
        CountWrite(entry, -1);
        result = operation is CollectionOperation ? default : entry.Run(operation, _limits.MaxValueBytes);
        var needsTree = operation is CollectionOperation || result.Outcome == Outcome.NeedsTree;
        var fetch = needsTree ? TryRunOnTree(entry, operation, mustBeShort, out result) : null;
        CountWrite(entry, 1);
        return fetch;
    }

    private Phase? TryRunOnTree(Entry entry, Operation operation, bool mustBeShort, out OperationResult result)
    {
        _trees ??= new TreeEvaluator(context, timeoutMs);
        var trees = _trees;
        result = ReadFailure ?? TreeFailure?.Result ?? default;
        if (result.Kind == ResultKind.Refused)
            return null;
        if (trees.ContinueFetch() is { } fetch)
            return fetch;
        var processedBefore = trees.Pages.ProcessedBytes;
        try
        {
            result = trees.Run(entry, operation, mustBeShort);
            trees.Pages.CheckWrite(entry.Key, _treeBytes + (entry.Changes.ChangedTree?.InlineBytes ?? 0));
            if (entry.Changes.ChangedTree is { NeedsRewrite: true } root)
                trees.Pages.CheckRewrite(entry.Key, RewriteBytes + root.GetRewriteBytes(_limits.PageBytes));
            SelectedBytes += operation is CollectionOperation ? trees.Pages.SelectedBytes : 0;
            return null;
        }
        catch (PagesMissingException)
        {
            trees.Prefetch(GetOperationsAfter(operation));
            if (payer.ChargeReads(_readBytes + trees.Pages.Bytes) is not { } refusal)
                return trees.CreateFetch();
            TreeFailure = new CollectionRefusedException(refusal);
        }
        catch (LongOperationException)
        {
            trees.Pages.DiscardMissing();
            return Phase.LongOperation;
        }
        catch (CollectionRefusedException e)
        {
            TreeFailure = e;
        }
        finally
        {
            ProcessedBytes += trees.Pages.ProcessedBytes - processedBefore;
        }
        trees.Pages.DiscardMissing();
        result = TreeFailure.Result;
        return null;
    }

    private IEnumerable<(TransactionKey, Operation)> GetOperationsAfter(Operation current) =>
        RemainingCommands
            .SelectMany(
                (command, i) =>
                    i > 0
                        ? command.Operations
                        : command.Operations.SkipWhile(use => !ReferenceEquals(use.Operation, current)).Skip(1)
            )
            .Where(use => _entries.ContainsKey(use.Key))
            .Select(use => ((TransactionKey)_entries[use.Key], use.Operation));

    private void CountWrite(Entry entry, int sign)
    {
        if (!entry.HasChanges)
            return;
        _treeBytes += sign * (entry.Changes.ChangedTree?.InlineBytes ?? 0);
        _commitBytes += sign * (entry.Key.Length + (entry.Changes.Current.Value?.Length ?? 0));
        _writeCount += sign;
        if (entry.Changes.ChangedTree is not { NeedsRewrite: true } root)
            return;
        _staleNameBytes += (long)sign * root.StaleNames.Count * HashedName.MemoryBytes;
        RewriteBytes += sign * root.GetRewriteBytes(_limits.PageBytes);
    }

    private sealed class Entry(Key key) : TransactionKey(key, mayWrite: false)
    {
        public int ReadBytes { get; set; }

        public bool IsUndeclared { get; init; }

        // The sequence number of the last command that wrote the key.
        public int LastWriter { get; set; }

        public WriteScope? Scope { get; private set; }

        public void AddScope(WriteScope scope) => Scope = Scope?.Merge(scope) ?? scope;
    }
}
