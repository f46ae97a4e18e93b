// The expected (golden) encoding of every message kind and of every kind of item within a message.
//
// Never edit an existing case, because different releases exchange these bytes during a rolling upgrade. If a case fails, the
// wire format has changed. Revert the change, or introduce a new message kind or format number and add cases for it.
using Firecloud.Protocol.Health;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Record = Firecloud.Protocol.Model.Record;

namespace Firecloud.Tests.Wire;

internal static class GoldenMessages
{
    private const ulong Boot = 0x0807060504030201;

    private static readonly Ballot Ballot = new(1, 300, 2, Boot);
    private static readonly RecordVersion Version = new(Ballot, 5);
    private static readonly RequestId Id = new(0x1817161514131211, 9);
    private static readonly Key Key = new("go");
    private static readonly Key KeyInShard200 = new("7u");

    private static readonly Record Record = new()
    {
        Version = Version,
        Modified = Version with { Sequence = 4 },
        Value = [0xAA, 0xBB],
        ExpiresAt = 3,
        RecentRequests =
        [
            new DedupEntry(Id, Version, Outcome.Applied, -2),
            new DedupEntry(Id, new RecordVersion(new Ballot(1, 1, 0, Boot), 7), Outcome.NotANumber, 0),
        ],
        DedupWatermark = Version with { Sequence = 3 },
        KeepsPrevious = true,
        Previous = [0xCC],
    };

    private static readonly Record HashRecord = new()
    {
        Version = Version,
        Value = [0xAA],
        ValueKind = ValueKind.Hash,
        KeepsPrevious = true,
        Previous = [0xBB],
        PreviousKind = ValueKind.Hash,
    };

    public static readonly (string Name, object Message, string Hex)[] All =
    [
        (
            "replica request: prepare, accept, confirm, read",
            new ReplicaRequest(
                2,
                1,
                Boot,
                [
                    new(ReplicaOperation.Prepare, 1, 200, Ballot, KeyInShard200, null),
                    new(ReplicaOperation.Accept, 2, 200, Ballot, KeyInShard200, Record),
                    new(ReplicaOperation.Confirm, 3, 200, Ballot, default, null),
                    new(ReplicaOperation.Read, 4, 200, default, KeyInShard200, null),
                ]
            ),
            "0101 0000000000000000 0201 0102030405060708 040101C801AC020237750202C801AC020237753F0501AC0202 0102030405060708 "
                + "0402AABB0601CC01AC0202 0102030405060708 030281 1112131415161718 09050303 1112131415161718 09010100 "
                + "0102030405060708 07000303C801AC020404C801023775"
        ),
        (
            "replica response: ok, record, absent, refused, too old",
            new ReplicaResponse(
                3,
                1,
                Boot,
                new CrashVector([0, 1, 0, 200]),
                [
                    new(ReplicaStatus.Ok, 1),
                    ReplicaResponseItem.WithRecord(2, new StoredRecord(Record, IsUnaccepted: true), Version),
                    ReplicaResponseItem.WithRecord(3, StoredRecord.None, default),
                    ReplicaResponseItem.Refused(4, Ballot),
                    new(ReplicaStatus.TooOld, 5),
                ]
            ),
            "0102 0000000000000000 0301 0102030405060708 000100C801 00 05010102027F01AC0202 0102030405060708 0501AC0202 "
                + "0102030405060708 0402AABB0601CC01AC0202 0102030405060708 030281 1112131415161718 09050303 "
                + "1112131415161718 09010100 0102030405060708 070001AC0202 0102030405060708 050203000000030401AC0202 "
                + "0102030405060708 0405"
        ),
        (
            "replica response: record with its value withheld",
            new ReplicaResponse(
                3,
                1,
                Boot,
                new CrashVector([0, 0, 0, 0]),
                [ReplicaResponseItem.WithRecord(2, new StoredRecord(Record, IsUnaccepted: true).WithoutValue(), default)]
            ),
            "0102 0000000000000000 0301 0102030405060708 00000000 00 0102024101AC0202 0102030405060708 0500"
        ),
        (
            "replica response: hash with a previous hash",
            new ReplicaResponse(
                3,
                1,
                Boot,
                new CrashVector([0, 0, 0, 0]),
                [ReplicaResponseItem.WithRecord(2, new StoredRecord(HashRecord, IsUnaccepted: false), default)]
            ),
            "0102 0000000000000000 0301 0102030405060708 00000000 00 010202B901AC0202 0102030405060708 05 09 01AA 01BB 0000 00"
        ),
        (
            "put of a hash",
            new RequestBatch(
                Boot,
                77,
                [Request(Operation.Put(HashValue.Encode([([0xAA], [0xBB])])) with { ValueKind = ValueKind.Hash })]
            ),
            "0103 0000000000000000 0102030405060708 4D01"
                + "111213141516171809020901AC0202010203040506070801AC020201020304050607080502676F 22000B 01000000AA 01000000BB 00"
        ),
        (
            "a write of a client that has left",
            new RequestBatch(
                Boot,
                77,
                [
                    Request(Operation.Increment(-1)) with
                    {
                        Arrival = new(1, 2)
                        {
                            DepartureUs = 3,
                            ClearedToken = 4,
                            OvertakenBy = OvertakenBy.Conflict,
                            Scope = new(WriteEffect.Adds, [new(5, WriteEffect.Replaces)]),
                        },
                    },
                ]
            ),
            "0103 0000000000000000 0102030405060708 4D01"
                + "1112131415161718 09021901AC0202 0102030405060708 01AC0202 0102030405060708 0502676F 06000001 02020608 02 0101 0504"
        ),
        (
            "an overtaken write",
            new ReplyBatch(
                1,
                [
                    new()
                    {
                        Id = Id,
                        Attempt = 1,
                        Status = ReplyStatus.Overtaken,
                        LaterWrite = new(Token: 3, AgeMs: 4) { EarlierAgeMs = 5, EarlierRequest = 6 },
                    },
                ]
            ),
            "0104 0000000000000000 0101 11 111213141516171809 01 00 00 00 0604 05 06"
        ),
        (
            "every operation",
            new RequestBatch(
                Boot,
                77,
                [
                    Request(Operation.Get),
                    Request(Operation.Put([0xAA], returnsOld: true) with { ExpiresAt = 1 }),
                    Request(Operation.Delete()),
                    Request(Operation.CompareAndSet([0xAA], null)),
                    Request(Operation.CompareAndSet(Version, [0xBB])),
                    Request(Operation.Increment(-1)),
                    Request(Operation.Delete()) with
                    {
                        TraceParent = "00-01",
                    },
                ]
            ),
            "0103 0000000000000000 0102030405060708 4D07 1112131415161718 09020901AC0202 0102030405060708 01AC0202 "
                + "0102030405060708 0502676F010000 1112131415161718 09020901AC0202 0102030405060708 01AC0202 "
                + "0102030405060708 0502676F020102AA02 1112131415161718 09020901AC0202 0102030405060708 01AC0202 "
                + "0102030405060708 0502676F030000 1112131415161718 09020901AC0202 0102030405060708 01AC0202 "
                + "0102030405060708 0502676F04000002AA 1112131415161718 09020901AC0202 0102030405060708 01AC0202 "
                + "0102030405060708 0502676F050002BB01AC0202 0102030405060708 05 1112131415161718 09020901AC0202 "
                + "0102030405060708 01AC0202 0102030405060708 0502676F06000001 1112131415161718 09028901AC0202 0102030405060708 "
                + "01AC0202 0102030405060708 0502676F030000 0530302D3031"
        ),
        (
            "increments with an absolute expiration, a relative expiration and a lease",
            new RequestBatch(
                Boot,
                77,
                [
                    Request(Operation.Increment(-1) with { ExpiresAt = 3 }),
                    Request(Operation.Increment(-1) with { ExpiresAt = 3, ExpiresFromNow = true }),
                    Request(Operation.Increment(-1) with { ExpiresAt = 3, ExpiresFromNow = true, IsLease = true }),
                ]
            ),
            "0103 0000000000000000 0102030405060708 4D03 "
                + "1112131415161718 09020901AC0202 0102030405060708 01AC0202 0102030405060708 0502676F 0640000601 "
                + "1112131415161718 09020901AC0202 0102030405060708 01AC0202 0102030405060708 0502676F 0648000601 "
                + "1112131415161718 09020901AC0202 0102030405060708 01AC0202 0102030405060708 0502676F 0658000601"
        ),
        (
            "replies: done, ballot mismatch, no quorum",
            new ReplyBatch(
                1,
                [
                    new()
                    {
                        Id = Id,
                        Attempt = 1,
                        Status = ReplyStatus.Done,
                        Shard = 200,
                        Ballot = Ballot,
                        Chosen = Version,
                        Outcome = Outcome.Applied,
                        VisibleVersion = Version,
                        Value = [0xAA],
                        ValueKnown = true,
                        Number = 1,
                        IsOutcomeRecorded = true,
                    },
                    new()
                    {
                        Id = Id,
                        Attempt = 2,
                        Status = ReplyStatus.BallotMismatch,
                        Shard = 200,
                        Ballot = Ballot,
                    },
                    new()
                    {
                        Id = Id,
                        Attempt = 3,
                        Status = ReplyStatus.NoQuorum,
                        Shard = 200,
                        VotesReachable = 2,
                    },
                ]
            ),
            "0104 0000000000000000 010301 1112131415161718 0901C80101AC0202 0102030405060708 01AC0202 0102030405060708 "
                + "05010701AC0202 0102030405060708 0501AA0202 1112131415161718 0902C80101AC0202 0102030405060708 0006 "
                + "1112131415161718 0903C801000002"
        ),
        (
            "announcements",
            new AnnouncementBatch(1, [new(200, Ballot, Version), new(0, Ballot, default)]),
            "0105 0000000000000000 0102C80101AC0202 0102030405060708 01AC0202 0102030405060708 050001AC0202 0102030405060708 00"
        ),
        ("cache space", new CacheSpace(1, -2, IsFull: true), "0141 0000000000000000 01 03 02"),
        ("recent use", new RecentUse([(300, 5)]), "0142 0000000000000000 01 AC02 0A"),
        (
            "a release with written keys",
            new HandOverBatch(1, Ballot.None, HasReleased: true) { Written = [new(Boot, 5, 6, 7)] },
            "013F 0000000000000000 01 00 03 01 0102030405060708 050607"
        ),
        ("hand-overs", new HandOverBatch(1, Ballot, HasReleased: true), "013F 0000000000000000 01 01AC0202 0102030405060708 01"),
        (
            "heartbeat response",
            new HeartbeatResponse(1, Boot, 2, 3, 4, [5, 6], true, false),
            "011F 0000000000000000 01 0102030405060708 "
                + "020000000000000003000000000000000400000000000000010205000000000000000600000000000000 "
                + "00 00 00 00 00 01 00 00 00 00 00 00"
        ),
        (
            "heartbeat",
            new Heartbeat(1, Boot, 0xF1)
            {
                StoreWatermarks = [new(0, 0), new(Boot, 300), new(2, 1), new(0, 0)],
                Revision = 7,
                SentMs = 3,
            },
            "011E 0000000000000000 "
                + "01 0102030405060708 F100000000000000 04 0000000000000000 00 0102030405060708 AC02 0200000000000000 01 0000000000000000 00 07 06"
        ),
        (
            "heartbeat response with a watermark from a member that lost its state",
            new HeartbeatResponse(1, Boot, 2, 3, 0, [], false, true)
            {
                Budget = new ReserveBudget(1, 2) { IsReadOnly = true },
                NewestBatch = 300,
                Incarnation = 2,
                ReplacesLostStore = true,
                DeclaredClusterId = 9,
                HeartbeatSentMs = 3,
                WallMs = 4,
                Problem = HealthProblem.SlowDisk,
                Delays = new MemberDelays(5, 6, 7),
                RedisListeners = new RedisListeners("a:1", "a:2") { Cluster = "a:3" },
            },
            "011F 0000000000000000 01 0102030405060708 0200000000000000 0300000000000000 0000000000000000 "
                + "0E 00 02 04 AC02 02 09 06 08 04 05 06 07 03613A31 03613A32 03613A33"
        ),
        ("cleanup request", new CleanupRequest(), "0135 0000000000000000"),
        ("status request", new StatusRequest(), "0108 0000000000000000"),
        (
            "snapshot request",
            new SnapshotRequest(SnapshotStep.Pause, 7, 9, KeyInterval.All) { ClusterId = 5 },
            "013D 0000000000000000 02 0700000000000000 09 00 00 0500000000000000"
        ),
        (
            "snapshot response",
            new SnapshotResponse(true)
            {
                WallMs = 1,
                KeyCount = 2,
                Last = new Key("k"),
            },
            "013E 0000000000000000 05 02 04 00 016B"
        ),
        ("forward request", new ForwardRequest("a:1", [1, 8]), "012A 0000000000000000 03613A31 020108"),
        ("status reply", new StatusReply("{}"u8.ToArray()), "0109 0000000000000000 027B7D"),
        ("configuration request", new ConfigurationRequest(), "010A 0000000000000000"),
        (
            "configuration reply with a commit limit",
            new ConfigurationReply(
                0,
                Configuration.Create([new("a", 1)], [1], 1, 1),
                new(1, 1) { MaxCommitBytes = 16 << 20 },
                true
            ),
            "010B 0000000000000000 00 00 01 01 01 01 21 01 0161010101 80808008"
        ),
        (
            "configuration reply",
            new ConfigurationReply(1, Configuration.Create([new("a", 1), new("b", 2)], [2, 1], 256, 1), new(1024, 1 << 20), true)
            {
                ClusterId = 7,
                RedisClusterAddresses = ["a:3"],
            },
            "010B 0000000000000000 01 07 01 8002 8008 808040 11 02 0161010102 0162020101 01 03613A33"
        ),
        (
            "replica request: purge, repair",
            new ReplicaRequest(
                2,
                1,
                Boot,
                [
                    new(
                        ReplicaOperation.Purge,
                        0,
                        200,
                        Ballot,
                        KeyInShard200,
                        new Record { Version = Version, Modified = Version }
                    ),
                    new(
                        ReplicaOperation.Repair,
                        0,
                        200,
                        default,
                        KeyInShard200,
                        new Record
                        {
                            Version = Version,
                            Modified = Version,
                            Value = [0xAA],
                        }
                    ),
                ]
            ),
            "0101000000000000000002010102030405060708020500C801AC02023775200500000600C8010237752101AC"
                + "020201020304050607080501AA0000"
        ),
        ("incarnation request", new IncarnationRequest(1, Boot), "010C0000000000000000010102030405060708"),
        (
            "incarnation response",
            new IncarnationResponse(1, Boot, new CrashVector([0, 1, 0, 200])),
            "010D0000000000000000010102030405060708000100C801"
        ),
        ("register incarnation", new RegisterIncarnation(1, Boot, 2), "010E000000000000000001010203040506070802"),
        (
            "register incarnation ack",
            new RegisterIncarnationAck(1, Boot, new CrashVector([0, 1, 0, 200]), [Ballot, default], [default, default]),
            "010F0000000000000000010102030405060708000100C8010201AC02020102030405060708000000"
        ),
        (
            "tree request",
            new TreeRequest(1, Boot, [5, 6]),
            "011200000000000000000101020304050607080205000000000000000600000000000000"
        ),
        (
            "tree response",
            new TreeResponse(1, Boot, 3, [new ShardLeaves(200, [5, 6])]),
            "011300000000000000000101020304050607080301C8010205000000000000000600000000000000"
        ),
        ("versions request", new VersionsRequest(1, Boot, [(200, 63)]), "0114000000000000000001010203040506070801C8013F"),
        (
            "versions response",
            new VersionsResponse(1, Boot, [new KeyVersion(Key, Version, 7)]),
            "011500000000000000000101020304050607080102676F01AC0202010203040506070805070000000000000000"
        ),
        ("records request", new RecordsRequest(1, Boot, [Key]), "011600000000000000000101020304050607080102676F"),
        (
            "records response",
            new RecordsResponse(1, Boot, [new(Key, new StoredRecord(Record, false))]),
            "011700000000000000000101020304050607080102676F3F01AC020201020304050607080501AC0202010203"
                + "04050607080402AABB0601CC01AC020201020304050607080302811112131415161718090503031112131415"
                + "1617180901010001020304050607080700"
        ),
        ("refresh request", new RefreshRequest(1, [Key], [Key, Key]), "011D0000000000000000010102676F0202676F02676F00010000"),
        (
            "refresh request with expired",
            new RefreshRequest(1, [], [])
            {
                Expired = [Key],
                Scan = RefreshScan.StillDue,
                Id = 7,
                HasMore = true,
            },
            "011D00000000000000000100000102676F030701"
        ),
        ("refresh response", new RefreshResponse(1, 7, HasWritten: true, BatchFactor: 2), "013C000000000000000001070102"),
        (
            "every update",
            new RequestBatch(
                Boot,
                1,
                [
                    Request(Operation.Get with { ReturnsExpiry = true }),
                    Request(
                        Operation.FromUpdate(
                            new Update
                            {
                                If = UpdateCondition.Absent,
                                Change = UpdateChange.Set,
                                Expiry = ExpiryRule.At,
                            },
                            [0xAA],
                            300
                        )
                    ),
                    Request(
                        Operation.FromUpdate(
                            new Update
                            {
                                If = UpdateCondition.ValueEquals,
                                Change = UpdateChange.SetRange,
                                Offset = 200,
                            },
                            [0xAA]
                        ) with
                        {
                            Expected = [0xBB],
                            ReturnsOld = true,
                            ReturnsExpiry = true,
                        }
                    ),
                    Request(
                        Operation.FromUpdate(
                            new Update
                            {
                                If = UpdateCondition.VersionEquals,
                                Change = UpdateChange.Keep,
                                Expiry = ExpiryRule.None,
                                ExpiryIf = ExpiryConditions.Set,
                                ReturnsNew = true,
                            }
                        ) with
                        {
                            ExpectedVersion = Version,
                        }
                    ),
                    Request(Operation.FromUpdate(new Update { Change = UpdateChange.Append }, [0xCC])),
                    Request(Operation.FromUpdate(new Update { Change = UpdateChange.Delete })),
                    Request(Operation.FromUpdate(new Update { Change = UpdateChange.AddDecimal }, "1.5"u8.ToArray())),
                ]
            ),
            "0103 0000000000000000 0102030405060708 0107 1112131415161718 09020901AC0202 0102030405060708 01AC0202 "
                + "0102030405060708 0502676F010200 1112131415161718 09020901AC0202 0102030405060708 01AC0202 "
                + "0102030405060708 0502676F070002AA020203D80400 1112131415161718 09020901AC0202 0102030405060708 01AC0202 "
                + "0102030405060708 0502676F070302AA0401BB04C8010100 1112131415161718 09020901AC0202 0102030405060708 01AC0202 "
                + "0102030405060708 0502676F0704000501AC0202 0102030405060708 05010202 1112131415161718 09020901AC0202 "
                + "0102030405060708 01AC0202 0102030405060708 0502676F070002CC01030100 1112131415161718 09020901AC0202 "
                + "0102030405060708 01AC0202 0102030405060708 0502676F070000 01050100 1112131415161718 09020901AC0202 "
                + "0102030405060708 01AC0202 0102030405060708 0502676F070004312E3501060100"
        ),
        (
            "requests: updates of hashes, bits and by digest",
            new RequestBatch(
                3,
                Boot,
                [
                    Request(
                        Operation.FromUpdate(new Update { If = UpdateCondition.DigestDiffers, Change = UpdateChange.Delete }) with
                        {
                            Expected = [1, 2, 3, 4, 5, 6, 7, 8],
                        }
                    ),
                    Request(Operation.FromUpdate(new Update { Change = UpdateChange.SetBit, Offset = 200 }, [1])),
                    Request(
                        Operation.FromUpdate(new Update { Change = UpdateChange.HashSet }, HashValue.Encode([([0xAA], [0xBB])]))
                    ),
                    Request(Operation.FromUpdate(new Update { Change = UpdateChange.Set, RequiresString = true }, [0xCC])),
                ]
            ),
            "01030000000000000000030000000000000081848CA0D0C0C1830804"
                + "111213141516171809020901AC0202010203040506070801AC020201020304050607080502676F07000008080102030405060708050100"
                + "111213141516171809020901AC0202010203040506070801AC020201020304050607080502676F070002010107C8010100"
                + "111213141516171809020901AC0202010203040506070801AC020201020304050607080502676F07000B01000000AA01"
                + "000000BB01080100"
                + "111213141516171809020901AC0202010203040506070801AC020201020304050607080502676F072002CC01020100"
        ),
        (
            "done with an expiry, too large",
            new ReplyBatch(
                1,
                [
                    new()
                    {
                        Id = Id,
                        Attempt = 1,
                        Status = ReplyStatus.Done,
                        Shard = 200,
                        Ballot = Ballot,
                        Chosen = Version,
                        Outcome = Outcome.Applied,
                        VisibleVersion = Version,
                        Value = [0xAA],
                        ValueKnown = true,
                        Number = 1,
                        ExpiresAt = 300,
                    },
                    new()
                    {
                        Id = Id,
                        Attempt = 1,
                        Status = ReplyStatus.Done,
                        Shard = 200,
                        Ballot = Ballot,
                        Chosen = Version,
                        Outcome = Outcome.TooLarge,
                    },
                ]
            ),
            "0104 0000000000000000 0102 01 1112131415161718 0901C80101AC0202 0102030405060708 01AC0202 0102030405060708 "
                + "05010B01AC0202 0102030405060708 0501AA02D804 01 1112131415161718 0901C80101AC0202 0102030405060708 01AC0202 "
                + "0102030405060708 0504000000"
        ),
        ("admin request", new AdminRequest(AdminCommand.ForceRecovery), "0119000000000000000001"),
        ("admin reply", new AdminReply(true, "ok"), "011A000000000000000001026F6B"),
        ("unknown admin reply", new AdminReply(false, "ok") { IsUnknown = true }, "011A000000000000000002026F6B"),
        (
            "configuration update",
            new ConfigurationUpdate(
                new ConfigurationRecord(
                    new Configuration(
                        [new Member("a", 1), Member.Vacant, new Member("c", 300) { JoinedInEpoch = 3 }],
                        new Votes([2, 0, 1], [0, 2]),
                        256,
                        3
                    )
                )
                {
                    Revision = 4,
                    Unsettled = [new Votes([1, 1, 1])],
                    Goal = new Configuration([new Member("a", 1)], new Votes([1]), 256, 3),
                }
            ),
            "0120 0000000000000000 010304800203016101010200000100 0163AC02030101030101010101 0161010101"
        ),
        ("configuration update request", new ConfigurationUpdateRequest(3, 4), "0121 0000000000000000 0304"),
        (
            "member request",
            new MemberRequest(MembershipCommand.Replace, "a:1", "b:2", 1, IsDryRun: true),
            "0122 0000000000000000 0103613A3103623A320101"
        ),
        .. GoldenRangeMessages.Create(Key, Version),
        .. PublishMessageSamples.Golden,
        .. CellMessageSamples.Golden,
        .. GoldenTransactionMessages.Create(Key, Version),
        ("changes request", new ChangesRequest(2, 1, 7, 300, 5, true), "0125000000000000000002010700000000000000AC020501"),
        (
            "changes response",
            new ChangesResponse(2, 1, 5, 7, 9, 300, [new(Key, Version)], false),
            "01260000000000000000020105070000000000000009AC02000102676F01AC0202010203040506070805"
        ),
        (
            "watch request",
            new WatchRequest([0x61], 7, 300, new WatchToken([new LogPosition(2, 7, 300)])),
            "0127000000000000000001610700000000000000AC020101020700000000000000AC02"
        ),
        (
            "watch response",
            new WatchResponse(
                7,
                300,
                new WatchToken([]),
                true,
                [Key],
                [new(Key, Version, true, [0xAA], 3), new(Key, Version, true, null, 0), new(Key, Version, false, null, 0)]
            ),
            "012800000000000000000700000000000000AC0207000102676F0302676F0701AC020201020304050607080501"
                + "AA0602676F0401AC020201020304050607080502676F0001AC0202010203040506070805"
        ),
        (
            "request report",
            new RequestReport([
                new(OperationKind.Get, ResultKind.Done, RefusalCode.None, 300),
                new(OperationKind.Put, ResultKind.Refused, RefusalCode.DiskFull, 5),
            ]),
            "0129 0000000000000000 02 0101AC02 02020705"
        ),
    ];

    private static Request Request(Operation operation) =>
        new(Id, Key, operation, 2, Ballot, Version, RequestMode.AsOwner | RequestMode.RequireHigherBallot);
}
