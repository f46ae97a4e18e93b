using System.Buffers;
using System.Globalization;
using System.Text;
using Firecloud.Common.Primitives;

namespace Firecloud.Server.Resp.Scripts;

/// <summary>
/// Parses, formats and truncates numbers exactly as Lua 5.1 does on x86-64. In Lua 5.1, every number is a double.
/// </summary>
internal static class LuaNumbers
{
    public const int MaxTextBytes = 32;

    private const double TwoToThe63 = 9223372036854775808.0;
    private const int ExactFormatInstructions = 16 * LuaStack.InstructionsPerValue;

    private static readonly SearchValues<byte>[] DigitsByRadix = [.. Enumerable.Range(0, 37).Select(GetDigits)];

    public static ReadOnlySpan<byte> WhiteSpace => " \t\n\v\f\r"u8;

    public static long Truncate(double number) => number is >= -TwoToThe63 and < TwoToThe63 ? (long)number : long.MinValue;

    /// <summary>
    /// Converts a number to an unsigned 64-bit integer as C does, and returns the result reinterpreted as a long.
    /// </summary>
    public static long TruncateUnsigned(double number) =>
        number >= TwoToThe63 ? Truncate(number - TwoToThe63) ^ long.MinValue : Truncate(number);

    /// <summary>Returns the bytes before the first zero byte, or the whole string if it contains no zero byte.</summary>
    public static ReadOnlySpan<byte> BeforeZero(ReadOnlySpan<byte> text) =>
        text.IndexOf((byte)0) is >= 0 and var length ? text[..length] : text;

    /// <summary>Formats a number with 14 significant digits, as Lua's tostring does.</summary>
    public static ReadOnlySpan<byte> Format(LuaStack lua, double number, Span<byte> buffer)
    {
        var magnitude = Math.Abs(number);
        if (double.IsInteger(number) && magnitude < 1e14 && (number != 0 || !double.IsNegative(number)))
            return FormatInteger((long)number, buffer);
        // Fast path: if .NET's shortest round-trip format fits in 14 characters, it is identical to the output of "%.14g".
        var isPlain = magnitude is >= 1e-4 and < 1e14;
        if (isPlain && number.TryFormat(buffer[..14], out var length, provider: CultureInfo.InvariantCulture))
            return buffer[..length];
        return lua.FormatNatively("%.14g"u8, number);
    }

    /// <summary>Formats a number with the fewest digits that identify it, as Redis 8 does for an argument of a command.</summary>
    public static ReadOnlySpan<byte> FormatExactly(LuaStack lua, double number, Span<byte> buffer)
    {
        if (!double.IsFinite(number))
            return Format(lua, number, buffer);
        if (double.IsInteger(number) && Math.Abs(number) <= TwoToThe63 / 2)
            return FormatInteger((long)number, buffer);
        lua.Budget.Charge(ExactFormatInstructions);
        var (digits, scale) = GetShortestDigits(Math.Abs(number));
        return buffer[..Encoding.ASCII.GetBytes((number < 0 ? "-" : "") + PlaceDigits(digits, scale), buffer)];
    }

    /// <summary>Parses a number, ignoring leading and trailing white space.</summary>
    public static bool TryParse(LuaStack lua, ReadOnlySpan<byte> text, out double number)
    {
        lua.Budget.Charge(text.Length / 4);
        text = BeforeZero(text).Trim(WhiteSpace);
        return Scan(lua, text, out number) == text.Length && !text.IsEmpty;
    }

    /// <summary>
    /// Parses a number at the start of the text as strtod does. Returns the number of bytes consumed, or 0 if parsing fails.
    /// </summary>
    public static int Scan(LuaStack lua, ReadOnlySpan<byte> text, out double number)
    {
        var start = text is [(byte)'-' or (byte)'+', ..] ? 1 : 0;
        var length = ScanMagnitude(lua, text[start..], out number);
        number = double.CopySign(number, text is [(byte)'-', ..] ? -1 : 1);
        return length == 0 ? 0 : start + length;
    }

    /// <summary>Parses an unsigned integer as strtoul does. On overflow, the result is the maximum 64-bit value.</summary>
    public static bool TryParse(ReadOnlySpan<byte> text, int radix, out double number)
    {
        text = BeforeZero(text).Trim(WhiteSpace);
        var digits = text is [(byte)'-' or (byte)'+', ..] ? text[1..] : text;
        if (radix == 16 && StartsWith(digits, "0x"))
            digits = digits[2..];
        var magnitude = UInt128.Zero;
        var significant = digits.TrimStart((byte)'0');
        foreach (var digit in significant[..Math.Min(significant.Length, 65)]) // 65 digits overflow in any radix.
        {
            if (magnitude <= ulong.MaxValue)
                magnitude = (magnitude * (uint)radix) + (uint)GetDigit(digit);
        }
        number = magnitude > ulong.MaxValue ? ulong.MaxValue : (ulong)(text is [(byte)'-', ..] ? -magnitude : magnitude);
        return !digits.IsEmpty && SkipDigits(digits, 0, radix) == digits.Length;
    }

    public static bool StartsWith(ReadOnlySpan<byte> text, string word) =>
        text.Length >= word.Length && Ascii.EqualsIgnoreCase(text[..word.Length], word);

    private static ReadOnlySpan<byte> FormatInteger(long number, Span<byte> buffer) =>
        number.TryFormat(buffer, out var length, provider: CultureInfo.InvariantCulture) ? buffer[..length] : [];

    // Returns the significant digits of a positive number, and the power of ten of the last one.
    private static (string Digits, int Scale) GetShortestDigits(double number)
    {
        var parts = number.ToString(CultureInfo.InvariantCulture).Split('E');
        var exponent = parts is [_, var text] ? int.Parse(text, CultureInfo.InvariantCulture) : 0;
        var point = parts[0].IndexOf('.', StringComparison.Ordinal);
        var wholeLength = point < 0 ? parts[0].Length : point;
        var digits = parts[0].Replace(".", "", StringComparison.Ordinal).TrimEnd('0');
        return (digits.TrimStart('0'), exponent + wholeLength - digits.Length);
    }

    // Chooses between the plain and the scientific notation with the thresholds of Redis.
    private static string PlaceDigits(string digits, int scale)
    {
        var wholeLength = digits.Length + scale;
        var exponent = wholeLength - 1;
        if (scale is >= 0 and < 8)
            return digits.PadRight(wholeLength, '0');
        if (scale < 0 && (scale > -7 || Math.Abs(exponent) < 4))
            return wholeLength > 0 ? digits.Insert(wholeLength, ".") : $"0.{digits.PadLeft(-scale, '0')}";
        var mantissa = digits.Length > 1 ? digits.Insert(1, ".") : digits;
        return string.Create(CultureInfo.InvariantCulture, $"{mantissa}e{exponent:+0;-0}");
    }

    private static unsafe int ScanMagnitude(LuaStack lua, ReadOnlySpan<byte> text, out double number)
    {
        if (text is [> (byte)'9', ..])
        {
            number = StartsWith(text, "nan") ? double.NaN : double.PositiveInfinity;
            return StartsWith(text, "infinity") ? 8
                : StartsWith(text, "inf") || double.IsNaN(number) ? 3
                : 0;
        }
        if (StartsWith(text, "0x") && SkipNumeral(text, 2, 16, 'p') is > 2 and var end)
        {
            // Append an exponent if there is none, because Lua 5.4 would otherwise parse the text as an integer, which can
            // overflow.
            var exponent = text[..end].ContainsAny("pP"u8) ? "\0"u8 : "p0\0"u8;
            fixed (byte* numeral = (byte[])[.. text[..end], .. exponent])
                Invariant.That(LuaApi.lua_stringtonumber(lua.L, numeral) != 0);
            number = lua.ToNumber(-1);
            lua.Pop();
            return end;
        }
        var length = SkipNumeral(text, 0, 10, 'e');
        number =
            length == 0 ? 0
            : length <= 15 && long.TryParse(text[..length], NumberStyles.None, CultureInfo.InvariantCulture, out var whole)
                ? whole
            : double.Parse(text[..length], NumberStyles.Float, CultureInfo.InvariantCulture);
        return length;
    }

    private static int SkipNumeral(ReadOnlySpan<byte> text, int start, int radix, char exponentLetter)
    {
        var end = SkipDigits(text, start, radix);
        var hasPoint = text[end..] is [(byte)'.', ..];
        if (hasPoint)
            end = SkipDigits(text, end + 1, radix);
        if (end - start == (hasPoint ? 1 : 0))
            return start;
        if (end == text.Length || (text[end] | 0x20) != exponentLetter)
            return end;
        var exponentStart = text[(end + 1)..] is [(byte)'-' or (byte)'+', ..] ? end + 2 : end + 1;
        var exponentEnd = SkipDigits(text, exponentStart, 10);
        return exponentEnd > exponentStart ? exponentEnd : end;
    }

    // Uses a vectorized search to stay fast on long inputs, because a script cannot be suspended while a number is parsed.
    private static int SkipDigits(ReadOnlySpan<byte> text, int position, int radix) =>
        text[position..].IndexOfAnyExcept(DigitsByRadix[radix]) is >= 0 and var count ? position + count : text.Length;

    private static SearchValues<byte> GetDigits(int radix) =>
        SearchValues.Create([.. Enumerable.Range(0, 128).Select(code => (byte)code).Where(code => GetDigit(code) < radix)]);

    private static int GetDigit(byte character) =>
        char.IsAsciiDigit((char)character) ? character - '0'
        : char.IsAsciiLetter((char)character) ? (character | 0x20) - 'a' + 10
        : byte.MaxValue;
}
