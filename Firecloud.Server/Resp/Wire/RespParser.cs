// The parser accepts arrays of bulk strings and inline commands, as specified at redis.io/docs/reference/protocol-spec. Its error
// messages match those of Redis.
//
// Input can arrive in fragments of any size, and the result does not depend on how it is fragmented. Memory for an argument is
// allocated only after its bytes have arrived, so a declared length alone cannot cause a large allocation. A command larger than
// maxBytes is skipped and rejected.
using System.Buffers;
using System.Buffers.Text;

namespace Firecloud.Server.Resp.Wire;

/// <summary>The result of an attempt to parse a command.</summary>
internal enum ParseStatus
{
    /// <summary>The input does not yet contain a complete command.</summary>
    NeedsMore,

    /// <summary>A complete command was parsed.</summary>
    Command,

    /// <summary>Several empty commands, such as blank lines, were skipped. The remaining input may contain commands.</summary>
    Skipped,

    /// <summary>The input violates the protocol. The server returns an error and closes the connection.</summary>
    Invalid,
}

/// <summary>Returns the error for a command that is too large for its kind, or null if the command may be received.</summary>
/// <param name="name">The command name, which is empty if only its length header has been read.</param>
/// <param name="argumentCount">The announced number of arguments, including the name.</param>
/// <param name="argumentBytes">The announced length of the next argument, in bytes.</param>
internal delegate string? SizeRule(ReadOnlySpan<byte> name, int argumentCount, int argumentBytes);

/// <summary>Incrementally parses the RESP commands of one client.</summary>
/// <param name="maxBytes">
/// The maximum size of one command in bytes, including an overhead of <see cref="ArgumentOverheadBytes"/> per argument.
/// </param>
/// <param name="sizeRule">
/// The rule for commands with many arguments, or with an argument that is longer than <see cref="MaxLineLength"/>.
/// </param>
internal sealed class RespParser(int maxBytes, SizeRule? sizeRule = null)
{
    /// <summary>The maximum length in bytes of an inline command or a length header.</summary>
    public const int MaxLineLength = 64 * 1024;

    /// <summary>The maximum number of arguments in one command.</summary>
    public const int MaxArguments = 1024 * 1024;

    /// <summary>The estimated memory overhead of one argument, in bytes.</summary>
    public const int ArgumentOverheadBytes = 32;

    private const int MaxRedisBulkBytes = 512 << 20;
    private const int MaxFastPathArguments = 8;
    private const int MaxEmptyCommands = 8; // Bounds the time of one call, because a blank line is a single byte.
    private const int MaxInternedNameBytes = 64;
    private const int MaxKeptArguments = 3;
    private const int MaxKeptBytes = 1024;
    private const int MaxUnauthenticatedArguments = 10;
    private const int MaxUnauthenticatedBulkLength = 16 * 1024;

    private byte[][] _arguments = [];
    private byte[] _lastName = []; // The name of the previous command.
    private int _argumentCount; // The argument count of the command being parsed, or 0 between commands.
    private int _parsedCount;
    private int _bulkLength = -1; // The length of the argument being parsed, or -1 between arguments.
    private long _currentBytes;
    private long _returnedBytes;
    private long _discardedBytes;
    private string? _discardReason; // The error for the command being parsed, if the rest of it is being skipped.

    /// <summary>
    /// Gets the number of bytes held by parsed commands that have not been released with <see cref="Release"/>, plus any
    /// partially parsed command.
    /// </summary>
    public long RetainedBytes =>
        _returnedBytes + (IsDiscarding ? 0 : _currentBytes - (_bulkLength < 0 ? 0 : _bulkLength + ArgumentOverheadBytes));

    /// <summary>Gets the size in bytes that the headers of the partially parsed command have announced so far.</summary>
    public long ExpectedBytes =>
        IsDiscarding || _argumentCount == 0 ? 0 : _currentBytes + ((long)(_argumentCount - _parsedCount) * ArgumentOverheadBytes);

    /// <summary>True if the client has not authenticated, in which case only small commands are accepted.</summary>
    public bool IsUnauthenticated { get; set; }

    /// <summary>Gets the parse error message without RESP's "-" error prefix, or null if no error has occurred.</summary>
    public string? Error { get; private set; }

    /// <summary>
    /// Gets the error for the command that <see cref="TryRead"/> has just returned, or null if the command is complete. A command
    /// with an error contains only its first arguments and must not run.
    /// </summary>
    public string? Rejection { get; private set; }

    /// <summary>True if a part of a command has been parsed.</summary>
    public bool IsInCommand => _argumentCount > 0;

    private bool IsDiscarding => _discardReason is not null;

    /// <summary>
    /// Removes the commands parsed so far from <see cref="RetainedBytes"/>. Call this method after those commands have completed.
    /// </summary>
    public void Release() => _returnedBytes = 0;

    /// <summary>Skips the rest of the partially parsed command without buffering it.</summary>
    /// <param name="reason">The error that <see cref="Rejection"/> reports when the command has ended.</param>
    public void DiscardCommand(string reason)
    {
        // Keep the leading arguments to identify the command in the audit log. Keep only short ones, because they no longer count
        // toward the client's memory limit.
        byte[][] kept = [.. _arguments.Take(Math.Min(_parsedCount, MaxKeptArguments)).TakeWhile(a => a.Length <= MaxKeptBytes)];
        _discardReason = reason;
        _arguments =
            kept.Length > 0
                ? kept
                :
                [
                    [],
                ];
    }

    /// <summary>Returns the bytes that were skipped since the previous call, including the overhead per argument.</summary>
    public long TakeDiscardedBytes()
    {
        var bytes = _discardedBytes;
        _discardedBytes = 0;
        return bytes;
    }

    /// <summary>Parses the next command from the input.</summary>
    /// <param name="input">The unconsumed input. The parser advances it past the bytes that it consumes.</param>
    /// <param name="command">Receives the command name followed by its arguments.</param>
    public ParseStatus TryRead(ref ReadOnlySequence<byte> input, out byte[][] command)
    {
        command = [];
        Rejection = null;
        var startedCommands = 0;
        while (Error is null)
        {
            if (_argumentCount == 0)
            {
                if (input.IsEmpty)
                    return ParseStatus.NeedsMore;
                if (startedCommands == MaxEmptyCommands)
                    return ParseStatus.Skipped;
                startedCommands++;
                if (!IsUnauthenticated && TryParseFast(input.FirstSpan, out command) is > 0 and var length)
                {
                    input = input.Slice(length);
                    return ParseStatus.Command;
                }
                var isArray = input.FirstSpan.Length > 0 ? input.FirstSpan[0] == '*' : FirstByte(input) == '*';
                var hasAdvanced = isArray ? TryParseArrayHeader(ref input) : TryParseInline(ref input, out command);
                if (!hasAdvanced)
                    break;
                if (command.Length == 0)
                    continue;
                _returnedBytes += command.Sum(a => (long)a.Length + ArgumentOverheadBytes);
                return ParseStatus.Command;
            }
            else if (_parsedCount < _argumentCount)
            {
                if (!TryParseArgument(ref input))
                    break;
            }
            else
            {
                command = _arguments;
                Rejection = _discardReason;
                _returnedBytes += IsDiscarding ? 0 : _currentBytes;
                _arguments = [];
                _argumentCount = 0;
                _parsedCount = 0;
                _currentBytes = 0;
                _discardReason = null;
                return ParseStatus.Command;
            }
        }
        return Error is null ? ParseStatus.NeedsMore : ParseStatus.Invalid;
    }

    // Parses a short command that lies entirely within one buffer segment. Returns the number of bytes consumed, or 0 if the
    // caller must fall back to the general parser, which also reports errors.
    private int TryParseFast(ReadOnlySpan<byte> input, out byte[][] command)
    {
        command = [];
        var position = 0;
        var bytes = 0L;
        var count = ReadLength(input, '*', ref position);
        if (count is < 1 or > MaxFastPathArguments)
            return 0;
        Span<Range> arguments = stackalloc Range[MaxFastPathArguments];
        foreach (ref var argument in arguments[..count])
        {
            var length = ReadLength(input, '$', ref position);
            bytes += length + ArgumentOverheadBytes;
            if (length is < 0 or > MaxLineLength || length > input.Length - position - 2 || bytes > maxBytes)
                return 0;
            argument = position..(position + length);
            position += length + 2;
        }
        command = new byte[count][];
        command[0] = InternName(input[arguments[0]]);
        for (var i = 1; i < count; i++)
            command[i] = input[arguments[i]].ToArray();
        _returnedBytes += bytes;
        return position;
    }

    // Reads a length header that consists of the type marker, one to five digits without a leading zero, and CRLF. Returns -1 for
    // any other input.
    private static int ReadLength(ReadOnlySpan<byte> input, char marker, ref int position)
    {
        var line = input[position..];
        if (line.Length < 4 || line[0] != marker || line[1] == '0')
            return -1;
        var length = 0;
        var end = 1;
        for (; end <= 5 && end < line.Length && char.IsAsciiDigit((char)line[end]); end++)
            length = 10 * length + line[end] - '0';
        position += end + 2;
        return length > 0 && line[end..].StartsWith("\r\n"u8) ? length : -1;
    }

    // Returns the command name as an array. Reuses the previous command's array if the name is the same, because clients often
    // repeat a command. A long name is not kept, because the client is not charged for it after the command has completed.
    private byte[] InternName(ReadOnlySpan<byte> name)
    {
        if (name.SequenceEqual(_lastName))
            return _lastName;
        var copy = name.ToArray();
        if (name.Length <= MaxInternedNameBytes)
            _lastName = copy;
        return copy;
    }

    private static byte FirstByte(in ReadOnlySequence<byte> input)
    {
        foreach (var segment in input)
        {
            if (segment.Length > 0)
                return segment.Span[0];
        }
        return 0;
    }

    private bool TryParseInline(ref ReadOnlySequence<byte> input, out byte[][] command)
    {
        command = [];
        if (input.PositionOf((byte)'\n') is not { } end)
            return input.Length > MaxLineLength && Fail("too big inline request");
        var line = input.Slice(0, end);
        if (line.Length > MaxLineLength)
            return Fail("too big inline request");
        var text = line.IsSingleSegment ? line.FirstSpan : line.ToArray();
        if (text.EndsWith("\r"u8))
            text = text[..^1];
        if (!InlineCommand.TrySplit(text, out command))
            return Fail("unbalanced quotes in request");
        input = input.Slice(input.GetPosition(1, end));
        return true;
    }

    // Parses the array header "*COUNT" that starts a command.
    private bool TryParseArrayHeader(ref ReadOnlySequence<byte> input)
    {
        if (!TryReadLine(ref input, out var line, "too big mbulk count string"))
            return false;
        if (!RespNumber.TryParse(line[1..], out var count) || count > MaxArguments)
            return Fail("invalid multibulk length");
        if (IsUnauthenticated && count > MaxUnauthenticatedArguments)
            return Fail("unauthenticated multibulk length");
        if (count <= 0)
            return true;
        _argumentCount = (int)count;
        _arguments = new byte[Math.Min(_argumentCount, 64)][];
        return true;
    }

    // Parses one bulk string, which consists of the header "$LENGTH", the payload and a two-byte terminator.
    private bool TryParseArgument(ref ReadOnlySequence<byte> input)
    {
        if (_bulkLength < 0)
        {
            if (!TryReadLine(ref input, out var line, "too big bulk count string"))
                return false;
            if (line.IsEmpty || line[0] != '$')
                return Fail($"expected '$', got '{(line.IsEmpty ? ' ' : Printable(line[0]))}'");
            if (!RespNumber.TryParse(line[1..], out var length) || length < 0 || length > Math.Max(maxBytes, MaxRedisBulkBytes))
                return Fail("invalid bulk length");
            if (IsUnauthenticated && length > MaxUnauthenticatedBulkLength)
                return Fail("unauthenticated bulk length");
            _currentBytes += length + ArgumentOverheadBytes;
            _bulkLength = (int)length;
            if (!IsDiscarding && _currentBytes > maxBytes)
                DiscardCommand(
                    $"ERR The command has at least {_currentBytes} bytes, but the limit is {maxBytes} (firecloud.advanced.resp.max-query-buffer). Split it, and keep each value within firecloud.limits.value."
                );
            if (
                !IsDiscarding
                && (length > MaxLineLength || (_parsedCount == 1 && _argumentCount > MaxFastPathArguments))
                && sizeRule?.Invoke(_arguments[0], _argumentCount, _bulkLength) is { } reason
            )
                DiscardCommand(reason);
        }
        if (IsDiscarding)
        {
            var skipped = (int)Math.Min(input.Length, _bulkLength);
            input = input.Slice(skipped);
            _bulkLength -= skipped;
            _discardedBytes += skipped;
        }
        if (input.Length < _bulkLength + 2L)
            return false;
        var argument = input.Slice(0, _bulkLength).ToArray();
        input = input.Slice(_bulkLength + 2L);
        if (IsDiscarding)
        {
            _discardedBytes += ArgumentOverheadBytes;
        }
        else
        {
            if (_parsedCount == _arguments.Length)
                Array.Resize(ref _arguments, (int)Math.Min(2L * _parsedCount, _argumentCount));
            _arguments[_parsedCount] = argument;
        }
        _parsedCount++;
        _bulkLength = -1;
        return true;
    }

    // Reads a line up to the next CR, and consumes the CR and the byte that follows it.
    private bool TryReadLine(ref ReadOnlySequence<byte> input, out ReadOnlySpan<byte> line, string tooLongError)
    {
        var first = input.FirstSpan;
        var end = first.IndexOf((byte)'\r');
        if (end >= 0 && end + 1 < first.Length)
        {
            line = first[..end];
            input = input.Slice(end + 2);
            return true;
        }
        line = default;
        if (input.PositionOf((byte)'\r') is not { } found || input.Slice(found).Length < 2)
            return input.Length > MaxLineLength && Fail(tooLongError);
        line = input.Slice(0, found).ToArray();
        input = input.Slice(input.GetPosition(2, found));
        return true;
    }

    private bool Fail(string message)
    {
        Error = $"ERR Protocol error: {message}";
        return false;
    }

    private static char Printable(byte value) => value is >= 0x20 and < 0x7f ? (char)value : '?';
}

/// <summary>Parses integers as strictly as Redis does. Plus signs, leading zeros and whitespace are rejected.</summary>
internal static class RespNumber
{
    /// <summary>Parses a signed 64-bit decimal integer.</summary>
    /// <param name="text">The ASCII text to parse, for example "-17".</param>
    /// <param name="number">Receives the parsed number, or 0 if parsing fails.</param>
    public static bool TryParse(ReadOnlySpan<byte> text, out long number)
    {
        number = 0;
        if (text.Length is 0 or > 20)
            return false;
        var digits = text[0] == '-' ? text[1..] : text;
        if (digits.IsEmpty || digits[0] is < (byte)'0' or > (byte)'9')
            return false;
        if (digits[0] == '0' && text.Length > 1)
            return false;
        if (Utf8Parser.TryParse(text, out number, out var used) && used == text.Length)
            return true;
        number = 0;
        return false;
    }
}
