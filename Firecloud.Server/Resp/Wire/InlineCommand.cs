namespace Firecloud.Server.Resp.Wire;

/// <summary>
/// Parses Redis inline commands, which are plain text lines such as those typed into telnet. Arguments can be unquoted,
/// single-quoted, or double-quoted with escapes such as \x0a.
/// </summary>
internal static class InlineCommand
{
    /// <summary>Splits an inline command into its arguments.</summary>
    /// <param name="line">The line without its terminator. A NUL byte ends the line early.</param>
    /// <param name="words">Receives the arguments. The array is empty for a blank line.</param>
    /// <returns>
    /// False if a quote is unterminated, or if a closing quote is followed by a character other than whitespace.
    /// </returns>
    public static bool TrySplit(ReadOnlySpan<byte> line, out byte[][] words)
    {
        words = [];
        var nulIndex = line.IndexOf((byte)0);
        if (nulIndex >= 0)
            line = line[..nulIndex];
        var found = new List<byte[]>();
        var word = new List<byte>();
        for (var position = 0; ; )
        {
            while (position < line.Length && IsSpace(line[position]))
                position++;
            if (position == line.Length)
                break;
            word.Clear();
            if (!TryReadWord(line, ref position, word))
                return false;
            found.Add([.. word]);
        }
        words = [.. found];
        return true;
    }

    private static bool TryReadWord(ReadOnlySpan<byte> line, ref int position, List<byte> word)
    {
        for (; position < line.Length && !IsSpace(line[position]); position++)
        {
            if (line[position] is not ((byte)'"' or (byte)'\''))
            {
                word.Add(line[position]);
                continue;
            }
            if (!TryReadQuoted(line, ref position, word))
                return false;
            return position == line.Length || IsSpace(line[position]);
        }
        return true;
    }

    // Reads a quoted string. The position starts at the opening quote and ends after the closing quote.
    private static bool TryReadQuoted(ReadOnlySpan<byte> line, ref int position, List<byte> word)
    {
        var quote = line[position++];
        for (; position < line.Length; position++)
        {
            if (line[position] == quote)
            {
                position++;
                return true;
            }
            var isEscape = line[position] == '\\' && position + 1 < line.Length && (quote == '"' || line[position + 1] == '\'');
            word.Add(isEscape ? ReadEscape(line, ref position) : line[position]);
        }
        return false;
    }

    // Decodes an escape sequence. The position starts at the backslash and ends at the last byte of the sequence.
    private static byte ReadEscape(ReadOnlySpan<byte> line, ref int position)
    {
        if (line[position + 1] == 'x' && position + 3 < line.Length && IsHex(line[position + 2]) && IsHex(line[position + 3]))
        {
            position += 3;
            return (byte)((HexDigitValue(line[position - 1]) << 4) + HexDigitValue(line[position]));
        }
        return line[++position] switch
        {
            (byte)'n' => (byte)'\n',
            (byte)'r' => (byte)'\r',
            (byte)'t' => (byte)'\t',
            (byte)'b' => (byte)'\b',
            (byte)'a' => 7,
            var other => other,
        };
    }

    private static bool IsSpace(byte value) => value is (byte)' ' or (>= 9 and <= 13);

    private static bool IsHex(byte value) => char.IsAsciiHexDigit((char)value);

    private static int HexDigitValue(byte value) => value <= '9' ? value - '0' : (value | 0x20) - 'a' + 10;
}
