using Firecloud.Common.Primitives;
using Firecloud.Protocol.Model;

namespace Firecloud.Storage.Records;

/// <summary>
/// A set of keys in byte order. The set is a B+ tree of height two, which consists of a sorted list of sorted blocks. Each block
/// packs its keys into one array, so that the garbage collector has few objects to trace.
/// </summary>
internal sealed class SortedKeySet
{
    private const int MaxKeysPerBlock = 128;

    // The blocks are never empty. The first key of a block follows all keys of the preceding blocks.
    private readonly List<Block> _blocks = [];

    /// <summary>Adds a key that is not yet in the set.</summary>
    public void Add(ReadOnlySpan<byte> key)
    {
        if (_blocks.Count == 0)
            _blocks.Add(new Block());
        var (block, index) = FindFirstAtOrAfter(key);
        _blocks[block].Insert(index, key);
        if (_blocks[block].Count == MaxKeysPerBlock)
            _blocks.Insert(block + 1, _blocks[block].Split());
    }

    /// <summary>Removes a key that is in the set.</summary>
    public void Remove(ReadOnlySpan<byte> key)
    {
        var (position, index) = FindFirstAtOrAfter(key);
        var block = _blocks[position];
        Invariant.That(index < block.Count && block[index].SequenceEqual(key));
        block.RemoveAt(index);
        // Merge sparse neighbors, so that the memory of removed keys is released.
        if (position + 1 < _blocks.Count && block.Count + _blocks[position + 1].Count <= MaxKeysPerBlock / 2)
            block.Append(_blocks[++position]);
        else if (position > 0 && block.Count + _blocks[position - 1].Count <= MaxKeysPerBlock / 2)
            _blocks[position - 1].Append(block);
        else if (block.Count > 0)
            return;
        _blocks.RemoveAt(position);
    }

    /// <summary>Enumerates the keys of an interval. The set must not change during the enumeration.</summary>
    public IEnumerable<Key> Enumerate(KeyInterval interval, bool isReverse)
    {
        if (_blocks.Count == 0)
            yield break;
        var (block, index) =
            !isReverse ? FindFirstAtOrAfter(interval.Start)
            : interval.End is { } end ? FindFirstAtOrAfter(end)
            : (_blocks.Count - 1, _blocks[^1].Count);
        var step = isReverse ? -1 : 1;
        for (index += Math.Min(step, 0); ; index += step)
        {
            if (index < 0 || index == _blocks[block].Count)
            {
                block += step;
                if (block < 0 || block == _blocks.Count)
                    yield break;
                index = isReverse ? _blocks[block].Count - 1 : 0;
            }
            if (!interval.Contains(_blocks[block][index]))
                yield break;
            yield return new Key(_blocks[block][index].ToArray());
        }
    }

    // Returns the position at which the key is stored or would be inserted. The index may equal the block's count.
    private (int Block, int Index) FindFirstAtOrAfter(ReadOnlySpan<byte> key)
    {
        var low = 0;
        var high = _blocks.Count - 1;
        while (low < high)
        {
            var middle = (low + high + 1) / 2;
            if (_blocks[middle][0].SequenceCompareTo(key) <= 0)
                low = middle;
            else
                high = middle - 1;
        }
        return (low, _blocks[low].CountBefore(key));
    }

    private sealed class Block
    {
        private readonly int[] _offsets = new int[MaxKeysPerBlock + 1]; // Key i occupies the bytes from offset i to offset i + 1.
        private byte[] _bytes = [];

        public int Count { get; private set; }

        public ReadOnlySpan<byte> this[int index] => _bytes.AsSpan(_offsets[index].._offsets[index + 1]);

        private int Length => _offsets[Count];

        public int CountBefore(ReadOnlySpan<byte> key)
        {
            var low = 0;
            var high = Count;
            while (low < high)
            {
                var middle = (low + high) / 2;
                if (this[middle].SequenceCompareTo(key) < 0)
                    low = middle + 1;
                else
                    high = middle;
            }
            return low;
        }

        public void Insert(int index, ReadOnlySpan<byte> key)
        {
            if (Length + key.Length > _bytes.Length)
                Array.Resize(ref _bytes, Math.Max(Length + key.Length, 2 * _bytes.Length));
            var start = _offsets[index];
            _bytes.AsSpan(start..Length).CopyTo(_bytes.AsSpan(start + key.Length));
            key.CopyTo(_bytes.AsSpan(start));
            for (var i = Count++; i >= index; i--)
                _offsets[i + 1] = _offsets[i] + key.Length;
        }

        public void RemoveAt(int index)
        {
            var start = _offsets[index];
            var end = _offsets[index + 1];
            _bytes.AsSpan(end..Length).CopyTo(_bytes.AsSpan(start));
            for (var i = index + 1; i < Count; i++)
                _offsets[i] = _offsets[i + 1] - (end - start);
            Count--;
        }

        /// <summary>Moves the second half of the keys to a new block and returns that block.</summary>
        public Block Split()
        {
            var second = new Block { _bytes = new byte[Length] };
            second.Append(this, Count / 2);
            Count /= 2;
            return second;
        }

        public void Append(Block source, int firstIndex = 0)
        {
            for (var i = firstIndex; i < source.Count; i++)
                Insert(Count, source[i]);
        }
    }
}
