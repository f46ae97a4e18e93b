// Encodes requests and decodes responses of the kv739 text protocol (docs/kv739.md). This file performs no I/O.
using System.Buffers.Text;

namespace Firecloud.Client.Native;

/// <summary>The kind of response that a received datagram contains.</summary>
internal enum AnswerKind
{
    /// <summary>The datagram is not a valid response, or belongs to a different request ID.</summary>
    None,

    /// <summary>The request succeeded. The datagram is an OK response that contains a value.</summary>
    Done,

    /// <summary>The request failed. The datagram is an FL response.</summary>
    Failed,
}

/// <summary>Encodes kv739 requests and decodes kv739 responses.</summary>
internal static class Texts
{
    /// <summary>The maximum length of a key, in bytes.</summary>
    public const int MaxKey = 128;

    /// <summary>The maximum length of a value, in bytes.</summary>
    public const int MaxValue = 2048;

    /// <summary>
    /// The maximum length of a request in bytes, which is a PUT with the longest key, the longest value and a 20-digit ID.
    /// </summary>
    public const int MaxRequest = 5 + MaxKey + 3 + MaxValue + 3 + 20 + 1;

    /// <summary>The maximum length of a response in bytes, which is an OK with a 20-digit ID and the longest value.</summary>
    public const int MaxAnswer = 4 + 20 + 3 + MaxValue + 1;

    /// <summary>Returns true if the bytes are a valid key, which has 1 to 128 bytes and contains no square brackets.</summary>
    public static bool IsKey(ReadOnlySpan<byte> bytes) => bytes.Length is > 0 and <= MaxKey && !HasBracket(bytes);

    /// <summary>
    /// Returns true if the bytes are a valid value, which has 0 to 2,048 bytes and contains no square brackets.
    /// </summary>
    public static bool IsValue(ReadOnlySpan<byte> bytes) => bytes.Length <= MaxValue && !HasBracket(bytes);

    /// <summary>Writes a request of the form <c>GET [key] [id]</c>.</summary>
    /// <param name="text">The destination buffer, which must hold <see cref="MaxRequest"/> bytes.</param>
    /// <param name="key">The key to read, which must satisfy <see cref="IsKey"/>.</param>
    /// <param name="id">The ID of the request.</param>
    /// <returns>The number of bytes written.</returns>
    public static int WriteGet(Span<byte> text, ReadOnlySpan<byte> key, ulong id)
    {
        var at = 0;
        Append(text, ref at, "GET ["u8);
        Append(text, ref at, key);
        AppendId(text, ref at, id);
        return at;
    }

    /// <summary>Writes a request of the form <c>PUT [key] [value] [id]</c>.</summary>
    /// <param name="text">The destination buffer, which must hold <see cref="MaxRequest"/> bytes.</param>
    /// <param name="key">The key to write, which must satisfy <see cref="IsKey"/>.</param>
    /// <param name="value">The value to write, which must satisfy <see cref="IsValue"/>.</param>
    /// <param name="id">The ID of the request.</param>
    /// <returns>The number of bytes written.</returns>
    public static int WritePut(Span<byte> text, ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, ulong id)
    {
        var at = 0;
        Append(text, ref at, "PUT ["u8);
        Append(text, ref at, key);
        Append(text, ref at, "] ["u8);
        Append(text, ref at, value);
        AppendId(text, ref at, id);
        return at;
    }

    /// <summary>Parses a response of the form <c>OK [id] [value]</c> or <c>FL [id]</c>.</summary>
    /// <param name="text">The datagram received from a server.</param>
    /// <param name="id">The ID of the request whose response is expected.</param>
    /// <param name="value">The value in an OK response, as a slice of the datagram with 0 to 2,048 bytes.</param>
    public static AnswerKind Read(ReadOnlySpan<byte> text, ulong id, out ReadOnlySpan<byte> value)
    {
        value = default;
        var done = text.StartsWith("OK ["u8);
        if (!done && !text.StartsWith("FL ["u8))
            return AnswerKind.None;
        text = text[4..];
        if (!Utf8Parser.TryParse(text, out ulong of, out var digits) || of != id)
            return AnswerKind.None;
        text = text[digits..];
        if (!done)
            return text.SequenceEqual("]"u8) ? AnswerKind.Failed : AnswerKind.None;
        if (!text.StartsWith("] ["u8) || text[^1] != ']' || !IsValue(text[3..^1]))
            return AnswerKind.None;
        value = text[3..^1];
        return AnswerKind.Done;
    }

    private static bool HasBracket(ReadOnlySpan<byte> bytes) => bytes.IndexOfAny((byte)'[', (byte)']') >= 0;

    private static void AppendId(Span<byte> text, ref int at, ulong id)
    {
        Append(text, ref at, "] ["u8);
        Utf8Formatter.TryFormat(id, text[at..], out var digits);
        at += digits;
        Append(text, ref at, "]"u8);
    }

    private static void Append(Span<byte> text, ref int at, ReadOnlySpan<byte> bytes)
    {
        bytes.CopyTo(text[at..]);
        at += bytes.Length;
    }
}
