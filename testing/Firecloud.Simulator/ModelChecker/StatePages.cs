// Compresses the model states that wait to be explored. A state is written as its index followed by its 64-bit words, two at a
// time. Each pair is encoded as one byte that holds the length of both words, followed by their significant bytes.
using System.Buffers.Binary;

namespace Firecloud.Simulator.ModelChecker;

/// <summary>Serializes model states into a page of bytes.</summary>
internal sealed class StateWriter(Layout layout)
{
    private const int MaxBytesPerWord = 9;

    private byte[] _bytes = new byte[1 << 16];

    public int Length { get; private set; }

    public void Write(int number, State state)
    {
        if (Length + 8 + layout.Size * MaxBytesPerWord > _bytes.Length)
            Array.Resize(ref _bytes, _bytes.Length * 2);
        BinaryPrimitives.WriteInt32LittleEndian(_bytes.AsSpan(Length), number);
        Length += 4;
        Write(state.Words.AsSpan(0, layout.Messages));
        Write(state.Body[layout.Messages..]);
        Write(state.History);
    }

    /// <summary>
    /// Returns the bytes written since the previous call and resets the writer. Returns null if nothing was written.
    /// </summary>
    public byte[]? TakePage()
    {
        if (Length == 0)
            return null;
        var page = _bytes.AsSpan(0, Length).ToArray();
        Length = 0;
        return page;
    }

    private void Write(ReadOnlySpan<long> words)
    {
        var (bytes, position) = (_bytes, Length);
        for (var k = 0; k < words.Length; k += 2)
        {
            var lengths = position++;
            var first = Write(bytes, ref position, (ulong)words[k]);
            var second = k + 1 < words.Length ? Write(bytes, ref position, (ulong)words[k + 1]) : 0;
            bytes[lengths] = (byte)(first << 4 | second);
        }
        Length = position;
    }

    private static int Write(byte[] bytes, ref int position, ulong word)
    {
        var count = 0;
        for (; word != 0; word >>= 8, count++)
            bytes[position++] = (byte)word;
        return count;
    }
}

/// <summary>Deserializes the model states in a page that <see cref="StateWriter"/> produced.</summary>
internal sealed class StateReader(Layout layout, byte[] page)
{
    private int _position;

    public bool IsAtEnd => _position == page.Length;

    /// <summary>Reads the next state into <paramref name="state"/> and returns the state's index.</summary>
    public int Read(State state)
    {
        var number = BinaryPrimitives.ReadInt32LittleEndian(page.AsSpan(_position));
        _position += 4;
        Read(state.Words.AsSpan(0, layout.Messages));
        Read(state.Body[layout.Messages..]);
        Read(state.History);
        return number;
    }

    private void Read(Span<long> words)
    {
        for (var k = 0; k < words.Length; k += 2)
        {
            var lengths = page[_position++];
            words[k] = Read(lengths >> 4);
            if (k + 1 < words.Length)
                words[k + 1] = Read(lengths & 15);
        }
    }

    private long Read(int count)
    {
        var word = 0L;
        for (var shift = 0; shift < 8 * count; shift += 8)
            word |= (long)page[_position++] << shift;
        return word;
    }
}
