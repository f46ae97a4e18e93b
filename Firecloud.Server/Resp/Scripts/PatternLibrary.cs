using System.Buffers;
using KeraLua;

namespace Firecloud.Server.Resp.Scripts;

/// <summary>
/// Implements the Lua string functions that use patterns. The variants that need Lua code (gmatch, and gsub with a function or a
/// table) are completed in sandbox.lua.
/// </summary>
internal static class PatternLibrary
{
    public static readonly LuaFunction[] Functions =
    [
        new("string", "find", lua => Find(lua, returnsPositions: true), IsRestartable: true),
        new("string", "match", lua => Find(lua, returnsPositions: false), IsRestartable: true),
        new("host", "gsub", Substitute, IsRestartable: true),
        new("host", "gmatch", Search, IsRestartable: true),
    ];

    private static readonly SearchValues<byte> SpecialCharacters = SearchValues.Create("^$*+?.([%-"u8);

    private static int Find(LuaStack lua, bool returnsPositions)
    {
        var text = lua.GetString(1);
        var pattern = GetPattern(lua);
        var offset = (int)Math.Clamp(StringLibrary.FromStart(lua.GetInteger(3, 1), text.Length) - 1, 0, text.Length);
        if (returnsPositions && ((lua.Count >= 4 && lua.ToBoolean(4)) || !pattern.ContainsAny(SpecialCharacters)))
            return FindPlain(lua, text, lua.GetString(2), offset);
        var matcher = new PatternMatcher(lua, text, pattern);
        if (!matcher.TryFind(offset))
            return lua.PushNil();
        if (!returnsPositions)
            return matcher.PushCaptures(defaultsToMatch: true);
        lua.Push(matcher.Start + 1);
        lua.Push(matcher.End);
        return 2 + matcher.PushCaptures(defaultsToMatch: false);
    }

    private static int FindPlain(LuaStack lua, ReadOnlySpan<byte> text, ReadOnlySpan<byte> needle, int offset)
    {
        for (; text[offset..].IndexOf(needle[..Math.Min(1, needle.Length)]) is >= 0 and var distance; offset++)
        {
            offset += distance;
            var length = text[offset..].CommonPrefixLength(needle);
            lua.ChargeValue(distance + length);
            if (length == needle.Length)
                return lua.Push(offset + 1) + lua.Push(offset + length);
        }
        return lua.PushNil();
    }

    // Finds the next match, and returns its start position, end position and captures. The Lua arguments are the text, the
    // pattern, the position to search from, and whether a leading ^ anchors the pattern.
    private static int Search(LuaStack lua)
    {
        var text = lua.GetString(1);
        var pattern = GetPattern(lua);
        var offset = (int)Math.Min(lua.GetInteger(3) - 1, text.Length + 1);
        var matcher = new PatternMatcher(lua, text, pattern, mayBeAnchored: lua.ToBoolean(4));
        return matcher.TryFind(offset)
            ? lua.Push(matcher.Start + 1) + lua.Push(matcher.End) + matcher.PushCaptures(defaultsToMatch: true)
            : 0;
    }

    // Implements gsub for a string replacement. If the replacement is a function or a table, this method only returns the maximum
    // number of replacements, and sandbox.lua performs them.
    private static int Substitute(LuaStack lua)
    {
        var text = lua.GetString(1);
        var pattern = GetPattern(lua);
        var matcher = new PatternMatcher(lua, text, pattern);
        var maxCount = Math.Min(lua.GetInteger(4, long.MaxValue), matcher.IsAnchored ? 1 : long.MaxValue);
        if (lua.GetArgumentType(3) is LuaType.Function or LuaType.Table)
            return lua.Push(maxCount);
        if (lua.GetArgumentType(3) is not (LuaType.String or LuaType.Number))
            throw lua.BadArgument(3, "string/function/table expected");
        var copied = 0;
        var count = 0;
        for (var offset = 0; count < maxCount && matcher.TryFind(offset); count++)
        {
            lua.Buffer.Write(text[copied..matcher.Start]);
            WriteReplacement(lua, matcher, text[matcher.Start..matcher.End]);
            copied = matcher.End;
            offset = Math.Max(matcher.End, matcher.Start + 1);
        }
        lua.Buffer.Write(text[copied..]);
        return lua.PushBuffer() + lua.Push(count);
    }

    private static void WriteReplacement(LuaStack lua, in PatternMatcher matcher, ReadOnlySpan<byte> match)
    {
        var template = lua.GetString(3);
        while (template.IndexOf((byte)'%') is >= 0 and var index)
        {
            var letter = index + 1 < template.Length ? template[index + 1] : (byte)0;
            lua.ChargeValue(index + (letter == '0' ? match.Length : 0));
            lua.Buffer.Write(template[..index]);
            template = template[Math.Min(index + 2, template.Length)..];
            if (letter is < (byte)'1' or > (byte)'9')
            {
                lua.Buffer.Write(letter == '0' ? match : [letter]);
                continue;
            }
            matcher.PushCapture(letter - '1');
            lua.Buffer.Write(lua.ToText(-1));
            lua.Pop();
        }
        lua.ChargeValue(template.Length);
        lua.Buffer.Write(template);
    }

    private static ReadOnlySpan<byte> GetPattern(LuaStack lua)
    {
        var pattern = lua.GetString(2);
        lua.ChargeValue(pattern.Length);
        return LuaNumbers.BeforeZero(pattern);
    }
}
