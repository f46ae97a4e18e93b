using System.Text;
using System.Text.Unicode;
using Firecloud.Server.Resp.Push;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Commands;

/// <summary>
/// Implements the commands that subscribe a client to key changes: CLIENT TRACKING, the SUBSCRIBE family and FIRECLOUD.WATCH.
/// </summary>
internal static class PushCommands
{
    public const string KeySpace = "__keyspace@0__:";
    public const string KeyEvent = "__keyevent@0__:";
    private const string PubSubDifferences =
        "The only channels are __keyspace@0__:KEY, __keyevent@0__:set and __keyevent@0__:del, and they are always enabled. Rapid changes of a key may be merged "
        + "into one message, and an expiration is reported as `del`. If changes may have been missed, the node closes the connection.";
    private const string NoPermission = "NOPERM This user may not access any of the keys that the subscription covers.";

    private static readonly byte[][] EventChannels =
    [
        Encoding.ASCII.GetBytes($"{KeyEvent}set"),
        Encoding.ASCII.GetBytes($"{KeyEvent}del"),
    ];

    public static readonly CommandSpec[] All =
    [
        CreateSubscribeSpec("SUBSCRIBE", "channel …", isPattern: false),
        CreateSubscribeSpec("PSUBSCRIBE", "pattern …", isPattern: true),
        CreateUnsubscribeSpec("UNSUBSCRIBE", "[channel …]", isPattern: false),
        CreateUnsubscribeSpec("PUNSUBSCRIBE", "[pattern …]", isPattern: true),
        new("FIRECLOUD.WATCH", -1, CommandFlags.ReadOnly)
        {
            Syntax = "[prefix]",
            Group = "firecloud",
            Summary =
                "Sends a RESP3 push message for each subsequent change to the keys with the given prefix. A message contains `firecloud.watch`, the event (`set` or `deleted`), the key and its value. The value of a hash is a map of its fields. A `gap` event means that changes may have been missed.",
            Run = WatchAsync,
        },
        new("FIRECLOUD.UNWATCH", 1, CommandFlags.ReadOnly)
        {
            Group = "firecloud",
            Summary = "Stops the watch that FIRECLOUD.WATCH started.",
            Run = async call => OkOrError(await ApplyAsync(call, [], () => call.Connection.Notifications.Watch(null))),
        },
    ];

    /// <summary>Handles CLIENT TRACKING, which enables or disables invalidation messages for client-side caching.</summary>
    public static async Task<ResponseWriter> TrackAsync(CommandCall call)
    {
        var (prefixes, isBroadcast) = (new List<byte[]>(), false);
        for (var i = 3; i < call.Count; i++)
        {
            if (call.Is(i, "BCAST"))
                isBroadcast = true;
            else if (call.Is(i, "PREFIX") && i + 1 < call.Count)
                prefixes.Add(call[++i]);
            else if (call.Is(i, "NOLOOP") || call.Is(i, "OPTIN") || call.Is(i, "OPTOUT") || call.Is(i, "REDIRECT"))
                return Fail(
                    $"ERR The {call.Text(i).ToUpperInvariant()} option is not supported. Invalidations are always sent on the tracking connection and include the client's own writes."
                );
            else
                return Fail(RespErrors.Syntax);
        }
        var pushes = call.Connection.Notifications;
        if (call.Is(2, "OFF"))
            return OkOrError(await ApplyAsync(call, [], pushes.DisableTracking));
        if (!call.Is(2, "ON"))
            return Fail(RespErrors.Syntax);
        if (call.Session.Protocol == 2)
            return Fail("ERR CLIENT TRACKING requires RESP3. Send HELLO 3 first.");
        if (prefixes.Count > 0 && !isBroadcast)
            return Fail("ERR PREFIX option requires BCAST mode to be enabled");
        if (prefixes.FirstOrDefault(p => ValidatePrefix(call, p) is not null) is { } invalidPrefix)
            return Fail(ValidatePrefix(call, invalidPrefix)!);
        if (isBroadcast && prefixes.Count == 0)
            prefixes.Add([]);
        if (!pushes.CanEnableTracking(isBroadcast))
            return Fail("ERR BCAST mode cannot be changed while tracking is enabled. Send CLIENT TRACKING OFF first.");
        var broadcast = isBroadcast ? prefixes.Select(Encoding.UTF8.GetString).ToHashSet() : null;
        return OkOrError(await ApplyAsync(call, broadcast ?? [""], () => pushes.EnableTracking(broadcast)));
    }

    private static CommandSpec CreateSubscribeSpec(string name, string syntax, bool isPattern) =>
        new(name, -2, CommandFlags.None)
        {
            Syntax = syntax,
            Group = "pubsub",
            Since = "2.0.0",
            Summary = isPattern
                ? "Subscribes to the keyspace notification channels that match the given patterns."
                : "Subscribes to the given keyspace notification channels.",
            Differences = PubSubDifferences,
            Run = call => SubscribeAsync(call, isPattern),
        };

    private static CommandSpec CreateUnsubscribeSpec(string name, string syntax, bool isPattern) =>
        new(name, -1, CommandFlags.None)
        {
            Syntax = syntax,
            Group = "pubsub",
            Since = "2.0.0",
            Summary = isPattern
                ? "Unsubscribes from the given patterns, or from all patterns if none is given."
                : "Unsubscribes from the given channels, or from all channels if none is given.",
            Run = call => UnsubscribeAsync(call, isPattern),
        };

    private static async Task<ResponseWriter> SubscribeAsync(CommandCall call, bool isPattern)
    {
        var (pushes, counts) = (call.Connection.Notifications, new List<int>());
        byte[][] channels = [.. call.Arguments.Skip(1)];
        foreach (var channel in channels)
        {
            if (GetKeyPrefix(channel, isPattern) is not { } prefix)
                return Fail(
                    $"ERR '{RespErrors.Excerpt(channel)}' would never receive a message. Use {KeySpace}KEY, {KeyEvent}set or {KeyEvent}del. Expirations are reported as del."
                );
            if (!isPattern && prefix.Length > 0 && call.Session.User?.CanSeeKey(prefix) != true)
                return Fail(NoPermission);
            if (ValidatePrefix(call, prefix) is { } prefixError)
                return Fail(prefixError);
            if (channel.Length > call.Server.Node.Settings.Limits.MaxKeyBytes + KeySpace.Length)
                return Fail(
                    $"ERR The channel name of {channel.Length} bytes is too long, because keys are limited to {call.Server.Node.Settings.Limits.MaxKeyBytes} bytes."
                );
        }
        if (pushes.SubscriptionCount + channels.Length > ClientNotifications.MaxSubscriptions)
            return Fail($"ERR A client can have at most {ClientNotifications.MaxSubscriptions} subscriptions.");
        string[] prefixes = [.. channels.Select(c => Encoding.UTF8.GetString(GetKeyPrefix(c, isPattern)!))];
        var error = await ApplyAsync(call, [.. prefixes], () =>
        {
            foreach (var (channel, prefix) in channels.Zip(prefixes))
            {
                pushes.Subscribe(channel, isPattern, prefix);
                counts.Add(pushes.SubscriptionCount);
            }
        });
        return error is null
            ? RespondWithSubscriptionCounts(isPattern ? "psubscribe" : "subscribe", channels, counts)
            : Fail(error);
    }

    private static async Task<ResponseWriter> UnsubscribeAsync(CommandCall call, bool isPattern)
    {
        var (pushes, counts) = (call.Connection.Notifications, new List<int>());
        byte[][] channels = call.Count > 1 ? [.. call.Arguments.Skip(1)] : pushes.GetSubscriptions(isPattern);
        await ApplyAsync(call, [], () =>
        {
            foreach (var channel in channels)
            {
                pushes.Unsubscribe(channel, isPattern);
                counts.Add(pushes.SubscriptionCount);
            }
        });
        if (channels.Length == 0)
            counts.Add(pushes.SubscriptionCount);
        var writeResponse = RespondWithSubscriptionCounts(isPattern ? "punsubscribe" : "unsubscribe", channels, counts);
        return writer =>
        {
            // Write pending notifications before the response. After a RESP2 client has unsubscribed, it would mistake them for
            // command responses.
            pushes.WriteTo(writer);
            writeResponse(writer);
        };
    }

    private static ResponseWriter RespondWithSubscriptionCounts(string messageKind, byte[][] channels, List<int> counts) =>
        writer =>
        {
            for (var i = 0; i < counts.Count; i++)
            {
                writer.Push(3);
                writer.Bulk(messageKind);
                writer.Bulk(i < channels.Length ? channels[i] : null);
                writer.Integer(counts[i]);
            }
        };

    private static async Task<ResponseWriter> WatchAsync(CommandCall call)
    {
        if (call.Session.Protocol == 2)
            return Fail("ERR FIRECLOUD.WATCH requires RESP3. Send HELLO 3 first.");
        if (call.Count > 2)
            return Fail(RespErrors.Syntax);
        var prefix = call.Count == 2 ? call[1] : [];
        if (ValidatePrefix(call, prefix) is { } prefixError)
            return Fail(prefixError);
        var text = Encoding.UTF8.GetString(prefix);
        return OkOrError(await ApplyAsync(call, [text], () => call.Connection.Notifications.Watch(text)));
    }

    // Starts watching the required key prefixes, and then applies the change to the connection's subscriptions or tracking. If a
    // watch cannot be started, returns an error without applying the change.
    private static async Task<string?> ApplyAsync(CommandCall call, HashSet<string> requiredPrefixes, Action change)
    {
        var (watches, pushes) = (call.Server.Watches, call.Connection.Notifications);
        var error = requiredPrefixes.Count == 0 ? null : await watches.SubscribeAsync(pushes, requiredPrefixes);
        if (error is null)
            change();
        watches.Retain(pushes, pushes.Prefixes);
        return error;
    }

    private static ResponseWriter OkOrError(string? error) => error is null ? writer => writer.Ok() : Fail(error);

    private static string? ValidatePrefix(CommandCall call, byte[] prefix) =>
        !Utf8.IsValid(prefix) ? "ERR The key prefix must be valid UTF-8."
        : prefix.Length > call.Server.Node.Settings.Limits.MaxKeyBytes
            ? $"ERR The prefix of {prefix.Length} bytes is too long, because keys are limited to {call.Server.Node.Settings.Limits.MaxKeyBytes} bytes."
        : call.Session.User?.CanSeeAnyKeyWithPrefix(prefix) != true ? NoPermission
        : null;

    // Returns the common prefix of the keys that a channel or channel pattern covers. Returns null if no key notification can
    // match the channel or pattern.
    private static byte[]? GetKeyPrefix(byte[] channel, bool isPattern)
    {
        var text = Encoding.Latin1.GetString(channel);
        var end = isPattern ? text.IndexOfAny(['*', '?', '[', '\\']) : -1;
        var literalPrefix = end < 0 ? text : text[..end];
        if (literalPrefix.StartsWith(KeySpace, StringComparison.Ordinal))
            return Encoding.Latin1.GetBytes(literalPrefix[KeySpace.Length..]);
        var coversAllKeys =
            (end >= 0 && KeySpace.StartsWith(literalPrefix, StringComparison.Ordinal))
            || EventChannels.Any(e => isPattern ? Glob.Matches(channel, e) : channel.AsSpan().SequenceEqual(e));
        return coversAllKeys ? [] : null;
    }

    private static ResponseWriter Fail(string error) => writer => writer.Error(error);
}
