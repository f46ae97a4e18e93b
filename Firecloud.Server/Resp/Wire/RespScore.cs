using System.Buffers;
using System.Globalization;
using System.Text;

namespace Firecloud.Server.Resp.Wire;

/// <summary>Parses and formats the scores of sorted sets as Redis 7.0 does.</summary>
internal static class RespScore
{
    private static readonly SearchValues<byte> DecimalBytes = SearchValues.Create("0123456789+-.eE"u8);

    /// <summary>Parses a decimal number or an infinity. NaN and hexadecimal numbers are rejected.</summary>
    /// <param name="text">The ASCII text to parse, for example "1.5e3" or "-inf".</param>
    /// <param name="score">Receives the parsed number.</param>
    /// <param name="allowsOutOfRange">True to accept a number that is so large or small that it rounds to infinity or 0.</param>
    public static bool TryParse(ReadOnlySpan<byte> text, out double score, bool allowsOutOfRange = false)
    {
        var magnitude = text is [(byte)'+' or (byte)'-', .. var unsigned] ? unsigned : text;
        score = text is [(byte)'-', ..] ? double.NegativeInfinity : double.PositiveInfinity;
        if (Ascii.EqualsIgnoreCase(magnitude, "inf"u8) || Ascii.EqualsIgnoreCase(magnitude, "infinity"u8))
            return true;
        if (
            text.ContainsAnyExcept(DecimalBytes)
            || !double.TryParse(text, NumberStyles.Float, CultureInfo.InvariantCulture, out score)
        )
            return false;
        var mantissa = text.IndexOfAny("eE"u8) is >= 0 and var end ? text[..end] : text;
        return allowsOutOfRange || (score == 0 ? !mantissa.ContainsAnyInRange((byte)'1', (byte)'9') : double.IsFinite(score));
    }

    /// <summary>Formats a score with up to 17 significant digits, or as "inf" or "-inf".</summary>
    public static string Format(double score) =>
        double.IsInfinity(score) ? (score > 0 ? "inf" : "-inf")
        : score == 0 ? "0"
        : score.ToString("g17", CultureInfo.InvariantCulture);
}
