using System.Text.Encodings.Web;
using System.Text.Json;
using Firecloud.Client;
using Microsoft.AspNetCore.Http;

namespace Firecloud.Server.Web;

/// <summary>Writes JSON responses for the HTTP API.</summary>
internal static class JsonResponses
{
    private const int ChunkBytes = 32 << 10;

    // Relaxed escaping is safe here, because the JSON is never embedded directly in HTML.
    private static readonly JsonWriterOptions Options = new() { Encoder = JavaScriptEncoder.UnsafeRelaxedJsonEscaping };

    /// <summary>Writes a response with the specified status code and a JSON object as its body.</summary>
    public static Task WriteAsync(HttpContext context, int statusCode, Action<Utf8JsonWriter> write)
    {
        var body = SerializeWithoutCopy(write);
        context.Response.StatusCode = statusCode;
        context.Response.ContentType = "application/json";
        context.Response.ContentLength = body.Length;
        // Shrink the memory reservation to the JSON body plus the caller's source data, which is no larger than the body.
        context.Features.Get<RequestAccount>()?.ReduceTo(2L * body.Length);
        return SendAsync(context, body, context.RequestAborted);
    }

    /// <summary>Sends a part of the response body in chunks, so that the server does not buffer a second copy.</summary>
    public static async Task SendAsync(HttpContext context, ReadOnlyMemory<byte> bytes, CancellationToken cancellationToken)
    {
        for (var offset = 0; offset < bytes.Length; offset += ChunkBytes)
        {
            var chunk = bytes.Slice(offset, Math.Min(ChunkBytes, bytes.Length - offset));
            await context.Response.BodyWriter.WriteAsync(chunk, cancellationToken);
        }
    }

    /// <summary>Writes an error response.</summary>
    /// <param name="context">The context of the HTTP request.</param>
    /// <param name="statusCode">The HTTP status code.</param>
    /// <param name="message">The human-readable error message.</param>
    /// <param name="outcome">
    /// The outcome of the operation: "refused" if it had no effect, or "unknown" if it may have taken effect.
    /// </param>
    public static Task WriteErrorAsync(HttpContext context, int statusCode, string message, string outcome = "refused") =>
        WriteAsync(context, statusCode, json =>
        {
            json.WriteString("error", message);
            json.WriteString("outcome", outcome);
        });

    /// <summary>Writes the error response for an operation that was refused or whose outcome is unknown.</summary>
    public static Task WriteFailureAsync(HttpContext context, FirecloudException failure)
    {
        var statusCode = (failure as FirecloudRefusedException)?.Reason switch
        {
            null => StatusCodes.Status504GatewayTimeout,
            RefusalReason.InvalidRequest => StatusCodes.Status400BadRequest,
            RefusalReason.WrongType => StatusCodes.Status409Conflict,
            _ => StatusCodes.Status503ServiceUnavailable,
        };
        return WriteErrorAsync(context, statusCode, failure.Message, failure.IsOutcomeUnknown ? "unknown" : "refused");
    }

    /// <summary>Writes the error response for an operation that was not submitted because the node has stopped.</summary>
    public static Task WriteShutdownAsync(HttpContext context) =>
        WriteErrorAsync(context, StatusCodes.Status503ServiceUnavailable, "The node is shutting down. Retry at another node.");

    /// <summary>Serializes a JSON object to a single line of UTF-8.</summary>
    public static byte[] Serialize(Action<Utf8JsonWriter> write) => SerializeWithoutCopy(write).ToArray();

    private static ReadOnlyMemory<byte> SerializeWithoutCopy(Action<Utf8JsonWriter> write)
    {
        using var bytes = new MemoryStream();
        using (var json = new Utf8JsonWriter(bytes, Options))
        {
            json.WriteStartObject();
            write(json);
            json.WriteEndObject();
        }
        return bytes.GetBuffer().AsMemory(0, (int)bytes.Length);
    }
}
