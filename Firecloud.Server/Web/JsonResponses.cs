using System.Text.Encodings.Web;
using System.Text.Json;
using Microsoft.AspNetCore.Http;

namespace Firecloud.Server.Web;

/// <summary>Writes JSON responses for the HTTP API.</summary>
internal static class JsonResponses
{
    // Relaxed escaping is safe here, because the JSON is never embedded directly in HTML.
    private static readonly JsonWriterOptions Options = new() { Encoder = JavaScriptEncoder.UnsafeRelaxedJsonEscaping };

    /// <summary>Writes a response with the specified status code and a JSON object as its body.</summary>
    public static Task WriteAsync(HttpContext context, int statusCode, Action<Utf8JsonWriter> write)
    {
        context.Response.StatusCode = statusCode;
        context.Response.ContentType = "application/json";
        return context.Response.BodyWriter.WriteAsync(Serialize(write), context.RequestAborted).AsTask();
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

    /// <summary>Serializes a JSON object to a single line of UTF-8.</summary>
    public static byte[] Serialize(Action<Utf8JsonWriter> write)
    {
        using var bytes = new MemoryStream();
        using (var json = new Utf8JsonWriter(bytes, Options))
        {
            json.WriteStartObject();
            write(json);
            json.WriteEndObject();
        }
        return bytes.ToArray();
    }
}
