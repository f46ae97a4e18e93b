// PushCommands.cs - commands after which a client is told of changes: CLIENT TRACKING, SUBSCRIBE and its kin, FIRECLOUD.WATCH.
using System.Text;
using System.Text.Unicode;

namespace Firecloud.Host.Resp;

/// <summary>What a client wants to be told.</summary>
internal static class PushCommands
{
    public const string KeySpace = "__keyspace@0__:";
    public const string KeyEvent = "__keyevent@0__:";
    private const string Differs =
        "The only channels are __keyspace@0__:KEY, __keyevent@0__:set and __keyevent@0__:del, and they are always enabled. Rapid changes of a key may be merged "
        + "into one message, and an expiry is a del. If changes may have been missed, the node closes the connection.";
    private const string NoPermission = "NOPERM This user may not access any of the keys that the subscription covers.";

    private static readonly byte[][] EventChannels =
    [
        Encoding.ASCII.GetBytes($"{KeyEvent}set"),
        Encoding.ASCII.GetBytes($"{KeyEvent}del"),
    ];

    public static readonly CommandSpec[] All =
    [
        Subscribe("SUBSCRIBE", "channel …", isPattern: false),
        Subscribe("PSUBSCRIBE", "pattern …", isPattern: true),
        Unsubscribe("UNSUBSCRIBE", "[channel …]", isPattern: false),
        Unsubscribe("PUNSUBSCRIBE", "[pattern …]", isPattern: true),
        new("FIRECLOUD.WATCH", -1, CommandFlags.ReadOnly)
        {
            Syntax = "[prefix]",
            Group = "firecloud",
            Summary =
                "Tells every change of keys with a prefix from now on, as pushes of RESP3: firecloud.watch, set or deleted, the key, its value. A push `gap` says that some may have been missed.",
            Run = WatchAsync,
        },
        new("FIRECLOUD.UNWATCH", 1, CommandFlags.ReadOnly)
        {
            Group = "firecloud",
            Summary = "Ends that.",
            Run = async call => Ok(await ApplyAsync(call, [], () => call.Connection.Pushes.Watch(null))),
        },
    ];

    /// <summary>CLIENT TRACKING.</summary>
    public static async Task<Answer> TrackAsync(CommandCall call)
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
                    $"ERR {call.Text(i).ToUpperInvariant()} is not there: a client is told of its own changes, too, on its own connection."
                );
            else
                return Fail(RespErrors.Syntax);
        }
        var pushes = call.Connection.Pushes;
        if (call.Is(2, "OFF"))
            return Ok(await ApplyAsync(call, [], pushes.CacheNothing));
        if (!call.Is(2, "ON"))
            return Fail(RespErrors.Syntax);
        if (call.Session.Protocol == 2)
            return Fail("ERR CLIENT TRACKING needs RESP3: begin with HELLO 3.");
        if (prefixes.Count > 0 && !isBroadcast)
            return Fail("ERR PREFIX option requires BCAST mode to be enabled");
        if (prefixes.FirstOrDefault(p => WhyNoPrefix(call, p) is not null) is { } wrong)
            return Fail(WhyNoPrefix(call, wrong)!);
        if (isBroadcast && prefixes.Count == 0)
            prefixes.Add([]);
        if (!pushes.CanCache(isBroadcast))
            return Fail("ERR BCAST can't be switched on or off while tracking is on: say CLIENT TRACKING OFF first.");
        var broadcast = isBroadcast ? prefixes.Select(Encoding.UTF8.GetString).ToHashSet() : null;
        return Ok(await ApplyAsync(call, broadcast ?? [""], () => pushes.Cache(broadcast)));
    }

    private static CommandSpec Subscribe(string name, string syntax, bool isPattern) =>
        new(name, -2, CommandFlags.None)
        {
            Syntax = syntax,
            Group = "pubsub",
            Since = "2.0.0",
            Summary = isPattern ? "Tells of changes of keys, by a pattern." : "Tells of changes of a key.",
            Differs = Differs,
            Run = call => SubscribeAsync(call, isPattern),
        };

    private static CommandSpec Unsubscribe(string name, string syntax, bool isPattern) =>
        new(name, -1, CommandFlags.None)
        {
            Syntax = syntax,
            Group = "pubsub",
            Since = "2.0.0",
            Summary = isPattern
                ? "Ends PSUBSCRIBE, of all patterns where none is named."
                : "Ends SUBSCRIBE, of all channels where none is named.",
            Run = call => EndAsync(call, isPattern),
        };

    private static async Task<Answer> SubscribeAsync(CommandCall call, bool isPattern)
    {
        var (pushes, counts) = (call.Connection.Pushes, new List<int>());
        byte[][] channels = [.. call.Arguments.Skip(1)];
        foreach (var channel in channels)
        {
            if (PrefixOf(channel, isPattern) is not { } prefix)
                return Fail(
                    $"ERR '{RespErrors.Shown(channel)}' would never receive a message. Use {KeySpace}KEY, {KeyEvent}set or {KeyEvent}del; an expiry is a del."
                );
            if (!isPattern && prefix.Length > 0 && call.Session.User?.MayName(prefix) != true)
                return Fail(NoPermission);
            if (WhyNoPrefix(call, prefix) is { } wrong)
                return Fail(wrong);
            if (channel.Length > call.Server.Node.Settings.Limits.Key + KeySpace.Length)
                return Fail(
                    $"ERR A channel of {channel.Length} bytes; keys have at most {call.Server.Node.Settings.Limits.Key}."
                );
        }
        if (pushes.Subscriptions + channels.Length > ClientPushes.MostNames)
            return Fail($"ERR A client has at most {ClientPushes.MostNames} subscriptions.");
        string[] prefixes = [.. channels.Select(c => Encoding.UTF8.GetString(PrefixOf(c, isPattern)!))];
        var error = await ApplyAsync(call, [.. prefixes], () =>
        {
            foreach (var (channel, prefix) in channels.Zip(prefixes))
            {
                pushes.Subscribe(channel, isPattern, prefix);
                counts.Add(pushes.Subscriptions);
            }
        });
        return error is null ? Told(isPattern ? "psubscribe" : "subscribe", channels, counts) : Fail(error);
    }

    private static async Task<Answer> EndAsync(CommandCall call, bool isPattern)
    {
        var (pushes, counts) = (call.Connection.Pushes, new List<int>());
        byte[][] channels = call.Count > 1 ? [.. call.Arguments.Skip(1)] : pushes.NamesOf(isPattern);
        await ApplyAsync(call, [], () =>
        {
            foreach (var channel in channels)
            {
                pushes.Unsubscribe(channel, isPattern);
                counts.Add(pushes.Subscriptions);
            }
        });
        if (channels.Length == 0)
            counts.Add(pushes.Subscriptions);
        var answer = Told(isPattern ? "punsubscribe" : "unsubscribe", channels, counts);
        return writer =>
        {
            pushes.WriteTo(writer); // what came before: behind the answer a client of RESP2 would take it for one
            answer(writer);
        };
    }

    private static Answer Told(string what, byte[][] channels, List<int> counts) =>
        writer =>
        {
            for (var i = 0; i < counts.Count; i++)
            {
                writer.Push(3);
                writer.Bulk(what);
                writer.Bulk(i < channels.Length ? channels[i] : null);
                writer.Integer(counts[i]);
            }
        };

    private static async Task<Answer> WatchAsync(CommandCall call)
    {
        if (call.Session.Protocol == 2)
            return Fail("ERR FIRECLOUD.WATCH needs RESP3: begin with HELLO 3.");
        if (call.Count > 2)
            return Fail(RespErrors.Syntax);
        var prefix = call.Count == 2 ? call[1] : [];
        if (WhyNoPrefix(call, prefix) is { } wrong)
            return Fail(wrong);
        var text = Encoding.UTF8.GetString(prefix);
        return Ok(await ApplyAsync(call, [text], () => call.Connection.Pushes.Watch(text)));
    }

    // Applies a change to the connection's subscriptions or tracking only after the watches that the change needs are
    // established. If a watch cannot be established, the command is refused and changes nothing.
    private static async Task<string?> ApplyAsync(CommandCall call, HashSet<string> needed, Action change)
    {
        var (watches, pushes) = (call.Server.Watches, call.Connection.Pushes);
        var error = needed.Count == 0 ? null : await watches.FollowAsync(pushes, needed);
        if (error is null)
            change();
        watches.Retain(pushes, pushes.Prefixes);
        return error;
    }

    private static Answer Ok(string? error) => error is null ? writer => writer.Ok() : Fail(error);

    private static string? WhyNoPrefix(CommandCall call, byte[] prefix) =>
        !Utf8.IsValid(prefix) ? "ERR A prefix that is no text can't be followed."
        : prefix.Length > call.Server.Node.Settings.Limits.Key
            ? $"ERR A prefix of {prefix.Length} bytes; keys have at most {call.Server.Node.Settings.Limits.Key}."
        : call.Session.User?.MayNameAnyWith(prefix) != true ? NoPermission
        : null;

    // The keys that a channel, or a pattern of channels, can be about begin so; null where it can be about none.
    private static byte[]? PrefixOf(byte[] channel, bool isPattern)
    {
        var text = Encoding.Latin1.GetString(channel);
        var end = isPattern ? text.IndexOfAny(['*', '?', '[', '\\']) : -1;
        var plain = end < 0 ? text : text[..end];
        if (plain.StartsWith(KeySpace, StringComparison.Ordinal))
            return Encoding.Latin1.GetBytes(plain[KeySpace.Length..]);
        var isAboutAll =
            (end >= 0 && KeySpace.StartsWith(plain, StringComparison.Ordinal))
            || EventChannels.Any(e => isPattern ? Glob.Matches(channel, e) : channel.AsSpan().SequenceEqual(e));
        return isAboutAll ? [] : null;
    }

    private static Answer Fail(string error) => writer => writer.Error(error);
}
