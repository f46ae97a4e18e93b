namespace Firecloud.Server.Resp.Wire;

/// <summary>
/// Matches the glob patterns of KEYS, SCAN and CONFIG GET. The wildcard * matches any sequence of bytes, ? matches one byte,
/// [a-c] and [^a-c] match one byte inside or outside a set, and a backslash escapes the next byte.
/// </summary>
internal static class Glob
{
    /// <summary>The maximum length of a pattern in bytes, measured from its first * or [.</summary>
    public const int MaxWildcardBytes = 512;

    /// <summary>Returns an error if a single match against the pattern could take too long, and null otherwise.</summary>
    public static string? Validate(ReadOnlySpan<byte> pattern) =>
        pattern.IndexOfAny("*["u8) is >= 0 and var first && pattern.Length - first > MaxWildcardBytes
            ? $"ERR The pattern has {pattern.Length - first} bytes from its first * or [, but the limit is {MaxWildcardBytes}. "
                + "Use a shorter pattern."
            : null;

    /// <summary>
    /// Returns true if the text matches the pattern. The running time is bounded by the pattern length times the text length,
    /// because the matcher backtracks only to the most recent asterisk.
    /// </summary>
    /// <param name="pattern">The glob pattern.</param>
    /// <param name="text">The bytes to match against the pattern.</param>
    /// <param name="ignoreCase">True to ignore the case of ASCII letters.</param>
    public static bool Matches(ReadOnlySpan<byte> pattern, ReadOnlySpan<byte> text, bool ignoreCase = false)
    {
        var budget = long.MaxValue;
        return Matches(pattern, text, ref budget, ignoreCase);
    }

    /// <summary>
    /// Matches the text and subtracts the number of examined pattern bytes from a budget. The result is not valid if the budget
    /// is negative afterwards.
    /// </summary>
    public static bool Matches(ReadOnlySpan<byte> pattern, ReadOnlySpan<byte> text, ref long budget, bool ignoreCase = false)
    {
        var patternIndex = 0;
        var textIndex = 0;
        // The positions to resume from after a mismatch: the pattern index after the last asterisk, and the end of the text
        // matched by that asterisk.
        var afterStar = -1;
        var starTextEnd = 0;
        while (textIndex < text.Length && --budget >= 0)
        {
            if (patternIndex < pattern.Length && pattern[patternIndex] == '*')
            {
                afterStar = ++patternIndex;
                starTextEnd = textIndex;
                continue;
            }
            var next = patternIndex;
            var isMatch = patternIndex < pattern.Length && MatchElement(pattern, ref next, text[textIndex], ignoreCase);
            budget -= next - patternIndex;
            if (isMatch)
            {
                patternIndex = next;
                textIndex++;
                continue;
            }
            if (afterStar < 0)
                return false;
            patternIndex = afterStar;
            textIndex = ++starTextEnd;
        }
        return pattern[patternIndex..].IndexOfAnyExcept((byte)'*') < 0;
    }

    /// <summary>Returns the unescaped bytes before a pattern's first wildcard or set. Every match starts with them.</summary>
    public static byte[] GetLiteralPrefix(ReadOnlySpan<byte> pattern)
    {
        var prefix = new List<byte>();
        for (var i = 0; i < pattern.Length && !"*?["u8.Contains(pattern[i]); i++)
        {
            if (pattern[i] == '\\' && i + 1 < pattern.Length)
                i++;
            prefix.Add(pattern[i]);
        }
        return [.. prefix];
    }

    // Matches one byte against the pattern element at the given position, and advances the position past that element.
    private static bool MatchElement(ReadOnlySpan<byte> pattern, ref int patternIndex, byte value, bool ignoreCase)
    {
        switch (pattern[patternIndex])
        {
            case (byte)'?':
                patternIndex++;
                return true;
            case (byte)'[':
                return MatchCharacterClass(pattern, ref patternIndex, FoldCase(value, ignoreCase), ignoreCase);
            case (byte)'\\' when patternIndex + 1 < pattern.Length:
                patternIndex++;
                break;
        }
        return FoldCase(pattern[patternIndex++], ignoreCase) == FoldCase(value, ignoreCase);
    }

    // Matches one byte against a character class. An unterminated class extends to the end of the pattern.
    private static bool MatchCharacterClass(ReadOnlySpan<byte> pattern, ref int patternIndex, byte value, bool ignoreCase)
    {
        patternIndex++;
        var negated = patternIndex < pattern.Length && pattern[patternIndex] == '^';
        if (negated)
            patternIndex++;
        var found = false;
        for (; patternIndex < pattern.Length && pattern[patternIndex] != ']'; patternIndex++)
        {
            if (pattern[patternIndex] == '\\' && patternIndex + 1 < pattern.Length)
                patternIndex++;
            var low = FoldCase(pattern[patternIndex], ignoreCase);
            var high = FoldCase(pattern[patternIndex], ignoreCase);
            if (patternIndex + 2 < pattern.Length && pattern[patternIndex + 1] == '-')
            {
                patternIndex += 2;
                high = FoldCase(pattern[patternIndex], ignoreCase);
                if (low > high)
                    (low, high) = (high, low);
            }
            found |= value >= low && value <= high;
        }
        if (patternIndex < pattern.Length)
            patternIndex++;
        return found != negated;
    }

    private static byte FoldCase(byte value, bool ignoreCase) =>
        ignoreCase && value is >= (byte)'A' and <= (byte)'Z' ? (byte)(value + 32) : value;
}
