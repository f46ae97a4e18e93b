using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Collections;

/// <summary>An encoded B+-tree node that has not been stored yet.</summary>
internal readonly record struct TreePage(ulong Id, byte[] Value);

/// <summary>Builds the indexes of a new B+-tree bottom-up from ordered entries. It keeps only one open node per level.</summary>
/// <param name="limits">The size limits of the cluster.</param>
internal sealed class TreeBuilder(SizeLimits limits)
{
    private const int TypicalPrefixBytes = 4;

    private readonly List<TreeChild> _indexes = [];
    private readonly List<(List<TreeChild> Children, int Bytes)> _levels = [];
    private readonly ByteWriter _leaf = new(0, 0, 64);
    private ArraySegment<byte> _separator;
    private ArraySegment<byte> _lastKey;
    private int _leafCount;
    private ulong _lastPageId;

    /// <summary>Gets the completed pages. The caller may remove them at any time.</summary>
    public Queue<TreePage> Pages { get; } = new();

    /// <summary>Gets the total size of all pages that have been completed, in bytes.</summary>
    public long Bytes { get; private set; }

    /// <summary>Gets or sets the <see cref="TreeRoot.StateCount"/> of the root.</summary>
    public long StateCount { get; set; }

    /// <summary>Appends an entry to the current index. Except in a list, the keys must be distinct and ascending.</summary>
    public void Add(in TreeEntry entry)
    {
        if (_leafCount > 0 && _leaf.Length + entry.Key.Count + entry.Value.Count + TypicalPrefixBytes > limits.PageBytes)
        {
            CloseLeaf();
            var key = entry.Key.AsSpan();
            _separator = key[..Math.Min(key.Length, key.CommonPrefixLength(_lastKey) + 1)].ToArray();
        }
        _leaf.WriteBytes(entry.Key);
        _leaf.WriteBytes(entry.Value);
        _lastKey = entry.Key;
        _leafCount++;
    }

    /// <summary>Completes the current index, which must have an entry.</summary>
    public void CompleteIndex()
    {
        CloseLeaf();
        for (var height = 0; height < _levels.Count - 1 || _levels[height].Children.Count > 1; height++)
            CloseLevel(height);
        _indexes.Add(_levels[^1].Children[0]);
        _levels.Clear();
        _separator = default;
    }

    /// <summary>
    /// Encodes the tree root for the completed indexes. If all nodes fit inline in the root, the queued pages are discarded.
    /// </summary>
    public byte[] EncodeRoot(UInt128 treeId)
    {
        var root = new TreeRoot(treeId, [.. _indexes]) { StateCount = StateCount };
        var maxBytes = Math.Min(TreeRoot.MaxInlineBytes, limits.MaxValueBytes);
        if (Bytes <= maxBytes && (ulong)Pages.Count == _lastPageId)
        {
            var pages = Pages.ToArray();
            var inline = (root with { Indexes = [.. _indexes.Select(index => ToInline(index, pages))] }).Encode();
            if (inline.Length <= maxBytes)
            {
                Pages.Clear();
                return inline;
            }
        }
        return root.Encode();
    }

    private static TreeChild ToInline(TreeChild child, TreePage[] pages)
    {
        var node = TreeNode.Decode(child, pages[child.PageId - 1].Value);
        if (node.Height > 0)
            node = new TreeNode(Array.ConvertAll(node.Children, each => ToInline(each, pages)));
        return new TreeChild(child.Separator, node);
    }

    private void CloseLeaf()
    {
        AddPage(_separator, new TreeNode(_leaf.ToArray(), _leafCount));
        _leaf.Reset();
        _leafCount = 0;
    }

    private void CloseLevel(int height)
    {
        var children = _levels[height].Children;
        _levels[height] = ([], 0);
        AddPage(children[0].Separator, new TreeNode([children[0] with { Separator = default }, .. children.Skip(1)]));
    }

    // A parent node is closed only once it has two children, so the tree height stays logarithmic even if a separator key is
    // larger than a page.
    private void AddPage(ArraySegment<byte> separator, TreeNode node)
    {
        var page = new TreePage(++_lastPageId, node.Encode());
        Pages.Enqueue(page);
        Bytes += page.Value.Length;
        var height = node.Height;
        var bytes = separator.Count + TreeChild.OverheadBytes;
        if (height == _levels.Count)
            _levels.Add(([], 0));
        if (_levels[height].Children.Count >= 2 && _levels[height].Bytes + bytes > limits.PageBytes)
            CloseLevel(height);
        var level = _levels[height];
        level.Children.Add(new TreeChild(separator, node) with { Node = null, PageId = page.Id, PageCount = node.PageCount + 1 });
        _levels[height] = (level.Children, level.Bytes + bytes);
    }
}
