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
internal sealed class ScriptBuffer(long maxBytes) : IBufferWriter<byte>
{
    private const int InitialBytes = 4096;
    private const int MaxIdleBytes = 128 << 10;

    // Use a private pool, because ArrayPool.Shared retains large arrays per thread and per core, outside any memory limit.
    private static readonly ArrayPool<byte> Pool = ArrayPool<byte>.Create(maxArrayLength: 1 << 20, maxArraysPerBucket: 8);

    private byte[] _bytes = Pool.Rent(InitialBytes);

    public int Length { get; set; }

    public int Capacity => _bytes.Length;

    public ReadOnlySpan<byte> Span => _bytes.AsSpan(0, Length);

    public ReadOnlyMemory<byte> Memory => _bytes.AsMemory(0, Length);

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
        return _bytes.AsSpan(Length - (int)count, (int)count);
    }

    /// <summary>
    /// Sorts the map entries at the end of the buffer by key. Lua's iteration order differs between interpreters, but scripts
    /// expect equal tables to have equal encodings.
    /// </summary>
    public void Sort(Span<MapEntry> entries, LuaBudget budget)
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
        var copy = Pool.Rent(Length - start);
        Span[start..].CopyTo(copy);
        Length = start;
        foreach (var entry in entries)
            Write(copy.AsSpan(entry.Start - start, entry.End - entry.Start));
        Pool.Return(copy);
    }

    public void Advance(int count) => Length += count;

    public Memory<byte> GetMemory(int sizeHint = 0)
    {
        Ensure(Math.Max(1, sizeHint));
        return _bytes.AsMemory(Length);
    }

    public Span<byte> GetSpan(int sizeHint = 0) => GetMemory(sizeHint).Span;

    private int Compare(MapEntry left, MapEntry right) =>
        left.KeyType != right.KeyType ? left.KeyType - right.KeyType
        : left.KeyType == LuaType.String ? Span[left.Name].SequenceCompareTo(Span[right.Name])
        : left.Number.CompareTo(right.Number);

    private void Ensure(long count)
    {
        if (count > maxBytes - Length)
            throw LuaInterpreter.CreateMemoryError(maxBytes);
        if (count > Capacity - Length)
            Resize((int)Math.Max(Length + count, Math.Min(2L * Capacity, maxBytes)));
    }

    private void Resize(int minBytes)
    {
        var previous = _bytes;
        _bytes = Pool.Rent(minBytes);
        previous.AsSpan(0, Length).CopyTo(_bytes);
        Pool.Return(previous);
    }
}
