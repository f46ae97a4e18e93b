// The B+-tree code performs no I/O. An operation records all missing pages at one tree level and stops. Its caller then fetches
// them and runs the operation again. Nodes are immutable, so a stopped operation has no effect.
using Firecloud.Common.Primitives;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Collections;

/// <summary>
/// Tracks the B+-tree pages that a sequence of operations has read or still needs, and limits the operations' memory and work.
/// </summary>
/// <param name="cache">The shared page cache, or null. Pages never change, so the cache needs no invalidation.</param>
/// <param name="limits">The size limits of the cluster.</param>
internal sealed class PageSet(ICache<PageAddress, TreeNode>? cache, SizeLimits limits)
{
    /// <summary>The maximum number of B+-tree pages that are read or written in one batch.</summary>
    public const int MaxPagesPerRound = 256;

    /// <summary>The size limit of one batch of page reads or writes, in bytes. The last page may exceed it.</summary>
    public const int MaxBytesPerRound = 1 << 20;

    // The memory usage of a selected element, excluding its name and value, in bytes.
    private const int ElementOverheadBytes = 40;
    private const int MaxSelectedElements = 2 << 20;
    private const int BytesPerTimeCheck = 1 << 20;
    private const string Remedy = "Use fewer elements at a time, for example with COUNT, HSCAN, SSCAN, ZSCAN or a shorter range.";

    private readonly Dictionary<PageAddress, Page> _pages = [];
    private readonly Queue<Page> _missing = new();
    private bool _hasMissed;
    private long _maxWorkBytes = long.MaxValue;
    private long _startBytes;
    private long _nextTimeCheckBytes = BytesPerTimeCheck;
    private long _scannedBytes;
    private long _selectedCount;

    public SizeLimits Limits => limits;

    /// <summary>Gets the size of the distinct pages that operations have used or requested, in bytes.</summary>
    public long Bytes { get; private set; }

    /// <summary>Gets the total size of the visited tree nodes, in bytes. Repeated visits count each time.</summary>
    public long ProcessedBytes { get; private set; }

    /// <summary>Gets or sets the memory used by the elements that the current operation has selected, in bytes.</summary>
    public long SelectedBytes { get; set; }

    /// <summary>Gets a callback that runs periodically during a long operation and throws if the deadline has passed.</summary>
    public Action<Key>? CheckTime { get; init; }

    public bool HasMissing => _missing.Count > 0;

    /// <summary>Resets the per-operation limits before an operation starts.</summary>
    /// <param name="maxWorkBytes">The size of the visited nodes or selected elements at which the operation stops.</param>
    public void BeginOperation(long maxWorkBytes = long.MaxValue)
    {
        _hasMissed = false;
        _maxWorkBytes = maxWorkBytes;
        _startBytes = ProcessedBytes;
        _scannedBytes = 0;
        _selectedCount = 0;
        SelectedBytes = 0;
    }

    /// <summary>Runs a read whose result is discarded, so that its elements do not count toward the limits twice.</summary>
    public void Prefetch(Action read)
    {
        var scannedBytes = _scannedBytes;
        var selectedCount = _selectedCount;
        var selectedBytes = SelectedBytes;
        read();
        _scannedBytes = scannedBytes;
        _selectedCount = selectedCount;
        SelectedBytes = selectedBytes;
    }

    /// <summary>Returns the keys of the next batch of missing pages. Pass the result of each get to <see cref="Add"/>.</summary>
    public List<Key> TakeMissing()
    {
        List<Key> keys = [];
        for (var bytes = 0L; bytes < MaxBytesPerRound && keys.Count < MaxPagesPerRound && _missing.TryDequeue(out var page); )
        {
            keys.Add(page.Address.ToKey());
            bytes += page.Bytes;
        }
        return keys;
    }

    /// <summary>Forgets the missing pages of an operation that will not run again.</summary>
    public void DiscardMissing()
    {
        while (_missing.TryDequeue(out var page))
        {
            _pages.Remove(page.Address);
            Bytes -= page.Bytes;
        }
    }

    /// <summary>
    /// Stores the result of fetching a B+-tree page. A failure is reported to the operations that need the page.
    /// </summary>
    /// <returns>False if the page is unavailable, absent or invalid.</returns>
    public bool Add(Key pageKey, in OperationResult result)
    {
        Invariant.That(PageKeys.TryParse(pageKey.Span, out var key, out var treeId, out var pageId));
        var page = _pages[new PageAddress(key, treeId, pageId)];
        if (result.Kind == default)
        {
            _missing.Enqueue(page); // Retry, because the get was never sent.
            return false;
        }
        page.Failure =
            result.Kind == ResultKind.Refused ? new(result)
            : result.Kind == ResultKind.Unknown ? new(OperationResult.Refused(RefusalCode.TimedOut, result.Message!))
            : result.Value is null ? CollectionRefusedException.ForCorruption(key, $"Page {pageId} does not exist.", pageKey)
            : Decode(page, result.Value);
        return page.Failure is null;
    }

    /// <summary>
    /// Returns the tree node to which a child reference points, or null if its page is not loaded yet. The caller must call
    /// <see cref="ThrowIfMissing"/> afterwards.
    /// </summary>
    /// <exception cref="CollectionRefusedException">The page cannot be read, or the pages exceed the limit.</exception>
    public TreeNode? Load(Key key, UInt128 treeId, TreeChild child)
    {
        var expectedBytes = child.Node?.Size ?? (child.Height == 0 ? child.Bytes : limits.PageBytes);
        ProcessedBytes += expectedBytes;
        if (ProcessedBytes - _startBytes > _maxWorkBytes)
            throw new LongOperationException();
        if (ProcessedBytes > _nextTimeCheckBytes)
        {
            CheckTime?.Invoke(key);
            _nextTimeCheckBytes = ProcessedBytes + BytesPerTimeCheck;
        }
        if (child.Node is not null)
            return child.Node;
        var address = new PageAddress(key, treeId, child.PageId);
        if (!_pages.TryGetValue(address, out var page))
        {
            var node = cache?.Find(address);
            page = new Page(address, child, Math.Max(node?.Size ?? expectedBytes, limits.PageBytes / 4)) { Node = node };
            if (Bytes + page.Bytes > limits.MaxTreeReadBytes)
                throw CreateReadRefusal(key);
            _pages.Add(address, page);
            Bytes += page.Bytes;
            if (node is null)
                _missing.Enqueue(page);
        }
        _hasMissed |= page.Node is null;
        return page.Failure is not null ? throw page.Failure
            : page.Node is null ? null
            : child.Verify(page.Node);
    }

    /// <exception cref="PagesMissingException"><see cref="Load"/> has returned null.</exception>
    public void ThrowIfMissing()
    {
        if (!_hasMissed)
            return;
        BeginOperation(_maxWorkBytes);
        throw new PagesMissingException();
    }

    /// <summary>
    /// Counts a visited node against the scan limit. The limit is needed because a forged tree can refer to one page any number
    /// of times.
    /// </summary>
    public void CountScan(Key key, int bytes)
    {
        _scannedBytes += Math.Max(bytes, limits.PageBytes / 4);
        if (_scannedBytes > 2 * limits.MaxTreeReadBytes)
            throw CreateReadRefusal(key);
    }

    /// <summary>Counts elements against the selection limit before an operation allocates memory for them.</summary>
    public void CountSelection(Key key, long count)
    {
        _selectedCount += count;
        if (_selectedCount > MaxSelectedElements)
            throw new CollectionRefusedException(
                key,
                $"selects {_selectedCount} elements, but the limit is {MaxSelectedElements}",
                Remedy
            );
        if (_selectedCount * ElementOverheadBytes > _maxWorkBytes)
            throw new LongOperationException();
        SelectedBytes += count * ElementOverheadBytes;
    }

    /// <summary>Refuses a command if the tree nodes that it would write exceed the write size limit.</summary>
    public void CheckWrite(Key key, long bytes)
    {
        if (bytes > limits.MaxTreeWriteBytes)
            throw new CollectionRefusedException(
                key,
                $"would write at least {bytes} bytes of pages, but the limit is {limits.MaxTreeWriteBytes}",
                "Change, copy or remove fewer elements at a time."
            );
    }

    /// <summary>Refuses a command if its commit would have to rewrite too many pages.</summary>
    public void CheckRewrite(Key key, long bytes)
    {
        if (bytes > limits.MaxTreeRewriteBytes)
            throw new CollectionRefusedException(
                key,
                $"would copy or rewrite about {bytes} bytes of pages, but the limit is {limits.MaxTreeRewriteBytes}",
                "Remove fewer elements at a time, or copy them in batches with HSCAN, SSCAN, ZSCAN, LRANGE or XRANGE."
            );
    }

    /// <summary>
    /// Evicts a B+-tree page from the cache after an edit has replaced it, so that it does not displace live pages.
    /// </summary>
    public void OnReplaced(in PageAddress page) => cache?.Remove(page);

    private CollectionRefusedException CreateReadRefusal(Key key) =>
        new(key, $"would read more than the limit of {limits.MaxTreeReadBytes} bytes", Remedy);

    private CollectionRefusedException? Decode(Page page, byte[] value)
    {
        try
        {
            Bytes += Math.Max(0, value.Length - page.Bytes);
            if (Bytes > limits.MaxTreeReadBytes)
                return CreateReadRefusal(page.Address.Collection);
            page.Node = TreeNode.Decode(page.Child, value);
            page.Address.AddTo(cache, page.Node);
            return null;
        }
        catch (MalformedBytesException e)
        {
            return CollectionRefusedException.ForCorruption(page.Address.Collection, e.Message);
        }
    }

    private sealed record Page(PageAddress Address, TreeChild Child, long Bytes)
    {
        public TreeNode? Node { get; set; }

        public CollectionRefusedException? Failure { get; set; }
    }
}
