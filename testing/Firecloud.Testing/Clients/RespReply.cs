using System.Globalization;
using System.Text;

namespace Firecloud.Testing;

/// <summary>An answer of the Redis protocol.</summary>
/// <param name="Kind">The sign that it began with: + - : , # _ $ = * ~ &gt; %</param>
/// <param name="Bytes">Of a text its bytes, else the rest of the line; null for nothing.</param>
/// <param name="Items">Of a list its items; of a map keys and values by turns.</param>
internal sealed record RespReply(char Kind, byte[]? Bytes, IReadOnlyList<RespReply> Items)
{
    public bool IsError => Kind == '-';

    public bool IsNothing => Bytes is null && Kind is '_' or '$' or '*';

    public string Text => Encoding.UTF8.GetString(Bytes ?? []);

    public long Number => long.Parse(Text, CultureInfo.InvariantCulture);

    /// <summary>+OK, -ERR …, :1, "bulk", nil, [a, b], {k: v}: so that answers can be compared with expected ones.</summary>
    public override string ToString() =>
        Kind switch
        {
            _ when IsNothing => "nil",
            '$' or '=' => Quoted(Bytes!),
            '*' or '~' or '>' => $"[{string.Join(", ", Items)}]",
            '%' => $"{{{string.Join(", ", Items.Chunk(2).Select(p => $"{p[0]}: {p[1]}"))}}}",
            _ => $"{Kind}{Text}",
        };

    private static string Quoted(byte[] bytes)
    {
        var text = new StringBuilder("\"");
        foreach (var each in bytes)
        {
            if (each is (byte)'"' or (byte)'\\')
                text.Append('\\').Append((char)each);
            else if (each is >= 0x20 and < 0x7f)
                text.Append((char)each);
            else
                text.Append(CultureInfo.InvariantCulture, $"\\x{each:x2}");
        }
        return text.Append('"').ToString();
    }
}
