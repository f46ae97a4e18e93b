using Firecloud.Common.Primitives;
using Firecloud.Protocol.Model;

namespace Firecloud.Storage.Records;

/// <summary>
/// Maps the keys of one Merkle tree leaf to the addresses of their records. The index is a hash table with open addressing and
/// linear probing (Knuth, The Art of Computer Programming, vol. 3, section 6.4). Each slot takes eight bytes, and the maximum
/// load factor is 0.75.
/// </summary>
/// <param name="heap">The record heap that the addresses refer to.</param>
/// <remarks>
/// An attacker can construct keys that fall into the same leaf, but not keys that collide in this table, because the table uses
/// <see cref="KeyedHash"/>.
/// </remarks>
internal sealed class LeafIndex(RecordHeap heap)
{
    // The number of low bits of a slot that hold the record's address. The remaining 24 bits hold part of the key's hash, which
    // avoids most key comparisons.
    private const int AddressBits = 40;

    // A larger leaf also keeps its keys in order, because listing a page would otherwise examine all of them.
    private const int MaxUnsortedKeys = 1024;

    private ulong[] _slots = new ulong[4]; // The value 0 marks an empty slot.
    private SortedKeySet? _sorted;

    /// <summary>Gets the number of records in the index.</summary>
    public int Count { get; private set; }

    /// <summary>Gets the approximate memory that the sorted keys of a large leaf use, in bytes.</summary>
    public long SortedBytes { get; private set; }

    private IEnumerable<long> Addresses => _slots.Where(s => s != 0).Select(UnpackAddress);

    /// <summary>Returns the first keys that follow a key, in byte order.</summary>
    public Key[] GetKeys(Key? after, int maxCount)
    {
        var rest = after is { } last ? new KeyInterval([.. last.Span, 0], null) : KeyInterval.All;
        if (_sorted is not null)
            return [.. _sorted.Enumerate(rest, isReverse: false).Take(maxCount)];
        var byKey = Comparer<long>.Create((left, right) => heap.KeyAt(left).SequenceCompareTo(heap.KeyAt(right)));
        var page = Addresses.Where(address => rest.Contains(heap.KeyAt(address))).Order(byKey).Take(maxCount);
        return [.. page.Select(address => new Key(heap.KeyAt(address).ToArray()))];
    }

    /// <summary>Returns the slot of a key, or -1 if the key is not in the index.</summary>
    public int Find(Key key)
    {
        var hash = ComputeHash(key);
        var mask = _slots.Length - 1;
        for (var i = GetHomeSlot(hash); _slots[i] != 0; i = (i + 1) & mask)
        {
            if (_slots[i] >> AddressBits == hash && heap.KeyAt(UnpackAddress(_slots[i])).SequenceEqual(key.Span))
                return i;
        }
        return -1;
    }

    /// <summary>Gets or sets the heap address that is stored in a slot.</summary>
    /// <param name="slot">A slot returned by <see cref="Find"/>. Adding or removing a key invalidates the slot.</param>
    public long this[int slot]
    {
        get => UnpackAddress(_slots[slot]);
        set => _slots[slot] = Pack(_slots[slot] >> AddressBits, value);
    }

    /// <summary>Adds a key that is not yet in the index.</summary>
    public void Add(Key key, long address)
    {
        Count++;
        if (Count > _slots.Length / 4 * 3)
            Grow();
        Insert(Pack(ComputeHash(key), address));
        if (_sorted is not null)
        {
            AddSorted(key.Span);
        }
        else if (Count > MaxUnsortedKeys)
        {
            foreach (var existing in Addresses)
                AddSorted(heap.KeyAt(existing));
        }
    }

    /// <summary>
    /// Removes the entry in a slot. The following entries are shifted back as needed, so that a lookup does not stop early at the
    /// emptied slot (Knuth's Algorithm R).
    /// </summary>
    public void RemoveAt(int slot)
    {
        Count--;
        if (_sorted is not null)
            RemoveSorted(heap.KeyAt(this[slot]));
        var mask = _slots.Length - 1;
        for (var next = (slot + 1) & mask; _slots[next] != 0; next = (next + 1) & mask)
        {
            if (((next - GetHomeSlot(_slots[next] >> AddressBits)) & mask) < ((next - slot) & mask))
                continue; // This entry must stay because its probe sequence starts after the emptied slot.
            _slots[slot] = _slots[next];
            slot = next;
        }
        _slots[slot] = 0;
    }

    // The key length counts twice, because the blocks of the sorted set are about half full.
    private static int GetSortedBytes(ReadOnlySpan<byte> key) => 2 * (key.Length + sizeof(int));

    private void AddSorted(ReadOnlySpan<byte> key)
    {
        _sorted ??= new SortedKeySet();
        _sorted.Add(key);
        SortedBytes += GetSortedBytes(key);
    }

    private void RemoveSorted(ReadOnlySpan<byte> key)
    {
        _sorted!.Remove(key);
        SortedBytes -= GetSortedBytes(key);
        if (Count == 0)
            _sorted = null;
    }

    private void Grow()
    {
        var oldSlots = _slots;
        _slots = new ulong[oldSlots.Length * 2];
        foreach (var entry in oldSlots)
        {
            if (entry != 0)
                Insert(entry);
        }
    }

    private void Insert(ulong packed)
    {
        var mask = _slots.Length - 1;
        var i = GetHomeSlot(packed >> AddressBits);
        while (_slots[i] != 0)
            i = (i + 1) & mask;
        _slots[i] = packed;
    }

    // Returns the first slot of the probe sequence by scaling the hash to the size of the table.
    private int GetHomeSlot(ulong hash) => (int)(hash * (ulong)_slots.Length >> (64 - AddressBits));

    // Mixes all bits of the hash code, because the last byte of a key may affect only the lowest bits.
    internal static ulong ComputeHash(Key key) => unchecked((uint)key.GetHashCode() * 0x9E3779B1u) >> (AddressBits - 32);

    private static long UnpackAddress(ulong packed) => (long)(packed & ((1UL << AddressBits) - 1));

    private static ulong Pack(ulong hash, long address)
    {
        Invariant.That(address is > 0 and < 1L << AddressBits);
        return hash << AddressBits | (ulong)address;
    }
}
