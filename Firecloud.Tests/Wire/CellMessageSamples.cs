// The expected encodings of the messages for multi-cell clusters, and generators of random instances. Never edit an existing case
// (see GoldenMessages.cs).
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Wire;
using Firecloud.TestSupport.Data;

namespace Firecloud.Tests.Wire;

internal static class CellMessageSamples
{
    private const string NoCluster = "0000000000000000";
    private const string MembersHex = "01 0161 01 01 01";
    private const string MapHex =
        $"03 010000 0700000000000000 0503 04 {ShardsHex} 02 000101 {MembersHex} 01 030201 {MembersHex} 01";
    private const string ShardsHex = "00000000 0309010000 00000000 00000000";

    private static readonly Configuration Members = new([new Member("a", 1)], new Votes([1]), shards: 4);

    public static (string Name, object Message, string Hex)[] Golden =>
        [
            (
                "cell request",
                new CellRequest(CellCommand.Move)
                {
                    Cell = 3,
                    Members = new Member[] { new("a", 1) },
                    Shards = [1, 300],
                    IsDryRun = true,
                },
                $"0131 {NoCluster} 04 03 01 01 01 016101 02 01AC02"
            ),
            ("map update", new MapUpdate(Placement(), IsResponse: true) { Nonce = 9 }, $"0132 {NoCluster} 01 {MapHex} 09"),
            (
                "configuration update with a map",
                new ConfigurationUpdate(new ConfigurationRecord(Members.WithPlacement(Placement()))),
                $"0120 {NoCluster} 01 01 00 04 {MembersHex} 00 02 {MapHex}"
            ),
            (
                "configuration reply with a map",
                new ConfigurationReply(
                    0,
                    Configuration.Create([new Member("a", 1)], [1], 4, 1).WithPlacement(Placement()),
                    new(5, 6),
                    Ready: true
                ),
                $"010B {NoCluster} 00 00 01 04 05 06 09 01 0161 01 01 01 {MapHex}"
            ),
            (
                "pull request",
                new RequestBatch(
                    7,
                    1,
                    [new Request(new RequestId(7, 2), new Key("k"), new PullOperation(300), 1, default, default, 0)]
                ),
                $"0103 {NoCluster} 0700000000000000 01 01 0700000000000000 02 01 00 00 00 016B 0C 00 00 AC02"
            ),
            (
                "ingest",
                new Ingest(7, 5, 9, [new(new Key("k"), new() { Version = new(new Ballot(1, 2, 3, 4), 6), Value = [0xAA] })]),
                $"0138 {NoCluster} 0700000000000000 05 0900000000000000 01 016B 21 010203 0400000000000000 06 01AA 00 00"
            ),
            (
                "ingest acknowledgement",
                new IngestAck(1, 5, 9, new Votes([2, 1]), new CrashVector([0, 3, 0, 0, 0, 0, 0, 0])),
                $"0139 {NoCluster} 01 05 0900000000000000 02 0201 0003000000000000"
            ),
            ("moved reply", CreateReply(ReplyStatus.Moved), $"0104 {NoCluster} 00 01 0D 0700000000000000 02 01 00 00 00"),
            (
                "source unavailable reply",
                CreateReply(ReplyStatus.SourceUnavailable),
                $"0104 {NoCluster} 00 01 0E 0700000000000000 02 01 00 00 00"
            ),
        ];

    public static object Next(MessageKind kind, Random random)
    {
        if (kind == MessageKind.Ingest)
        {
            var records = Enumerable
                .Range(1, random.Next(4))
                .Select(i => new IngestedRecord(new Key($"k{i}"), Make.BlindWriteRecord(Make.Version(1, 1), $"{random.Next()}")));
            return new Ingest((ulong)random.NextInt64(), (uint)random.Next(), (ulong)random.NextInt64(), [.. records]);
        }
        if (kind == MessageKind.IngestAck)
        {
            var crashVector = new CrashVector(Votes.MaxMembers).WithIncarnation(random.Next(Votes.MaxMembers), random.Next());
            return new IngestAck(random.Next(4), (uint)random.Next(), (ulong)random.NextInt64(), Make.Votes(), crashVector);
        }
        if (kind == MessageKind.MapUpdate)
        {
            var placement = Placement((uint)random.Next(1, 1000), (CellState)random.Next(1, 4));
            var map = random.Next(2) == 0 ? placement.Map : placement.Map.Release(source: 0).Reclaim(0, 2000);
            return new MapUpdate(
                new Placement(3 * random.Next(2), map)
                {
                    Status = (PlacementStatus)random.Next(1, 6),
                    AwaitsRestore = random.Next(2) == 0,
                },
                random.Next(2) == 0
            );
        }
        return new CellRequest((CellCommand)random.Next(1, 9))
        {
            Cell = random.Next(100),
            Members = [.. Enumerable.Range(0, random.Next(5)).Select(i => new Member($"host{i}", random.Next(1, 65536)))],
            Shards = [.. Enumerable.Range(0, random.Next(5)).Select(_ => random.Next(16384))],
            Mode = (BalancerMode)random.Next(1, 4),
            IsDryRun = random.Next(2) == 0,
        };
    }

    private static ReplyBatch CreateReply(ReplyStatus status) =>
        new(
            0,
            [
                new Reply
                {
                    Id = new RequestId(7, 2),
                    Attempt = 1,
                    Status = status,
                },
            ]
        );

    private static Placement Placement(uint epoch = 9, CellState state = CellState.Draining)
    {
        var map = ClusterMap.Create(7, 0, Members).With(new Cell(3, state, Members));
        return new Placement(
            3,
            map.Seal([(ClusterMap.PinnedShard + 1) % 4], 3, epoch) with
            {
                Balancer = (5, BalancerMode.Paused),
            }
        );
    }
}
