using System.Globalization;
using System.Net;
using System.Text;
using System.Text.Json;
using System.Text.Unicode;
using Firecloud.Actors.Node;
using Firecloud.Actors.Settings;
using Firecloud.Client;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Http.Features;

namespace Firecloud.Server.Web;

/// <summary>
/// Maps the HTTP endpoints with which operators read, write and delete keys. The key is part of the URL path and is
/// percent-encoded.
/// </summary>
internal sealed class KeyEndpoints
{
    private const string PathPrefix = "/api/v1/keys/";
    private const int MaxConcurrentRequests = 16; // Limits memory use, because each request may hold several copies of a value.

    private readonly SemaphoreSlim _requestSlots = new(MaxConcurrentRequests);
    private readonly FirecloudClient _client;

    private KeyEndpoints(FirecloudClient client) => _client = client;

    public static void Map(WebApplication app, FirecloudNode node, FirecloudClient client)
    {
        var keys = new KeyEndpoints(client);
        var ranges = new RangeEndpoints(node, keys._requestSlots);
        app.MapGet(PathPrefix + "{**key}", Dispatch(ranges.ReadAsync, isWrite: false, keys.GetAsync));
        app.MapPut(PathPrefix + "{**key}", (RequestDelegate)(c => keys.HandleKeyRequestAsync(c, isWrite: true, keys.PutAsync)));
        app.MapDelete(PathPrefix + "{**key}", Dispatch(ranges.DeleteAsync, isWrite: true, keys.DeleteAsync));

        RequestDelegate Dispatch(RequestDelegate onRange, bool isWrite, Func<HttpContext, byte[], Task> onKey) =>
            c => RangeEndpoints.IsRangeRequest(c) ? onRange(c) : keys.HandleKeyRequestAsync(c, isWrite, onKey);
    }

    private async Task HandleKeyRequestAsync(HttpContext context, bool isWrite, Func<HttpContext, byte[], Task> run)
    {
        if (GetKey(context) is not { Length: > 0 } key)
        {
            await JsonResponses.WriteErrorAsync(
                context,
                StatusCodes.Status400BadRequest,
                $"The key is missing. Use a path of the form {PathPrefix}KEY."
            );
            return;
        }
        var user = WebAccess.GetUser(context);
        if (AccessPolicy.Authorize(user, isWrite ? AccessLevel.Write : AccessLevel.Read, key) != AccessDecision.Allowed)
        {
            await JsonResponses.WriteErrorAsync(
                context,
                StatusCodes.Status403Forbidden,
                $"User {user.Name} does not have permission to access this key."
            );
            return;
        }
        await _requestSlots.WaitAsync(context.RequestAborted);
        try
        {
            await run(context, key);
        }
        catch (FirecloudException e)
        {
            await WriteFailureAsync(context, e);
        }
        catch (ObjectDisposedException) when (!_client.IsOpen)
        {
            await WriteFailureAsync(context, new FirecloudRefusedException("The node is shutting down. Retry at another node."));
        }
        finally
        {
            _requestSlots.Release();
        }
    }

    private async Task GetAsync(HttpContext context, byte[] key)
    {
        var entry = await _client.GetAsync(key, context.RequestAborted);
        if (entry is null)
        {
            await JsonResponses.WriteErrorAsync(context, StatusCodes.Status404NotFound, "The key does not exist.");
            return;
        }
        await JsonResponses.WriteAsync(context, StatusCodes.Status200OK, json =>
        {
            json.WriteString("key", Encoding.UTF8.GetString(key));
            WriteEntry(json, entry);
        });
    }

    /// <summary>Writes the type, value, version and expiration of an entry to the current JSON object.</summary>
    public static void WriteEntry(Utf8JsonWriter json, Entry entry)
    {
        if (entry.Type == EntryType.String)
        {
            json.WriteString("type", "string");
            json.WriteString("text", Utf8.IsValid(entry.Value.Span) ? entry.Text : null);
            json.WriteBase64String("base64", entry.Value.Span);
        }
        else
        {
            ValueFormat.WriteJsonProperties(json, entry.Value.Span, entry.ValueKind);
        }
        json.WriteString("version", entry.Version.ToString());
        if (entry.ExpiresAt is { } time)
            json.WriteNumber("expiresAtMs", time.ToUnixTimeMilliseconds());
        else
            json.WriteNull("expiresAtMs");
    }

    private async Task PutAsync(HttpContext context, byte[] key)
    {
        var request = context.Request;
        var expiry = Expiry.Never;
        var text = request.Query["expiresMs"].ToString();
        if (text == "keep")
        {
            expiry = Expiry.Keep;
        }
        else if (text.Length > 0)
        {
            if (!long.TryParse(text, CultureInfo.InvariantCulture, out var ms) || ms is < 1 or > 3_153_600_000_000)
            {
                await JsonResponses.WriteErrorAsync(
                    context,
                    StatusCodes.Status400BadRequest,
                    $"Invalid expiresMs value '{text}'. Specify 1 to 3153600000000 milliseconds, or 'keep'."
                );
                return;
            }
            expiry = Expiry.After(TimeSpan.FromMilliseconds(ms));
        }
        using var value = new MemoryStream();
        await request.Body.CopyToAsync(value, context.RequestAborted);
        if (await ParseExpectedVersionAsync(context) is not (true, var expected))
            return;
        if (expected is null)
        {
            await WriteVersionAsync(context, await _client.PutAsync(key, value.ToArray(), expiry));
        }
        else
        {
            await WriteCompareAndSetResultAsync(
                context,
                await _client.CompareAndSetAsync(key, expected.Value, value.ToArray(), expiry)
            );
        }
    }

    private async Task DeleteAsync(HttpContext context, byte[] key)
    {
        if (await ParseExpectedVersionAsync(context) is not (true, var expected))
            return;
        if (expected is null)
        {
            await _client.DeleteAsync(key);
            await WriteVersionAsync(context, EntryVersion.None);
        }
        else
        {
            await WriteCompareAndSetResultAsync(context, await _client.CompareAndDeleteAsync(key, expected.Value));
        }
    }

    // Parses the expected version from the If-Match header. The version is null if the header is absent. If the header is
    // invalid, this method sends an error response and returns false.
    private static async Task<(bool, EntryVersion?)> ParseExpectedVersionAsync(HttpContext context)
    {
        var text = context.Request.Headers.IfMatch.ToString();
        if (text.Length == 0)
            return (true, null);
        if (EntryVersion.TryParse(text.Trim('"'), out var version))
            return (true, version);
        await JsonResponses.WriteErrorAsync(
            context,
            StatusCodes.Status400BadRequest,
            $"The If-Match header '{text}' is not a valid version. Use the version that a GET request for the key returns."
        );
        return (false, null);
    }

    private static Task WriteCompareAndSetResultAsync(HttpContext context, CompareAndSetResult result) =>
        result.Swapped
            ? WriteVersionAsync(context, result.Version)
            : JsonResponses.WriteErrorAsync(
                context,
                StatusCodes.Status412PreconditionFailed,
                "The key was modified and no longer has the expected version. Read the key again and retry."
            );

    private static Task WriteVersionAsync(HttpContext context, EntryVersion version) =>
        JsonResponses.WriteAsync(context, StatusCodes.Status200OK, json => json.WriteString("version", version.ToString()));

    private static Task WriteFailureAsync(HttpContext context, FirecloudException failure) =>
        failure switch
        {
            FirecloudRefusedException { Reason: RefusalReason.InvalidRequest } => JsonResponses.WriteErrorAsync(
                context,
                StatusCodes.Status400BadRequest,
                failure.Message
            ),
            FirecloudRefusedException => JsonResponses.WriteErrorAsync(
                context,
                StatusCodes.Status503ServiceUnavailable,
                failure.Message
            ),
            _ => JsonResponses.WriteErrorAsync(context, StatusCodes.Status504GatewayTimeout, failure.Message, "unknown"),
        };

    /// <summary>Returns the undecoded request path, or null if the path does not refer to a key.</summary>
    public static string? GetRawPath(HttpContext context) =>
        context.Features.Get<IHttpRequestFeature>()!.RawTarget.Split('?')[0] is var path
        && path.StartsWith(PathPrefix, StringComparison.Ordinal)
            ? path
            : null;

    // Decodes the key from the raw request path. The normalized path in Request.Path cannot be used, because normalization can
    // alter the key.
    private static byte[]? GetKey(HttpContext context)
    {
        if (GetRawPath(context) is not { } path)
            return null;
        var text = path[PathPrefix.Length..];
        // Escape '+' first, because URL decoding would turn it into a space.
        var encoded = Encoding.ASCII.GetBytes(text.Replace("+", "%2B", StringComparison.Ordinal));
        return WebUtility.UrlDecodeToBytes(encoded, 0, encoded.Length)!;
    }
}
