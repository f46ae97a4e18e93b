// Generates valid random messages of every kind from a seed, and formats messages as text so that tests can compare them.
using System.Collections;
using System.Reflection;
using System.Text;
using Firecloud.Protocol;
using Firecloud.Protocol.Wire;
using Record = Firecloud.Protocol.Record;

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
            MessageKind.ReplicaAnswer => new ReplicaAnswer(Member(), Epoch(), Long(), Lives(), Many(AnswerItem)),
            MessageKind.Requests => new RequestBatch(Long(), Long(), Many(Request)),
            MessageKind.Replies => new ReplyBatch(Member(), Many(Reply)),
            MessageKind.Announcements => new AnnouncementBatch(
                Member(),
                Many(() => new Announcement(Shard(), Ballot(), Version()))
            ),
            MessageKind.Hello => new Hello(Member(), Long(), Long()) { Marks = Many(() => new MemoryMark(Long(), Long())) },
            MessageKind.Welcome => Welcome() with { NewestBatch = Long(), Life = random.Next() },
            MessageKind.StatusRequest => new StatusRequest(),
            MessageKind.StatusReply => new StatusReply(Bytes(200)),
            MessageKind.ConfigurationRequest => new ConfigurationRequest(),
            MessageKind.ConfigurationReply => ConfigurationReply(),
            MessageKind.LifeQuestion => new LifeQuestion(Member(), Long()),
            MessageKind.LifeAnswer => new LifeAnswer(Member(), Long(), Lives()),
            MessageKind.LifeAnnouncement => new LifeAnnouncement(Member(), Long(), random.Next()),
            MessageKind.LifeNoted => new LifeNoted(Member(), Long(), Lives(), Many(Ballot)),
            MessageKind.StateQuestion => new StateQuestion(Member(), Long(), Shard(), random.Next()),
            MessageKind.StateChunk => new StateChunk(
                Member(),
                Long(),
                Lives(),
                Shard(),
                random.Next(),
                random.Next(-1, 100),
                Many(Keyed),
                Version()
            ),
            MessageKind.TreeQuestion => new TreeQuestion(Member(), Long(), Many(Long)),
            MessageKind.TreeAnswer => new TreeAnswer(
                Member(),
                Long(),
                random.Next(),
                Many(() => new ShardLeaves(Shard(), Many(Long)))
            ),
            MessageKind.VersionsQuestion => new VersionsQuestion(
                Member(),
                Long(),
                Many(() => (Shard(), random.Next(HashTree.Leaves)))
            ),
            MessageKind.VersionsAnswer => new VersionsAnswer(
                Member(),
                Long(),
                Many(() => new KeyVersion(Key(), Version(), Long()))
            ),
            MessageKind.RecordsQuestion => new RecordsQuestion(Member(), Long(), Many(Key)),
            MessageKind.RecordsAnswer => new RecordsAnswer(Member(), Long(), Many(Keyed)),
            MessageKind.RefreshRequest => new RefreshRequest(Member(), Many(Key), Many(Key)) { Expired = Many(Key) },
            MessageKind.AdminRequest => new AdminRequest((AdminOrder)random.Next(1, 3)),
            MessageKind.AdminReply => new AdminReply(Flip(), $"wörtlich {Long()}")
            {
                IsUnknown = Flip(),
                IsRetryable = Flip(),
                Committed = Flip() ? ConfigurationRecord() : null,
            },
            MessageKind.ScanQuestion => new ScanQuestion(Epoch(), Long(), Position(), Flip()),
            MessageKind.ScanAnswer => new ScanAnswer(
                Member(),
                Epoch(),
                Long(),
                Lives(),
                Position(),
                Position(),
                Ballot(),
                Many(ScanEntry)
            ),
            MessageKind.KeysQuestion => new KeysQuestion(random.NextInt64(), random.Next(), Bytes(9)),
            MessageKind.KeysAnswer => new KeysAnswer(random.NextInt64(), Many(Key)),
            MessageKind.ChangesQuestion => new ChangesQuestion(Member(), Epoch(), Long(), random.NextInt64(), Long(), Flip()),
            MessageKind.ChangesAnswer => new ChangesAnswer(
                Member(),
                Epoch(),
                Long(),
                Long(),
                random.NextInt64(),
                random.NextInt64(),
                Many(() => new Change(Key(), Version())),
                Flip()
            ),
            MessageKind.WatchQuestion => new WatchQuestion(Bytes(9), Long(), random.NextInt64(), Flip() ? Token() : null)
            {
                IsOneKey = Flip(),
            },
            MessageKind.WatchAnswer => new WatchAnswer(
                Long(),
                random.NextInt64(),
                Flip() ? Token() : null,
                Flip(),
                Flip() ? Many(Key) : null,
                Many(State)
            ),
            MessageKind.ConfigurationNews => new ConfigurationNews(ConfigurationRecord()),
            MessageKind.ConfigurationQuestion => new ConfigurationQuestion(Epoch(), (uint)random.Next()),
            MessageKind.MemberRequest => new MemberRequest(
                (MemberOrder)random.Next(1, 7),
                $"a:{random.Next(9)}",
                "b:1",
                random.Next(100),
                Flip(),
                Flip()
            ),
            _ => throw new ArgumentOutOfRangeException(nameof(kind), kind, "RandomMessages has no generator for this message kind. Add one."),
        };

    private WatchToken Token() => new([new LogPlace(0, Long(), random.NextInt64()), new LogPlace(1 + random.Next(2), Long(), 0)]);

    private WatchedState State()
    {
        var version = Version();
        var isThere = !version.IsNone && Flip();
        var value = isThere && Flip() ? Bytes(20) : null;
        return new WatchedState(Key(), version, isThere, value, isThere ? random.NextInt64(2) * 77 : 0);
    }

    private ConfigurationRecord ConfigurationRecord()
    {
        var epoch = Epoch();
        return new ConfigurationRecord(Configuration(epoch))
        {
            Revision = (uint)random.Next(100),
            Unsettled = Many(() => new Votes([2, random.Next(3), 1])),
            Goal = Flip() ? Configuration(epoch) : null,
        };
    }

    private Configuration Configuration(uint epoch)
    {
        Firecloud.Protocol.Member[] members =
        [
            new("a", 1),
            Flip() ? Firecloud.Protocol.Member.Nobody : new("b", 2),
            new("c", 3) { Since = Epoch() },
        ];
        var isFree = members[1] == Firecloud.Protocol.Member.Nobody;
        return new Configuration(members, new Votes([2, isFree ? 0 : 1, 1], isFree ? 5u : 7u), Shards, epoch);
    }

    private Welcome Welcome() =>
        new(Member(), Long(), Long(), Long(), Long(), Many(Long), Flip(), Flip()) { ReplacesLost = Flip() };

    /// <summary>
    /// Formats all fields of a message, including private fields, so that a comparison reveals any field that the codec omits.
    /// </summary>
    public static string Text(object? value) =>
        value switch
        {
            null => "null",
            byte[] bytes => Convert.ToHexString(bytes),
            Key key => "key " + Convert.ToHexString(key.Span),
            string or Enum or bool => $"{value}",
            IFormattable number => number.ToString(null, null),
            IEnumerable list => $"[{string.Join("; ", list.Cast<object>().Select(Text))}]",
            _ => Fields(value),
        };

    private static string Fields(object value)
    {
        var text = new StringBuilder(value.GetType().Name);
        foreach (var field in value.GetType().GetFields(BindingFlags.Instance | BindingFlags.NonPublic | BindingFlags.Public))
        {
            text.Append($" {field.Name}={Text(field.GetValue(value))}");
        }
        return $"({text})";
    }

    private ReplicaRequest ReplicaRequest()
    {
        var (from, epoch, boot) = (Member(), Epoch(), Long());
        return new ReplicaRequest(from, epoch, boot, Many(Item));

        ReplicaItem Item()
        {
            var ask = (ReplicaAsk)random.Next(1, 7);
            var ballot = ask is ReplicaAsk.Read or ReplicaAsk.Repair ? default : new Ballot(epoch, Long() >> 2, from, boot);
            var key = ask == ReplicaAsk.Confirm ? default : Key();
            var record = ask switch
            {
                ReplicaAsk.Accept or ReplicaAsk.Drop => Record(new EntryVersion(ballot, Long())),
                ReplicaAsk.Repair => Record(HeldVersion()),
                _ => null,
            };
            return new ReplicaItem(ask, Long(), key.Length > 0 ? key.Shard(Shards) : Shard(), ballot, key, record);
        }
    }

    private KeyedRecord Keyed() => new(Key(), new StoredRecord(Record(HeldVersion()), Flip()));

    private ScanPosition Position() => new(random.Next(Shards + 1), random.Next(HashTree.Leaves), Flip() ? Key() : default(Key?));

    private ScanEntry ScanEntry()
    {
        var (version, isTombstone, expiry) = (HeldVersion(), Flip(), Expiry());
        return new ScanEntry(
            Key(),
            version,
            Flip() ? version : Version(),
            Flip(),
            isTombstone,
            expiry.At,
            isTombstone || Flip() ? null : Bytes(100)
        )
        {
            LeaseMs = expiry.LeaseMs,
        };
    }

    private (long At, long LeaseMs) Expiry() =>
        Flip() ? default : (random.NextInt64(1, long.MaxValue), Flip() ? 0 : random.NextInt64(1, long.MaxValue));

    private ReplicaAnswerItem AnswerItem()
    {
        var verdict = (ReplicaVerdict)random.Next(1, 5);
        if (verdict == ReplicaVerdict.Refused)
            return ReplicaAnswerItem.Refused(Long(), Ballot());
        if (verdict != ReplicaVerdict.Held)
            return new ReplicaAnswerItem(verdict, Long());
        var stored = Flip()
            ? new StoredRecord(Record(HeldVersion()), Flip())
            : new StoredRecord(Firecloud.Protocol.Record.Absent(Version()), false);
        if (stored.Record.Held && random.Next(4) == 0)
            stored = stored.WithoutValue();
        return ReplicaAnswerItem.Held(Long(), stored, Version());
    }

    private Record Record(EntryVersion version) =>
        new()
        {
            Version = version,
            Modified = Flip() ? version : Version(),
            Value = Flip() ? Bytes(300) : null,
            ExpiresAt = 1 + random.Next(),
            LeaseMs = Flip() ? 0 : 1 + random.Next(),
            Writers =
            [
                .. Enumerable
                    .Range(0, random.Next(Firecloud.Protocol.Record.WritersKept + 1))
                    .Select(_ => new Writer(
                        Id(),
                        Flip() ? new EntryVersion(version.Ballot, Long()) : Version(),
                        (Outcome)random.Next(1, 5),
                        (long)Long()
                    )),
            ],
            Forgotten = Version(),
            KeepsPrevious = Flip(),
            Previous = Flip() ? Bytes(50) : null,
        };

    private Request Request() =>
        new(Id(), Key(), Operation(), random.Next(1, int.MaxValue), Ballot(), Version(), (RequestMode)random.Next(16))
        {
            TraceParent = Flip() ? "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01" : null,
        };

    private Operation Operation() =>
        random.Next(9) switch
        {
            0 => Firecloud.Protocol.Operation.Get with { ReturnsExpiry = Flip() },
            7 => UpdateOperation(),
            1 => Firecloud.Protocol.Operation.Put(Bytes(200), Flip()),
            2 => Firecloud.Protocol.Operation.Put(Bytes(20)) with
            {
                ExpiresAt = random.NextInt64(long.MaxValue),
                ExpiresFromNow = Flip(),
            },
            8 => Firecloud.Protocol.Operation.Put(Bytes(20)) with
            {
                ExpiresAt = 1 + random.Next(),
                ExpiresFromNow = true,
                IsLease = true,
            },
            3 => Firecloud.Protocol.Operation.Delete(Flip()),
            4 => Firecloud.Protocol.Operation.CompareAndSet(Flip() ? Bytes(20) : null, Flip() ? Bytes(20) : null),
            5 => Firecloud.Protocol.Operation.CompareAndSet(Version(), Flip() ? Bytes(20) : null),
            _ => Firecloud.Protocol.Operation.Increment((long)Long()),
        };

    private Operation UpdateOperation()
    {
        var update = new Update
        {
            If = (UpdateCondition)random.Next(1, 9),
            Change = (UpdateChange)random.Next(1, 13),
            Expiry = (ExpiryRule)random.Next(1, 5),
            ExpiryIf = (ExpiryConditions)random.Next(16),
            ReturnsNew = Flip(),
            SparesHashes = Flip(),
        };
        if (update.Change is UpdateChange.SetRange or UpdateChange.SetBit)
            update = update with { Offset = (int)(Long() >> 33) };
        var field = (Name: Bytes(20), Value: Bytes(20));
        var value = update.Change switch
        {
            UpdateChange.Keep or UpdateChange.Delete => null,
            UpdateChange.SetBit => [(byte)random.Next(2)],
            UpdateChange.HashSet or UpdateChange.HashRemove => HashValue.Of([field, (Bytes(20), Bytes(20))]),
            UpdateChange.HashSetAbsent => HashValue.Of([field]),
            UpdateChange.HashAdd or UpdateChange.HashAddDecimal => HashValue.Of([field with { Value = "12"u8.ToArray() }]),
            _ => (byte[])[.. Bytes(20), 1],
        };
        return Firecloud.Protocol.Operation.Of(
            update,
            value,
            update.Expiry == ExpiryRule.At ? random.NextInt64(1, long.MaxValue) : 0
        ) with
        {
            Expected = update.If switch
            {
                UpdateCondition.ValueEquals or UpdateCondition.ValueDiffers => Bytes(20),
                UpdateCondition.DigestEquals or UpdateCondition.DigestDiffers => BitConverter.GetBytes(Long()),
                _ => null,
            },
            ExpectedVersion = update.If == UpdateCondition.VersionEquals ? Version() : default,
            ReturnsOld = Flip(),
            ReturnsExpiry = Flip(),
            ExpiresFromNow = Flip(),
        };
    }

    private Reply Reply()
    {
        var reply = new Reply
        {
            Id = Id(),
            Attempt = random.Next(),
            Status = (ReplyStatus)random.Next(1, 11),
            Shard = Shard(),
            Ballot = Ballot(),
            Chosen = Version(),
        };
        if (reply.Status is ReplyStatus.NoQuorum or ReplyStatus.NoRoom)
            return reply with { VotesReachable = random.Next(800) };
        if (reply.Status == ReplyStatus.Deposed)
            return reply with { Given = Version() };
        if (reply.Status == ReplyStatus.Invalid)
            return reply with { Why = $"zu groß: {Long()}" };
        if (reply.Status != ReplyStatus.Done)
            return reply;
        var expiry = Expiry();
        return reply with
        {
            Outcome = (Outcome)random.Next(1, 5),
            Visible = Version(),
            Value = Flip() ? Bytes(100) : null,
            ValueKnown = Flip(),
            Number = (long)Long(),
            Kept = Flip(),
            ExpiresAt = expiry.At,
            LeaseMs = expiry.LeaseMs,
        };
    }

    private ConfigurationReply ConfigurationReply()
    {
        var members = random.Next(1, 9);
        return new ConfigurationReply(
            random.Next(256),
            Epoch(),
            random.Next(),
            [.. Enumerable.Range(0, members).Select(i => $"knoten-ä{i}:{random.Next(65536)}")],
            [.. Enumerable.Range(0, members).Select(_ => random.Next(101))],
            random.Next(),
            random.Next(),
            Flip()
        );
    }

    private T[] Many<T>(Func<T> make) => [.. Enumerable.Range(0, random.Next(5)).Select(_ => make())];

    private bool Flip() => random.Next(2) == 0;

    private int Member() => random.Next(Members);

    private int Shard() => random.Next(Shards);

    private uint Epoch() => Flip() ? 1 : (uint)random.NextInt64(1, (long)uint.MaxValue + 1);

    // The random shift produces numbers of every magnitude, so that every varint length is covered.
    private ulong Long() => (ulong)random.NextInt64(long.MinValue, long.MaxValue) >> random.Next(64);

    private Key Key() => new([.. Bytes(20), 1]);

    private byte[] Bytes(int most)
    {
        var bytes = new byte[random.Next(most)];
        random.NextBytes(bytes);
        return bytes;
    }

    private Ballot Ballot() => random.Next(4) == 0 ? default : new Ballot(Epoch(), Long() >> 2, Member(), Long());

    private EntryVersion HeldVersion() => new(new Ballot(Epoch(), Long() >> 2, Member(), Long()), Long());

    private EntryVersion Version() => random.Next(4) == 0 ? default : HeldVersion();

    private RequestId Id() => new(Long(), Long());

    private Lives Lives() => new([.. Enumerable.Range(0, Members).Select(_ => random.Next())]);
}
