using System.Text;
using System.Text.Json;
using System.Text.Unicode;
using Firecloud.Client;
using Firecloud.Host.Resp;
using Firecloud.Protocol;
using Firecloud.Transport.Timing;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Http;

namespace Firecloud.Host.Web;

/// <summary>
/// Streams key changes as server-sent events. Each event ID is a resume token, so a client that reconnects continues after the
/// last event that it received.
/// </summary>
internal sealed class WatchPath
{
    private const int MostAtOnce = 64;
    private const int MostPrefixes = 128; // This limit also counts prefixes whose watches were closed recently.
    private const int KeepAliveMs = 15_000;

    private readonly FirecloudClient _client;
    private readonly SeldomWarning _failures;
    private readonly CancellationToken _stopping;
    private readonly Lock _lock = new();
    private readonly Shares _open = new(MostAtOnce);
    private readonly UserPrefixes _prefixes = new(MostPrefixes);

    private WatchPath(FirecloudClient client, SeldomWarning failures, CancellationToken stopping) =>
        (_client, _failures, _stopping) = (client, failures, stopping);

    public static void Map(WebApplication web, FirecloudClient client, SeldomWarning failures, CancellationToken stopping) =>
        web.MapGet("/api/v1/watch", (RequestDelegate)new WatchPath(client, failures, stopping).TellAsync);

    private async Task TellAsync(HttpContext context)
    {
        var (user, query) = (WebAccess.UserOf(context), context.Request.Query);
        var token = context.Request.Headers["Last-Event-ID"].ToString() is { Length: > 0 } last
            ? last
            : query["after"].ToString();
        using var ends = CancellationTokenSource.CreateLinkedTokenSource(context.RequestAborted, _stopping);
        var keepAliveAtMs = 0L;
        var options = new WatchOptions
        {
            OnlyChanges = query.ContainsKey("changes"),
            ResumeAfter = token.Length > 0 ? token : null,
            OnStall = WatchOptions.FailOnStall,
            // Send a periodic keep-alive comment in the event stream, so that the client can distinguish an idle stream from a
            // dead connection.
            OnProgress = () =>
                _client.Time.MonotonicMs() < keepAliveAtMs ? Task.CompletedTask : SendAsync([.. ": keep-alive\n\n"u8]),
        };
        var (who, prefix) = (new Requester(user.Name, null, IsTrusted: false), query["prefix"].ToString());
        if (!user.MayNameAnyWith(Encoding.UTF8.GetBytes(prefix)))
        {
            await Json.RefuseAsync(context, StatusCodes.Status403Forbidden, "This user does not have permission to access keys with this prefix.");
            return;
        }
        if (Open(who, prefix) is { } why)
        {
            await Json.RefuseAsync(context, StatusCodes.Status503ServiceUnavailable, why);
            return;
        }
        try
        {
            await foreach (var told in _client.WatchAsync(prefix, options, ends.Token))
            {
                if (told.Key.Bytes is null || user.MayName(told.Key.Bytes))
                    await SendAsync(Message(told));
            }
        }
        catch (ArgumentException e) when (!context.Response.HasStarted)
        {
            await Json.RefuseAsync(context, StatusCodes.Status400BadRequest, e.Message);
        }
        catch (FirecloudException e)
        {
            // Report the error and end the stream, so that the client can reconnect to this or another node and resume from its
            // last event ID.
            _failures.Say(e.Message);
            var error = Json.Bytes(json => json.WriteString("error", e.Message));
            if (context.Response.HasStarted)
                await SendAsync([.. "event: error\ndata: "u8, .. error, .. "\n\n"u8]);
            else
                await Json.RefuseAsync(context, StatusCodes.Status503ServiceUnavailable, e.Message);
        }
        catch (OperationCanceledException)
        {
            // The client disconnected, or the node is shutting down.
        }
        finally
        {
            Close(who, prefix);
        }

        async Task SendAsync(byte[] message)
        {
            context.Response.ContentType ??= "text/event-stream";
            keepAliveAtMs = _client.Time.MonotonicMs() + KeepAliveMs;
            await context.Response.BodyWriter.WriteAsync(message, ends.Token);
        }
    }

    // Reserves quota for a new watch. Returns null on success, or an error message if a limit has been reached.
    private string? Open(Requester who, string prefix)
    {
        lock (_lock)
        {
            if (_open.RoomOf(who) == 0)
                return $"Too many watches. This node allows {MostAtOnce} concurrent HTTP watches, and one user may use at most half of them. Close a watch or use another node.";
            var why = _prefixes.Take(who, [prefix], _client.Time.MonotonicMs());
            if (why is null)
                _open.Take(who);
            return why;
        }
    }

    private void Close(Requester who, string prefix)
    {
        lock (_lock)
        {
            _open.Give(who);
            _prefixes.Give(who, [prefix], _client.Time.MonotonicMs());
        }
    }

    private static byte[] Message(in WatchEvent told)
    {
        var output = new MemoryStream();
        using (var json = new Utf8JsonWriter(output))
        {
            json.WriteStartObject();
            if (told.Key.Bytes is { } key)
            {
                if (Utf8.IsValid(key))
                    json.WriteString("key", key);
                else
                    json.WriteBase64String("keyBase64", key);
            }
            if (told.Entry is { } entry)
            {
                if (Utf8.IsValid(entry.Value.Span))
                    json.WriteString("value", entry.Value.Span);
                else
                    json.WriteBase64String("base64", entry.Value.Span);
                json.WriteString("version", $"{entry.Version}");
                if (entry.ExpiresAt is { } expires)
                    json.WriteString("expires", expires);
            }
            json.WriteEndObject();
        }
        var id = told.Token is null ? "" : $"id: {told.Token}\n";
        var head = $"{id}event: {told.Kind.ToString().ToLowerInvariant()}\ndata: ";
        return [.. Encoding.UTF8.GetBytes(head), .. output.ToArray(), .. "\n\n"u8];
    }
}
