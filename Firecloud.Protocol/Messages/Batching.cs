using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Messages;

/// <summary>
/// Splits batches into parts of a bounded size, so that no frame is too large for the transport to deliver efficiently.
/// </summary>
internal static class Batching
{
    /// <summary>The estimated size of an item without its key and value (numbers, ballots and so on), in bytes.</summary>
    public const int ItemOverheadBytes = 96;

    // The size up to which a deduplication list counts as part of the overhead, in bytes.
    private const int MaxPlainListBytes = 256;

    public static ReplicaRequest[] Split(ReplicaRequest request, int maxBytes) =>
        Split(request.Items, maxBytes, i => i.Key.Length + SizeOf(i.Record)) is { Length: not 1 } parts
            ? Array.ConvertAll(parts, part => request with { Items = part })
            : [request];

    public static ReplicaResponse[] Split(ReplicaResponse response, int maxBytes) =>
        Split(response.Items, maxBytes, i => SizeOf(i.Stored.Record)) is { Length: not 1 } parts
            ? Array.ConvertAll(parts, part => response with { Items = part })
            : [response];

    public static IReadOnlyList<Request>[] Split(IReadOnlyList<Request> requests, int maxBytes) =>
        Split(requests, maxBytes, r => r.Key.Length + r.Operation.PayloadBytes);

    public static IReadOnlyList<Reply>[] Split(IReadOnlyList<Reply> replies, int maxBytes) =>
        Split(replies, maxBytes, r => r.Value?.Length ?? r.Records?.Sum(record => SizeOf(default, record)) ?? 0);

    /// <summary>
    /// Merges consecutive responses to the same coordinator into one response. Responses stay separate if the coordinator
    /// restarted between the requests.
    /// </summary>
    public static IEnumerable<ReplicaResponse> Merge(IReadOnlyList<ReplicaResponse> responses)
    {
        for (var from = 0; from < responses.Count; )
        {
            var to = from;
            var count = 0;
            for (; to < responses.Count && responses[to].Boot == responses[from].Boot; to++)
                count += responses[to].Items.Count;
            if (to - from == 1)
            {
                yield return responses[from];
            }
            else
            {
                var items = new List<ReplicaResponseItem>(count);
                for (var i = from; i < to; i++)
                    items.AddRange(responses[i].Items);
                yield return responses[to - 1] with
                {
                    Items = items,
                };
            }
            from = to;
        }
    }

    /// <summary>Returns the approximate encoded size of a key and its record, in bytes.</summary>
    public static int SizeOf(Key key, Record record) => key.Length + SizeOf(record) + ItemOverheadBytes;

    private static int SizeOf(Record? record)
    {
        if (record is null)
            return 0;
        var extendedListBytes = record.PackedDedupList.Length > MaxPlainListBytes ? record.PackedDedupList.Length : 0;
        return (record.Value?.Length ?? 0) + (record.Previous?.Length ?? 0) + extendedListBytes;
    }

    public static IReadOnlyList<T>[] Split<T>(IReadOnlyList<T> items, int maxBytes, Func<T, int> sizeOf)
    {
        var start = 0;
        var sum = 0;
        List<IReadOnlyList<T>>? fullParts = null;
        for (var i = 0; i < items.Count; i++)
        {
            var next = sizeOf(items[i]) + ItemOverheadBytes;
            if (i > start && sum + next > maxBytes)
            {
                (fullParts ??= []).Add(Slice(start, i));
                start = i;
                sum = 0;
            }
            sum += next;
        }
        return items.Count == 0 ? []
            : fullParts is null ? [items]
            : [.. fullParts, Slice(start, items.Count)];

        IReadOnlyList<T> Slice(int from, int to) =>
            items is T[] array ? new ArraySegment<T>(array, from, to - from) : [.. items.Skip(from).Take(to - from)];
    }
}
