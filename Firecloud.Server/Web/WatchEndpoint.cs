using System.Text;
using System.Text.Json;
using System.Text.Unicode;
using Firecloud.Actors.Settings;
using Firecloud.Client;
using Firecloud.Client.Calls;
using Firecloud.Client.Entries;
using Firecloud.Client.Watches;
using Firecloud.Common.Timing;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Ranges;
using Firecloud.Protocol.Watch;
using Firecloud.Server.Access;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Http;

namespace Firecloud.Server.Web;

/// <summary>
/// Streams key changes as server-sent events. Each event ID is a resume token, so a client that reconnects continues after the
/// last event that it received.
/// </summary>
internal sealed class WatchEndpoint
{
    private const int MaxConcurrentWatches = 64;

    // The maximum number of watched key prefixes. A prefix still counts toward this limit for a short time after its watch ends.
    private const int MaxPrefixes = 128;

    // Shorter than the 3 s between the progress reports of an idle watch, so that each report triggers a keep-alive.
    private const int KeepAliveMs = 2000;

    // The number of values to read at a time. It is small, because the values stay in memory until a slow client receives them.
    private const int ReadBatchSize = 4;

    private readonly StoreOperations _store;
    private readonly ClientWarnings _failures;
    private readonly CancellationToken _stopping;
    private readonly Lock _lock = new();
    private readonly FairQuota _watchQuota = new(MaxConcurrentWatches);
    private readonly UserPrefixQuota _prefixes = new(MaxPrefixes);

    private WatchEndpoint(StoreOperations store, ClientWarnings failures, CancellationToken stopping)
    {
        _store = store;
        _failures = failures;
        _stopping = stopping;
    }

    public static void Map(WebApplication app, StoreOperations store, ClientWarnings failures, CancellationToken stopping) =>
        app.MapGet("/api/v1/watch", (RequestDelegate)new WatchEndpoint(store, failures, stopping).ServeAsync);

    private async Task ServeAsync(HttpContext context)
    {
        var parameters = new QueryParameters(context.Request, "prefix", "changes", "after");
        var onlyChanges = parameters.ReadFlag("changes");
        var prefixError = Utf8.IsValid(parameters["prefix"])
            ? null
            : "The prefix is not valid UTF-8. Watch a shorter prefix that is.";
        if ((parameters.Error ?? prefixError) is { } invalid)
        {
            await JsonResponses.WriteErrorAsync(context, StatusCodes.Status400BadRequest, invalid);
            return;
        }
        var user = WebAccess.GetUser(context);
        var query = context.Request.Query;
        var requester = new Requester(user.Name, null, IsTrusted: false);
        var prefix = query["prefix"].ToString();
        if (!user.CanSeeAnyKeyWithPrefix(Encoding.UTF8.GetBytes(prefix)))
        {
            await JsonResponses.WriteErrorAsync(
                context,
                StatusCodes.Status403Forbidden,
                "This user does not have permission to access keys with this prefix."
            );
            return;
        }
        prefix = NarrowPrefix(user, prefix);
        if (ReserveQuota(requester, prefix) is { } rejection)
        {
            await JsonResponses.WriteErrorAsync(context, StatusCodes.Status503ServiceUnavailable, rejection);
            return;
        }
        try
        {
            await StreamChangesAsync(context, user, prefix, onlyChanges);
        }
        finally
        {
            ReleaseQuota(requester, prefix);
        }
    }

    private async Task StreamChangesAsync(HttpContext context, Principal user, string prefix, bool onlyChanges)
    {
        var token = context.Request.Headers["Last-Event-ID"].ToString() is { Length: > 0 } lastEventId
            ? lastEventId
            : context.Request.Query["after"].ToString();
        using var cancellation = CancellationTokenSource.CreateLinkedTokenSource(context.RequestAborted, _stopping);
        var account = RequestAccount.Of(context);
        var keepAliveAtMs = 0L;
        var options = new WatchOptions
        {
            OnlyChanges = onlyChanges,
            ResumeAfter = token.Length > 0 ? token : null,
            OnStall = WatchOptions.FailOnStall,
            ReportsPartialStalls = true,
            ReadBatchSize = ReadBatchSize,
            Scope = new RangeScope(user.Prefixes),
            // Send a periodic keep-alive comment in the event stream, so that the client can distinguish an idle stream from a
            // dead connection. The unacknowledged comment also makes the server close the connection of a vanished client.
            OnProgress = () =>
                _store.Time.MonotonicMs() < keepAliveAtMs ? Task.CompletedTask : SendAsync(": keep-alive\n\n"u8.ToArray()),
        };
        try
        {
            var events = FirecloudWatches.WatchPrefixAsync(_store.WithFlow(account.Flow), prefix, options, cancellation.Token);
            await foreach (var watchEvent in events)
            {
                if (watchEvent.Key.Bytes is { } key && !user.CanSeeKey(key))
                    continue;
                await account.ReserveResponseAsync(watchEvent.Entry?.StoredBytes.Length ?? 0);
                await account.SendAsync(watchEvent.Entry, () => SendAsync(FormatEvent(watchEvent)));
                account.ReduceTo(0);
            }
        }
        catch (ArgumentException e) when (!context.Response.HasStarted)
        {
            await JsonResponses.WriteErrorAsync(context, StatusCodes.Status400BadRequest, e.Message);
        }
        catch (FirecloudException e)
        {
            // Report the error and end the stream, so that the client can reconnect to this or another node and resume from its
            // last event ID.
            _failures.LogWarning(315, e.Message);
            var error = JsonResponses.Serialize(json => json.WriteString("error", e.Message));
            if (context.Response.HasStarted)
                await SendAsync((byte[])[.. "event: error\ndata: "u8, .. error, .. "\n\n"u8]);
            else
                await JsonResponses.WriteErrorAsync(context, StatusCodes.Status503ServiceUnavailable, e.Message);
        }
        catch (OperationCanceledException)
        {
            // The client disconnected, or the node is shutting down.
        }

        async Task SendAsync(ReadOnlyMemory<byte> message)
        {
            context.Response.ContentType ??= "text/event-stream";
            keepAliveAtMs = _store.Time.MonotonicMs() + KeepAliveMs;
            await JsonResponses.SendAsync(context, message, cancellation.Token);
        }
    }

    /// <summary>
    /// Returns the longest prefix that covers all keys that a user may read under the requested prefix. The watch's scope
    /// excludes any remaining keys of other users.
    /// </summary>
    /// <param name="user">A user who may read at least one key with the prefix.</param>
    /// <param name="prefix">The requested prefix.</param>
    internal static string NarrowPrefix(Principal user, string prefix)
    {
        if (user.CanSeeKey(Encoding.UTF8.GetBytes(prefix)))
            return prefix;
        var common = user
            .Prefixes.Select(Encoding.UTF8.GetString)
            .Where(allowed => allowed.StartsWith(prefix, StringComparison.Ordinal))
            .Aggregate((left, right) => left[..left.AsSpan().CommonPrefixLength(right)]);
        return common is [.., var last] && char.IsHighSurrogate(last) ? common[..^1] : common;
    }

    // Reserves quota for a new watch. Returns null on success, or an error message if a limit has been reached.
    private string? ReserveQuota(Requester requester, string prefix)
    {
        lock (_lock)
        {
            if (_watchQuota.RemainingFor(requester) == 0)
                return $"Too many watches. This node allows {MaxConcurrentWatches} concurrent HTTP watches, and one user may use at most half of them. Close a watch or use another node.";
            var rejection = _prefixes.Acquire(requester, [prefix], _store.Time.MonotonicMs());
            if (rejection is null)
                _watchQuota.Acquire(requester);
            return rejection;
        }
    }

    private void ReleaseQuota(Requester requester, string prefix)
    {
        lock (_lock)
        {
            _watchQuota.Release(requester);
            _prefixes.Release(requester, [prefix], _store.Time.MonotonicMs());
        }
    }

    private static ReadOnlyMemory<byte> FormatEvent(in WatchEvent watchEvent)
    {
        var id = watchEvent.ResumeToken is null ? "" : $"id: {watchEvent.ResumeToken}\n";
        // A message without data changes the client's last event ID, but raises no event.
        if (watchEvent.OnlyRenewsToken)
            return Encoding.UTF8.GetBytes($"{id}\n");
        using var output = new MemoryStream();
        var name = watchEvent.Stall is null ? watchEvent.Kind.ToString().ToLowerInvariant() : "stalled";
        output.Write(Encoding.UTF8.GetBytes($"{id}event: {name}\ndata: "));
        using (var json = new Utf8JsonWriter(output))
        {
            json.WriteStartObject();
            if (watchEvent.Stall is { } stall)
                json.WriteString("error", stall);
            if (watchEvent.Key.Bytes is { } key)
            {
                if (Utf8.IsValid(key))
                    json.WriteString("key", key);
                else
                    json.WriteBase64String("keyBase64", key);
            }
            if (watchEvent.HasExpired)
                json.WriteBoolean("expired", true);
            if (watchEvent.Entry is { } entry)
            {
                if (entry.Type != EntryType.String)
                    ValueFormat.WriteJsonProperties(json, entry.StoredBytes.Span, entry.ValueKind);
                else if (Utf8.IsValid(entry.Value.Span))
                    ValueFormat.WriteText(json, "value", entry.Value.Span);
                else
                    json.WriteBase64String("base64", entry.Value.Span);
                json.WriteString("version", $"{entry.Version}");
                if (entry.ExpiresAt is { } expires)
                    json.WriteString("expires", expires);
            }
            json.WriteEndObject();
        }
        output.Write("\n\n"u8);
        return output.GetBuffer().AsMemory(0, (int)output.Length);
    }
}
