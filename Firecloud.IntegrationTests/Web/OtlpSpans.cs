using System.Text;

namespace Firecloud.IntegrationTests.Web;

/// <summary>A trace span as received by an OTLP collector.</summary>
/// <param name="Trace">The trace ID, in hexadecimal.</param>
/// <param name="Id">The span ID, in hexadecimal.</param>
/// <param name="Parent">The ID of the parent span, in hexadecimal, or an empty string for a root span.</param>
/// <param name="Name">The name of the operation that the span represents.</param>
internal sealed record OtlpSpan(string Trace, string Id, string Parent, string Name)
{
    // The Protocol Buffers field numbers on the path from an export request to its spans: resource_spans, scope_spans and spans.
    private static readonly int[] SpanFieldPath = [1, 2, 2];

    /// <summary>Parses the spans of an ExportTraceServiceRequest (see trace/v1/trace.proto in opentelemetry-proto).</summary>
    public static IEnumerable<OtlpSpan> Read(byte[] request) =>
        SpanFieldPath
            .Aggregate((IEnumerable<byte[]>)[request], (messages, field) => messages.SelectMany(m => ReadFields(m, field)))
            .Select(span => new OtlpSpan(
                ReadHexField(span, 1),
                ReadHexField(span, 2),
                ReadHexField(span, 4),
                Encoding.UTF8.GetString(ReadFields(span, 5).Single())
            ));

    private static string ReadHexField(byte[] span, int field) =>
        Convert.ToHexStringLower(ReadFields(span, field).SingleOrDefault() ?? []);

    // Returns the contents of all length-delimited fields with the given field number in a Protocol Buffers message.
    private static List<byte[]> ReadFields(byte[] message, int fieldNumber)
    {
        var (found, offset) = (new List<byte[]>(), 0);
        while (offset < message.Length)
        {
            var tag = ReadVarint();
            switch (tag & 7)
            {
                case 0:
                    ReadVarint();
                    break;
                case 1:
                    offset += 8;
                    break;
                case 2:
                    var length = ReadVarint();
                    if (tag >> 3 == fieldNumber)
                        found.Add(message[offset..(offset + length)]);
                    offset += length;
                    break;
                default:
                    offset += 4;
                    break;
            }
        }
        return found;

        int ReadVarint()
        {
            long value = 0;
            for (var shift = 0; ; shift += 7)
            {
                value |= (message[offset] & 127L) << shift;
                if (message[offset++] < 128)
                    return (int)value;
            }
        }
    }
}
