// Compresses the states that are queued for expansion. Each state is written as its index followed by its words in pairs. Each
// pair consists of one byte with the two lengths, followed by the significant bytes of both words.
using System.Buffers.Binary;

namespace Firecloud.Simulator.Explorer;

/// <summary>Serializes model states into a page of bytes.</summary>
internal sealed class StateWriter(Layout layout)
{
    private const int MostBytesPerWord = 9;

    private byte[] _bytes = new byte[1 << 16];

    public int Length { get; private set; }

    public void Write(int number, State state)
    {
        if (Length + 8 + layout.Size * MostBytesPerWord > _bytes.Length)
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
    public byte[]? Take()
    {
        if (Length == 0)
            return null;
        var page = _bytes.AsSpan(0, Length).ToArray();
        Length = 0;
        return page;
    }

    private void Write(ReadOnlySpan<long> words)
    {
        var (bytes, at) = (_bytes, Length);
        for (var k = 0; k < words.Length; k += 2)
        {
            var head = at++;
            var first = Write(bytes, ref at, (ulong)words[k]);
            var second = k + 1 < words.Length ? Write(bytes, ref at, (ulong)words[k + 1]) : 0;
            bytes[head] = (byte)(first << 4 | second);
        }
        Length = at;
    }

    private static int Write(byte[] bytes, ref int at, ulong word)
    {
        var count = 0;
        for (; word != 0; word >>= 8, count++)
            bytes[at++] = (byte)word;
        return count;
    }
}

/// <summary>Deserializes the model states in a page that <see cref="StateWriter"/> produced.</summary>
internal sealed class StateReader(Layout layout, byte[] page)
{
    private int _at;

    public bool IsAtEnd => _at == page.Length;

    /// <summary>Reads the next state into <paramref name="state"/> and returns the state's index.</summary>
    public int Read(State state)
    {
        var number = BinaryPrimitives.ReadInt32LittleEndian(page.AsSpan(_at));
        _at += 4;
        Read(state.Words.AsSpan(0, layout.Messages));
        Read(state.Body[layout.Messages..]);
        Read(state.History);
        return number;
    }

    private void Read(Span<long> words)
    {
        for (var k = 0; k < words.Length; k += 2)
        {
            var head = page[_at++];
            words[k] = Read(head >> 4);
            if (k + 1 < words.Length)
                words[k + 1] = Read(head & 15);
        }
    }

    private long Read(int count)
    {
        var word = 0L;
        for (var shift = 0; shift < 8 * count; shift += 8)
            word |= (long)page[_at++] << shift;
        return word;
    }
}
