using System.Numerics;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using KeraLua;

namespace Firecloud.Server.Resp.Scripts;

/// <summary>Allocates the memory of one Lua state, and enforces its limits.</summary>
/// <param name="maxBytes">The memory limit of a script.</param>
/// <param name="budget">The budget through which the allocator stops the script.</param>
internal sealed unsafe class LuaAllocator(long maxBytes, LuaBudget budget) : IDisposable
{
    /// <summary>
    /// The limit for the hash part of a Lua table. Resizing it cannot be interrupted, and takes quadratic time if a script has
    /// chosen numeric keys that collide.
    /// </summary>
    public const int MaxHashEntries = 1 << 15;

    private const int HashEntryBytes = 24;

    // One instruction can take much longer than a time slice if a script has allocated a block of this size.
    private const int LargeObjectBytes = 128 << 10;

    // Each refusal makes Lua run a full garbage collection and retry.
    private const int MaxRefusalsPerSlice = 8;

    // Freed small blocks are kept in a list for each size class, because all threads share the lock of malloc.
    private const int SizeClassBytes = 16;
    private const int MaxPooledBlockBytes = 512;
    private const int MaxPoolBytes = 512 << 10;

    private readonly nint[] _freeLists = new nint[(MaxPooledBlockBytes / SizeClassBytes) + 1];
    private nuint _poolBytes;
    private int _refusals;
    private nuint _refusedSize; // The size of the last refused allocation, or 0 if there is none or its retry succeeded.

    public long MaxBytes => maxBytes;

    /// <summary>Gets the memory that the state uses, in bytes.</summary>
    public long Bytes { get; private set; }

    /// <summary>Gets a value indicating whether the current run has allocated an object that can make a step slow.</summary>
    public bool HasLargeObjects { get; private set; }

    /// <summary>
    /// Gets or sets a value indicating whether an allocation may fail. It must be false while the Lua error would cross a managed
    /// frame. Managed code instead checks the limit before it allocates.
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

    // After an allocation is refused, only Lua's retry of the same size, which follows a garbage collection, may succeed. Lua
    // reports the failure to grow its stack as an ordinary error, so only the allocator knows about every failure.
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

    // A hash part is the only large untyped block whose size is a power of two times that of an entry.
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
