using System.Text;

namespace Firecloud.IntegrationTests.Web;

/// <summary>A span as a collector gets it.</summary>
/// <param name="Trace">Hexadecimal.</param>
/// <param name="Id">Hexadecimal.</param>
/// <param name="Parent">Hexadecimal; empty for the first.</param>
/// <param name="Name">What is done.</param>
internal sealed record OtlpSpan(string Trace, string Id, string Parent, string Name)
{
    private static readonly int[] WayToSpans = [1, 2, 2]; // resource_spans, scope_spans, spans

    /// <summary>Those of an ExportTraceServiceRequest (opentelemetry-proto, trace/v1/trace.proto).</summary>
    public static IEnumerable<OtlpSpan> Read(byte[] request) =>
        WayToSpans
            .Aggregate((IEnumerable<byte[]>)[request], (messages, field) => messages.SelectMany(m => Fields(m, field)))
            .Select(span => new OtlpSpan(
                Hex(span, 1),
                Hex(span, 2),
                Hex(span, 4),
                Encoding.UTF8.GetString(Fields(span, 5).Single())
            ));

    private static string Hex(byte[] span, int field) => Convert.ToHexStringLower(Fields(span, field).SingleOrDefault() ?? []);

    // Fields of a message that have a length: the wire format of Protocol Buffers.
    private static List<byte[]> Fields(byte[] message, int wanted)
    {
        var (found, at) = (new List<byte[]>(), 0);
        while (at < message.Length)
        {
            var tag = Varint();
            switch (tag & 7)
            {
                case 0:
                    Varint();
                    break;
                case 1:
                    at += 8;
                    break;
                case 2:
                    var length = Varint();
                    if (tag >> 3 == wanted)
                        found.Add(message[at..(at + length)]);
                    at += length;
                    break;
                default:
                    at += 4;
                    break;
            }
        }
        return found;

        int Varint()
        {
            long value = 0;
            for (var shift = 0; ; shift += 7)
            {
                value |= (message[at] & 127L) << shift;
                if (message[at++] < 128)
                    return (int)value;
            }
        }
    }
}
