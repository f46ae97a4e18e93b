using System.Text;
using System.Text.RegularExpressions;

namespace Firecloud.Server.Resp.Wire;

/// <summary>Selects the error for a number that Firecloud cannot use, depending on whether Redis could parse it.</summary>
internal static partial class RespFloats
{
    /// <summary>The error for an increment that is valid in Redis but outside the range of Firecloud's decimals.</summary>
    public const string UnsupportedIncrement =
        "ERR Firecloud supports only decimal numbers from -1e28 to 1e28 as the value, the increment and the result. "
        + "Use a smaller number in decimal notation.";

    public const string InfiniteResult = "ERR increment would produce NaN or Infinity";
    public const string InfiniteIncrement = "ERR value is NaN or Infinity";

    private const string UnsupportedScore =
        "ERR Firecloud supports only scores in decimal notation without leading white space. Convert the score in the client.";

    // Redis rejects longer operands.
    private const int MaxBytes = 5 * 1024;

    /// <summary>Returns the error for an operand of INCRBYFLOAT or HINCRBYFLOAT that could not be added.</summary>
    /// <param name="text">The operand.</param>
    /// <param name="redisError">The error that Redis returns for an operand that is not a number.</param>
    /// <param name="infinityError">The error that Redis returns for an infinite operand.</param>
    public static string GetIncrementError(ReadOnlySpan<byte> text, string redisError, string infinityError = InfiniteResult) =>
        text.Length > MaxBytes || !Number().IsMatch(Encoding.Latin1.GetString(text)) ? redisError
        : text.ContainsAny("iI"u8) ? infinityError
        : UnsupportedIncrement;

    /// <summary>Returns the error for a score or a weight that <see cref="RespScore"/> has rejected.</summary>
    /// <inheritdoc cref="GetIncrementError" path="/param"/>
    public static string GetScoreError(ReadOnlySpan<byte> text, string redisError) =>
        text is [(byte)'0', (byte)'x' or (byte)'X', ..] or [(byte)'+' or (byte)'-', (byte)'0', (byte)'x' or (byte)'X', ..]
            ? UnsupportedScore
            : redisError;

    /// <summary>
    /// Gets the error for a score range bound that Firecloud rejects but Redis may accept. Returns false for other bounds.
    /// </summary>
    public static bool TryGetBoundError(ReadOnlySpan<byte> bound, out string error)
    {
        var number = bound is [(byte)'(', .. var rest] ? rest : bound;
        error = number is [(byte)' ' or (>= (byte)'\t' and <= (byte)'\r'), ..] ? UnsupportedScore : GetScoreError(number, "");
        return error.Length > 0;
    }

    // The syntax of strtold, without NaN.
    [GeneratedRegex(
        @"\A[+-]?(?:inf|infinity|(?:[0-9]+(?:\.[0-9]*)?|\.[0-9]+)(?:e[+-]?[0-9]+)?|0x[0-9a-f.]+(?:p[+-]?[0-9]+)?)\z",
        RegexOptions.IgnoreCase | RegexOptions.CultureInvariant
    )]
    private static partial Regex Number();
}
