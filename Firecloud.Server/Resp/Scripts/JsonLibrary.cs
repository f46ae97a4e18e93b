using System.Buffers;
using KeraLua;
using static Firecloud.Server.Resp.Scripts.LuaApi;

namespace Firecloud.Server.Resp.Scripts;

/// <summary>
/// Implements cjson.encode and cjson.decode with lua-cjson's default settings. System.Text.Json is not used, because lua-cjson
/// accepts strings that are not valid UTF-8 and any number format that strtod accepts.
/// </summary>
internal static class JsonLibrary
{
    public const int MaxDepth = 1000;

    public static readonly LuaFunction[] Functions =
    [
        new("cjson", "encode", Encode, IsRestartable: true),
        new("cjson", "decode", Decode, IsRestartable: true),
    ];

    private static readonly SearchValues<byte> EscapedCharacters = SearchValues.Create([
        .. Enumerable.Range(0, ' ').Select(code => (byte)code),
        .. "\"\\/\x7f"u8,
    ]);

    /// <summary>Gets the characters that have a short escape sequence, in the order of <see cref="EscapeLetters"/>.</summary>
    public static ReadOnlySpan<byte> Unescaped => "\"\\/\b\f\n\r\t"u8;

    public static ReadOnlySpan<byte> EscapeLetters => "\"\\/bfnrt"u8;

    private static int Encode(LuaStack lua)
    {
        if (lua.Count != 1)
            throw lua.BadArgument(1, "expected 1 argument");
        WriteValue(lua, 1, depth: 1);
        return lua.PushBuffer();
    }

    private static int Decode(LuaStack lua)
    {
        if (lua.Count != 1)
            throw lua.BadArgument(1, "expected 1 argument");
        var text = lua.GetString(1);
        if (text is [0, _, ..] or [_, 0, ..])
            throw new LuaErrorException("JSON parser does not support UTF-16 or UTF-32");
        new JsonParser(lua, LuaNumbers.BeforeZero(text)).PushDocument();
        return 1;
    }

    private static LuaErrorException CannotSerialize(LuaType type, string reason) =>
        new($"Cannot serialise {LuaStack.GetTypeName(type)}: {reason}");

    private static void WriteValue(LuaStack lua, int index, int depth)
    {
        lua.ChargeValue();
        var type = lua.GetType(index);
        if (type == LuaType.String)
            WriteString(lua, ToSpan(lua.L, index));
        else if (type == LuaType.Number)
            WriteNumber(lua, lua.ToNumber(index));
        else if (type == LuaType.Table)
            WriteTable(lua, index, depth);
        else if (type == LuaType.Boolean)
            lua.Buffer.Write(lua.ToBoolean(index) ? "true"u8 : "false"u8);
        else if (type <= LuaType.LightUserData)
            lua.Buffer.Write("null"u8);
        else
            throw CannotSerialize(type, "type not supported");
    }

    private static void WriteNumber(LuaStack lua, double number) =>
        lua.Buffer.Write(
            double.IsFinite(number)
                ? LuaNumbers.Format(lua, number, stackalloc byte[LuaNumbers.MaxTextBytes])
                : throw CannotSerialize(LuaType.Number, "must not be NaN or Inf")
        );

    private static void WriteString(LuaStack lua, ReadOnlySpan<byte> text)
    {
        lua.Buffer.Write((byte)'"');
        while (text.IndexOfAny(EscapedCharacters) is >= 0 and var index)
        {
            lua.ChargeValue(index);
            var character = text[index];
            var letter =
                character is (byte)'"' or (byte)'\\' ? character
                : Unescaped.IndexOf(character) is >= 0 and var known ? EscapeLetters[known]
                : (byte)'u';
            var output = lua.Buffer.Append(index + 2);
            text[..index].CopyTo(output);
            output[^2] = (byte)'\\';
            output[^1] = letter;
            if (letter == 'u')
                character.TryFormat(lua.Buffer.Append(4), out _, "x4", null);
            text = text[(index + 1)..];
        }
        lua.ChargeValue(text.Length);
        lua.Buffer.Write(text);
        lua.Buffer.Write((byte)'"');
    }

    private static void WriteTable(LuaStack lua, int table, int depth)
    {
        if (depth > MaxDepth)
            throw new LuaErrorException($"Cannot serialise, excessive nesting ({depth})");
        lua.EnsureSlots();
        var (count, length) = TableEntries.Measure(lua, table);
        if (length <= 0)
        {
            WriteObject(lua, table, depth);
            return;
        }
        if (length > 10 && length > 2L * count)
            throw CannotSerialize(LuaType.Table, "excessively sparse array");
        for (var i = 1; i <= length; i++)
        {
            lua.Buffer.Write(i == 1 ? (byte)'[' : (byte)',');
            lua_rawgeti(lua.L, table, i);
            WriteValue(lua, lua.Top, depth + 1);
            lua.Pop();
        }
        lua.Buffer.Write((byte)']');
    }

    private static void WriteObject(LuaStack lua, int table, int depth)
    {
        var firstEntry = lua.Entries.Count;
        lua.Buffer.Write((byte)'{');
        for (lua.PushNil(); lua_next(lua.L, table) != 0; lua.Pop())
        {
            var start = lua.Buffer.Length;
            var keyType = lua.GetType(-2);
            if (keyType is not (LuaType.String or LuaType.Number))
                throw CannotSerialize(keyType, "table key must be a number or string");
            if (keyType == LuaType.Number)
                lua.Buffer.Write("\""u8);
            WriteValue(lua, -2, depth);
            lua.Buffer.Write(keyType == LuaType.Number ? "\":"u8 : ":"u8);
            WriteValue(lua, lua.Top, depth + 1);
            lua.Buffer.Write((byte)',');
            TableEntries.AddEntry(lua, new MapEntry(start, lua.Buffer.Length, start..(lua.Buffer.Length - 1)));
        }
        var lastCommaBytes = lua.Entries.Count > firstEntry ? 1 : 0;
        TableEntries.SortEntries(lua, firstEntry);
        lua.Buffer.Length -= lastCommaBytes;
        lua.Buffer.Write((byte)'}');
    }
}
