using System.Buffers.Text;

namespace Firecloud.Server.Kv739;

/// <summary>A parsed request datagram of the legacy kv739 text protocol.</summary>
/// <param name="IsPut">True for a PUT request, false for a GET request.</param>
/// <param name="Key">The key, 1 to 128 bytes long. It contains no square brackets.</param>
/// <param name="Value">The value of a PUT request, 0 to 2,048 bytes long. It contains no square brackets.</param>
/// <param name="Id">The request ID, which the client chooses.</param>
internal sealed record Kv739Request(bool IsPut, byte[] Key, byte[] Value, ulong Id)
{
    /// <summary>The maximum length of a key, in bytes.</summary>
    public const int MaxKey = 128;

    /// <summary>The maximum length of a value, in bytes.</summary>
    public const int MaxValue = 2048;

    /// <summary>Parses a datagram of the form <c>GET [key] [id]</c> or <c>PUT [key] [value] [id]</c>.</summary>
    /// <param name="text">The content of the datagram.</param>
    /// <returns>The request, or null if the datagram is malformed. The server does not respond to malformed datagrams.</returns>
    public static Kv739Request? TryParse(ReadOnlySpan<byte> text)
    {
        // Some clients terminate the request with a NUL byte or a line feed.
        text = text.TrimEnd("\0\r\n "u8);
        var isPut = text.StartsWith("PUT "u8);
        if (!isPut && !text.StartsWith("GET "u8))
            return null;
        text = text[4..];
        var position = 0;
        var value = 0..0;
        if (!TryReadField(text, ref position, out var key))
            return null;
        if (isPut && !TryReadField(text, ref position, out value))
            return null;
        if (!TryReadField(text, ref position, out var number) || position != text.Length)
            return null;
        if (text[key].Length is 0 or > MaxKey || text[value].Length > MaxValue)
            return null;
        var isNumber = Utf8Parser.TryParse(text[number], out ulong id, out var used) && used == text[number].Length;
        return isNumber ? new Kv739Request(isPut, text[key].ToArray(), text[value].ToArray(), id) : null;
    }

    /// <summary>
    /// Returns true if a kv739 response can carry the value, which must be within the length limit and contain no square
    /// brackets.
    /// </summary>
    public static bool CanEncodeValue(ReadOnlySpan<byte> value) =>
        value.Length <= MaxValue && value.IndexOfAny((byte)'[', (byte)']') < 0;

    // Reads a field in square brackets and the single space that follows it. The last field has no trailing space.
    private static bool TryReadField(ReadOnlySpan<byte> text, ref int position, out Range field)
    {
        field = 0..0;
        var rest = text[position..];
        var length = rest.IndexOf((byte)']');
        if (length < 0 || rest[0] != '[' || rest[1..length].Contains((byte)'['))
            return false;
        field = (position + 1)..(position + length);
        position += length + 1;
        if (position == text.Length)
            return true;
        return text[position++] == ' ' && position < text.Length;
    }
}
