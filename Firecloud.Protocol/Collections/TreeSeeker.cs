using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Collections;

/// <summary>Finds keys in one B+-tree index. Keys in ascending order share one pass over each leaf.</summary>
/// <param name="reader">The source of the nodes. As with the reader, results are incomplete if a page is missing.</param>
/// <param name="tree">The index.</param>
internal struct TreeSeeker(TreeReader reader, TreeChild tree)
{
    private TreeChild _current; // A leaf or a missing page.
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
        for (var rest = _remaining; rest.Count > 0; _remaining = rest, _position++)
        {
            var entry = TreeEntry.Read(ref rest);
            if (Compare(key, entry.Key) is <= 0 and var order)
                return (_position, order == 0 ? entry : null);
        }
        return (_position, null);
    }

    /// <summary>Returns the leaf that would hold a key without reading it, or the missing page above it.</summary>
    public TreeChild FindLeaf(ReadOnlySpan<byte> key)
    {
        _current = tree;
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
