using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Collections;

/// <summary>
/// Identifies a B+-tree page. The address includes the collection's key, so that a forged tree root cannot refer to another key's
/// pages.
/// </summary>
internal readonly record struct PageAddress(Key Collection, UInt128 TreeId, ulong PageId)
{
    public Key ToKey() => PageKeys.Create(Collection, TreeId, PageId);

    /// <summary>Adds the decoded page to a cache, if there is one.</summary>
    public void AddTo(ICache<PageAddress, TreeNode>? cache, TreeNode node) =>
        cache?.Add(this, node, Collection.Length + node.Size + (node.Children.Length * TreeChild.MemoryBytes));

    public override int GetHashCode() => HashCode.Combine(Collection.Hash, KeyedHash.Compute((ulong)TreeId, PageId));
}
