using System.Collections.Concurrent;
using System.Runtime.CompilerServices;
using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Model;

namespace Firecloud.Client.Calls;

/// <summary>A thread-safe page cache with CLOCK eviction (Corbató 1968).</summary>
/// <param name="maxBytes">The approximate maximum memory usage, in bytes.</param>
internal sealed class PageCache(long maxBytes) : IPageCache
{
    private const int EntryOverheadBytes = 256;

    private readonly ConcurrentDictionary<PageAddress, Entry> _entries = new();
    private IEnumerator<KeyValuePair<PageAddress, Entry>>? _hand;
    private long _bytes;
    private bool _isEvicting;

    /// <summary>Gets the approximate memory usage, in bytes.</summary>
    public long Bytes => Volatile.Read(ref _bytes);

    public TreeNode? Find(in PageAddress page)
    {
        if (!_entries.TryGetValue(page, out var entry))
            return null;
        entry.IsReferenced = true;
        return entry.Node;
    }

    public void Add(in PageAddress page, TreeNode node)
    {
        var bytes = EntryOverheadBytes + page.Collection.Length + node.Size + (node.Children.Length * Unsafe.SizeOf<TreeChild>());
        if (_entries.TryAdd(page, new Entry(node, bytes)) && Interlocked.Add(ref _bytes, bytes) > maxBytes)
            Evict();
    }

    public void Remove(in PageAddress page)
    {
        if (_entries.TryRemove(page, out var entry))
            Interlocked.Add(ref _bytes, -entry.Bytes);
    }

    private void Evict()
    {
        if (Interlocked.Exchange(ref _isEvicting, true))
            return;
        while (Bytes > maxBytes)
        {
            if (_hand?.MoveNext() != true)
                _hand = _entries.GetEnumerator();
            else if (_hand.Current.Value.IsReferenced)
                _hand.Current.Value.IsReferenced = false;
            else
                Remove(_hand.Current.Key);
        }
        Volatile.Write(ref _isEvicting, false);
    }

    private sealed record Entry(TreeNode Node, int Bytes)
    {
        public bool IsReferenced { get; set; }
    }
}
