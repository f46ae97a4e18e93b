using System.Text;
using System.Text.Unicode;
using Firecloud.Server.Resp.Push;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Commands;

/// <summary>
/// Implements the commands that subscribe a client to key changes: the SUBSCRIBE family and FIRECLOUD.WATCH.
/// </summary>
internal static class PushCommands
{
    public const string KeySpace = "__keyspace@0__:";
    public const string KeyEvent = "__keyevent@0__:";
    private const string PubSubDifferences =
        "The only channels are __keyspace@0__:KEY and __keyevent@0__:EVENT for the events `set`, `del` and `expired`, and they are always enabled. Every change that leaves a value is "
        + "reported as `set`. Rapid changes of a key may be merged into one message. If changes may have been missed, the node closes the connection.";
    private const string NoPermission = "NOPERM This user may not access any of the keys that the subscription covers.";

    private static readonly byte[][] EventChannels =
    [
        .. KeyEvents.Names.Select(name => Encoding.ASCII.GetBytes(KeyEvent).Concat(name).ToArray()),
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
                "Sends a RESP3 push message for each subsequent change to the keys with the given prefix. A message contains `firecloud.watch`, the event (`set` or `deleted`), the key and its value. A hash is a map of its fields, a set is a set, and a sorted set is a map from members to scores. A `gap` event means that changes may have been missed.",
            Run = WatchAsync,
        },
        new("FIRECLOUD.UNWATCH", 1, CommandFlags.ReadOnly)
        {
            Group = "firecloud",
            Summary = "Stops the watch that FIRECLOUD.WATCH started.",
            Run = async call => OkOrError(await ApplyAsync(call, [], () => call.Connection.Notifications.Watch(null))),
        },
    ];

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
        if (pushes.SubscriptionCount + channels.Length > ClientNotifications.MaxSubscriptions)
            return Fail($"ERR A client can have at most {ClientNotifications.MaxSubscriptions} subscriptions.");
        foreach (var channel in channels)
        {
            if (channel.Length > call.Server.Node.Settings.Limits.MaxKeyBytes + KeySpace.Length)
                return Fail(
                    $"ERR The channel name of {channel.Length} bytes is too long, because keys are limited to {call.Server.Node.Settings.Limits.MaxKeyBytes} bytes."
                );
            if (isPattern && Glob.Validate(channel) is { } patternError)
                return Fail(patternError);
            if (GetKeyPrefix(channel, isPattern) is not { } prefix)
                return Fail(
                    $"ERR '{RespErrors.Excerpt(channel)}' would never receive a message. Use {KeySpace}KEY, {KeyEvent}set, {KeyEvent}del or {KeyEvent}expired."
                );
            if (!isPattern && prefix.Length > 0 && call.Session.User?.CanSeeKey(prefix) != true)
                return Fail(NoPermission);
            if (ValidatePrefix(call, prefix) is { } prefixError)
                return Fail(prefixError);
        }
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
        // After a RESP2 client has unsubscribed, it would mistake pending notifications for command responses.
        pushes.MustPrecedeResponse = true;
        return RespondWithSubscriptionCounts(isPattern ? "punsubscribe" : "unsubscribe", channels, counts);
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

    /// <summary>
    /// Starts watching the required key prefixes, and then applies a change to the connection's subscriptions or tracking. If a
    /// watch cannot be started, returns an error without applying the change.
    /// </summary>
    public static async Task<string?> ApplyAsync(CommandCall call, HashSet<string> requiredPrefixes, Action change)
    {
        var (watches, pushes) = (call.Server.Watches, call.Connection.Notifications);
        var error = requiredPrefixes.Count == 0 ? null : await watches.SubscribeAsync(pushes, requiredPrefixes);
        if (error is null)
            change();
        watches.Retain(pushes, pushes.Prefixes);
        return error;
    }

    /// <summary>Returns a response with the error, or OK if the error is null.</summary>
    public static ResponseWriter OkOrError(string? error) => error is null ? writer => writer.Ok() : Fail(error);

    /// <summary>Returns the error if the client cannot watch a key prefix, or null if it can.</summary>
    public static string? ValidatePrefix(CommandCall call, byte[] prefix) =>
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
