using System.Buffers;
using System.Buffers.Text;
using System.Globalization;
using System.Text;

namespace Firecloud.Server.Resp.Wire;

/// <summary>
/// Writes the response to a command. The delegate is invoked after all of the command's operations have completed.
/// </summary>
/// <param name="writer">The writer for the client's connection.</param>
internal delegate void ResponseWriter(RespWriter writer);

/// <summary>
/// Writes responses to one client in the protocol version, RESP2 or RESP3, that the client selected with HELLO.
/// </summary>
/// <param name="output">The buffer that receives the encoded responses.</param>
internal sealed class RespWriter(IBufferWriter<byte> output)
{
    /// <summary>The connection flushes its output once this many bytes have been written.</summary>
    public const int FlushThresholdBytes = 64 * 1024;

    private const int MaxHeaderLength = 24; // The maximum length of a type and length header, in bytes.

    // The maximum size in bytes of a value that is written together with its header in a single span.
    private const int MaxSingleSpanValueLength = 512;

    private (Action<int> Write, int Next, int Count) _pending;

    private static ReadOnlySpan<byte> Crlf => "\r\n"u8;

    /// <summary>The RESP protocol version to write, 2 or 3.</summary>
    public int Protocol { get; set; } = 2;

    /// <summary>True if output is discarded because the client has suppressed responses with CLIENT REPLY.</summary>
    public bool IsMuted { get; set; }

    /// <summary>
    /// The first error written since this property was last set to null. Errors are recorded even while the writer is muted.
    /// </summary>
    public string? FirstError { get; set; }

    /// <summary>Gets the number of bytes written since the last call to <see cref="ResetBytesWritten"/>.</summary>
    public long BytesWritten { get; private set; }

    /// <summary>True if the connection must flush and call <see cref="WritePending"/> to complete the response.</summary>
    public bool HasPending => _pending.Next < _pending.Count;

    /// <summary>Resets <see cref="BytesWritten"/> to zero.</summary>
    /// <returns>The number of bytes written since the previous reset.</returns>
    public long ResetBytesWritten()
    {
        var written = BytesWritten;
        BytesWritten = 0;
        return written;
    }

    /// <summary>Writes a RESP simple string, such as OK.</summary>
    /// <param name="text">Trusted text that contains no line breaks.</param>
    public void Simple(string text) => WriteLine('+', text);

    /// <summary>Writes the simple string OK.</summary>
    public void Ok() => WriteRaw("+OK\r\n"u8);

    /// <summary>Writes a RESP error. The first word of the message identifies the kind of error.</summary>
    /// <param name="text">
    /// The error message. Line breaks are replaced with spaces, because the message may contain client input.
    /// </param>
    public void Error(string text)
    {
        FirstError ??= text;
        WriteLine('-', text.Replace('\r', ' ').Replace('\n', ' '));
    }

    /// <summary>Writes a RESP integer.</summary>
    public void Integer(long number) => WriteHeader((byte)':', number);

    /// <summary>Writes a Boolean as the integer 1 or 0, as Redis does.</summary>
    public void Flag(bool value) => WriteRaw(value ? ":1\r\n"u8 : ":0\r\n"u8);

    /// <summary>Writes a score as a RESP3 double or as a bulk string in RESP2, or a RESP null if the score is null.</summary>
    public void Score(double? score)
    {
        if (score is not { } number)
            Null();
        else if (Protocol == 2)
            Bulk(RespScore.Format(number));
        else
            WriteLine(',', RespScore.Format(number));
    }

    /// <summary>Writes a bulk string, or a RESP null if the value is null.</summary>
    public void Bulk(byte[]? value)
    {
        if (value is null)
            Null();
        else
            Bulk(value.AsSpan());
    }

    /// <summary>Writes a bulk string.</summary>
    public void Bulk(ReadOnlySpan<byte> value)
    {
        if (value.Length > MaxSingleSpanValueLength || IsMuted)
        {
            WriteHeader((byte)'$', value.Length);
            WriteRaw(value);
            WriteRaw(Crlf);
            return;
        }
        // Write the header, value and terminator into one span, which is cheaper than three writes.
        var destination = output.GetSpan(MaxHeaderLength + value.Length + Crlf.Length);
        var length = FormatHeader(destination, (byte)'$', value.Length);
        value.CopyTo(destination[length..]);
        Crlf.CopyTo(destination[(length + value.Length)..]);
        length += value.Length + Crlf.Length;
        output.Advance(length);
        BytesWritten += length;
    }

    /// <summary>
    /// Ends a response with items that are written in parts as the client reads them. The response can therefore be much larger
    /// than the memory that is reserved for it.
    /// </summary>
    /// <param name="count">The number of items.</param>
    /// <param name="write">Writes the item with the given index, which must not be an error.</param>
    public void Stream(int count, Action<int> write)
    {
        _pending = (write, 0, IsMuted ? 0 : count);
        WritePending();
    }

    /// <summary>Ends a response with an array, whose elements are written as in <see cref="Stream"/>.</summary>
    public void StreamArray(int count, Action<int> write)
    {
        Array(count);
        Stream(count, write);
    }

    /// <summary>Writes further items of a streamed response, by default until the output must be flushed.</summary>
    public void WritePending(long maxBytes = FlushThresholdBytes)
    {
        while (HasPending && BytesWritten < maxBytes)
            _pending.Write(_pending.Next++);
        if (!HasPending)
            _pending = default; // Drop the delegate, so that the values that it has captured can be collected.
    }

    /// <summary>Writes text as a UTF-8 bulk string.</summary>
    public void Bulk(string text) => Bulk(Encoding.UTF8.GetBytes(text).AsSpan());

    /// <summary>Writes human-readable text as a RESP3 verbatim string, or as a bulk string in RESP2.</summary>
    public void Verbatim(string text)
    {
        if (Protocol == 2)
        {
            Bulk(text);
            return;
        }
        var bytes = Encoding.UTF8.GetBytes(text);
        WriteHeader((byte)'=', bytes.Length + 4);
        WriteRaw("txt:"u8);
        WriteRaw(bytes);
        WriteRaw(Crlf);
    }

    /// <summary>Writes a response that another writer has encoded, and records the first error that it contains.</summary>
    public void Encoded(ReadOnlySpan<byte> response, string? firstError)
    {
        FirstError ??= firstError;
        WriteRaw(response);
    }

    /// <summary>Writes a null value.</summary>
    public void Null() => WriteRaw(Protocol == 2 ? "$-1\r\n"u8 : "_\r\n"u8);

    /// <summary>Writes a null array, which EXEC returns when a watched key has changed.</summary>
    public void NullArray() => WriteRaw(Protocol == 2 ? "*-1\r\n"u8 : "_\r\n"u8);

    /// <summary>Writes the header of an array with the given number of elements.</summary>
    public void Array(int count) => WriteHeader((byte)'*', count);

    /// <summary>Writes the header of a push message with the given number of elements. RESP2 encodes it as an array.</summary>
    public void Push(int count) => WriteHeader(Protocol == 2 ? (byte)'*' : (byte)'>', count);

    /// <summary>Writes the header of a map with the given number of key-value pairs. RESP2 encodes it as a flat array.</summary>
    public void Map(int pairs) => WriteHeader(Protocol == 2 ? (byte)'*' : (byte)'%', Protocol == 2 ? 2L * pairs : pairs);

    /// <summary>Writes the header of a set with the given number of elements. RESP2 encodes it as an array.</summary>
    public void Set(int count) => WriteHeader(Protocol == 2 ? (byte)'*' : (byte)'~', count);

    private void WriteLine(char kind, string text) =>
        WriteRaw(Encoding.UTF8.GetBytes(string.Create(CultureInfo.InvariantCulture, $"{kind}{text}\r\n")));

    private void WriteHeader(byte kind, long number)
    {
        Span<byte> line = stackalloc byte[MaxHeaderLength];
        WriteRaw(line[..FormatHeader(line, kind, number)]);
    }

    private static int FormatHeader(Span<byte> line, byte kind, long number)
    {
        line[0] = kind;
        Utf8Formatter.TryFormat(number, line[1..], out var digits);
        Crlf.CopyTo(line[(1 + digits)..]);
        return digits + 3;
    }

    private void WriteRaw(ReadOnlySpan<byte> bytes)
    {
        if (IsMuted)
            return;
        output.Write(bytes);
        BytesWritten += bytes.Length;
    }
}
