namespace Firecloud.Host.Backup;

/// <summary>Reads lines from a stream and enforces a maximum line length.</summary>
internal sealed class LineReader(Stream input, int maxLineLength)
{
    private byte[] _buffer = new byte[1 << 16];
    private int _start;
    private int _end;
    private bool _atEnd;

    /// <summary>Gets the one-based number of the line that was read last.</summary>
    public long LineNumber { get; private set; }

    /// <summary>
    /// Returns the next line without its line feed, or null at the end of the stream. The returned memory is valid only until the
    /// next call.
    /// </summary>
    /// <exception cref="ImportLineException">The line exceeds the maximum length.</exception>
    public async ValueTask<ReadOnlyMemory<byte>?> ReadLineAsync(CancellationToken cancellationToken)
    {
        var searched = 0;
        while (true)
        {
            var newlineIndex = _buffer.AsSpan(_start + searched, _end - _start - searched).IndexOf((byte)'\n');
            var length = newlineIndex >= 0 ? searched + newlineIndex : _end - _start;
            if (length > maxLineLength)
                throw new ImportLineException(
                    LineNumber + 1,
                    $"The line has more than {maxLineLength} bytes, which exceeds the key and value size limits of this cluster."
                );
            if (newlineIndex >= 0 || (_atEnd && length > 0))
            {
                var line = _buffer.AsMemory(_start, length);
                _start += newlineIndex >= 0 ? length + 1 : length;
                LineNumber++;
                return line;
            }
            if (_atEnd)
                return null;
            searched = length;
            EnsureBufferSpace();
            var read = await input.ReadAsync(_buffer.AsMemory(_end), cancellationToken).ConfigureAwait(false);
            _end += read;
            _atEnd = read == 0;
        }
    }

    private void EnsureBufferSpace()
    {
        if (_end < _buffer.Length)
            return;
        var target = _end - _start > _buffer.Length / 2 ? new byte[_buffer.Length * 2] : _buffer;
        _buffer.AsSpan(_start, _end - _start).CopyTo(target);
        _buffer = target;
        _end -= _start;
        _start = 0;
    }
}
