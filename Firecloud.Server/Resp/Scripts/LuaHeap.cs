// A large block has a mapping of its own. Other blocks are cut from chunks, and are merged with their free neighbors when they
// are freed. A block in use has no header, because Lua passes its size. Instead, each chunk starts with a bitmap that marks the
// first and the last word of every free block, and a free block stores its size at both ends.
using System.Numerics;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;

namespace Firecloud.Server.Resp.Scripts;

/// <summary>
/// The native memory of one interpreter. The heap takes its pages from the operating system and counts them, so its size includes
/// all overhead and fragmentation. It is not thread-safe.
/// </summary>
internal sealed unsafe class LuaHeap : IDisposable
{
    /// <summary>The size and the alignment of a chunk.</summary>
    public const int ChunkBytes = 256 << 10;

    private const int WordBytes = 8;
    private const int BitmapBytes = ChunkBytes / WordBytes / 8;
    private const int MaxChunkBlockBytes = ChunkBytes / 8;

    // The last word of a chunk is unused, so that the word after every block has a bit in the bitmap.
    private const int UsableChunkBytes = ChunkBytes - BitmapBytes - WordBytes;

    // A smaller free block has no space for links, and is used again only after it has been merged.
    private const int MinLinkedBytes = 24;

    // Small blocks are cached in one list per size, because most are soon needed again and merging them takes longer.
    private const int MaxCachedBlockBytes = 512;
    private const int MaxCacheBytes = 512 << 10;

    // Unused mappings are kept as spares, because new pages are slow. The heap grows only while it has at most this many of them.
    private const int MaxSpareBytes = 4 << 20;

    private readonly nint[] _cache = new nint[(MaxCachedBlockBytes / WordBytes) + 1];
    private readonly FreeBlock*[] _bins = new FreeBlock*[64];
    private readonly Dictionary<nint, nint> _bytesByMapping = [];
    private readonly List<(nint Address, nint Bytes)> _spares = [];
    private ulong _occupiedBins;
    private nint _cacheBytes;

    /// <summary>Gets the size of all pages that the heap has taken from the system.</summary>
    public long Bytes { get; private set; }

    /// <summary>Gets the part of <see cref="Bytes"/> that <see cref="Trim"/> cannot return.</summary>
    public long UsedBytes { get; private set; }

    /// <summary>Returns the number of bytes by which a new block would increase <see cref="UsedBytes"/>.</summary>
    public long GetGrowthBytes(long size)
    {
        if (size > MaxChunkBlockBytes)
            return GetMappingBytes(size);
        return FindFree(RoundToWords((nint)size)) is null ? ChunkBytes : 0;
    }

    /// <summary>Returns a new block, or 0 if <see cref="UsedBytes"/> would grow beyond the given limit.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public nint Allocate(nint size, long maxBytes)
    {
        if (size > MaxChunkBlockBytes)
            return TakeMapping((nint)GetMappingBytes(size), maxBytes, isChunk: false);
        size = RoundToWords(size);
        if (size > MaxCachedBlockBytes || _cache[size / WordBytes] == 0)
            return Cut(size, maxBytes);
        var block = _cache[size / WordBytes];
        _cache[size / WordBytes] = *(nint*)block;
        _cacheBytes -= size;
        return block;
    }

    /// <summary>Returns the resized block, or 0 if <see cref="UsedBytes"/> would grow beyond the given limit.</summary>
    public nint Resize(nint block, nint oldSize, nint newSize, long maxBytes)
    {
        var oldMappingBytes = oldSize > MaxChunkBlockBytes ? _bytesByMapping[block] : 0;
        if (newSize > MaxChunkBlockBytes && Suits(oldMappingBytes, newSize))
            return block;
        var excessBytes = RoundToWords(oldSize) - RoundToWords(newSize);
        if (oldMappingBytes == 0 && excessBytes >= 0)
        {
            if (excessBytes > 0)
                Merge(block + RoundToWords(newSize), excessBytes);
            return block;
        }
        var moved = Allocate(newSize, maxBytes + oldMappingBytes);
        if (moved == 0)
            return 0;
        NativeMemory.Copy((void*)block, (void*)moved, (nuint)Math.Min(oldSize, newSize));
        Free(block, oldSize);
        if (oldMappingBytes > MaxSpareBytes)
            Trim(UsedBytes);
        return moved;
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public void Free(nint block, nint size)
    {
        if (size > MaxChunkBlockBytes)
        {
            AddSpare(block, _bytesByMapping[block]);
            return;
        }
        size = RoundToWords(size);
        if (size > MaxCachedBlockBytes || _cacheBytes >= MaxCacheBytes)
        {
            Merge(block, size);
            return;
        }
        *(nint*)block = _cache[size / WordBytes];
        _cache[size / WordBytes] = block;
        _cacheBytes += size;
    }

    /// <summary>Frees the cached blocks, which can make their chunks unused.</summary>
    public void EmptyCache()
    {
        for (var words = 1; _cacheBytes > 0; words++)
        {
            while (_cache[words] != 0)
                Merge(Allocate(words * WordBytes, maxBytes: 0), words * WordBytes);
        }
    }

    /// <summary>Returns unused pages to the system until none is left or <see cref="Bytes"/> is at most the given size.</summary>
    public void Trim(long maxBytes)
    {
        while (Bytes > maxBytes && _spares is [var (address, bytes), ..])
        {
            _spares.RemoveAt(0);
            _bytesByMapping.Remove(address);
            VirtualMemory.Unmap(address, bytes);
            Bytes -= bytes;
        }
    }

    /// <summary>Returns all pages to the system, including those of blocks that have not been freed.</summary>
    public void Dispose()
    {
        foreach (var (address, bytes) in _bytesByMapping)
            VirtualMemory.Unmap(address, bytes);
        _bytesByMapping.Clear();
        Bytes = 0;
    }

    private static nint RoundToWords(nint size) => (size + WordBytes - 1) & -WordBytes;

    // Rounds a size up by at most 6 % or one page, so that a string that keeps growing can use the same mappings for a while.
    private static long GetMappingBytes(long size)
    {
        var stepBytes = Math.Max(Environment.SystemPageSize, (1L << BitOperations.Log2((ulong)size)) / 16);
        return (size + stepBytes - 1) & -stepBytes;
    }

    // Each power of two has four bins.
    private static int GetBin(nint size)
    {
        var exponent = BitOperations.Log2((nuint)size) - 2;
        return (4 * (exponent - 1)) + (int)((size >> exponent) & 3);
    }

    private static ref byte GetMarks(nint word, out byte mask)
    {
        var index = (nuint)(word & (ChunkBytes - 1)) / WordBytes;
        mask = (byte)(1 << (int)(index % 8));
        return ref ((byte*)(word & -ChunkBytes))[index / 8];
    }

    private static bool IsMarked(nint word) => (GetMarks(word, out var mask) & mask) != 0;

    private static void ToggleMarks(nint block, nint size)
    {
        GetMarks(block, out var firstMask) ^= firstMask;
        if (size > WordBytes)
            GetMarks(block + size - WordBytes, out var lastMask) ^= lastMask;
    }

    // A small heap can afford to waste more, and then needs fewer new pages.
    private bool Suits(nint mappingBytes, nint size) =>
        size <= mappingBytes && mappingBytes - size <= (UsedBytes < MaxSpareBytes / 2 ? size : size / 8);

    private nint Cut(nint size, long maxBytes)
    {
        var free = FindFree(size);
        var block = free is null ? TakeChunk(maxBytes) : (nint)free;
        if (block == 0)
            return 0;
        var freeBytes = free is null ? UsableChunkBytes : RemoveFree(block);
        if (freeBytes > size)
            AddFree(block + size, freeBytes - size);
        return block;
    }

    private FreeBlock* FindFree(nint size)
    {
        var bin = GetBin(Math.Max(size, MinLinkedBytes));
        if (_bins[bin] is not null && _bins[bin]->Size >= size)
            return _bins[bin];
        var largerBins = _occupiedBins & (ulong.MaxValue << (bin + 1));
        if (largerBins != 0)
            return _bins[BitOperations.TrailingZeroCount(largerBins)];
        if (_cacheBytes == 0)
            return null;
        EmptyCache();
        return FindFree(size);
    }

    private void Merge(nint block, nint size)
    {
        if (IsMarked(block + size))
            size += RemoveFree(block + size);
        if (IsMarked(block - WordBytes))
        {
            block -= ((int*)block)[-1];
            size += RemoveFree(block);
        }
        if (size == UsableChunkBytes)
            AddSpare(block - BitmapBytes, ChunkBytes);
        else
            AddFree(block, size);
    }

    private void AddFree(nint block, nint size)
    {
        var free = (FreeBlock*)block;
        free->Size = (int)size;
        ((int*)(block + size))[-1] = (int)size;
        ToggleMarks(block, size);
        if (size < MinLinkedBytes)
            return;
        var bin = GetBin(size);
        free->Previous = null;
        free->Next = _bins[bin];
        if (free->Next is not null)
            free->Next->Previous = free;
        _bins[bin] = free;
        _occupiedBins |= 1UL << bin;
    }

    // Returns the size of the block.
    private nint RemoveFree(nint block)
    {
        var free = (FreeBlock*)block;
        ToggleMarks(block, free->Size);
        if (free->Size < MinLinkedBytes)
            return free->Size;
        var bin = GetBin(free->Size);
        if (free->Next is not null)
            free->Next->Previous = free->Previous;
        if (free->Previous is not null)
            free->Previous->Next = free->Next;
        else
            _bins[bin] = free->Next;
        if (_bins[bin] is null)
            _occupiedBins &= ~(1UL << bin);
        return free->Size;
    }

    // Returns the start of the usable part of an empty chunk, or 0.
    private nint TakeChunk(long maxBytes)
    {
        var chunk = TakeMapping(ChunkBytes, maxBytes, isChunk: true);
        if (chunk == 0)
            return 0;
        NativeMemory.Clear((void*)chunk, BitmapBytes);
        return chunk + BitmapBytes;
    }

    private nint TakeMapping(nint bytes, long maxBytes, bool isChunk)
    {
        if (UsedBytes + bytes > maxBytes)
            EmptyCache();
        if (UsedBytes + bytes > maxBytes)
            return 0;
        for (var i = _spares.Count - 1; i >= 0; i--)
        {
            var spare = _spares[i];
            var fits = isChunk ? spare.Bytes == bytes : Suits(spare.Bytes, bytes);
            if (!fits || UsedBytes + spare.Bytes > maxBytes)
                continue;
            _spares.RemoveAt(i);
            UsedBytes += spare.Bytes;
            return spare.Address;
        }
        Trim(Math.Max(UsedBytes + MaxSpareBytes, Bytes - bytes));
        // Any mapping with the size of a chunk can become a chunk later.
        var address = VirtualMemory.Map(bytes, bytes == ChunkBytes ? ChunkBytes : Environment.SystemPageSize);
        _bytesByMapping.Add(address, bytes);
        Bytes += bytes;
        UsedBytes += bytes;
        return address;
    }

    private void AddSpare(nint address, nint bytes)
    {
        _spares.Add((address, bytes));
        UsedBytes -= bytes;
    }

    [StructLayout(LayoutKind.Sequential, Pack = 4)]
    private struct FreeBlock
    {
        public int Size;
        public FreeBlock* Next;
        public FreeBlock* Previous;
    }
}
