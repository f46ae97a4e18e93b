using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Transactions;

/// <summary>
/// Rewrites the B-tree pages that an evaluation has left to the commit, because they need not fit into memory together. It holds
/// one round of pages at a time. See "Rewrites" in docs/internals/collections.md.
/// </summary>
/// <param name="attempt">The attempt, which holds the locks of the written keys and receives the failures.</param>
/// <param name="context">The state that the client's transactions share.</param>
/// <param name="writer">The writer that stores the new pages.</param>
internal sealed class TreeRewriter(TransactionAttempt attempt, TransactionContext context, PageWriter writer)
{
    private long _renewedMs = context.NowMs;
    private long _interiorBytes;

    /// <summary>Returns true if a key's changed tree cannot be committed without a rewrite.</summary>
    public static bool IsNeededFor(TransactionKey key) => key.HasChanges && key.Changes.ChangedTree is { NeedsRewrite: true };

    /// <summary>Yields the phases of the rewrites. Afterwards, no tree needs one, or the attempt cannot continue.</summary>
    public IEnumerable<Phase> Run()
    {
        var keys = attempt.Keys.FindAll(IsNeededFor);
        var roots = keys.ConvertAll(key => key.Changes.ChangedTree!);
        var bytes = roots.Sum(root => root.GetRewriteBytes(context.Limits.PageBytes) + root.InlineBytes);
        attempt.ReserveLockTime(bytes / PageWriter.BytesPerMs);
        foreach (var key in keys)
        {
            foreach (var phase in CopyPages(key).Concat(RemoveStaleNames(key)))
                yield return phase;
        }
    }

    // A page refers to its children only by their page IDs, so it is valid under another key and tree ID without any change.
    private IEnumerable<Phase> CopyPages(TransactionKey key)
    {
        if (key.Changes.ChangedTree is not { Origin: var (source, sourceId) } root)
            yield break;
        var id = context.CreateRandomId() | 1;
        var uncopied = new Stack<TreeChild>(root.GetPages());
        while (uncopied.Count > 0 && attempt.TryContinue())
        {
            var round = TakeRound(uncopied);
            foreach (var phase in RunRound(source, pages => Copy(round, pages)))
                yield return phase;
        }
        key.Changes.ChangedTree = root with { Id = id, Origin = null };

        void Copy(List<TreeChild> round, PageSet pages)
        {
            var nodes = round.ConvertAll(child => pages.Load(source, sourceId, child));
            pages.ThrowIfMissing();
            // The estimate covers only the leaves, and the interior nodes of a forged tree can have any size.
            _interiorBytes += nodes.Sum(node => node!.Height == 0 ? 0L : node.Size);
            pages.CheckRewrite(source, _interiorBytes);
            foreach (var (child, node) in round.Zip(nodes))
            {
                writer.Add(new PageAddress(key.Key, id, child.PageId), node!);
                Array.ForEach(node!.Children, uncopied.Push);
            }
        }
    }

    private List<TreeChild> TakeRound(Stack<TreeChild> uncopied)
    {
        List<TreeChild> round = [];
        var bytes = 0L;
        while (bytes < PageSet.MaxBytesPerRound && round.Count < PageSet.MaxPagesPerRound && uncopied.TryPop(out var child))
        {
            round.Add(child);
            bytes += child.Height == 0 ? child.Bytes : context.Limits.PageBytes;
        }
        return round;
    }

    private IEnumerable<Phase> RemoveStaleNames(TransactionKey key)
    {
        var maxBytes = (long)PageSet.MaxPagesPerRound * context.Limits.PageBytes / 2;
        while (!key.Changes.ChangedTree!.StaleNames.IsEmpty && attempt.TryContinue())
        {
            foreach (var phase in RunRound(key.Key, Remove))
                yield return phase;
        }

        void Remove(PageSet pages)
        {
            var tree = new TreeCollection(key.Key, ValueKind.SortedSet, key.Changes.ChangedTree, pages);
            var root = tree.RemoveStaleNames(maxBytes).Root!;
            var byName = writer.ToPage(key.Key, root.Id, root.Indexes[0]);
            key.Changes.ChangedTree = root with { Indexes = [byName, root.Indexes[1]] };
        }
    }

    // Repeats a step until it lacks no page, and then stores the pages that it has queued.
    private IEnumerable<Phase> RunRound(Key key, Action<PageSet> step)
    {
        var trees = new TreeEvaluator(context, (int)Math.Min(attempt.RemainingUntilCommitMs, int.MaxValue));
        while (LacksPages(key, step, trees.Pages) && attempt.TryContinue())
        {
            for (var fetch = trees.CreateFetch(); fetch is not null; fetch = trees.ContinueFetch())
                yield return fetch;
        }
        foreach (var phase in writer.PutPages())
            yield return phase;
        if (context.NowMs - _renewedMs < CommandGroup.RenewalIntervalMs)
            yield break;
        _renewedMs = context.NowMs;
        foreach (var phase in attempt.RenewLocks())
            yield return phase;
    }

    private bool LacksPages(Key key, Action<PageSet> step, PageSet pages)
    {
        try
        {
            pages.BeginOperation();
            step(pages);
        }
        catch (PagesMissingException)
        {
            return true;
        }
        catch (CollectionRefusedException e)
        {
            attempt.OnRewriteFailed(e);
        }
        catch (MalformedBytesException e)
        {
            attempt.OnRewriteFailed(CollectionRefusedException.ForCorruption(key, e.Message));
        }
        return false;
    }
}
