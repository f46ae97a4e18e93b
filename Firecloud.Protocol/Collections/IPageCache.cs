using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Collections;

/// <summary>
/// Identifies a B+-tree page. The address includes the collection's key, so that a forged tree root cannot refer to another key's
/// pages.
/// </summary>
internal readonly record struct PageAddress(Key Collection, UInt128 TreeId, ulong PageId)
{
    public Key ToKey() => PageKeys.Create(Collection, TreeId, PageId);

    public override int GetHashCode() => HashCode.Combine(Collection.Hash, KeyedHash.Compute((ulong)TreeId, PageId));
}

/// <summary>A cache of decoded B+-tree pages. Pages never change, so it needs no invalidation.</summary>
internal interface IPageCache
{
    TreeNode? Find(in PageAddress page);

    void Add(in PageAddress page, TreeNode node);

    void Remove(in PageAddress page);
}
