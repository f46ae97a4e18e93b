using System.Diagnostics;
using Firecloud.Protocol.PubSub;
using Firecloud.Server.Resp.Connections;
using Firecloud.Server.Resp.Push;
using Firecloud.Server.Resp.Wire;
using static Firecloud.Server.Resp.Commands.Responses;

namespace Firecloud.Server.Resp.Commands;

/// <summary>Implements the Redis commands PUBLISH and PUBSUB.</summary>
internal static class PublishCommands
{
    public static readonly CommandSpec[] All =
    [
        new("PUBLISH", 3, CommandFlags.Write | CommandFlags.Fast)
        {
            Syntax = "channel message",
            Group = "pubsub",
            Since = "2.0.0",
            HasChannel = true,
            Summary = "Sends a message to the subscribers of a channel at all nodes, and returns the number of receivers.",
            Atomicity =
                "The message is delivered at most once, after the connection's earlier commands have completed. In a transaction or a script, it is sent after the commit.",
            Differences =
                "The count omits the pattern subscriptions of other users and the subscribers at nodes that do not respond. In a script, the count includes only this node's subscribers of the channel. "
                + "A message is limited like a value (firecloud.limits.value). Channels that start with `__keyspace@`, `__keyevent@` or `__redis__:` are refused.",
            Plan = Publish,
        },
        new("PUBSUB", -2, CommandFlags.None)
        {
            Syntax = "CHANNELS [pattern] | NUMSUB [channel …] | NUMPAT",
            Group = "pubsub",
            Since = "2.8.0",
            Subcommands = ["CHANNELS", "NUMSUB", "NUMPAT"],
            Summary =
                "Returns the channels that have subscribers, the number of subscribers of the given channels, or the number of distinct patterns.",
            Differences =
                "The results cover only the clients of this node, as in Redis Cluster. Channels that the user may not read appear to have no subscribers. For a user with key prefixes, NUMPAT counts only that user's patterns. The command is refused in transactions and scripts.",
            Run = InspectAsync,
        },
    ];

    private static ResponseWriter Publish(CommandCall call)
    {
        var (message, publisher) = (new ChannelMessage(call[1], call[2]), call.Connection.Publisher);
        if (Validate(call) is { } error)
            return Fail(error);
        var pending = new PendingMessage(message);
        if (call.CommitActions is { } actions)
            actions.Add(() => publisher.Add(pending));
        else
            publisher.Add(pending);
        return writer => writer.Integer(pending.Receivers ?? call.Server.Channels.CountSubscribers(message.Channel));
    }

    private static string? Validate(CommandCall call)
    {
        var limits = call.Server.Node.Limits;
        if (ChannelNames.IsReserved(call[1]))
            return $"ERR The channel '{RespErrors.Excerpt(call[1])}' is reserved for the node's notifications. Use another name.";
        return call[2].Length > limits.MaxValueBytes
            ? $"ERR The message has {call[2].Length} bytes, but the limit is {limits.MaxValueBytes} (firecloud.limits.value). "
                + "Split the message, or raise the limit."
            : ChannelNames.ValidateLength(call[1], limits.MaxKeyBytes);
    }

    private static async Task<ResponseWriter> InspectAsync(CommandCall call)
    {
        if (call.Is(1, "CHANNELS") && call.Count <= 3)
            return await ListChannelsAsync(call, call.Count == 3 ? call[2] : [(byte)'*']);
        var (hub, user) = (call.Server.Channels, call.Session.User!);
        if (call.Is(1, "NUMPAT") && call.Count == 2)
            return writer => writer.Integer(hub.CountPatterns(user));
        if (!call.Is(1, "NUMSUB"))
            return Subcommands.HandleUnmatched(call);
        return writer =>
        {
            writer.Array(2 * (call.Count - 2));
            foreach (var channel in call.Arguments.Skip(2))
            {
                writer.Bulk(channel);
                writer.Integer(ChannelNames.IsVisible(user, channel) ? hub.CountSubscribers(channel) : 0);
            }
        };
    }

    private static async Task<ResponseWriter> ListChannelsAsync(CommandCall call, byte[] pattern)
    {
        if (Glob.Validate(pattern) is { } error)
            return Fail(error);
        var (cpu, user, names) = (call.Connection.Cpu, call.Session.User!, new List<byte[]?>());
        foreach (var name in call.Server.Channels.Channels.Names)
        {
            if (cpu.IsExhausted && !await cpu.TakeTurn(canRefuse: true))
                return Fail(RespErrors.NoTurn(call));
            var startedAt = Stopwatch.GetTimestamp();
            if (ChannelNames.IsVisible(user, name) && Glob.Matches(pattern, name))
                names.Add(name);
            cpu.Charge(startedAt);
            if (!call.Connection.ChargeRetainedBytes((long)names.Capacity * IntPtr.Size))
                throw new OperationCanceledException(); // The client has been evicted.
            if (cpu.IsInDebt)
                await cpu.PayDebtAsync();
        }
        return writer => writer.StreamArray(names.ToArray());
    }
}
