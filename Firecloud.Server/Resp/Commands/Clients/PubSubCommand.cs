using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.PubSub;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Push;
using Firecloud.Server.Resp.Wire;
using static Firecloud.Server.Resp.Execution.Responses;

namespace Firecloud.Server.Resp.Commands.Clients;

/// <summary>
/// Executes one PUBSUB command over the subscriptions at all nodes. The command proceeds in rounds of bounded size, so that the
/// other nodes do little work at a time and keep no state.
/// </summary>
internal sealed class PubSubCommand(CommandCall call, CancellationToken stop)
{
    // The maximum length of the pattern prefix that other nodes filter channel names by. A longer one would exclude few more
    // names.
    private const int MaxPrefixBytes = 256;

    private readonly HashSet<(CellExchange, int)> _unresponsive = [];
    private readonly bool _isSharded = call.Is(1, "SHARDCHANNELS") || call.Is(1, "SHARDNUMSUB");

    private int MaxPageBytes => call.Server.Node.Settings.FrameSize;

    public static Task<ResponseWriter> RunAsync(CommandCall call) =>
        call.RunOnRangesAsync((_, ranges) => new PubSubCommand(call, ranges.CancellationToken).DispatchAsync());

    private Task<ResponseWriter> DispatchAsync() =>
        (call.Text(1).ToUpperInvariant(), call.Count) switch
        {
            ("CHANNELS" or "SHARDCHANNELS", 2) => ListChannelsAsync([(byte)'*']),
            ("CHANNELS" or "SHARDCHANNELS", 3) => ListChannelsAsync(call[2]),
            ("NUMPAT", 2) => CountPatternsAsync(),
            ("NUMSUB" or "SHARDNUMSUB", _) => CountSubscribersAsync(),
            _ => Task.FromResult(Subcommands.HandleUnmatched(call)),
        };

    private async Task<ResponseWriter> CountSubscribersAsync()
    {
        var counts = new long[call.Count];
        var indexes = new List<int>();
        var bytes = 0;
        for (var i = 2; i < call.Count; i++)
        {
            var isValid = ChannelNames.ValidateLength(call[i], call.Server.Node.Limits.MaxKeyBytes) is null;
            if (isValid && ChannelNames.IsVisible(call.Session.User!, call[i]))
            {
                indexes.Add(i);
                bytes += call[i].Length + SortedNames.OverheadBytes;
            }
            if (indexes.Count == 0 || (bytes < MaxPageBytes && i < call.Count - 1))
                continue;
            var query = new SubscriptionQuery(0, SubscriptionQueryKind.Subscribers)
            {
                Channels = indexes.ConvertAll(j => ChannelNames.ToInternal(call[j], _isSharded)),
            };
            foreach (var (index, count) in (await QueryAsync(query)).SelectMany(page => indexes.Zip(page.Counts)))
                counts[index] += count;
            indexes = [];
            bytes = 0;
        }
        return writer =>
        {
            writer.Array(2 * (call.Count - 2));
            for (var i = 2; i < call.Count; i++)
            {
                writer.Bulk(call[i]);
                writer.Integer(counts[i]);
            }
        };
    }

    // A user with key prefixes sees only its own patterns, because it could otherwise test which patterns others use.
    private async Task<ResponseWriter> CountPatternsAsync()
    {
        var user = call.Session.User!;
        var count = 0L;
        var kind = user.Prefixes.Count == 0 ? SubscriptionQueryKind.Patterns : SubscriptionQueryKind.PatternsOfUser;
        await ForEachNameAsync(new SubscriptionQuery(0, kind) { User = user.Name }, _ => count++);
        return writer => writer.Integer(count);
    }

    private async Task<ResponseWriter> ListChannelsAsync(byte[] pattern)
    {
        if (Glob.Validate(pattern) is { } error)
            return Fail(error);
        var names = new List<byte[]>();
        var bytes = 0L;
        var prefix = ChannelNames.ToInternal(Glob.GetLiteralPrefix(pattern), _isSharded);
        var maxBytes = call.Server.Settings.MaxOutputBytes;
        var interval = KeyInterval.ForPrefix(prefix[..Math.Min(prefix.Length, MaxPrefixBytes)]);
        await ForEachNameAsync(new SubscriptionQuery(0, SubscriptionQueryKind.Channels) { Interval = interval }, channel =>
        {
            if (ChannelNames.IsSharded(channel) != _isSharded)
                return;
            var name = ChannelNames.FromInternal(channel);
            if (bytes > maxBytes || !ChannelNames.IsVisible(call.Session.User!, name) || !Glob.Matches(pattern, name))
                return;
            names.Add(name);
            bytes += name.Length + RespParser.ArgumentOverheadBytes;
            if (!call.Client.ChargeRetainedBytes(bytes))
                throw new OperationCanceledException(); // The client has been evicted.
        });
        if (bytes > maxBytes)
            return Fail(
                $"ERR PUBSUB matched more than {maxBytes} bytes of names (firecloud.advanced.resp.max-output). "
                    + "Use a narrower pattern."
            );
        return writer =>
        {
            writer.Array(names.Count);
            names.ForEach(writer.Bulk);
        };
    }

    // Visits each distinct name once by merging sorted pages from all nodes. Each round stops at the lowest final name among the
    // pages that have a continuation.
    private async Task ForEachNameAsync(SubscriptionQuery query, Action<byte[]> visit)
    {
        while (true)
        {
            var pages = await QueryAsync(query);
            var last = pages
                .Where(page => page is { HasMore: true, Names.Count: > 0 })
                .Select(page => page.Names[^1])
                .Min(SortedNames.Order);
            var seen = new HashSet<byte[]>(BytesComparer.Instance);
            await call.RunStepsAsync(pages.SelectMany(page => page.Names), canRefuse: true, name =>
            {
                if ((last is null || SortedNames.Order.Compare(name, last) <= 0) && seen.Add(name))
                    visit(name);
            });
            if (last is null)
                return;
            query = query with { Interval = new KeyInterval([.. last, 0], query.Interval.End) };
        }
    }

    private async Task<List<SubscriptionResult>> QueryAsync(SubscriptionQuery query)
    {
        // Clients in cluster mode query every node and add up the results.
        var pages = call.Session.IsCluster
            ? []
            : await call.Server.Node.SurveyAsync(new SubscriptionSurvey(query, _unresponsive), stop);
        await call.RunStepsAsync([query], canRefuse: true, local => pages.Add(call.Server.Channels.Report(local, MaxPageBytes)));
        return pages;
    }
}
