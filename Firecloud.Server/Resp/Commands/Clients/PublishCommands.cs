using Firecloud.Protocol.PubSub;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Push;
using Firecloud.Server.Resp.Wire;
using static Firecloud.Server.Resp.Execution.Responses;

namespace Firecloud.Server.Resp.Commands.Clients;

/// <summary>Implements the Redis commands PUBLISH, SPUBLISH and PUBSUB.</summary>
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
                "The message is delivered at most once, after the connection's earlier commands have taken effect. Transactions and scripts that write the same key deliver their messages in commit order.",
            Differences =
                "The count omits the pattern subscriptions of other users and the subscribers at nodes that do not respond. "
                + "A message is limited like a value (firecloud.limits.value). Channels that start with `__keyspace@`, `__keyevent@` or `__redis__:` are refused.",
            Plan = Publish,
        },
        new("SPUBLISH", 3, CommandFlags.Write | CommandFlags.Fast)
        {
            Syntax = "shardchannel message",
            Group = "pubsub",
            Since = "7.0.0",
            HasChannel = true,
            ShardChannels = KeyPositions.One,
            Summary = "Sends a message to the subscribers of a shard channel, and returns the number of receivers.",
            Atomicity = "The guarantees of PUBLISH apply.",
            Differences = "The message is sent to all nodes, so it has the same cost and limits as with PUBLISH.",
            Plan = Publish,
        },
        new("PUBSUB", -2, CommandFlags.None)
        {
            Syntax = "CHANNELS [pattern] | NUMSUB [channel …] | NUMPAT | SHARDCHANNELS [pattern] | SHARDNUMSUB [channel …]",
            Group = "pubsub",
            Since = "2.8.0",
            Subcommands = ["CHANNELS", "NUMSUB", "NUMPAT", "SHARDCHANNELS", "SHARDNUMSUB"],
            Summary =
                "Returns the channels that have subscribers, the number of subscribers of the given channels, or the number of distinct patterns.",
            Differences =
                "Except on the Redis Cluster listener, the results cover the clients of all nodes but are not a snapshot. "
                + "A node that does not respond within one second counts as having no subscribers. Channels that the user may "
                + "not read appear to have no subscribers. For a user with key prefixes, NUMPAT counts only that user's "
                + "patterns. CHANNELS fails if the names total more than `firecloud.advanced.resp.max-output` bytes. "
                + "The command is refused in transactions and scripts.",
            Run = PubSubCommand.RunAsync,
        },
    ];

    private static ResponseWriter Publish(CommandCall call)
    {
        var message = new ChannelMessage(ChannelNames.ToInternal(call[1], call.Spec.IsSharded), call[2]);
        if (Validate(call) is { } error)
            return Fail(error);
        var pending = new PendingMessage(call.Client, message);
        call.Message = pending;
        return writer => writer.Integer(pending.Receivers ?? call.Server.Channels.CountSubscribers(message.Channel));
    }

    private static string? Validate(CommandCall call)
    {
        var limits = call.Server.Node.Limits;
        return call[2].Length > limits.MaxValueBytes
            ? $"ERR The message has {call[2].Length} bytes, but the limit is {limits.MaxValueBytes} (firecloud.limits.value). "
                + "Split the message, or raise the limit."
            : ChannelNames.Validate(call[1], limits.MaxKeyBytes);
    }
}
