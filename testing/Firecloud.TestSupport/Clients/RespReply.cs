using System.Globalization;
using System.Text;

namespace Firecloud.TestSupport.Clients;

/// <summary>A reply in the Redis protocol (RESP).</summary>
/// <param name="Kind">The RESP type prefix, which is one of + - : , # ( _ $ = * ~ &gt; %.</param>
/// <param name="Bytes">The content of a bulk string, or the rest of the line for a simple type. Null for a RESP null.</param>
/// <param name="Items">The elements of an array, or the alternating keys and values of a map.</param>
internal sealed record RespReply(char Kind, byte[]? Bytes, IReadOnlyList<RespReply> Items)
{
    public bool IsError => Kind == '-';

    public bool IsNull => Bytes is null && Kind is '_' or '$' or '*';

    public string Text => Encoding.UTF8.GetString(Bytes ?? []);

    public long Number => long.Parse(Text, CultureInfo.InvariantCulture);

    /// <summary>
    /// Formats the reply for comparison with expected text, for example +OK, -ERR …, :1, "bulk", nil, [a, b] or {k: v}.
    /// </summary>
    public override string ToString() =>
        Kind switch
        {
            _ when IsNull => "nil",
            '$' or '=' => Quote(Bytes!),
            '*' or '~' or '>' => $"[{string.Join(", ", Items)}]",
            '%' => $"{{{string.Join(", ", Items.Chunk(2).Select(p => $"{p[0]}: {p[1]}"))}}}",
            _ => $"{Kind}{Text}",
        };

    private static string Quote(byte[] bytes)
    {
        var text = new StringBuilder("\"");
        foreach (var value in bytes)
        {
            if (value is (byte)'"' or (byte)'\\')
                text.Append('\\').Append((char)value);
            else if (value is >= 0x20 and < 0x7f)
                text.Append((char)value);
            else
                text.Append(CultureInfo.InvariantCulture, $"\\x{value:x2}");
        }
        return text.Append('"').ToString();
    }
}
