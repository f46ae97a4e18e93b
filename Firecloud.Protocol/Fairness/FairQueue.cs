using System.Diagnostics.CodeAnalysis;

namespace Firecloud.Protocol.Fairness;

/// <summary>
/// A queue that gives each principal an equal share of the dequeued cost, and each flow an equal part of its principal's share.
/// The items of one flow keep their order. The queue is not thread-safe.
/// </summary>
/// <typeparam name="T">The type of the items.</typeparam>
/// <remarks>
/// Both levels use self-clocked fair queuing (Golestani, INFOCOM 1994). An entry's tag is the virtual time at which its next item
/// would finish, and the entry with the lowest tag is served first. A cheap item therefore overtakes expensive ones, but cannot
/// starve them.
/// </remarks>
internal sealed class FairQueue<T>
{
    private readonly Dictionary<string, PrincipalQueue> _principals = [];
    private readonly Turns<PrincipalQueue> _turns = new();

    public int Count { get; private set; }

    /// <summary>Gets the number of principals that have items.</summary>
    public int PrincipalCount => _principals.Count;

    /// <summary>Gets the total cost of all items.</summary>
    public long Cost { get; private set; }

    /// <summary>Returns the total cost of a principal's items.</summary>
    public long GetCost(string principal) => _principals.GetValueOrDefault(principal)?.Cost ?? 0;

    /// <param name="flow">The source of the item.</param>
    /// <param name="item">The item to add.</param>
    /// <param name="cost">The positive cost of the item, in a unit that all items of the queue share.</param>
    public void Enqueue(Flow flow, T item, long cost) => Add(flow, item, cost, flowDelay: cost);

    /// <summary>Adds an item ahead of the principal's other items. The principal's share stays the same.</summary>
    public void EnqueueFirst(string principal, T item, long cost) => Add(new Flow(principal), item, cost, flowDelay: -1);

    private void Add(Flow flow, T item, long cost, long flowDelay)
    {
        if (!_principals.TryGetValue(flow.Principal, out var principal))
        {
            principal = new PrincipalQueue();
            _principals.Add(flow.Principal, principal);
            _turns.Add(principal, cost);
        }
        if (!principal.Flows.TryGetValue(flow, out var items))
        {
            items = new Queue<(T, long)>();
            principal.Flows.Add(flow, items);
            principal.Turns.Add(flow, flowDelay);
        }
        items.Enqueue((item, cost));
        Adjust(principal, 1, cost);
    }

    /// <summary>Returns the item that <see cref="TryDequeue"/> would remove. The queue must not be empty.</summary>
    public T Peek()
    {
        var principal = _turns.Peek();
        return principal.Flows[principal.Turns.Peek()].Peek().Item;
    }

    /// <param name="item">The next item.</param>
    /// <param name="exceptPrincipal">A principal that is skipped and keeps its position, or null.</param>
    public bool TryDequeue([MaybeNullWhen(false)] out T item, string? exceptPrincipal = null)
    {
        item = default;
        var skipped = exceptPrincipal is null ? null : _principals.GetValueOrDefault(exceptPrincipal);
        if (PrincipalCount == (skipped is null ? 0 : 1))
            return false;
        var principal = _turns.Peek() == skipped ? _turns.TakeSecond() : _turns.Take();
        var flow = principal.Turns.Take();
        var items = principal.Flows[flow];
        (item, var cost) = items.Dequeue();
        Adjust(principal, -1, -cost);
        if (items.Count > 0)
            principal.Turns.Add(flow, items.Peek().Cost);
        else
            principal.Flows.Remove(flow);
        if (principal.Flows.Count > 0)
            _turns.Add(principal, principal.Flows[principal.Turns.Peek()].Peek().Cost);
        else
            _principals.Remove(flow.Principal);
        return true;
    }

    /// <summary>Removes and returns the matching items. The cost is proportional to the length of the queue.</summary>
    public List<T> RemoveAll(Predicate<T> match)
    {
        var removed = new List<T>();
        foreach (var (name, principal) in _principals)
        {
            foreach (var (flow, items) in principal.Flows)
            {
                for (var left = items.Count; left > 0; left--)
                {
                    var (item, cost) = items.Dequeue();
                    if (!match(item))
                    {
                        items.Enqueue((item, cost));
                        continue;
                    }
                    removed.Add(item);
                    Adjust(principal, -1, -cost);
                }
                if (items.Count == 0)
                    principal.Flows.Remove(flow);
            }
            if (principal.Flows.Count == 0)
                _principals.Remove(name);
            else
                principal.Turns.Retain(principal.Flows.Count, principal.Flows.ContainsKey);
        }
        _turns.Retain(_principals.Count, principal => principal.Flows.Count > 0);
        return removed;
    }

    private void Adjust(PrincipalQueue principal, int count, long cost)
    {
        Count += count;
        Cost += cost;
        principal.Cost += cost;
    }

    private sealed class PrincipalQueue
    {
        public Dictionary<Flow, Queue<(T Item, long Cost)>> Flows { get; } = [];

        public Turns<Flow> Turns { get; } = new();

        public long Cost { get; set; }
    }

    // Orders entries by their tags (virtual finish times). Entries with equal tags are served in arrival order.
    private sealed class Turns<TEntry>
    {
        private readonly PriorityQueue<TEntry, (long Tag, long Arrival)> _entries = new();
        private long _virtualTime;
        private long _arrivals;

        public void Add(TEntry entry, long cost) => _entries.Enqueue(entry, (_virtualTime + cost, _arrivals++));

        public TEntry Peek() => _entries.Peek();

        public TEntry Take()
        {
            _entries.TryDequeue(out var entry, out var priority);
            _virtualTime = Math.Max(_virtualTime, priority.Tag);
            return entry!;
        }

        public TEntry TakeSecond()
        {
            _entries.TryDequeue(out var first, out var priority);
            var second = Take();
            _entries.Enqueue(first!, priority);
            return second;
        }

        public void Retain(int count, Func<TEntry, bool> keep)
        {
            if (count == _entries.Count)
                return;
            var kept = _entries.UnorderedItems.Where(e => keep(e.Element)).ToArray();
            _entries.Clear();
            _entries.EnqueueRange(kept);
        }
    }
}
