// Encodes requests and decodes responses of the kv739 text protocol (docs/reference/kv739.md). This file performs no I/O.
using System.Buffers.Text;

namespace Firecloud.Native;

/// <summary>The kind of response that a received datagram contains.</summary>
internal enum ResponseKind
{
    /// <summary>The datagram is not a valid response, or belongs to a different request ID.</summary>
    None,

    /// <summary>The request succeeded. The datagram is an OK response that contains a value.</summary>
    Done,

    /// <summary>The request failed. The datagram is an FL response.</summary>
    Failed,
}

/// <summary>Encodes kv739 requests and decodes kv739 responses.</summary>
internal static class TextCodec
{
    /// <summary>The maximum length of a key, in bytes.</summary>
    public const int MaxKeyLength = 128;

    /// <summary>The maximum length of a value, in bytes.</summary>
    public const int MaxValueLength = 2048;

    /// <summary>
    /// The maximum length of a request, in bytes. The longest request is a PUT with the longest key, the longest value and a
    /// 20-digit ID.
    /// </summary>
    public const int MaxRequestLength = 5 + MaxKeyLength + 3 + MaxValueLength + 3 + 20 + 1;

    /// <summary>
    /// The maximum length of a response, in bytes. The longest response is an OK with a 20-digit ID and the longest value.
    /// </summary>
    public const int MaxResponseLength = 4 + 20 + 3 + MaxValueLength + 1;

    /// <summary>Returns true if the bytes are a valid key, which has 1 to 128 bytes and contains no square brackets.</summary>
    public static bool IsValidKey(ReadOnlySpan<byte> bytes) => bytes.Length is > 0 and <= MaxKeyLength && !HasBracket(bytes);

    /// <summary>
    /// Returns true if the bytes are a valid value, which has 0 to 2,048 bytes and contains no square brackets.
    /// </summary>
    public static bool IsValidValue(ReadOnlySpan<byte> bytes) => bytes.Length <= MaxValueLength && !HasBracket(bytes);

    /// <summary>Writes a request of the form <c>GET [key] [id]</c>.</summary>
    /// <param name="text">The destination buffer, which must hold <see cref="MaxRequestLength"/> bytes.</param>
    /// <param name="key">The key to read, which must satisfy <see cref="IsValidKey"/>.</param>
    /// <param name="id">The ID of the request.</param>
    /// <returns>The number of bytes written.</returns>
    public static int WriteGet(Span<byte> text, ReadOnlySpan<byte> key, ulong id)
    {
        var offset = 0;
        Append(text, ref offset, "GET ["u8);
        Append(text, ref offset, key);
        AppendId(text, ref offset, id);
        return offset;
    }

    /// <summary>Writes a request of the form <c>PUT [key] [value] [id]</c>.</summary>
    /// <param name="text">The destination buffer, which must hold <see cref="MaxRequestLength"/> bytes.</param>
    /// <param name="key">The key to write, which must satisfy <see cref="IsValidKey"/>.</param>
    /// <param name="value">The value to write, which must satisfy <see cref="IsValidValue"/>.</param>
    /// <param name="id">The ID of the request.</param>
    /// <returns>The number of bytes written.</returns>
    public static int WritePut(Span<byte> text, ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, ulong id)
    {
        var offset = 0;
        Append(text, ref offset, "PUT ["u8);
        Append(text, ref offset, key);
        Append(text, ref offset, "] ["u8);
        Append(text, ref offset, value);
        AppendId(text, ref offset, id);
        return offset;
    }

    /// <summary>Parses a response of the form <c>OK [id] [value]</c> or <c>FL [id]</c>.</summary>
    /// <param name="text">The datagram received from a server.</param>
    /// <param name="id">The ID of the request whose response is expected.</param>
    /// <param name="value">The value in an OK response, as a slice of the datagram with 0 to 2,048 bytes.</param>
    public static ResponseKind ParseResponse(ReadOnlySpan<byte> text, ulong id, out ReadOnlySpan<byte> value)
    {
        value = default;
        var isOk = text.StartsWith("OK ["u8);
        if (!isOk && !text.StartsWith("FL ["u8))
            return ResponseKind.None;
        text = text[4..];
        if (!Utf8Parser.TryParse(text, out ulong responseId, out var digits) || responseId != id)
            return ResponseKind.None;
        text = text[digits..];
        if (!isOk)
            return text.SequenceEqual("]"u8) ? ResponseKind.Failed : ResponseKind.None;
        if (!text.StartsWith("] ["u8) || text[^1] != ']' || !IsValidValue(text[3..^1]))
            return ResponseKind.None;
        value = text[3..^1];
        return ResponseKind.Done;
    }

    private static bool HasBracket(ReadOnlySpan<byte> bytes) => bytes.IndexOfAny((byte)'[', (byte)']') >= 0;

    private static void AppendId(Span<byte> text, ref int offset, ulong id)
    {
        Append(text, ref offset, "] ["u8);
        Utf8Formatter.TryFormat(id, text[offset..], out var digits);
        offset += digits;
        Append(text, ref offset, "]"u8);
    }

    private static void Append(Span<byte> text, ref int offset, ReadOnlySpan<byte> bytes)
    {
        bytes.CopyTo(text[offset..]);
        offset += bytes.Length;
    }
}
