using System.Numerics;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using KeraLua;

namespace Firecloud.Server.Resp.Scripts;

/// <summary>Allocates memory for one Lua state, and enforces the script's memory limit.</summary>
/// <param name="maxBytes">The memory limit of a script.</param>
/// <param name="budget">The execution budget, which is used to stop a script that exceeds a limit.</param>
internal sealed unsafe class LuaAllocator(long maxBytes, LuaBudget budget) : IDisposable
{
    /// <summary>
    /// The maximum number of entries in the hash part of a Lua table. The limit is needed because a rehash cannot be interrupted,
    /// and takes quadratic time if a script uses colliding numeric keys.
    /// </summary>
    public const int MaxHashEntries = 1 << 15;

    private const int HashEntryBytes = 24;

    // The size at which an allocation counts as large. A single Lua instruction on a large object can exceed the time slice.
    private const int LargeObjectBytes = 128 << 10;

    // Limits the failed allocations per time slice, because each one makes Lua run a full garbage collection and retry.
    private const int MaxRefusalsPerSlice = 8;

    // Small blocks are pooled in one free list per size class, to avoid contention on malloc's process-wide lock.
    private const int SizeClassBytes = 16;
    private const int MaxPooledBlockBytes = 512;
    private const int MaxPoolBytes = 512 << 10;

    private readonly nint[] _freeLists = new nint[(MaxPooledBlockBytes / SizeClassBytes) + 1];
    private nuint _poolBytes;
    private int _refusals;
    private nuint _refusedSize; // The size of the last refused allocation, or 0 if there is none or its retry succeeded.

    public long MaxBytes => maxBytes;

    /// <summary>Gets the number of bytes that the Lua state has allocated.</summary>
    public long Bytes { get; private set; }

    /// <summary>
    /// Gets a value indicating whether the current script has allocated an object so large that a single instruction can be slow.
    /// </summary>
    public bool HasLargeObjects { get; private set; }

    /// <summary>
    /// Gets or sets a value indicating whether the allocator may reject an allocation. This must be false while managed code
    /// calls Lua, because the resulting Lua error would longjmp across a managed frame. Managed code checks the memory limit in
    /// advance instead.
    /// </summary>
    public bool MayRefuse { get; set; }

    public void Start()
    {
        HasLargeObjects = false;
        _refusedSize = 0;
        budget.LacksMemory = false;
    }

    public void Resume() => _refusals = 0;

    /// <summary>Implements lua_Alloc. For a new block, Lua passes the type of the object as the old size.</summary>
    [MethodImpl(MethodImplOptions.NoInlining)]
    public void* Reallocate(void* block, nuint oldSize, nuint newSize)
    {
        if (block is null && newSize > MaxHashEntries * HashEntryBytes && (LuaType)oldSize == LuaType.Nil)
            CheckHashPart(newSize);
        oldSize = block is null ? 0 : oldSize;
        var growth = (long)Math.Min(newSize, int.MaxValue) - (long)oldSize;
        if (MayRefuse && growth > 0 && !MayGrow(newSize, growth))
            return null;
        Bytes += growth;
        if (newSize > MaxPooledBlockBytes)
        {
            HasLargeObjects |= newSize >= LargeObjectBytes;
            budget.OnAllocated((long)newSize);
            return NativeMemory.Realloc(block, newSize);
        }
        var result = newSize == 0 ? null : Rent(newSize);
        if (block is null)
            return result;
        if (result is not null)
            NativeMemory.Copy(block, result, Math.Min(oldSize, newSize));
        Return(block, oldSize);
        return result;
    }

    public void Dispose()
    {
        for (var sizeClass = 1; sizeClass < _freeLists.Length; sizeClass++)
        {
            while (_freeLists[sizeClass] != 0)
                NativeMemory.Free(Rent((nuint)sizeClass * SizeClassBytes));
        }
    }

    private static nuint GetSizeClass(nuint size) => (size + SizeClassBytes - 1) / SizeClassBytes;

    private void* Rent(nuint size)
    {
        var sizeClass = GetSizeClass(size);
        var block = (nint*)_freeLists[sizeClass];
        if (block is null)
            return NativeMemory.Alloc(sizeClass * SizeClassBytes);
        _freeLists[sizeClass] = *block;
        _poolBytes -= sizeClass * SizeClassBytes;
        return block;
    }

    private void Return(void* block, nuint size)
    {
        if (size > MaxPooledBlockBytes || _poolBytes >= MaxPoolBytes)
        {
            NativeMemory.Free(block);
            return;
        }
        var sizeClass = GetSizeClass(size);
        *(nint*)block = _freeLists[sizeClass];
        _freeLists[sizeClass] = (nint)block;
        _poolBytes += sizeClass * SizeClassBytes;
    }

    // Returns true if the allocation may proceed. After a rejected allocation, only Lua's retry with the same size, which follows
    // a garbage collection, may succeed. Failures are tracked here because Lua reports a failed stack growth as an ordinary
    // error.
    private bool MayGrow(nuint newSize, long growth)
    {
        var fits = Bytes + growth <= maxBytes && budget.Failure is null;
        if (fits && _refusedSize == 0)
            return true;
        if (_refusedSize == 0 || _refusedSize == newSize)
            _refusedSize = fits ? 0 : newSize;
        _refusals += _refusedSize == 0 ? 0 : 1;
        budget.LacksMemory = _refusedSize != 0 || _refusals > MaxRefusalsPerSlice;
        budget.Interrupt();
        return _refusedSize == 0;
    }

    // Stops the script if this allocation is an oversized hash part of a table. A hash part is recognized by its size, because no
    // other large untyped block is a power-of-two multiple of the hash entry size.
    private void CheckHashPart(nuint size)
    {
        if (size % HashEntryBytes == 0 && BitOperations.IsPow2(size / HashEntryBytes))
            budget.Stop(
                new ScriptStoppedException(
                    $"A Lua table needs more than {MaxHashEntries} keys outside its array part. Use an array or several tables."
                )
            );
    }
}
