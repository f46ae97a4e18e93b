// The expected encodings of range read messages. Never edit an existing case (see GoldenMessages.cs).
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Tests.Wire;

internal static class GoldenRangeMessages
{
    private const string Version = "01AC0202010203040506070805";

    public static (string Name, object Message, string Hex)[] Create(Key key, RecordVersion version) =>
        [
            ("activity report", new ActivityReport([7]), "012D 0000000000000000 01 0700000000000000"),
            ("range request", new RangeRequest(KeyInterval.All, 5, 300), "0123 0000000000000000 0000 05 AC02 00"),
            (
                "range request: reverse, with values",
                new RangeRequest(new([0x61], [0x62]), 5, 300) { IsReverse = true, WithValues = true },
                "0123 0000000000000000 0161 0262 05 AC02 03"
            ),
            (
                "range response",
                new RangeResponse(
                    [new(key, version, ValueKind.String, [0xAA], 9, 0), new(key, version, ValueKind.Hash, null, 0, 0)],
                    new([0x68], null)
                ),
                $"0124 0000000000000000 01 016800 02 02676F11{Version}1201AA 02676F20{Version}"
            ),
            (
                "range response: type with an overflow byte",
                new RangeResponse([new(key, version, ValueKind.Stream, null, 0, 0)], null),
                $"0124 0000000000000000 00 01 02676FE001{Version}"
            ),
            ("range response: complete", new RangeResponse([], null), "0124 0000000000000000 00 00"),
            (
                "range response: refused",
                RangeResponse.Refused(
                    OperationResult.Refused(RefusalCode.NoQuorum, "no") with
                    {
                        VotesReachable = 2,
                        VotesNeeded = 3,
                    }
                ),
                "0124 0000000000000000 02 01 026E6F 0203"
            ),
            (
                "cell range request: commit slots, with statistics",
                new CellRangeRequest(
                    7,
                    new(KeyInterval.All, 5, 300) { WithStatistics = true, ReadsReservedKeys = true },
                    [new([0x61], [0x62])],
                    "u",
                    9
                ),
                "0136 0000000000000000 0700000000000000 0000 05 AC02 0C 01 0161 0262 0175 09"
            ),
            (
                "cell range response",
                new CellRangeResponse(7, new([], null) { Statistics = new(2, 3, 9, 1, true) }, [new(4, ShardRole.Importing, 2)]),
                "0137 0000000000000000 0700000000000000 04 02 03 12 02 01 00 01 040202"
            ),
            (
                "range slice request",
                new RangeSliceRequest(2, 7, new([0x61], [0x62]), true, 256, RangeSliceContent.KeysOfValueSlice),
                "012B 0000000000000000 02 0700000000000000 0161 0262 01 8002 03 01 00"
            ),
            (
                "range request: leaf order",
                new RangeRequest(LeafOrder.GetInterval(1, 258), 5, 300) { InLeafOrder = true },
                "0123 0000000000000000 0400000001 0500000102 05 AC02 20"
            ),
            (
                "range slice request: leaf order",
                new RangeSliceRequest(2, 7, KeyInterval.All, false, 1, RangeSliceContent.Keys) { InLeafOrder = true },
                "012B 0000000000000000 02 0700000000000000 0000 20 01 01 01 00"
            ),
            (
                "range slice request: re-replication",
                new RangeSliceRequest(2, 7, KeyInterval.All, false, 1, RangeSliceContent.Records)
                {
                    Reader = SliceReader.Reconfigurator,
                    SkippedShards = ShardSet.Of([0, 2]),
                    LeadHash = new UInt128(1, 2),
                },
                "012B 0000000000000000 02 0700000000000000 0000 80 01 04 04 0205 0100000000000000 0200000000000000"
            ),
            (
                "range slice: rewritten record",
                new RangeSlice(2, 1, 7, new CrashVector(4), [new(key, version, default, true, true, 0, null)], false),
                $"012C 0000000000000000 02 01 0700000000000000 00000000 00 01 02676F0E{Version}00 00 00 00 00 0000000000000000 00"
            ),
            (
                "range slice",
                new RangeSlice(2, 1, 7, new CrashVector([0, 1, 0, 0]), [new(key, version, version, true, true, 0, null)], true)
                {
                    Totals = new(3, 2, 1, 9),
                },
                $"012C 0000000000000000 02 01 0700000000000000 00010000 01 01 02676F06{Version} 00 06 04 02 0900000000000000 00"
            ),
        ];
}
