using System.Text;

namespace Firecloud.IntegrationTests.Web;

/// <summary>A trace span as received by an OTLP collector.</summary>
/// <param name="Trace">The trace ID, in hexadecimal.</param>
/// <param name="Id">The span ID, in hexadecimal.</param>
/// <param name="Parent">The ID of the parent span, in hexadecimal, or an empty string for a root span.</param>
/// <param name="Name">The name of the operation that the span represents.</param>
internal sealed record OtlpSpan(string Trace, string Id, string Parent, string Name)
{
    // The field numbers of resource_spans, scope_spans and spans.
    private static readonly int[] WayToSpans = [1, 2, 2];

    /// <summary>Parses the spans of an ExportTraceServiceRequest (see trace/v1/trace.proto in opentelemetry-proto).</summary>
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

    // Returns the contents of all length-delimited fields with the given field number in a Protocol Buffers message.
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
