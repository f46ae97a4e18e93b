using Firecloud.Common.Primitives;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;

namespace Firecloud.Simulator.Engine;

/// <summary>Checks that a collection's B-tree pages are immutable, and that every page of its current tree exists.</summary>
internal sealed class PageInvariants(Simulation simulation)
{
    private readonly Dictionary<Key, Page> _pages = [];

    /// <summary>Gets the keys of all B-tree pages that shard owners have written.</summary>
    public IEnumerable<Key> Pages => _pages.Keys;

    public void OnMessageSent(object message)
    {
        foreach (var item in (message as ReplicaRequest)?.Items ?? [])
        {
            if (item.Operation != ReplicaOperation.Accept)
                continue;
            if (PageKeys.Contains(item.Key.Span))
                OnWritten(item.Key, item.Record!);
        }
    }

    /// <summary>
    /// Checks that the B-tree roots read by a batch of requests (a phase) refer to no page that was deleted before the phase
    /// started.
    /// </summary>
    public void OnPhaseCompleted(Phase phase, long startEvent)
    {
        foreach (var ((key, _), result) in phase.Requests.Zip(phase.Results).Where(pair => !pair.Second.IsSpeculative))
        {
            foreach (var page in GetReachable(key, result))
            {
                if (_pages[page].DeletedInEvent < startEvent)
                    throw new InvariantViolationException($"The root {result.Version} refers to the deleted {Format(page)}.");
            }
        }
    }

    /// <summary>Returns the keys of all B-tree pages reachable from the root in a read result, including deleted pages.</summary>
    public List<Key> GetReachable(Key key, in OperationResult read)
    {
        if (read is not { Outcome: Outcome.Applied, Value: [_, ..] } || !ValueKinds.IsTree(read.ValueKind))
            return [];
        var (root, pages) = (TreeRoot.Decode(read.ValueKind, read.Value), new List<Key>());
        for (var unvisited = new Stack<TreeChild>(root.GetPages()); unvisited.TryPop(out var child); )
        {
            pages.Add(PageKeys.Create(key, root.Id, child.PageId));
            if (_pages.GetValueOrDefault(pages[^1]).Value is not { } value)
                throw new InvariantViolationException($"The root {read.Version} refers to the unwritten {Format(pages[^1])}.");
            Array.ForEach(TreeNode.Decode(child, value).Children, unvisited.Push);
        }
        return pages;
    }

    public static string Format(Key page) =>
        PageKeys.TryParse(page.Span, out var key, out var treeId, out var id) ? $"page {key}/{treeId:x}/{id:x}" : $"{page}";

    private void OnWritten(Key key, Record record)
    {
        var page = _pages.GetValueOrDefault(key);
        if (page.Value is not null && record.Value?.AsSpan().SequenceEqual(page.Value) == false)
            throw new InvariantViolationException($"The {Format(key)} was written with two different values.");
        if (record.Version > page.Version)
            page = new(page.Value, record.Version, record.Value is null ? page.DeletedInEvent ?? simulation.EventCount : null);
        _pages[key] = page with { Value = page.Value ?? record.Value };
    }

    private readonly record struct Page(byte[]? Value, RecordVersion Version, long? DeletedInEvent);
}
