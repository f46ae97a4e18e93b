using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Collections;

/// <summary>Identifies a page. It includes the collection's key, so a forged root cannot reach another key's pages.</summary>
internal readonly record struct PageAddress(Key Collection, UInt128 TreeId, ulong PageId)
{
    public Key ToKey() => PageKeys.Create(Collection, TreeId, PageId);

    public override int GetHashCode() => HashCode.Combine(Collection.Hash, KeyedHash.Compute((ulong)TreeId, PageId));
}

/// <summary>A cache of decoded pages. Pages never change, so it needs no invalidation.</summary>
internal interface IPageCache
{
    TreeNode? Find(in PageAddress page);

    void Add(in PageAddress page, TreeNode node);

    void Remove(in PageAddress page);
}
