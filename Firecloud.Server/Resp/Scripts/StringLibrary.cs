using System.Buffers;
using System.Globalization;

namespace Firecloud.Server.Resp.Scripts;

/// <summary>Implements Lua 5.1's string library, except for the functions that use patterns.</summary>
internal static class StringLibrary
{
    public static readonly LuaFunction[] Functions =
    [
        new("string", "len", lua => lua.Push(lua.GetString(1).Length)),
        new("string", "lower", lua => ChangeCase(lua, from: 'A')),
        new("string", "upper", lua => ChangeCase(lua, from: 'a')),
        new("string", "reverse", Reverse),
        new("string", "sub", lua => lua.Push(Slice(lua.GetString(1), lua.GetInteger(2), lua.GetInteger(3, -1)))),
        new("string", "byte", GetCodes),
        new("string", "rep", Repeat),
        new("string", "char", FromCodes, IsRestartable: true),
        new("string", "format", Format, IsRestartable: true),
    ];

    private const int MaxFlags = 5;

    // For "%s", Lua 5.1 copies strings of at least this length unchanged. Shorter strings go through sprintf, which truncates
    // them at the first zero byte.
    private const int MinCopiedBytes = 100;

    private static readonly SearchValues<byte> QuotedCharacters = SearchValues.Create("\"\\\n\r\0"u8);

    /// <summary>Converts a Lua string position, which counts from the end if it is negative, to a 1-based position.</summary>
    public static long FromStart(long position, int length) => position < 0 ? Math.Max(0, position + length + 1) : position;

    private static ReadOnlySpan<byte> Slice(ReadOnlySpan<byte> text, long first, long last)
    {
        first = Math.Max(1, FromStart(first, text.Length));
        last = Math.Min(text.Length, FromStart(last, text.Length));
        return first <= last ? text[((int)first - 1)..(int)last] : [];
    }

    private static int ChangeCase(LuaStack lua, char from)
    {
        var text = lua.GetString(1);
        var result = lua.Buffer.Append(text.Length);
        for (var i = 0; i < text.Length; i++)
            result[i] = (uint)(text[i] - from) < 26 ? (byte)(text[i] ^ 0x20) : text[i];
        return lua.PushBuffer();
    }

    private static int Reverse(LuaStack lua)
    {
        var text = lua.GetString(1);
        var result = lua.Buffer.Append(text.Length);
        text.CopyTo(result);
        result.Reverse();
        return lua.PushBuffer();
    }

    private static int GetCodes(LuaStack lua)
    {
        var text = lua.GetString(1);
        var first = lua.GetInteger(2, 1);
        var codes = Slice(text, first, lua.GetInteger(3, first));
        if (codes.Length >= LuaStack.MaxValues)
            throw new LuaErrorException("stack overflow (string slice too long)");
        lua.Budget.Charge(codes.Length);
        if (codes.Length > 1)
            lua.EnsureSlots(codes.Length);
        foreach (var code in codes)
            lua.Push(code);
        return codes.Length;
    }

    private static int FromCodes(LuaStack lua)
    {
        for (var i = 1; i <= lua.Count; i++)
            lua.Buffer.Write(
                lua.GetInteger(i) is >= 0 and <= 255 and var code ? (byte)code : throw lua.BadArgument(i, "invalid value")
            );
        return lua.PushBuffer();
    }

    private static int Repeat(LuaStack lua)
    {
        var text = lua.GetString(1);
        var bytes = text.Length * Math.Clamp(lua.GetInteger(2), 0, int.MaxValue);
        lua.CheckLimit(bytes, bufferedBytes: bytes);
        var result = lua.Buffer.Append(bytes);
        text[..Math.Min(text.Length, result.Length)].CopyTo(result);
        for (var length = text.Length; length < result.Length; length *= 2)
            result[..Math.Min(length, result.Length - length)].CopyTo(result[length..]);
        return lua.PushBuffer();
    }

    private static int Format(LuaStack lua)
    {
        var template = lua.GetString(1);
        var position = 1;
        while (template.IndexOf((byte)'%') is >= 0 and var start)
        {
            lua.ChargeValue(start);
            var isLiteral = template[start..] is [_, (byte)'%', ..];
            lua.Buffer.Write(template[..(isLiteral ? start + 1 : start)]);
            template = template[(start + 1)..];
            if (isLiteral)
            {
                template = template[1..];
            }
            else
            {
                position++;
                var conversionLength = WriteConversion(lua, template, position);
                template = template[conversionLength..];
            }
        }
        lua.Buffer.Write(template);
        return lua.PushBuffer();
    }

    // Formats one argument, and returns the length of its format specifier, excluding the percent sign.
    private static int WriteConversion(LuaStack lua, ReadOnlySpan<byte> template, int position)
    {
        if (position > lua.Count)
            throw lua.BadArgument(position, "no value");
        var flags = template[..(template.Length - template.TrimStart("-+ #0"u8).Length)];
        if (flags.Length > MaxFlags)
            throw new LuaErrorException("invalid format (repeated flags)");
        var end = flags.Length;
        var width = ReadSize(template, ref end);
        int? precision = null;
        if (template[end..] is [(byte)'.', ..])
        {
            end++;
            precision = ReadSize(template, ref end);
        }
        var letter = end < template.Length ? (char)template[end] : '\0';
        var sizes = template[flags.Length..Math.Min(end + 1, template.Length)];
        switch (letter)
        {
            case 'd' or 'i' when end == 0:
                lua.GetInteger(position)
                    .TryFormat(lua.Buffer.GetSpan(20), out var digits, provider: CultureInfo.InvariantCulture);
                lua.Buffer.Advance(digits);
                break;
            case 'd' or 'i':
                WriteNumber(lua, flags, "-+ 0"u8, sizes, 0, lua.GetInteger(position));
                break;
            case 'u' or 'o' or 'x' or 'X':
                WriteNumber(
                    lua,
                    flags,
                    letter == 'u' ? "-0"u8 : "-#0"u8,
                    sizes,
                    0,
                    LuaNumbers.TruncateUnsigned(lua.GetNumber(position))
                );
                break;
            case 'e' or 'E' or 'f' or 'g' or 'G':
                WriteNumber(lua, flags, flags, sizes, lua.GetNumber(position), null);
                break;
            case 'c':
                var start = lua.Buffer.Length;
                var code = lua.GetInteger(position) is >= int.MinValue and <= int.MaxValue and var number ? number : 0;
                WritePadded(lua, [(byte)code], width, flags);
                lua.Buffer.Length = start + LuaNumbers.BeforeZero(lua.Buffer.Span[start..]).Length;
                break;
            case 's':
                var text = lua.GetString(position);
                var isCopied = precision is null && text.Length >= MinCopiedBytes;
                WritePadded(
                    lua,
                    isCopied ? text : LuaNumbers.BeforeZero(text[..Math.Min(text.Length, precision ?? MinCopiedBytes)]),
                    width,
                    flags
                );
                break;
            case 'q':
                WriteQuoted(lua, lua.GetString(position));
                break;
            default:
                throw new LuaErrorException(
                    char.IsAsciiDigit(letter)
                        ? "invalid format (width or precision too long)"
                        : $"invalid option '%{(letter == 0 ? "" : letter)}' to 'format'"
                );
        }
        return end + 1;
    }

    private static int ReadSize(ReadOnlySpan<byte> template, ref int position)
    {
        var size = 0;
        for (var digits = 0; digits < 2 && template[position..] is [>= (byte)'0' and <= (byte)'9', ..]; digits++)
            size = (10 * size) + template[position++] - '0';
        return size;
    }

    // Formats a number with Lua 5.4's string.format. Flags that have no effect are omitted, because Lua 5.4 rejects them.
    private static void WriteNumber(
        LuaStack lua,
        ReadOnlySpan<byte> flags,
        ReadOnlySpan<byte> effectiveFlags,
        ReadOnlySpan<byte> sizes,
        double number,
        long? integer
    )
    {
        var start = lua.Buffer.Length;
        lua.Buffer.Write((byte)'%');
        foreach (var flag in flags)
        {
            if (effectiveFlags.Contains(flag))
                lua.Buffer.Write(flag);
        }
        lua.Buffer.Write(sizes);
        var text = lua.FormatNatively(lua.Buffer.Span[start..], number, integer);
        lua.Buffer.Length = start;
        lua.Buffer.Write(text);
    }

    private static void WritePadded(LuaStack lua, ReadOnlySpan<byte> text, int width, ReadOnlySpan<byte> flags)
    {
        lua.ChargeValue(text.Length);
        var field = lua.Buffer.Append(Math.Max(width, text.Length));
        field[..width].Fill((byte)' ');
        text.CopyTo(flags.Contains((byte)'-') ? field : field[^text.Length..]);
    }

    private static void WriteQuoted(LuaStack lua, ReadOnlySpan<byte> text)
    {
        lua.Buffer.Write((byte)'"');
        while (text.IndexOfAny(QuotedCharacters) is >= 0 and var index)
        {
            lua.ChargeValue(index);
            lua.Buffer.Write(text[..index]);
            lua.Buffer.Write((byte)'\\');
            lua.Buffer.Write(
                text[index] == 0 ? "000"u8
                : text[index] == '\r' ? "r"u8
                : text.Slice(index, 1)
            );
            text = text[(index + 1)..];
        }
        lua.ChargeValue(text.Length);
        lua.Buffer.Write(text);
        lua.Buffer.Write((byte)'"');
    }
}
