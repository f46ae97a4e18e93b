using System.Numerics;
using System.Runtime.CompilerServices;
using KeraLua;

namespace Firecloud.Server.Resp.Scripts;

/// <summary>Charges the memory of a running script to its client.</summary>
internal interface IScriptMeter
{
    /// <summary>Sets the size of the interpreter. Returns false if the client has been evicted or has ended.</summary>
    bool TryCharge(long interpreterBytes);
}

/// <summary>Allocates the memory of one interpreter, enforces the script's memory limit and charges its client.</summary>
/// <param name="maxBytes">The memory limit of a script.</param>
/// <param name="maxTotalBytes">The limit for the Lua state and the <see cref="ScriptBuffer"/> together.</param>
/// <param name="budget">The execution budget, which is used to stop a script that exceeds a limit.</param>
internal sealed class LuaAllocator(long maxBytes, long maxTotalBytes, LuaBudget budget) : IDisposable
{
    /// <summary>
    /// The maximum number of entries in the hash part of a Lua table. The limit is needed because a rehash cannot be interrupted,
    /// and takes quadratic time if a script uses colliding numeric keys.
    /// </summary>
    public const int MaxHashEntries = 1 << 15;

    private const int HashEntryBytes = 24;
    private const int StringOverheadBytes = 32;
    private const long Unlimited = long.MaxValue / 2;

    // Work on a block up to this size is too short to affect the time slice.
    private const int MaxSmallBlockBytes = 512;

    // The size at which an allocation counts as large. A single Lua instruction on a large object can exceed the time slice.
    private const int LargeObjectBytes = 128 << 10;

    // Limits the failed allocations per time slice, because each one makes Lua run a full garbage collection and retry.
    private const int MaxRefusalsPerSlice = 8;

    // Smaller amounts are not charged in advance, because charging takes a lock that all clients share.
    private const int MinAdvanceChargeBytes = 256 << 10;

    private readonly LuaHeap _heap = new();
    private long _knownHeapBytes;
    private long _bufferBytes;
    private long _managedBytes;
    private int _refusals;
    private nint _refusedSize; // The size of the last refused allocation, or 0 if there is none or its retry succeeded.

    public long MaxBytes => maxBytes;

    /// <summary>Gets the size to which the <see cref="ScriptBuffer"/> may grow.</summary>
    public long MaxBufferBytes => Math.Min(maxBytes, maxTotalBytes - StateBytes);

    /// <summary>Gets the size of the pages that the Lua state occupies.</summary>
    public long StateBytes => _heap.UsedBytes - _bufferBytes;

    /// <summary>Gets the size of all pages and of the managed memory that the interpreter holds.</summary>
    public long Bytes => _heap.Bytes + _managedBytes;

    /// <summary>Gets or sets the meter of the current run, or null.</summary>
    public IScriptMeter? Meter { get; set; }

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

    private long MaxStateBytes => Math.Min(maxBytes, maxTotalBytes - _bufferBytes);

    private long MaxHeapBytes => MaxStateBytes + _bufferBytes;

    public void Start()
    {
        HasLargeObjects = false;
        _refusedSize = 0;
        budget.LacksMemory = false;
    }

    public void Resume() => _refusals = 0;

    /// <summary>Returns true if the Lua state can store a string of the given size within the memory limit.</summary>
    /// <param name="bytes">The size of the string.</param>
    /// <param name="bufferedBytes">The part of the <see cref="ScriptBuffer"/> that counts toward the script's limit too.</param>
    public bool CanStore(long bytes, long bufferedBytes)
    {
        var limitBytes = Math.Min(maxBytes - bufferedBytes, MaxStateBytes);
        return StateBytes + bytes + (bytes / 16) + LuaHeap.ChunkBytes <= limitBytes || FitsExactly(bytes, limitBytes);
    }

    /// <summary>Implements lua_Alloc. For a new block, Lua passes the type of the object as the old size.</summary>
    [MethodImpl(MethodImplOptions.NoInlining)]
    public nint Reallocate(nint block, nint oldSize, nint newSize)
    {
        if (newSize == 0)
        {
            if (block != 0)
                Free(block, oldSize);
            return 0;
        }
        if (block == 0 && newSize > MaxHashEntries * HashEntryBytes && (LuaType)oldSize == LuaType.Nil)
            CheckHashPart(newSize);
        var isLimited = MayRefuse && (block == 0 || newSize > oldSize);
        var limitBytes = isLimited ? MaxHeapBytes : Unlimited;
        nint result = 0;
        if (!isLimited || MayGrow(newSize))
            result = block == 0 ? _heap.Allocate(newSize, limitBytes) : _heap.Resize(block, oldSize, newSize, limitBytes);
        if (isLimited && (result == 0 || _refusedSize != 0))
            TrackRefusal(newSize, isRefused: result == 0);
        if (result != 0 && newSize > MaxSmallBlockBytes)
        {
            HasLargeObjects |= newSize >= LargeObjectBytes;
            budget.OnAllocated(newSize);
        }
        if (_heap.Bytes != _knownHeapBytes)
            OnHeapResized();
        return result;
    }

    /// <summary>Allocates or resizes the block of the <see cref="ScriptBuffer"/>, which enforces its own limit.</summary>
    public nint ResizeBuffer(nint block, int newSize)
    {
        var result =
            block == 0 ? _heap.Allocate(newSize, Unlimited) : _heap.Resize(block, (nint)_bufferBytes, newSize, Unlimited);
        _bufferBytes = newSize;
        OnHeapResized();
        return result;
    }

    /// <summary>Charges the client before an allocation that cannot be refused, and throws if the script must stop.</summary>
    public void ChargeInAdvance(long bytes)
    {
        if (bytes < MinAdvanceChargeBytes)
            return;
        _heap.Trim(maxTotalBytes - _managedBytes - bytes);
        Charge(Bytes + bytes);
        budget.ThrowIfStopped();
    }

    /// <summary>Counts managed memory that the script is about to allocate, or has released if the number is negative.</summary>
    public void AddManagedBytes(long bytes)
    {
        ChargeInAdvance(bytes);
        _managedBytes += bytes;
    }

    /// <summary>Stops charging the client of the current run, whose managed memory must have been released.</summary>
    public void End()
    {
        Meter = null;
        _managedBytes = 0;
    }

    /// <summary>Returns unused pages to the system until <see cref="Bytes"/> is at most the given size, if possible.</summary>
    public void Trim(long targetBytes)
    {
        _heap.EmptyCache();
        _heap.Trim(targetBytes);
        _knownHeapBytes = _heap.Bytes;
    }

    public void Dispose() => _heap.Dispose();

    private void Free(nint block, nint size)
    {
        _heap.Free(block, size);
        // A rehash ends by freeing the old hash part, and a garbage collection frees blocks too. Both can take long.
        if (size > MaxSmallBlockBytes)
            budget.InterruptIfDue();
    }

    // Allocations that cannot be refused may have added a chunk above the limit, although a garbage collection would have made
    // room. The script may continue in the free blocks of its chunks, unless this has happened often.
    private bool FitsExactly(long bytes, long limitBytes)
    {
        var growthBytes = _heap.GetGrowthBytes(bytes + StringOverheadBytes);
        if (growthBytes == 0)
            return StateBytes <= limitBytes + (limitBytes / 16);
        _heap.EmptyCache();
        return StateBytes + growthBytes <= limitBytes;
    }

    // After a refused allocation, only Lua's retry with the same size, which follows a garbage collection, may succeed.
    private bool MayGrow(nint newSize) => budget.Failure is null && (_refusedSize == 0 || _refusedSize == newSize);

    // Refusals are tracked here, because Lua reports a failed stack growth as an ordinary error.
    private void TrackRefusal(nint newSize, bool isRefused)
    {
        if (_refusedSize == 0 || _refusedSize == newSize)
            _refusedSize = isRefused ? newSize : 0;
        if (isRefused)
            _refusals++;
        budget.LacksMemory = _refusedSize != 0 || _refusals > MaxRefusalsPerSlice;
        budget.Interrupt();
    }

    private void OnHeapResized()
    {
        _heap.Trim(MaxHeapBytes);
        _knownHeapBytes = _heap.Bytes;
        budget.OnStateResized(StateBytes);
        Charge(Bytes);
    }

    private void Charge(long bytes)
    {
        // Rounding and allocations that cannot be refused may exceed the limit, but must not cause the client's eviction.
        if (bytes - maxTotalBytes > maxTotalBytes / 32)
            budget.Stop(LuaInterpreter.CreateMemoryError(maxBytes));
        else if (Meter?.TryCharge(bytes) == false)
            budget.Stop(new OperationCanceledException());
    }

    // Stops the script if this allocation is an oversized hash part of a table. A hash part is recognized by its size, because no
    // other large untyped block is a power-of-two multiple of the hash entry size.
    private void CheckHashPart(nint size)
    {
        if (size % HashEntryBytes == 0 && BitOperations.IsPow2(size / HashEntryBytes))
            budget.Stop(
                new ScriptStoppedException(
                    $"A Lua table needs more than {MaxHashEntries} keys outside its array part. Use an array or several tables."
                )
            );
    }
}
