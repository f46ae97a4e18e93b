using System.Text.Encodings.Web;
using System.Text.Json;
using Microsoft.AspNetCore.Http;

namespace Firecloud.Host.Web;

/// <summary>Writes JSON responses for the HTTP API.</summary>
internal static class Json
{
    // Relaxed escaping is safe here, because the JSON is never embedded directly in HTML.
    private static readonly JsonWriterOptions Options = new() { Encoder = JavaScriptEncoder.UnsafeRelaxedJsonEscaping };

    /// <summary>Writes a response with the specified status code and a JSON object as its body.</summary>
    public static Task WriteAsync(HttpContext context, int status, Action<Utf8JsonWriter> write)
    {
        context.Response.StatusCode = status;
        context.Response.ContentType = "application/json";
        return context.Response.BodyWriter.WriteAsync(Bytes(write), context.RequestAborted).AsTask();
    }

    /// <summary>Writes an error response.</summary>
    /// <param name="context">The context of the HTTP request.</param>
    /// <param name="status">The HTTP status code.</param>
    /// <param name="why">The human-readable error message.</param>
    /// <param name="answer">
    /// The outcome of the operation: "refused" if it had no effect, or "unknown" if it may have taken effect.
    /// </param>
    public static Task RefuseAsync(HttpContext context, int status, string why, string answer = "refused") =>
        WriteAsync(context, status, json =>
        {
            json.WriteString("error", why);
            json.WriteString("answer", answer);
        });

    /// <summary>Serializes a JSON object to a single line of UTF-8.</summary>
    public static byte[] Bytes(Action<Utf8JsonWriter> write)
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
