// Adds decimal numbers that are stored as text.
//
// Addition is exact up to 28 significant digits, and longer numbers are rounded. Both operands and the sum must be between -10^28
// and 10^28. The sum is rounded to 17 decimal places (half to even) and formatted without an exponent or trailing zeros, like the
// result of INCRBYFLOAT in Redis.
//
// On most machines, Redis uses floating-point numbers with a 64-bit mantissa. Its last digits may therefore differ, and it
// accepts numbers beyond 10^28.
using System.Globalization;
using System.Text;

namespace Firecloud.Protocol.Model;

/// <summary>Parses and adds decimal numbers that are stored as ASCII text, within the range of -10^28 to 10^28.</summary>
internal static class Decimals
{
    private const decimal MaxMagnitude = 1e28m;
    private const int DecimalPlaces = 17;
    private const NumberStyles Style =
        NumberStyles.AllowLeadingSign | NumberStyles.AllowDecimalPoint | NumberStyles.AllowExponent;

    /// <summary>Adds two decimal numbers that are given as ASCII text.</summary>
    /// <param name="value">The current value as text, or null for 0.</param>
    /// <param name="addend">The number to add, as text.</param>
    /// <param name="sum">The sum as text.</param>
    /// <returns>False if an operand is not a number, or if an operand or the sum is out of range.</returns>
    public static bool TryAdd(byte[]? value, byte[] addend, out byte[] sum)
    {
        sum = [];
        var current = 0m;
        if ((value is not null && !TryRead(value, out current)) || !TryRead(addend, out var delta))
            return false;
        var rounded = decimal.Round(current + delta, DecimalPlaces);
        if (Math.Abs(rounded) > MaxMagnitude)
            return false;
        sum = Encoding.ASCII.GetBytes(rounded == 0 ? "0" : rounded.ToString("0.#################", CultureInfo.InvariantCulture));
        return true;
    }

    /// <summary>
    /// Parses a decimal number with an optional sign, decimal point and exponent. Surrounding whitespace is not allowed.
    /// </summary>
    public static bool TryRead(ReadOnlySpan<byte> text, out decimal number) =>
        decimal.TryParse(text, Style, CultureInfo.InvariantCulture, out number)
        && Math.Abs(number) <= MaxMagnitude
        && !text.Contains((byte)0); // decimal.TryParse would otherwise accept trailing NUL bytes.
}
