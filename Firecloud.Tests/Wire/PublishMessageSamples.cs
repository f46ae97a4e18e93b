// The expected encodings of pub/sub messages, and generators of random instances. Never edit an existing case (see
// GoldenMessages.cs).
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Wire;

namespace Firecloud.Tests.Wire;

internal static class PublishMessageSamples
{
    private const string Header = "0000000000000000 02 03616E6E 0700000000000000 AC02";

    private static readonly PublishBatchId Id = new("ann", 7, 300);

    public static (string Name, object Message, string Hex)[] Golden =>
        [
            (
                "publish batch",
                new PublishBatch(2, Id, 9, [new([0x63], 1, 0, [0xAA]), new([], 300, 5, [0xBB, 0xCC])]) { FollowsLoss = true },
                $"012E {Header} 0900000000000000 01 02 0163 01 00 01AA 00 AC02 05 02BBCC"
            ),
            ("publish acknowledgement", new PublishAck(2, Id, [0, 300]), $"012F {Header} 02 00 AC02"),
            ("publish rejection", new PublishRejection(2, Id, 9, 5), $"0130 {Header} 0900000000000000 0A"),
            (
                "subscription query",
                new SubscriptionQuery(7, SubscriptionQueryKind.PatternsOfUser)
                {
                    User = "u",
                    Channels =
                    [
                        [0x63],
                    ],
                },
                "0133 0000000000000000 0700000000000000 04 0175 00 00 01 0163"
            ),
            (
                "subscription report",
                new SubscriptionReport(
                    2,
                    7,
                    new(
                        [300],
                        [
                            [0x63],
                        ],
                        HasMore: true
                    )
                ),
                "0134 0000000000000000 02 0700000000000000 01 AC02 01 0163 01"
            ),
        ];

    public static bool Covers(MessageKind kind) =>
        kind
            is (>= MessageKind.PublishBatch and <= MessageKind.PublishRejection)
                or MessageKind.SubscriptionQuery
                or MessageKind.SubscriptionReport;

    public static object Next(MessageKind kind, Random random)
    {
        var (from, boot) = (random.Next(RandomMessages.Members), (ulong)random.NextInt64());
        var id = new PublishBatchId($"user {random.Next()}", (ulong)random.NextInt64(), (ulong)random.NextInt64());
        var indexes = Enumerable.Range(0, random.Next(5));
        return kind switch
        {
            MessageKind.PublishBatch => new PublishBatch(from, id, boot, indexes.Select(_ => NextPart()).ToArray())
            {
                FollowsLoss = random.Next(2) == 0,
            },
            MessageKind.PublishAck => new PublishAck(from, id, indexes.Select(_ => random.Next()).ToArray()),
            MessageKind.SubscriptionQuery => new SubscriptionQuery(boot, (SubscriptionQueryKind)random.Next(1, 5))
            {
                User = id.User,
                Interval = new(NextBytes(), random.Next(2) == 0 ? null : NextBytes()),
                Channels = indexes.Select(_ => NextBytes()).ToArray(),
            },
            MessageKind.SubscriptionReport => new SubscriptionReport(
                from,
                boot,
                new(indexes.Select(_ => random.Next()).ToArray(), indexes.Select(_ => NextBytes()).ToArray(), random.Next(2) == 0)
            ),
            _ => new PublishRejection(from, id, boot, random.NextInt64()),
        };

        byte[] NextBytes() => random.GetItems<byte>([0, 1, 128, 255], random.Next(9));

        MessagePart NextPart()
        {
            var (offset, bytes) = (random.Next(1000), NextBytes());
            return new MessagePart(NextBytes(), offset + bytes.Length + random.Next(3), offset, bytes);
        }
    }
}
