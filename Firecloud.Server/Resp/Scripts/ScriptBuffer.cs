using System.Buffers;
using System.Runtime.ExceptionServices;
using KeraLua;

namespace Firecloud.Server.Resp.Scripts;

/// <summary>The location and sort key of an encoded map entry in the output buffer.</summary>
/// <param name="Start">The offset of the entry in the buffer.</param>
/// <param name="End">The offset after the entry.</param>
/// <param name="Name">The range of the buffer that is compared to sort string keys.</param>
/// <param name="KeyType">The type of the key, which is compared first.</param>
/// <param name="Number">The value that is compared to sort non-string keys.</param>
internal readonly record struct MapEntry(int Start, int End, Range Name, LuaType KeyType = LuaType.String, double Number = 0);

/// <summary>Holds the string or the response that a library function is building, up to the memory limit of a script.</summary>
/// <remarks>The bytes are in the interpreter's native heap, so a span of them is invalid after the buffer has grown.</remarks>
internal sealed unsafe class ScriptBuffer(LuaAllocator memory, LuaBudget budget) : IBufferWriter<byte>
{
    private const int InitialBytes = 4096;
    private const int MaxIdleBytes = 128 << 10;

    // A large Lua string starts 24 bytes after a page boundary. Copying to it from a boundary is ten times slower on AMD Zen.
    private const int OffsetBytes = 256;

    private nint _block = memory.ResizeBuffer(block: 0, InitialBytes);

    public int Length { get; set; }

    public int Capacity { get; private set; } = InitialBytes - OffsetBytes;

    public ReadOnlySpan<byte> Span => Bytes[..Length];

    private Span<byte> Bytes => new((byte*)_block + OffsetBytes, Capacity);

    private NativeMemoryView View { get; } = new();

    /// <summary>Clears the buffer, and shrinks it if it has grown large.</summary>
    public void Trim()
    {
        Length = 0;
        if (Capacity > MaxIdleBytes)
            Resize(InitialBytes);
    }

    public void Write(byte value) => Append(1)[0] = value;

    public void Write(ReadOnlySpan<byte> bytes) => bytes.CopyTo(Append(bytes.Length));

    /// <summary>Appends the given number of uninitialized bytes, and returns them for the caller to fill.</summary>
    public Span<byte> Append(long count)
    {
        Ensure(count);
        Length += (int)count;
        return Bytes.Slice(Length - (int)count, (int)count);
    }

    /// <summary>
    /// Sorts the map entries at the end of the buffer by key. Lua's iteration order differs between interpreters, but scripts
    /// expect equal tables to have equal encodings.
    /// </summary>
    public void Sort(Span<MapEntry> entries)
    {
        var start = entries[0].Start;
        try
        {
            entries.Sort(
                (left, right) =>
                {
                    budget.Charge(1);
                    return Compare(left, right);
                }
            );
        }
        catch (InvalidOperationException e) when (e.InnerException is { } budgetFailure)
        {
            ExceptionDispatchInfo.Throw(budgetFailure);
        }
        var sorted = Append(Length - start);
        Length = start;
        foreach (var entry in entries)
        {
            Bytes[entry.Start..entry.End].CopyTo(sorted[(Length - start)..]);
            Length += entry.End - entry.Start;
        }
        sorted.CopyTo(Bytes[start..]);
    }

    public void Advance(int count) => Length += count;

    public Memory<byte> GetMemory(int sizeHint = 0) => View.Wrap(GetSpan(sizeHint));

    public Span<byte> GetSpan(int sizeHint = 0)
    {
        Ensure(Math.Max(1, sizeHint));
        return Bytes[Length..];
    }

    private int Compare(MapEntry left, MapEntry right) =>
        left.KeyType != right.KeyType ? left.KeyType - right.KeyType
        : left.KeyType == LuaType.String ? Span[left.Name].SequenceCompareTo(Span[right.Name])
        : left.Number.CompareTo(right.Number);

    private void Ensure(long count)
    {
        if (count > Capacity - Length)
            Grow(count);
    }

    private void Grow(long count)
    {
        if (count > memory.MaxBufferBytes - Length)
            throw LuaInterpreter.CreateMemoryError(memory.MaxBytes);
        // Near the limit, the buffer leaves most of the remaining memory to the Lua state.
        var spareBytes = (memory.MaxBufferBytes - Length - count) / 4;
        var neededBytes = OffsetBytes + Length + count;
        Resize((int)Math.Clamp(2L * (OffsetBytes + Capacity), neededBytes, neededBytes + spareBytes));
        budget.ThrowIfStopped();
    }

    private void Resize(int blockBytes)
    {
        _block = memory.ResizeBuffer(_block, blockBytes);
        Capacity = blockBytes - OffsetBytes;
    }
}
