using System.Text;

namespace Firecloud.Host.Backup;

/// <summary>Reads the lines of a text as UTF-8, and enforces a maximum line length.</summary>
internal sealed class LineReader(Stream input, int maxLineLength) : IDisposable
{
    // Invalid bytes become a character that JSON forbids, because an exception of the decoder would not reveal their line.
    private const char Substitute = '\u001A';

    private static readonly Encoding Utf8 = Encoding.GetEncoding(
        "utf-8",
        EncoderFallback.ExceptionFallback,
        new DecoderReplacementFallback($"{Substitute}")
    );

    private readonly StreamReader _text = new(input, Utf8, detectEncodingFromByteOrderMarks: true, 1 << 16, leaveOpen: true);
    private char[] _buffer = new char[1 << 16];
    private int _start;
    private int _end;
    private bool _atEnd;
    private bool _followsReturn;

    /// <summary>Gets the one-based number of the line that was read last.</summary>
    public long LineNumber { get; private set; }

    /// <summary>Returns the next line without its LF, CRLF or CR, or null at the end of the stream.</summary>
    /// <exception cref="ImportLineException">The line exceeds the maximum length, or is not valid text.</exception>
    public async ValueTask<ReadOnlyMemory<byte>?> ReadLineAsync(CancellationToken cancellationToken)
    {
        var searched = 0;
        while (true)
        {
            if (_followsReturn && _start < _end)
            {
                _start += _buffer[_start] == '\n' ? 1 : 0;
                _followsReturn = false;
            }
            var newlineIndex = _buffer.AsSpan(_start + searched, _end - _start - searched).IndexOfAny('\r', '\n');
            var length = newlineIndex >= 0 ? searched + newlineIndex : _end - _start;
            if (length > maxLineLength)
                throw new ImportLineException(
                    LineNumber + 1,
                    $"The line has more than {maxLineLength} characters, which exceeds the key and value size limits of this cluster."
                );
            if (newlineIndex >= 0 || (_atEnd && length > 0))
            {
                LineNumber++;
                var line = Encode(_buffer.AsSpan(_start, length));
                _followsReturn = newlineIndex >= 0 && _buffer[_start + length] == '\r';
                _start += newlineIndex >= 0 ? length + 1 : length;
                return new ReadOnlyMemory<byte>(line);
            }
            if (_atEnd)
                return null;
            searched = length;
            EnsureBufferSpace();
            var read = await _text.ReadAsync(_buffer.AsMemory(_end), cancellationToken).ConfigureAwait(false);
            _end += read;
            _atEnd = read == 0;
        }
    }

    public void Dispose() => _text.Dispose();

    private byte[] Encode(ReadOnlySpan<char> line)
    {
        if (line.ContainsAny(Substitute, '\0'))
            throw new ImportLineException(
                LineNumber,
                "The line is not valid UTF-8 text. Save the file as UTF-8, or as UTF-16 with a byte order mark."
            );
        // Concatenated files keep their byte order marks.
        line = line.TrimStart('\uFEFF');
        var bytes = new byte[Utf8.GetByteCount(line)];
        Utf8.GetBytes(line, bytes);
        return bytes;
    }

    private void EnsureBufferSpace()
    {
        if (_end < _buffer.Length)
            return;
        var target = _end - _start > _buffer.Length / 2 ? new char[_buffer.Length * 2] : _buffer;
        _buffer.AsSpan(_start, _end - _start).CopyTo(target);
        _buffer = target;
        _end -= _start;
        _start = 0;
    }
}
