// Compresses the model states that wait to be explored. A state is written as its index followed by its 64-bit words, two at a
// time. Each pair is encoded as one byte that holds the length of both words, followed by their significant bytes.
using System.Buffers.Binary;

namespace Firecloud.Simulator.ModelChecker;

/// <summary>Serializes model states into a page of bytes.</summary>
internal sealed class StateWriter
{
    private const int MaxBytesPerWord = 9;

    private byte[] _bytes = new byte[1 << 16];

    public int Length { get; private set; }

    public void WriteIndex(int number)
    {
        Reserve(4);
        BinaryPrimitives.WriteInt32LittleEndian(_bytes.AsSpan(Length), number);
        Length += 4;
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

    public void Write(ReadOnlySpan<long> words)
    {
        Reserve(words.Length * MaxBytesPerWord);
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

    private void Reserve(int count)
    {
        if (Length + count > _bytes.Length)
            Array.Resize(ref _bytes, 2 * (Length + count));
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
internal sealed class StateReader(byte[] page)
{
    private int _position;

    public bool IsAtEnd => _position == page.Length;

    /// <summary>Reads the index of the next state. The state's words must then be read in the order of writing.</summary>
    public int ReadIndex()
    {
        _position += 4;
        return BinaryPrimitives.ReadInt32LittleEndian(page.AsSpan(_position - 4));
    }

    public void Read(Span<long> words)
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
