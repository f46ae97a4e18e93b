using System.Runtime.InteropServices;
using Firecloud.Common.Primitives;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Transactions;

/// <summary>
/// Combines the pipelines of one user into groups. A small pipeline starts at once unless it shares a key with an earlier group.
/// The pipelines that wait for the same group form the next one, so they share its locks and its commit instead of competing for
/// them. Only pipelines that use the same cells are combined, so that a failed cell delays no other pipeline. Safety does not
/// depend on the queue. The class is not thread-safe.
/// </summary>
/// <param name="context">The state that the transactions share.</param>
/// <param name="timeoutMs">The timeout of a transaction, in milliseconds.</param>
/// <param name="maxRunningKeys">The number of keys up to which large groups that use the same cells run concurrently.</param>
internal sealed class GroupQueue(TransactionContext context, int timeoutMs, int maxRunningKeys = int.MaxValue)
{
    // A group with up to this many keys never waits for unrelated groups.
    private const int MaxSmallKeys = 64;

    // Up to this many direct operations in sequence cost less than one transaction across cells.
    private const int MaxShortCommands = 3;

    // A shorter wait is normal for a busy key, whose direct writes need not join the queue.
    private const int MinDelayMs = 20;

    // An idle queue frees its tables if a wide command has made them larger than this.
    private const int MaxIdleCapacity = 4 * Transaction.MaxKeys;

    private readonly List<Entry> _large = []; // The unblocked large groups, in the order of their turns.
    private readonly Dictionary<(Key Key, UInt128 Cells), Entry> _lastByKey = [];
    private readonly Dictionary<CommandGroup, Entry> _running = [];
    private readonly List<Key> _keys = [];
    private readonly HashSet<Entry> _blockers = [];
    private long _lastSerial;

    /// <summary>Gets a value indicating whether no group is running. It may be read without a lock, as a hint.</summary>
    public bool IsIdle => _running.Count == 0;

    /// <summary>Returns true if a group that uses a key, and only its cell, is waiting for a delayed group.</summary>
    public bool IsHeldBack(Key key)
    {
        var cells = context.MultiCellMap is { } map ? UInt128.One << map.Locate(key).Cell : UInt128.Zero;
        return _lastByKey.TryGetValue((key, cells), out var entry)
            && entry.IsBlocked
            && context.NowMs - entry.BlockerCreatedMs >= MinDelayMs;
    }

    /// <summary>Adds a pipeline, and returns its group if the host must start it now.</summary>
    public CommandGroup? Add(Pipeline pipeline)
    {
        pipeline.SubmittedMs = context.NowMs;
        var commands = pipeline.Commands;
        Entry? newest = null;
        var map = context.MultiCellMap;
        var cells = UInt128.Zero;
        foreach (var command in commands)
        {
            foreach (var use in command.Keys)
            {
                _keys.Add(use.Key);
                if (map is not null)
                    cells |= UInt128.One << map.Locate(use.Key).Cell;
            }
            if (command.UndeclaredKeys is { } name)
                _keys.Add(name);
        }
        pipeline.SpansCells = UInt128.PopCount(cells) > 1;
        if (pipeline.MaySplit && commands.Count <= MaxShortCommands && commands.All(command => command.IsDirect))
        {
            _keys.Clear();
            pipeline.IsSplit = true;
            pipeline.Complete();
            return null;
        }
        foreach (var key in _keys)
        {
            if (!_lastByKey.TryGetValue((key, cells), out var blocker))
                continue;
            var isNewBlocker = _blockers.Add(blocker);
            var isNewest = newest is null || blocker.Serial >= newest.Serial;
            if (isNewBlocker && isNewest)
                newest = blocker;
        }
        // A group waits only for older groups, so no cycle can form.
        var entry = newest is { IsBlocked: false } ? newest.Next : newest;
        if (entry is null || entry.CommandCount + commands.Count > CommandGroup.MaxCommands)
        {
            _lastSerial++;
            entry = new Entry(new CommandGroup(context, timeoutMs), _lastSerial, cells)
            {
                CreatedMs = pipeline.SubmittedMs,
                BlockerCreatedMs = newest?.CreatedMs ?? pipeline.SubmittedMs,
            };
            newest?.Next = entry;
        }
        Join(entry, pipeline);
        entry.CommandCount += commands.Count;
        return entry.IsBlocked ? null : StartOrQueue(entry);
    }

    /// <summary>Removes a group that has ended, and returns the groups that the host must start now.</summary>
    public List<CommandGroup> Remove(CommandGroup group)
    {
        var wasRunning = _running.Remove(group, out var entry);
        Invariant.That(wasRunning);
        foreach (var key in entry!.Keys)
        {
            _lastByKey.Remove((key, entry.Cells), out var last);
            if (last is not null && last != entry)
                _lastByKey[(key, entry.Cells)] = last;
        }
        if (_running.Count == 0 && _lastByKey.Capacity > MaxIdleCapacity)
        {
            _lastByKey.TrimExcess();
            _keys.TrimExcess();
        }
        List<CommandGroup> ready = [];
        if (entry.Keys.Count > MaxSmallKeys)
        {
            _large.Remove(entry);
            while (StartNextLarge(entry) is { } next)
                ready.Add(next);
        }
        foreach (var successor in entry.Successors)
        {
            successor.BlockerCount--;
            successor.Group.ProgressMs = Math.Max(successor.Group.ProgressMs, group.ProgressMs);
            if (!successor.IsBlocked && StartOrQueue(successor) is { } started)
                ready.Add(started);
        }
        return ready;
    }

    private void Join(Entry entry, Pipeline pipeline)
    {
        entry.Group.Add(pipeline);
        foreach (var blocker in _blockers)
        {
            if (blocker == entry || blocker.Successors.Contains(entry))
                continue;
            blocker.Successors.Add(entry);
            entry.BlockerCount++;
        }
        foreach (var key in _keys)
        {
            ref var last = ref CollectionsMarshal.GetValueRefOrAddDefault(_lastByKey, (key, entry.Cells), out _);
            if (last != entry)
                entry.Keys.Add(key);
            last = entry;
        }
        _keys.Clear();
        _blockers.Clear();
    }

    private CommandGroup? StartOrQueue(Entry entry)
    {
        if (entry.Keys.Count <= MaxSmallKeys)
            return Start(entry);
        _large.Add(entry);
        return StartNextLarge(entry);
    }

    // Large groups take turns, because a transaction fails if a full gateway refuses any of its requests.
    private CommandGroup? StartNextLarge(Entry similar)
    {
        var runningKeys = 0;
        foreach (var entry in _large)
        {
            if (entry.Cells != similar.Cells || entry.IsBulk != similar.IsBulk)
                continue;
            if (!_running.ContainsKey(entry.Group))
                return runningKeys == 0 || runningKeys + entry.Keys.Count <= maxRunningKeys ? Start(entry) : null;
            runningKeys += entry.Keys.Count;
        }
        return null;
    }

    private CommandGroup Start(Entry entry)
    {
        _running.Add(entry.Group, entry);
        return entry.Group;
    }

    private sealed class Entry(CommandGroup group, long serial, UInt128 cells)
    {
        public CommandGroup Group => group;

        public long Serial => serial;

        // A bit mask of the cells that the group uses, indexed by cell ID modulo 128.
        public UInt128 Cells => cells;

        public long CreatedMs { get; init; }

        public long BlockerCreatedMs { get; init; }

        public List<Key> Keys { get; } = [];

        public List<Entry> Successors { get; } = [];

        // The waiting group that later pipelines join if they share a key with this one.
        public Entry? Next { get; set; }

        public int BlockerCount { get; set; }

        public int CommandCount { get; set; }

        // Bulk groups take their own turns, so that ordinary pipelines do not wait for them.
        public bool IsBulk => Keys.Count > CommandGroup.MaxCommands;

        public bool IsBlocked => BlockerCount > 0;
    }
}
