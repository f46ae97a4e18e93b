using System.Runtime.CompilerServices;

namespace Firecloud.Server.Resp.Scripts;

/// <summary>
/// Matches Lua 5.1 patterns by backtracking, and charges every step to the script's instruction budget. As in Lua, a malformed
/// part of the pattern is an error only when matching reaches it. See section 5.4.1 of the Lua 5.1 manual.
/// </summary>
internal ref struct PatternMatcher(LuaStack lua, ReadOnlySpan<byte> text, ReadOnlySpan<byte> pattern, bool mayBeAnchored = true)
{
    private const int NoMatch = -1;
    private const int MaxCaptures = 32;
    private const int MaxDepth = 2000;

    // Special length values that mark a capture that is still open and a position capture, "()".
    private const int Unfinished = -1;
    private const int Position = -2;

    private readonly ReadOnlySpan<byte> _text = text;
    private readonly ReadOnlySpan<byte> _pattern = pattern;
    private Captures _captures;
    private int _captureCount;

    /// <summary>Gets the offset at which the most recent match starts.</summary>
    public int Start { get; private set; }

    /// <summary>Gets the exclusive end offset of the most recent match.</summary>
    public int End { get; private set; }

    public bool IsAnchored { get; } = mayBeAnchored && pattern is [(byte)'^', ..];

    /// <summary>Finds the first match at or after an offset. An anchored pattern matches only at that offset.</summary>
    public bool TryFind(int offset)
    {
        for (Start = offset; Start <= (IsAnchored ? offset : _text.Length); Start++)
        {
            _captureCount = 0;
            End = Match(Start, IsAnchored ? 1 : 0, depth: 0);
            if (End != NoMatch)
                return true;
        }
        return false;
    }

    /// <summary>
    /// Pushes the captures onto the Lua stack, and returns their count. If the pattern has no captures and
    /// <paramref name="defaultsToMatch"/> is true, pushes the whole match instead.
    /// </summary>
    public readonly int PushCaptures(bool defaultsToMatch)
    {
        var count = defaultsToMatch ? Math.Max(1, _captureCount) : _captureCount;
        if (count > 8)
            lua.EnsureSlots(count);
        for (var i = 0; i < count; i++)
            PushCapture(i);
        return count;
    }

    public readonly void PushCapture(int index)
    {
        if (index >= Math.Max(1, _captureCount))
            throw new LuaErrorException("invalid capture index");
        var (start, length) = _captureCount == 0 ? (Start, End - Start) : _captures[index];
        if (length == Unfinished)
            throw new LuaErrorException("unfinished capture");
        lua.ChargeValue(length);
        if (length == Position)
            lua.Push(start + 1);
        else
            lua.Push(_text.Slice(start, length));
    }

    private static bool IsInClass(byte character, byte letter)
    {
        var c = (char)character;
        bool? isMember = (char)(letter | 0x20) switch
        {
            'a' => char.IsAsciiLetter(c),
            'c' => c is < ' ' or '\x7f',
            'd' => char.IsAsciiDigit(c),
            'l' => char.IsAsciiLetterLower(c),
            'p' => c is > ' ' and < '\x7f' && !char.IsAsciiLetterOrDigit(c),
            's' => c is ' ' or (>= '\t' and <= '\r'),
            'u' => char.IsAsciiLetterUpper(c),
            'w' => char.IsAsciiLetterOrDigit(c),
            'x' => char.IsAsciiHexDigit(c),
            'z' => c == 0,
            _ => null,
        };
        return isMember is null ? character == letter : isMember == letter >= 'a';
    }

    // Returns true if a character matches one pattern item: a literal, a class such as %d, or a set such as [a-z].
    private readonly bool IsMatch(byte character, ReadOnlySpan<byte> item)
    {
        if (item.Length <= 2)
            return item.Length == 2 ? IsInClass(character, item[1]) : item[0] == '.' || item[0] == character;
        lua.Budget.Charge(item.Length / 2);
        var isNegated = item[1] == '^';
        for (var i = isNegated ? 2 : 1; i < item.Length - 1; i++)
        {
            var first = item[i];
            var isRange = first != '%' && i + 3 < item.Length && item[i + 1] == '-';
            i +=
                isRange ? 2
                : first == '%' ? 1
                : 0;
            if (first == '%' ? IsInClass(character, item[i]) : character >= first && character <= item[i])
                return !isNegated;
        }
        return isNegated;
    }

    private readonly ReadOnlySpan<byte> GetItem(int start)
    {
        var rest = _pattern[start..];
        if (rest is [(byte)'%'])
            throw new LuaErrorException("malformed pattern (ends with '%')");
        if (rest[0] != '[')
            return rest[..(rest[0] == '%' ? 2 : 1)];
        var end = rest is [_, (byte)'^', ..] ? 2 : 1;
        do end += end < rest.Length && rest[end] == '%' ? 2 : 1;
        while (end < rest.Length && rest[end] != ']');
        lua.Budget.Charge(end / 2);
        return end < rest.Length ? rest[..(end + 1)] : throw new LuaErrorException("malformed pattern (missing ']')");
    }

    // Matches the rest of the pattern at an offset of the text. Returns the offset after the match, or NoMatch.
    private int Match(int offset, int index, int depth)
    {
        if (depth > MaxDepth)
            throw new ScriptStoppedException(
                $"A pattern needs more than {MaxDepth} levels of backtracking. Use a shorter pattern."
            );
        while (offset != NoMatch && index < _pattern.Length)
        {
            lua.Budget.Charge(1);
            switch (_pattern[index..])
            {
                case [(byte)'(', ..]:
                    return MatchOpening(offset, index, depth + 1);
                case [(byte)')', ..]:
                    return MatchClosing(offset, index, depth + 1);
                case [(byte)'$']:
                    return offset == _text.Length ? offset : NoMatch;
                case [(byte)'%', (byte)'b', .. var rest]:
                    offset = rest is [var opening, var closing, ..]
                        ? SkipBalanced(offset, opening, closing)
                        : throw new LuaErrorException("unbalanced pattern");
                    index += 4;
                    continue;
                case [(byte)'%', (byte)'f', .. var rest]:
                    if (rest is not [(byte)'[', ..])
                        throw new LuaErrorException("missing '[' after '%f' in pattern");
                    var set = GetItem(index + 2);
                    var isFrontier = !IsMatch(GetCharacter(offset - 1), set) && IsMatch(GetCharacter(offset), set);
                    if (!isFrontier)
                        offset = NoMatch;
                    index += 2 + set.Length;
                    continue;
                case [(byte)'%', >= (byte)'0' and <= (byte)'9' and var digit, ..]:
                    offset = SkipCaptured(offset, digit - '1');
                    index += 2;
                    continue;
            }
            var item = GetItem(index);
            index += item.Length;
            if (_pattern[index..] is [(byte)'*' or (byte)'+' or (byte)'-' or (byte)'?', ..])
                return MatchRepetition(offset, item, index, depth + 1);
            offset = offset < _text.Length && IsMatch(_text[offset], item) ? offset + 1 : NoMatch;
        }
        return offset;
    }

    private int MatchRepetition(int offset, ReadOnlySpan<byte> item, int quantifierIndex, int depth)
    {
        var quantifier = _pattern[quantifierIndex];
        var limit = quantifier == '?' ? Math.Min(offset + 1, _text.Length) : _text.Length;
        var end = offset;
        if (quantifier != '-' && item is [(byte)'.'])
            end = limit;
        for (; ; end++)
        {
            lua.Budget.Charge(1);
            if (quantifier == '-' && Match(end, quantifierIndex + 1, depth) is not NoMatch and var shortest)
                return shortest;
            if (end == limit || !IsMatch(_text[end], item))
                break;
        }
        for (; quantifier != '-' && end >= (quantifier == '+' ? offset + 1 : offset); end--)
        {
            if (Match(end, quantifierIndex + 1, depth) is not NoMatch and var longest)
                return longest;
        }
        return NoMatch;
    }

    private int MatchOpening(int offset, int index, int depth)
    {
        if (_captureCount == MaxCaptures)
            throw new LuaErrorException("too many captures");
        var isPosition = _pattern[index..] is [_, (byte)')', ..];
        _captures[_captureCount++] = (offset, isPosition ? Position : Unfinished);
        var end = Match(offset, index + (isPosition ? 2 : 1), depth);
        if (end == NoMatch)
            _captureCount--;
        return end;
    }

    private int MatchClosing(int offset, int index, int depth)
    {
        var open = _captureCount - 1;
        while (open >= 0 && _captures[open].Length != Unfinished)
            open--;
        if (open < 0)
            throw new LuaErrorException("invalid pattern capture");
        _captures[open].Length = offset - _captures[open].Start;
        var end = Match(offset, index + 1, depth);
        if (end == NoMatch)
            _captures[open].Length = Unfinished;
        return end;
    }

    private readonly int SkipBalanced(int offset, byte opening, byte closing)
    {
        if (GetCharacter(offset) != opening)
            return NoMatch;
        for (var depth = 1; ++offset < _text.Length; )
        {
            lua.Budget.Charge(1);
            depth +=
                _text[offset] == closing ? -1
                : _text[offset] == opening ? 1
                : 0;
            if (depth == 0)
                return offset + 1;
        }
        return NoMatch;
    }

    private readonly int SkipCaptured(int offset, int index)
    {
        if (index < 0 || index >= _captureCount || _captures[index].Length == Unfinished)
            throw new LuaErrorException("invalid capture index");
        var (start, length) = _captures[index];
        lua.ChargeValue(length);
        return length != Position && _text[offset..].StartsWith(_text.Slice(start, length)) ? offset + length : NoMatch;
    }

    private readonly byte GetCharacter(int offset) => (uint)offset < (uint)_text.Length ? _text[offset] : (byte)0;

    [InlineArray(MaxCaptures)]
    private struct Captures
    {
        private (int Start, int Length) _first;
    }
}
