using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Collections;

/// <summary>Finds keys in one B+-tree index. Keys in ascending order share one pass over each leaf.</summary>
/// <param name="reader">The source of the nodes. As with the reader, results are incomplete if a page is missing.</param>
/// <param name="tree">The index.</param>
internal struct TreeSeeker(TreeReader reader, TreeChild tree)
{
    private readonly TreeChild _tree = tree;
    private TreeChild _current = tree; // Refers to a leaf, or to a page that is not loaded yet.
    private ArraySegment<byte> _remaining;
    private ArraySegment<byte>? _lastKey;
    private ArraySegment<byte>? _endKey;
    private long _position;

    /// <summary>Returns the number of entries that sort before a key, and the entry with that key if there is one.</summary>
    public (long Position, TreeEntry? Entry) Seek(ArraySegment<byte> key)
    {
        if (_lastKey is { } last && Compare(key, last) >= 0 && (_endKey is not { } end || Compare(key, end) < 0))
            reader.Load(_current); // Load the leaf again, so that each key counts toward the work limit.
        else
            _remaining = reader.Load(FindLeaf(key))?.Entries ?? default;
        _lastKey = key;
        var entries = new ByteReader(_remaining, 0, 0);
        for (; !entries.AtEnd; _position++)
        {
            var unreadBytes = entries.Remaining.Length;
            if (Compare(key, entries.ReadSpan()) is <= 0 and var order)
            {
                var rest = _remaining[^unreadBytes..];
                _remaining = rest;
                return (_position, order == 0 ? TreeEntry.Read(ref rest) : null);
            }
            entries.ReadSpan();
        }
        _remaining = default;
        return (_position, null);
    }

    /// <summary>Returns the leaf that would hold a key without reading it, or the missing page above it.</summary>
    public TreeChild FindLeaf(ReadOnlySpan<byte> key)
    {
        _current = _tree;
        _position = 0;
        _lastKey = null;
        _endKey = null;
        while (_current.Height > 0 && reader.Load(_current) is { Children: var children })
        {
            var low = 0;
            var high = children.Length - 1;
            while (low < high)
            {
                var middle = (low + high + 1) / 2;
                if (Compare(key, children[middle].Separator) >= 0)
                    low = middle;
                else
                    high = middle - 1;
            }
            for (var i = 0; i < low; i++)
                _position += children[i].Count;
            if (low + 1 < children.Length)
                _endKey = children[low + 1].Separator;
            _current = children[low];
        }
        return _current;
    }

    private static int Compare(ReadOnlySpan<byte> first, ReadOnlySpan<byte> second) => first.SequenceCompareTo(second);
}
