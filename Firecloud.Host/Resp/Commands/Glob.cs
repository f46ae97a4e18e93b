namespace Firecloud.Host.Resp;

/// <summary>
/// Matches the glob patterns of KEYS, SCAN and CONFIG GET. The wildcard * matches any sequence of bytes, ? matches one byte,
/// [a-c] and [^a-c] match one byte inside or outside a set, and a backslash escapes the next byte.
/// </summary>
internal static class Glob
{
    /// <summary>
    /// Returns true if the text matches the pattern. The running time is bounded by the pattern length times the text length,
    /// because the matcher backtracks only to the most recent asterisk.
    /// </summary>
    /// <param name="pattern">The glob pattern.</param>
    /// <param name="text">The bytes to match against the pattern.</param>
    /// <param name="ignoreCase">True to ignore the case of ASCII letters.</param>
    public static bool Matches(ReadOnlySpan<byte> pattern, ReadOnlySpan<byte> text, bool ignoreCase = false)
    {
        var (at, place) = (0, 0);
        // The backtracking point: the pattern position after the last asterisk, and the end of the text that the asterisk has
        // consumed.
        var (star, from) = (-1, 0);
        while (place < text.Length)
        {
            if (at < pattern.Length && pattern[at] == '*')
            {
                (star, from) = (++at, place);
                continue;
            }
            var next = at;
            if (at < pattern.Length && One(pattern, ref next, text[place], ignoreCase))
            {
                (at, place) = (next, place + 1);
                continue;
            }
            if (star < 0)
                return false;
            (at, place) = (star, ++from);
        }
        return pattern[at..].IndexOfAnyExcept((byte)'*') < 0;
    }

    // Matches one byte against the pattern element at the given position, and advances the position past that element.
    private static bool One(ReadOnlySpan<byte> pattern, ref int at, byte value, bool ignoreCase)
    {
        switch (pattern[at])
        {
            case (byte)'?':
                at++;
                return true;
            case (byte)'[':
                return Class(pattern, ref at, Fold(value, ignoreCase), ignoreCase);
            case (byte)'\\' when at + 1 < pattern.Length:
                at++;
                break;
        }
        return Fold(pattern[at++], ignoreCase) == Fold(value, ignoreCase);
    }

    // Matches one byte against a character class. An unterminated class extends to the end of the pattern.
    private static bool Class(ReadOnlySpan<byte> pattern, ref int at, byte value, bool ignoreCase)
    {
        at++;
        var negated = at < pattern.Length && pattern[at] == '^';
        if (negated)
            at++;
        var found = false;
        for (; at < pattern.Length && pattern[at] != ']'; at++)
        {
            if (pattern[at] == '\\' && at + 1 < pattern.Length)
                at++;
            var (low, high) = (Fold(pattern[at], ignoreCase), Fold(pattern[at], ignoreCase));
            if (at + 2 < pattern.Length && pattern[at + 1] == '-')
            {
                at += 2;
                high = Fold(pattern[at], ignoreCase);
                if (low > high)
                    (low, high) = (high, low);
            }
            found |= value >= low && value <= high;
        }
        if (at < pattern.Length)
            at++;
        return found != negated;
    }

    private static byte Fold(byte value, bool ignoreCase) =>
        ignoreCase && value is >= (byte)'A' and <= (byte)'Z' ? (byte)(value + 32) : value;
}
