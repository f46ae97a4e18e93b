// Generates valid random messages of every kind from a seed.
using Firecloud.Protocol.Health;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Wire;
using Record = Firecloud.Protocol.Model.Record;

namespace Firecloud.Tests.Wire;

internal sealed class RandomMessages(Random random)
{
    public const int Members = 4;
    public const int Shards = 256;

    public static readonly Codec Codec = new(Members, Shards);

    public object Next(MessageKind kind) =>
        kind switch
        {
            MessageKind.ReplicaRequest => ReplicaRequest(),
            MessageKind.ReplicaResponse => new ReplicaResponse(
                Member(),
                Epoch(),
                NextUInt64(),
                CrashVector(),
                RandomArray(ResponseItem)
            ),
            MessageKind.Requests => new RequestBatch(NextUInt64(), NextUInt64(), RandomArray(Request)),
            MessageKind.Replies => new ReplyBatch(Member(), RandomArray(Reply)),
            MessageKind.Announcements => new AnnouncementBatch(
                Member(),
                RandomArray(() => new Announcement(Shard(), Ballot(), Version()))
            ),
            MessageKind.CacheSpace => new CacheSpace(Member(), (long)NextUInt64(), NextBool()),
            MessageKind.RecentUse => new RecentUse(RandomArray(() => (Shard(), (long)NextUInt64()))),
            MessageKind.HandOvers => new HandOverBatch(Member(), Ballot(), NextBool())
            {
                Written = NextBool()
                    ? RandomArray(() => new InterimWrite(NextUInt64(), random.Next(), random.Next(), random.Next()))
                    : null,
            },
            MessageKind.Heartbeat => new Heartbeat(Member(), NextUInt64(), NextUInt64())
            {
                StoreWatermarks = RandomArray(() => new StoreWatermark(NextUInt64(), NextUInt64())),
                SentMs = random.NextInt64(),
            },
            MessageKind.HeartbeatResponse => HeartbeatResponse() with
            {
                NewestBatch = NextUInt64(),
                Incarnation = random.Next(),
                HeartbeatSentMs = random.NextInt64(),
                WallMs = random.NextInt64(),
                Problem = Any<HealthProblem>(),
                Delays = new MemberDelays(random.Next(), random.Next(), random.Next()),
                RedisListeners = new RedisListeners($"node-{Member()}:7379", "") { IsPrimary = random.Next(2) == 0 },
            },
            MessageKind.CleanupRequest => new CleanupRequest(),
            MessageKind.StatusRequest => new StatusRequest(),
            MessageKind.StatusReply => new StatusReply(Bytes(200)),
            MessageKind.ForwardRequest => new ForwardRequest($"node-{Member()}:8808", Bytes(200)),
            MessageKind.ConfigurationRequest => new ConfigurationRequest(),
            MessageKind.ConfigurationReply => ConfigurationReply(),
            MessageKind.IncarnationRequest => new IncarnationRequest(Member(), NextUInt64()),
            MessageKind.IncarnationResponse => new IncarnationResponse(Member(), NextUInt64(), CrashVector()),
            MessageKind.RegisterIncarnation => new RegisterIncarnation(Member(), NextUInt64(), random.Next()),
            MessageKind.RegisterIncarnationAck => new RegisterIncarnationAck(
                Member(),
                NextUInt64(),
                CrashVector(),
                [Ballot(), Ballot()],
                [Version(), Version()]
            ),
            MessageKind.TreeRequest => new TreeRequest(Member(), NextUInt64(), RandomArray(NextUInt64)),
            MessageKind.TreeResponse => new TreeResponse(
                Member(),
                NextUInt64(),
                random.Next(),
                RandomArray(() => new ShardLeaves(Shard(), RandomArray(NextUInt64)))
            ),
            MessageKind.VersionsRequest => new VersionsRequest(
                Member(),
                NextUInt64(),
                RandomArray(() => (Shard(), random.Next(MerkleTree.LeafCount)))
            ),
            MessageKind.VersionsResponse => new VersionsResponse(
                Member(),
                NextUInt64(),
                RandomArray(() => new KeyVersion(Key(), Version(), NextUInt64()))
            ),
            MessageKind.RecordsRequest => new RecordsRequest(Member(), NextUInt64(), RandomArray(Key)),
            MessageKind.RecordsResponse => new RecordsResponse(Member(), NextUInt64(), RandomArray(RandomKeyedRecord)),
            MessageKind.RefreshRequest => new RefreshRequest(Member(), RandomArray(Key), RandomArray(Key))
            {
                Expired = RandomArray(Key),
                Scan = Any<RefreshScan>(),
                Id = NextUInt64(),
                HasMore = NextBool(),
            },
            MessageKind.RefreshResponse => new RefreshResponse(Member(), NextUInt64(), NextBool(), random.Next(1, 17)),
            MessageKind.AdminRequest => new AdminRequest(Any<AdminCommand>()),
            MessageKind.AdminReply => new AdminReply(NextBool(), $"wörtlich {NextUInt64()}")
            {
                IsUnknown = NextBool(),
                IsRetryable = NextBool(),
                IsDenied = NextBool(),
                Committed = NextBool() ? RandomConfigurations.Next(random, Epoch) : null,
            },
            MessageKind.RangeRequest => new RangeRequest(Interval(), random.Next(), random.Next())
            {
                IsReverse = NextBool(),
                WithValues = NextBool(),
                InLeafOrder = NextBool(),
                WithStatistics = NextBool(),
                ReadsReservedKeys = NextBool(),
                MissingShards = NextBool() ? ShardSet.Of([random.Next(256)]) : default,
            },
            MessageKind.CellRangeRequest => new CellRangeRequest(
                NextUInt64(),
                (RangeRequest)Next(MessageKind.RangeRequest),
                RandomArray(Interval),
                "user",
                random.Next()
            ),
            MessageKind.CellRangeResponse => new CellRangeResponse(
                NextUInt64(),
                (RangeResponse)Next(MessageKind.RangeResponse),
                RandomArray(() => new ShardClaim(random.Next(), Any(except: ShardRole.Absent), Epoch()))
            ),
            MessageKind.RangeResponse => NextBool()
                ? new RangeResponse(RandomArray(() => RangeEntry(SliceEntry())), NextBool() ? Interval() : null)
                {
                    Statistics = NextBool()
                        ? new(Epoch(), Epoch(), random.NextInt64(), random.Next(), NextBool())
                        {
                            Databases = NextBool()
                                ? [.. DatabaseKeys.Numbers.Select(n => new DatabaseSize(n, 1, NextBool()))]
                                : null,
                        }
                        : null,
                }
                : RangeResponse.Refused(Refusal() with { VotesReachable = Member(), VotesNeeded = Member() }),
            _ when PublishMessageSamples.Covers(kind) => PublishMessageSamples.Next(kind, random),
            MessageKind.ActivityReport => new ActivityReport(RandomArray(() => (ulong)random.NextInt64())),
            MessageKind.RangeSliceRequest when random.Next(4) == 0 => new RangeSliceRequest(
                Member(),
                NextUInt64(),
                Interval(),
                false,
                1,
                RangeSliceContent.Summary
            )
            {
                Parts = RandomArray(Interval),
            },
            MessageKind.RangeSliceRequest => new RangeSliceRequest(
                Member(),
                NextUInt64(),
                Interval(),
                NextBool(),
                random.Next(),
                Any<RangeSliceContent>()
            )
            {
                InLeafOrder = NextBool(),
                Reader = Any<SliceReader>(),
                LeadHash = NextBool() ? new UInt128(NextUInt64(), NextUInt64()) : null,
            },
            MessageKind.RangeSlice when NextBool() => new RangeSlice(
                Member(),
                Epoch(),
                NextUInt64(),
                CrashVector(),
                RandomArray(RandomKeyedRecord)
                    .Select(r => Firecloud.Protocol.Messages.SliceEntry.FromRecord(r.Key, r.Stored))
                    .ToArray(),
                NextBool()
            )
            {
                Hash = NextUInt64(),
                IsSame = NextBool(),
                SkippedRecords = random.Next(),
                LastSkipped = NextBool() ? RandomKeyedRecord().Key : null,
            },
            MessageKind.RangeSlice => new RangeSlice(
                Member(),
                Epoch(),
                NextUInt64(),
                CrashVector(),
                RandomArray(SliceEntry),
                NextBool()
            )
            {
                Databases = NextBool() ? [.. DatabaseKeys.Numbers.Select(n => new KeyTotals(n, 1, 2, NextUInt64()))] : null,
                Summary = NextBool() ? new RangeSummary(random.Next(), random.Next(), 1, NextUInt64(), random.NextInt64()) : null,
            },
            MessageKind.ChangesRequest => new ChangesRequest(
                Member(),
                Epoch(),
                NextUInt64(),
                random.NextInt64(),
                NextUInt64(),
                NextBool()
            ),
            MessageKind.ChangesResponse => new ChangesResponse(
                Member(),
                Epoch(),
                NextUInt64(),
                NextUInt64(),
                random.NextInt64(),
                random.NextInt64(),
                RandomArray(() => new Change(Key(), Version())),
                NextBool()
            ),
            MessageKind.WatchRequest => new WatchRequest(Bytes(9), NextUInt64(), random.NextInt64(), NextBool() ? Token() : null)
            {
                IsExactKey = NextBool(),
                Filter = NextBool() ? [] : [Bytes(9), Bytes(9)],
            },
            MessageKind.WatchResponse => new WatchResponse(
                NextUInt64(),
                random.NextInt64(),
                NextBool() ? Token() : null,
                NextBool(),
                NextBool() ? RandomArray(Key) : null,
                RandomArray(State)
            )
            {
                Fingerprint = NextBool() ? NextUInt64() : 0,
            },
            MessageKind.RequestReport => new RequestReport(
                RandomArray(() =>
                {
                    var result = Any<ResultKind>();
                    var reason = result == ResultKind.Refused ? Any(except: RefusalCode.None) : 0;
                    var kind = Any(OperationKind.Snapshot, OperationKind.DeleteRange);
                    return new CompletedRequest(kind, result, reason, random.Next());
                })
            ),
            MessageKind.CellRequest or MessageKind.MapUpdate or MessageKind.Ingest or MessageKind.IngestAck =>
                CellMessageSamples.Next(kind, random),
            MessageKind.SnapshotRequest => new SnapshotRequest(Any<SnapshotStep>(), NextUInt64(), random.Next(), Interval()),
            MessageKind.SnapshotResponse => new SnapshotResponse(NextBool())
            {
                Configuration = NextBool() ? RandomConfigurations.Next(random, Epoch).Configuration : null,
                WallMs = random.NextInt64(),
                KeyCount = random.Next(),
                Records = RandomArray(RandomKeyedRecord),
                Last = NextBool() ? Key() : null,
                CanHash = NextBool(),
                Hash = NextBool() ? new UInt128(NextUInt64(), NextUInt64()) : null,
            },
            MessageKind.ConfigurationUpdate => new ConfigurationUpdate(RandomConfigurations.Next(random, Epoch)),
            MessageKind.ConfigurationUpdateRequest => new ConfigurationUpdateRequest(Epoch(), (uint)random.Next()),
            MessageKind.MemberRequest => new MemberRequest(
                Any<MembershipCommand>(),
                $"a:{random.Next(9)}",
                "b:1",
                random.Next(100),
                NextBool(),
                NextBool()
            ),
            _ => throw new ArgumentOutOfRangeException(
                nameof(kind),
                kind,
                "RandomMessages has no generator for this message kind. Add one."
            ),
        };

    private static RangeEntry RangeEntry(SliceEntry e) => new(e.Key, e.Version, e.ValueKind, e.Value, e.ExpiresAt, e.LeaseMs);

    private T Any<T>(params T[] except)
        where T : struct, Enum => random.GetItems(Enum.GetValues<T>().Except(except).ToArray(), 1)[0];

    private KeyInterval Interval() => new(Bytes(9), NextBool() ? Bytes(9) : null);

    private OperationResult Refusal() => OperationResult.Refused(Any(except: RefusalCode.None), $"reason {NextUInt64()}");

    private WatchToken Token() =>
        new([new LogPosition(0, NextUInt64(), random.NextInt64()), new LogPosition(1 + random.Next(2), NextUInt64(), 0)]);

    private ValueKind Kind() => (ValueKind)random.Next((int)ValueKinds.Highest + 1);

    private WatchedState State()
    {
        var version = Version();
        var exists = !version.IsNone && NextBool();
        var value = exists && NextBool() ? Bytes(20) : null;
        return new WatchedState(Key(), version, exists, value, exists ? random.NextInt64(2) * 77 : 0)
        {
            ValueKind = exists ? Kind() : ValueKind.String,
        };
    }

    private HeartbeatResponse HeartbeatResponse() =>
        new(Member(), NextUInt64(), NextUInt64(), NextUInt64(), NextUInt64(), RandomArray(NextUInt64), NextBool(), NextBool())
        {
            ReplacesLostStore = NextBool(),
        };

    private ReplicaRequest ReplicaRequest()
    {
        var (from, epoch, boot) = (Member(), Epoch(), NextUInt64());
        return new ReplicaRequest(from, epoch, boot, RandomArray(Item));

        ReplicaItem Item()
        {
            var operation = Any<ReplicaOperation>();
            var ballot = operation is ReplicaOperation.Read or ReplicaOperation.Repair
                ? default
                : new Ballot(epoch, NextUInt64() >> 2, from, boot);
            var key = operation == ReplicaOperation.Confirm ? default : Key();
            var record = operation switch
            {
                ReplicaOperation.Accept or ReplicaOperation.AcceptDelta or ReplicaOperation.Purge => Record(
                    new RecordVersion(ballot, NextUInt64())
                ),
                ReplicaOperation.Repair => Record(NonEmptyVersion()),
                _ => null,
            };
            return new ReplicaItem(operation, NextUInt64(), key.Length > 0 ? key.Shard(Shards) : Shard(), ballot, key, record);
        }
    }

    private KeyedRecord RandomKeyedRecord() => new(Key(), new StoredRecord(Record(NonEmptyVersion()), NextBool()));

    private SliceEntry SliceEntry()
    {
        var (version, isTombstone, expiry) = (NonEmptyVersion(), NextBool(), Expiry());
        return new SliceEntry(
            Key(),
            version,
            NextBool() ? version : Version(),
            NextBool(),
            isTombstone,
            expiry.At,
            isTombstone || NextBool() ? null : Bytes(100)
        )
        {
            LeaseMs = expiry.LeaseMs,
            ValueKind = Kind(),
        };
    }

    private (long At, long LeaseMs) Expiry() =>
        NextBool() ? default : (random.NextInt64(1, long.MaxValue), NextBool() ? 0 : random.NextInt64(1, long.MaxValue));

    private ReplicaResponseItem ResponseItem()
    {
        var status = Any<ReplicaStatus>();
        if (status == ReplicaStatus.Refused)
            return ReplicaResponseItem.Refused(NextUInt64(), Ballot());
        if (status != ReplicaStatus.RecordReturned)
            return new ReplicaResponseItem(status, NextUInt64());
        var stored = NextBool()
            ? new StoredRecord(Record(NonEmptyVersion()), NextBool())
            : new StoredRecord(Firecloud.Protocol.Model.Record.Absent(Version()), false);
        if (stored.Record.Exists && random.Next(4) == 0)
            stored = stored.WithoutValue();
        return ReplicaResponseItem.WithRecord(NextUInt64(), stored, Version());
    }

    private Record Record(RecordVersion version) =>
        new()
        {
            Version = version,
            Modified = NextBool() ? version : Version(),
            Value = NextBool() ? Bytes(300) : null,
            ExpiresAt = 1 + random.Next(),
            LeaseMs = NextBool() ? 0 : 1 + random.Next(),
            RecentRequests =
            [
                .. Enumerable
                    .Range(0, random.Next(Firecloud.Protocol.Model.Record.MaxRecentRequests + 1))
                    .Select(_ => new DedupEntry(
                        Id(),
                        NextBool() ? new RecordVersion(version.Ballot, NextUInt64()) : Version(),
                        Any(except: [Outcome.Conflict, Outcome.NeedsTree]), // These outcomes are never stored.
                        (long)NextUInt64()
                    )),
            ],
            DedupWatermark = Version(),
            KeepsPrevious = NextBool(),
            Previous = NextBool() ? Bytes(50) : null,
            ValueKind = Kind(),
            PreviousKind = Kind(),
            Lock = NextBool() ? RandomTransactions.NextLock(random, Version()) : null,
        };

    private Request Request() =>
        new(Id(), Key(), Operation(), random.Next(1, int.MaxValue), Ballot(), Version(), (RequestMode)random.Next(16))
        {
            TraceParent = NextBool() ? "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01" : null,
            PrincipalTag = NextBool() ? (ushort)random.Next(ushort.MaxValue + 1) : default,
            Arrival = NextBool() ? Arrival() : null,
        };

    private LaterWrite LaterWrite() =>
        new(random.NextInt64(), random.Next()) { EarlierRequest = NextUInt64(), EarlierAgeMs = random.Next() };

    private WriteArrival Arrival() =>
        new(random.NextInt64(), random.Next())
        {
            DepartureUs = random.NextInt64(),
            ClearedToken = random.NextInt64(),
            OvertakenBy = (OvertakenBy)random.Next(1, 4),
            Scope = new WriteScope(Effect(), [.. Enumerable.Range(0, random.Next(3)).Select(_ => Part())]),
        };

    private WritePart Part() => new((uint)random.NextInt64(), Effect());

    private WriteEffect Effect() => (WriteEffect)random.Next(1, 5);

    private Operation Operation() =>
        random.Next(14) switch
        {
            >= 11 => RandomTransactions.NextOperation(random, Version()),
            0 => Firecloud.Protocol.Model.Operation.Get with { ReturnsExpiry = NextBool() },
            10 => Firecloud.Protocol.Model.Operation.Put(HashValue.Encode([(Bytes(20), Bytes(20))])) with
            {
                ValueKind = ValueKind.Hash,
            },
            7 => UpdateOperation(),
            1 => Firecloud.Protocol.Model.Operation.Put(Bytes(200), NextBool()),
            2 => Firecloud.Protocol.Model.Operation.Put(Bytes(20)) with
            {
                ExpiresAt = random.NextInt64(long.MaxValue),
                ExpiresFromNow = NextBool(),
            },
            8 => Firecloud.Protocol.Model.Operation.Put(Bytes(20)) with
            {
                ExpiresAt = 1 + random.Next(),
                ExpiresFromNow = true,
                IsLease = true,
            },
            3 => Firecloud.Protocol.Model.Operation.Delete(NextBool()),
            4 => Firecloud.Protocol.Model.Operation.CompareAndSet(NextBool() ? Bytes(20) : null, NextBool() ? Bytes(20) : null),
            5 => Firecloud.Protocol.Model.Operation.CompareAndSet(Version(), NextBool() ? Bytes(20) : null),
            9 => Firecloud.Protocol.Model.Operation.Increment((long)NextUInt64()) with
            {
                ExpiresAt = random.NextInt64(1, long.MaxValue),
                ExpiresFromNow = NextBool(),
            },
            _ => Firecloud.Protocol.Model.Operation.Increment((long)NextUInt64()),
        };

    private Operation UpdateOperation()
    {
        var update = new Update
        {
            If = Any<UpdateCondition>(),
            Change = Any<UpdateChange>(),
            Expiry = Any<ExpiryRule>(),
            ExpiryIf = (ExpiryConditions)random.Next(16),
            ReturnsNew = NextBool(),
            RequiresString = NextBool(),
        };
        if (update is { If: UpdateCondition.Absent, Change: UpdateChange.Set })
            update = update with { ReturnsNew = false }; // In a key-creating update, this bit encodes IsBulk.
        if (update.If == UpdateCondition.AbsentOrWait)
            update = update with { WaitMs = random.Next() };
        if (update.Change is UpdateChange.SetRange or UpdateChange.SetBit)
            update = update with { Offset = (int)(NextUInt64() >> 33) };
        var field = (Name: Bytes(20), Value: Bytes(20));
        var value = update.Change switch
        {
            UpdateChange.Keep or UpdateChange.Delete => null,
            UpdateChange.SetBit => [(byte)random.Next(2)],
            UpdateChange.HashSet or UpdateChange.HashRemove => HashValue.Encode([field, (Bytes(20), Bytes(20))]),
            UpdateChange.EditCollection => CollectionEdit.Add([field.Name]).Value,
            UpdateChange.HashSetAbsent => HashValue.Encode([field]),
            UpdateChange.HashAdd or UpdateChange.HashAddDecimal => HashValue.Encode([field with { Value = "12"u8.ToArray() }]),
            _ => (byte[])[.. Bytes(20), 1],
        };
        return Firecloud.Protocol.Model.Operation.FromUpdate(
            update,
            value,
            update.Expiry == ExpiryRule.At ? random.NextInt64(1, long.MaxValue) : 0
        ) with
        {
            Expected = update.If switch
            {
                UpdateCondition.ValueEquals or UpdateCondition.ValueDiffers => Bytes(20),
                UpdateCondition.DigestEquals or UpdateCondition.DigestDiffers => BitConverter.GetBytes(NextUInt64()),
                _ => null,
            },
            ExpectedVersion = update.If == UpdateCondition.VersionEquals ? Version() : default,
            ReturnsOld = NextBool(),
            ReturnsExpiry = NextBool(),
            ExpiresFromNow = NextBool(),
        };
    }

    private Reply Reply()
    {
        var reply = new Reply
        {
            Id = Id(),
            Attempt = random.Next(),
            Status = Any<ReplyStatus>(),
            Shard = Shard(),
            Ballot = Ballot(),
            Chosen = Version(),
        };
        if (reply.Status is ReplyStatus.NoQuorum or ReplyStatus.DiskFull)
            return reply with { VotesReachable = random.Next(800) };
        if (reply.Status == ReplyStatus.Deposed)
            return reply with { AssignedVersion = Version() };
        if (reply.Status is ReplyStatus.Invalid or ReplyStatus.Denied or ReplyStatus.Suspended or ReplyStatus.SlotUnavailable)
            return reply with { Reason = $"zu groß: {NextUInt64()}" };
        if (reply.Status == ReplyStatus.Overtaken)
            return reply with { LaterWrite = LaterWrite() };
        if (reply.Status != ReplyStatus.Done)
            return reply;
        var expiry = Expiry();
        return reply with
        {
            Outcome = Any<Outcome>(),
            AssignedVersion = Version(),
            VisibleVersion = Version(),
            Value = NextBool() ? Bytes(100) : null,
            ValueKnown = NextBool(),
            Number = (long)NextUInt64(),
            IsOutcomeRecorded = NextBool(),
            DelayMs = NextBool() ? random.Next(2000) : 0,
            ExpiresAt = expiry.At,
            LeaseMs = expiry.LeaseMs,
            ValueKind = Kind(),
        };
    }

    private ConfigurationReply ConfigurationReply()
    {
        var members = random.Next(1, 9);
        return new ConfigurationReply(
            random.Next(256),
            Configuration.Create(
                [.. Enumerable.Range(0, members).Select(i => new Member($"knoten-ä{i}", random.Next(65536)))],
                [.. Enumerable.Range(0, members).Select(_ => random.Next(1, 101))],
                random.Next(1, 257),
                Epoch()
            ),
            new SizeLimits(random.Next(), random.Next()) { MaxCommitBytes = random.Next() },
            NextBool()
        )
        {
            ClusterId = NextUInt64(),
            Rights = new ClientRights(NextBool(), RandomArray<byte[]>(() => [(byte)random.Next(256)])),
        };
    }

    private T[] RandomArray<T>(Func<T> make) => [.. Enumerable.Range(0, random.Next(5)).Select(_ => make())];

    private bool NextBool() => random.Next(2) == 0;

    private int Member() => random.Next(Members);

    private int Shard() => random.Next(Shards);

    private uint Epoch() => NextBool() ? 1 : (uint)random.NextInt64(1, (long)uint.MaxValue + 1);

    // The random shift produces numbers of every magnitude, so that every varint length is covered.
    private ulong NextUInt64() => (ulong)random.NextInt64(long.MinValue, long.MaxValue) >> random.Next(64);

    private Key Key() => new([.. Bytes(20), 1]);

    private byte[] Bytes(int maxLength)
    {
        var bytes = new byte[random.Next(maxLength)];
        random.NextBytes(bytes);
        return bytes;
    }

    private Ballot Ballot() => random.Next(4) == 0 ? default : new Ballot(Epoch(), NextUInt64() >> 2, Member(), NextUInt64());

    private RecordVersion NonEmptyVersion() => new(new Ballot(Epoch(), NextUInt64() >> 2, Member(), NextUInt64()), NextUInt64());

    private RecordVersion Version() => random.Next(4) == 0 ? default : NonEmptyVersion();

    private RequestId Id() => new(NextUInt64(), NextUInt64());

    private CrashVector CrashVector() => new([.. Enumerable.Range(0, Members).Select(_ => random.Next())]);
}
