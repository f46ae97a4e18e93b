using System.Text;
using System.Text.Unicode;
using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Push;
using Firecloud.Server.Resp.Wire;
using static Firecloud.Server.Resp.Execution.Responses;

namespace Firecloud.Server.Resp.Commands.Clients;

/// <summary>
/// Implements the commands that subscribe a client to published messages and key changes: the SUBSCRIBE family and
/// FIRECLOUD.WATCH.
/// </summary>
internal static class PushCommands
{
    private const string KeySpace = ChannelNames.KeySpace;
    private const string KeyEvent = ChannelNames.KeyEvent;
    private const string PubSubDifferences =
        "The keyspace notifications __keyspace@DB__:KEY and __keyevent@DB__:EVENT exist for the events `set`, `del`, `expired` and `evicted`, and need no configuration. A pattern receives them if it contains `__key`, `__:`, `keyspace` or `keyevent`. Any other pattern, such as `*`, receives them only if its user has set `notify-keyspace-events` on this node before subscribing. Every change that leaves a value is "
        + "reported as `set`. Rapid changes of a key may be merged into one message, except for expirations. If changes may have been missed, the node closes the connection. "
        + "Other channels that start with `__keyspace@`, `__keyevent@` or `__redis__:` are refused.";
    private const string NoPermission = "NOPERM This user may not access any of the keys that the subscription covers.";

    private const long MaxEventMatchSteps = 20_000;

    private static readonly byte[][] EventChannels =
    [
        .. ChannelNames.KeyEventPrefixes.SelectMany(prefix => KeyEvents.Names.Select(name => prefix.Concat(name).ToArray())),
    ];

    public static readonly CommandSpec[] All =
    [
        CreateSubscribeSpec("SUBSCRIBE", "channel …", isPattern: false),
        CreateSubscribeSpec("PSUBSCRIBE", "pattern …", isPattern: true),
        CreateUnsubscribeSpec("UNSUBSCRIBE", "[channel …]", isPattern: false),
        CreateUnsubscribeSpec("PUNSUBSCRIBE", "[pattern …]", isPattern: true),
        new("SSUBSCRIBE", -2, CommandFlags.None)
        {
            Syntax = "shardchannel …",
            Group = "pubsub",
            Since = "7.0.0",
            ShardChannels = KeyPositions.All,
            Summary = "Subscribes to the given shard channels.",
            Differences = "Every node accepts every shard channel, and a subscription continues when its hash slot moves.",
            Run = call => SubscribeAsync(call, isPattern: false),
        },
        new("SUNSUBSCRIBE", -1, CommandFlags.None)
        {
            Syntax = "[shardchannel …]",
            Group = "pubsub",
            Since = "7.0.0",
            ShardChannels = KeyPositions.All,
            Summary = "Unsubscribes from the given shard channels, or from all shard channels if none is given.",
            Run = call => UnsubscribeAsync(call, isPattern: false),
        },
        new("FIRECLOUD.WATCH", -1, CommandFlags.ReadOnly)
        {
            Syntax = "[prefix]",
            Group = "firecloud",
            Summary =
                "Sends a RESP3 push message for each subsequent change to the keys with the given prefix. A message contains `firecloud.watch`, the event (`set` or `deleted`), the key and its value. A hash is a map of its fields, a set is a set, and a sorted set is a map from members to scores. A list or a large collection is an array of its type and its number of elements. A `gap` event means that changes may have been missed.",
            Run = WatchAsync,
        },
        new("FIRECLOUD.UNWATCH", 1, CommandFlags.ReadOnly)
        {
            Group = "firecloud",
            Summary = "Stops the watch that FIRECLOUD.WATCH started.",
            Run = async call => OkOrError(await ApplyAsync(call, [], () => call.Client.Notifications.Watch(null))),
        },
    ];

    private static CommandSpec CreateSubscribeSpec(string name, string syntax, bool isPattern) =>
        new(name, -2, CommandFlags.None)
        {
            Syntax = syntax,
            Group = "pubsub",
            Since = "2.0.0",
            Summary = isPattern
                ? "Subscribes to the channels that match the given patterns."
                : "Subscribes to the given channels.",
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
        var pushes = call.Client.Notifications;
        var counts = new List<int>();
        byte[][] channels = [.. call.Arguments.Skip(1)];
        if (pushes.ValidateCount(channels.Length, isPattern, addedForKeys: 0) is { } tooManyNames)
            return Fail(tooManyNames);
        string? invalid = null;
        List<string?> prefixes = [];
        await call.RunStepsAsync(channels.TakeWhile(_ => invalid is null), canRefuse: false, channel =>
        {
            invalid = ValidateSubscription(call, channel, isPattern);
            var mayWatch = invalid is null && !call.Session.IsSentinel && MayReceiveKeyEvents(call, channel, isPattern);
            prefixes.Add(mayWatch ? GetWatchedPrefix(channel, isPattern) : null);
        });
        if (invalid is not null)
            return Fail(invalid);
        if (pushes.ValidateCount(channels.Length, isPattern, prefixes.Count(p => p is not null)) is { } tooMany)
            return Fail(tooMany);
        var error = await ApplyAsync(call, [.. prefixes.OfType<string>()], () =>
        {
            foreach (var (channel, prefix) in channels.Zip(prefixes))
            {
                pushes.Subscribe(ChannelNames.ToInternal(channel, call.Spec.IsSharded), isPattern, prefix);
                counts.Add(CountSubscriptions(call));
            }
        });
        return error is null ? RespondWithSubscriptionCounts(call.Spec.LowerName, channels, counts) : Fail(error);
    }

    private static string? ValidateSubscription(CommandCall call, byte[] channel, bool isPattern)
    {
        var user = call.Session.User!;
        var maxKeyBytes = call.Server.Node.Limits.MaxKeyBytes;
        if (call.Spec.IsSharded)
            return ChannelNames.Validate(channel, maxKeyBytes) ?? (user.CanSeeKey(channel) ? null : ChannelNames.NoPermission);
        if ((ChannelNames.ValidateLength(channel, maxKeyBytes) ?? (isPattern ? Glob.Validate(channel) : null)) is { } error)
            return error;
        if (call.Session.IsSentinel || channel.AsSpan().SequenceEqual(StackExchangeRules.CheckRequest.Channel))
            return null;
        if (MayReceiveKeyEvents(call, channel, isPattern) && GetKeyPrefix(channel, isPattern) is { } prefix)
            return !isPattern && prefix.Length > 0 && !user.CanSeeKey(prefix) ? NoPermission : ValidatePrefix(call, prefix);
        var start = isPattern ? Glob.GetLiteralPrefix(channel) : channel;
        if (ChannelNames.IsReserved(start))
            return $"ERR '{RespErrors.Excerpt(channel)}' would never receive a message. Use {KeySpace}KEY, {KeyEvent}set, {KeyEvent}del or {KeyEvent}expired.";
        return (isPattern ? user.CanSeeAnyKeyWithPrefix(start) : user.CanSeeKey(channel)) ? null : ChannelNames.NoPermission;
    }

    private static async Task<ResponseWriter> UnsubscribeAsync(CommandCall call, bool isPattern)
    {
        var pushes = call.Client.Notifications;
        var counts = new List<int>();
        byte[][] channels = call.Count > 1 ? [.. call.Arguments.Skip(1)] : GetSubscriptions(call, isPattern);
        await call.RunStepsAsync(channels, canRefuse: false, channel =>
        {
            pushes.Unsubscribe(ChannelNames.ToInternal(channel, call.Spec.IsSharded), isPattern);
            counts.Add(CountSubscriptions(call));
        });
        call.Server.Watches.Retain(pushes, pushes.Prefixes);
        if (channels.Length == 0)
            counts.Add(CountSubscriptions(call));
        // After a RESP2 client has unsubscribed, it would mistake pending notifications for command responses.
        pushes.MustPrecedeResponse = true;
        return RespondWithSubscriptionCounts(call.Spec.LowerName, channels, counts);
    }

    private static byte[][] GetSubscriptions(CommandCall call, bool isPattern)
    {
        var names = call.Client.Notifications.GetSubscriptions(isPattern);
        return [.. names.Where(name => ChannelNames.IsSharded(name) == call.Spec.IsSharded).Select(ChannelNames.FromInternal)];
    }

    // As in Redis, shard channels are counted separately.
    private static int CountSubscriptions(CommandCall call)
    {
        var pushes = call.Client.Notifications;
        return call.Spec.IsSharded ? pushes.ShardChannelCount : pushes.SubscriptionCount - pushes.ShardChannelCount;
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
        return OkOrError(await ApplyAsync(call, [text], () => call.Client.Notifications.Watch(text, call.Database)));
    }

    /// <summary>
    /// Starts watching the required key prefixes, and then applies a change to the connection's subscriptions or tracking. If a
    /// watch cannot be started, returns an error without applying the change.
    /// </summary>
    public static async Task<string?> ApplyAsync(CommandCall call, HashSet<string> requiredPrefixes, Action change)
    {
        var watches = call.Server.Watches;
        var pushes = call.Client.Notifications;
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

    // Redis publishes no keyspace events by default, so a subscriber of all channels would mistake key names for messages.
    private static bool MayReceiveKeyEvents(CommandCall call, byte[] channel, bool isPattern) =>
        !isPattern
        || KeyEvents.IsNamedBy(channel)
        || call.Server.Watches.AreEventsEnabledByUser.GetValueOrDefault(call.Session.User!.Name);

    private static string? GetWatchedPrefix(byte[] channel, bool isPattern) =>
        GetKeyPrefix(channel, isPattern) is not { } prefix ? null
        : isPattern || prefix.Length == 0 ? Encoding.UTF8.GetString(prefix)
        : KeyWatches.ForKey(Encoding.UTF8.GetString(DatabaseKeys.ToKey(ChannelNames.FindKeySpace(channel), prefix)));

    // Returns the common prefix of the keys that a channel or channel pattern covers. Returns null if no key notification can
    // match the channel or pattern.
    private static byte[]? GetKeyPrefix(byte[] channel, bool isPattern)
    {
        var end = isPattern ? channel.AsSpan().IndexOfAny("*?[\\"u8) : -1;
        var literalPrefix = end < 0 ? channel : channel[..end];
        if (ChannelNames.FindKeySpace(literalPrefix) is >= 0 and var database)
            return literalPrefix[ChannelNames.KeySpaces[database].Length..];
        var coversAllKeys =
            (end >= 0 && Array.Exists(ChannelNames.KeySpaces, prefix => prefix.AsSpan().StartsWith(literalPrefix)))
            || (isPattern ? MayMatchEventChannel(channel) : EventChannels.Contains(channel, BytesComparer.Instance));
        return coversAllKeys ? [] : null;
    }

    // A pattern that is expensive to match is treated like *. At worst, its subscriber gets an unnecessary watch.
    private static bool MayMatchEventChannel(byte[] pattern)
    {
        var budget = MaxEventMatchSteps;
        return Array.Exists(EventChannels, name => Glob.Matches(pattern, name, ref budget) || budget < 0);
    }
}
