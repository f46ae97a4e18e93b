// The expected encodings of transaction operations, replies and records. Never edit an existing case (see GoldenMessages.cs).
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Record = Firecloud.Protocol.Model.Record;

namespace Firecloud.Tests.Wire;

internal static class GoldenTransactionMessages
{
    private const string Version = "01AC0202010203040506070805";
    private const string Id = "0100000000000000 0200000000000000 03";
    private const string Requests = "0103 0000000000000000 0700000000000000 01 01 070000000000000009 01 00 00 00 02676F";
    private const string Replies = "0104 0000000000000000 02 01";

    public static (string Name, object Message, string Hex)[] Create(Key key, RecordVersion version)
    {
        var (id, requestId) = (new TransactionId(new UInt128(1, 2), 3), new RequestId(7, 9));
        var requested = new TransactionLock(id, version, 4, 250);
        var locked = new Record
        {
            Version = version,
            Modified = version,
            Lock = requested with { Version = version, WallMs = 6 },
        };
        var reply = new Reply
        {
            Id = requestId,
            Attempt = 1,
            Status = ReplyStatus.Done,
        };
        var write = new TransactionWrite(key, version, [0xAA], ValueKind.String, ExpiresAt: 9, LeaseMs: 5);
        return
        [
            ("lock", Batch(TransactionStep.CreateLock(requested, 4)), $"{Requests} 08 02 00 08 {Id} {Version} 08 FA01 00 00"),
            ("peek", Batch(TransactionStep.CreatePeek(4)), $"{Requests} 09 02 00 08"),
            ("peek: speculative", Batch(TransactionStep.CreatePeek(4, isSpeculative: true)), $"{Requests} 09 06 00 08"),
            ("commit", Batch(TransactionStep.CreateCommit(version, [0xAA])), $"{Requests} 0D 00 02AA {Version}"),
            ("atomic read", Batch(AtomicRead.TryCreate([key, new Key("a")], map: null)!), $"{Requests} 01 00 04 01 0161"),
            (
                "reply: atomic read",
                new ReplyBatch(
                    2,
                    [
                        reply with
                        {
                            Outcome = Outcome.Applied,
                            Records =
                            [
                                Record.None,
                                new()
                                {
                                    Version = version,
                                    Value = [0xAA],
                                    ExpiresAt = 9,
                                    LeaseMs = 5,
                                },
                            ],
                        },
                    ]
                ),
                $"{Replies} 01 070000000000000009 01 00 00 00 09 00 00 00 02 00000000 {Version} 02AA 00 1105"
            ),
            ("check", Batch(new CheckOperation(version)), $"{Requests} 0A 00 00 {Version}"),
            ("check: settle", Batch(new CheckOperation(version, settlesKey: true)), $"{Requests} 0A 04 00 {Version}"),
            ("finish: unlock", Batch(TransactionStep.CreateFinish(id, null)), $"{Requests} 0B 00 00 {Id} 00 00"),
            ("finish: write a lease", Batch(TransactionStep.CreateFinish(id, write)), $"{Requests} 0B 00 02AA {Id} 01 1105"),
            (
                "reply: waiting",
                new ReplyBatch(2, [reply with { Status = ReplyStatus.Waiting }]),
                $"{Replies} 0C 070000000000000009 01 00 00 00"
            ),
            (
                "reply: conflict",
                new ReplyBatch(2, [reply with { Outcome = Outcome.Conflict }]),
                $"{Replies} 01 070000000000000009 01 00 00 00 05 00 00 00"
            ),
            (
                "reply: read version",
                new ReplyBatch(2, [reply with { Outcome = Outcome.Applied, AssignedVersion = version, OwnerWallMs = 6 }]),
                $"{Replies} 01 070000000000000009 01 00 00 00 81 {Version} 00 00 0C"
            ),
            (
                "reply: clock uncertainty",
                new ReplyBatch(2, [reply with { Outcome = Outcome.Applied, OwnerWallMs = 6, ClockUncertaintyMs = 2 }]),
                $"{Replies} 01 070000000000000009 01 00 00 00 21 04 00 00 0C"
            ),
            (
                "locked record",
                new RecordsResponse(2, 7, [new KeyedRecord(key, new StoredRecord(locked, IsUnaccepted: false))]),
                $"0117 0000000000000000 02 0700000000000000 01 02676F A0 {Version} 40 {Id} {Version} 08 FA01 {Version} 0C 00 00"
            ),
        ];

        RequestBatch Batch(Operation operation) =>
            new(7, 1, [new Request(requestId, key, operation, 1, default, default, RequestMode.Any)]);
    }
}
