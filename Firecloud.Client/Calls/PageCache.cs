using System.Runtime.CompilerServices;
using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Model;

namespace Firecloud.Client.Calls;

/// <summary>A thread-safe page cache.</summary>
/// <param name="maxBytes">The approximate maximum memory usage, in bytes.</param>
internal sealed class PageCache(long maxBytes) : IPageCache
{
    private readonly ClockCache<PageAddress, TreeNode> _nodes = new(maxBytes);

    /// <summary>Gets the approximate memory usage, in bytes.</summary>
    public long Bytes => _nodes.Bytes;

    public TreeNode? Find(in PageAddress page) => _nodes.Find(page);

    public void Add(in PageAddress page, TreeNode node) =>
        _nodes.Add(page, node, page.Collection.Length + node.Size + (node.Children.Length * Unsafe.SizeOf<TreeChild>()));

    public void Remove(in PageAddress page) => _nodes.Remove(page);
}
