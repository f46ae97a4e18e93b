using System.Buffers;
using System.Globalization;
using System.Text;

namespace Firecloud.Common.Logs;

/// <summary>Escapes untrusted data for line-oriented output, so that it cannot forge lines or control a terminal.</summary>
/// <remarks>The escapes are \n, \r, \t, \\ and \xHH for one byte. The shell command <c>printf %b</c> reverses them.</remarks>
internal static class Escaping
{
    /// <summary>Escapes a key or value losslessly, for output that separates fields with tabs.</summary>
    public static string Field(ReadOnlySpan<byte> bytes) => Escape(bytes, "\\");

    /// <summary>Escapes a key or name losslessly, for output that separates fields with spaces.</summary>
    public static string Word(ReadOnlySpan<byte> bytes) => bytes.IsEmpty ? "\"\"" : Escape(bytes, "\\ \"");

    /// <summary>
    /// Escapes line breaks and control characters so that a message fits on one line. Backslashes are not escaped, so text that
    /// is already escaped stays unchanged.
    /// </summary>
    public static string Line(string text) =>
        text.AsSpan().ContainsAnyExceptInRange(' ', '~') ? Escape(Encoding.UTF8.GetBytes(text), "") : text;

    private static string Escape(ReadOnlySpan<byte> bytes, string reserved)
    {
        var text = new StringBuilder(bytes.Length);
        Span<char> characters = stackalloc char[2];
        while (!bytes.IsEmpty)
        {
            var isValid = Rune.DecodeFromUtf8(bytes, out var rune, out var length) == OperationStatus.Done;
            if (isValid && IsVisible(rune) && !(rune.IsAscii && reserved.Contains((char)rune.Value, StringComparison.Ordinal)))
            {
                text.Append(characters[..rune.EncodeToUtf16(characters)]);
            }
            else
            {
                foreach (var value in bytes[..length])
                    text.Append(EscapeByte(value));
            }
            bytes = bytes[length..];
        }
        return text.ToString();
    }

    private static string EscapeByte(byte value) =>
        (char)value switch
        {
            '\n' => @"\n",
            '\r' => @"\r",
            '\t' => @"\t",
            '\\' => @"\\",
            _ => @"\x" + value.ToString("x2", CultureInfo.InvariantCulture),
        };

    // Unicode format characters are escaped, because they include the bidirectional overrides, which can reorder displayed text.
    // The zero-width non-joiner and joiner are exempt, because several scripts use them in ordinary text.
    private static bool IsVisible(Rune rune) =>
        Rune.GetUnicodeCategory(rune) switch
        {
            UnicodeCategory.Control or UnicodeCategory.LineSeparator or UnicodeCategory.ParagraphSeparator => false,
            UnicodeCategory.Format => rune.Value is 0x200C or 0x200D,
            _ => true,
        };
}
