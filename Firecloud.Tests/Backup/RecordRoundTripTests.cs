// Verifies that a record keeps its attributes through backup and restore, and through export and import. The tests use no
// network.
using System.Collections.Concurrent;
using System.Reflection;
using CsCheck;
using Firecloud.Client;
using Firecloud.Client.Keys;
using Firecloud.Host.Backup;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Ranges;
using Firecloud.Protocol.Safety;
using Firecloud.Protocol.Streaming;
using Firecloud.Protocol.Wire;
using Firecloud.Tests.Protocol;
using Firecloud.TestSupport.Data;
using Xunit;
using Record = Firecloud.Protocol.Model.Record;

namespace Firecloud.Tests.Backup;

public sealed class RecordRoundTripTests : IDisposable
{
    private const long WrittenAtMs = 1_700_000_000_000;
    private const long RestoredAtMs = 1_800_000_000_000;

    // The properties that are not expected to survive a restore. The restored cluster assigns new versions, and deduplication
    // state is valid only in the original cluster. A backup reads a locked key only after its transaction has ended.
    private static readonly string[] ClusterSpecificProperties =
    [
        nameof(Record.Version),
        nameof(Record.Modified),
        nameof(Record.Acquired),
        nameof(Record.Lock),
        nameof(Record.RecentRequests),
        nameof(Record.DedupWatermark),
        nameof(Record.PackedDedupList),
        nameof(Record.KeepsPrevious),
        nameof(Record.Previous),
        nameof(Record.PreviousKind),
    ];

    // The properties of Record that must survive a restore. They are found by reflection, so a newly added property fails the
    // test until the test's generator produces a non-default value for it.
    private static readonly PropertyInfo[] Attributes =
    [
        .. typeof(Record)
            .GetProperties(BindingFlags.Instance | BindingFlags.Public | BindingFlags.NonPublic)
            .Where(p => p.CanWrite && !ClusterSpecificProperties.Contains(p.Name)),
    ];

    private static readonly Gen<byte[]> Hashes = Gen.OneOf(Gen.Byte.Array[0, 8], Gen.String.AlphaNumeric.Select(Make.Bytes))
        .Array[2]
        .Select(field => HashValue.Encode([(field[0], field[1])]));

    private static readonly Gen<byte[]> Values = Gen.OneOf(
        Gen.Byte.Array[0, 40],
        Gen.String.AlphaNumeric.Select(Make.Bytes),
        Hashes
    );

    private static readonly Gen<long> Durations = Gen.Long[1, Operation.MaxLeaseMs];

    private static readonly Gen<Operation> Writes = Gen.OneOf(
        Values.Select(value => Operation.Put(value)),
        Hashes.Select(hash => Operation.Put(hash) with { ValueKind = ValueKind.Hash }),
        Values.Array[1, 3].Select(names => CollectionEdit.Add(names)),
        Gen.Select(Values, Gen.OneOf(Gen.Double.Where(double.IsFinite), Gen.Const(double.NegativeInfinity)))
            .Array[1, 3]
            .Select(members => CollectionEdit.Add(members, ScoreOptions.None)),
        Gen.Select(Values, Gen.Long[WrittenAtMs + 1, long.MaxValue], (value, at) => Operation.Put(value) with { ExpiresAt = at }),
        Gen.Select(Values, Durations, (value, ms) =>
            ClientOperations.CreatePut(value, Expiry.Sliding(TimeSpan.FromMilliseconds(ms)))
        ),
        Gen.Select(Values, Durations, (name, ms) => LockOperations.Acquire(name) with { ExpiresAt = ms, ExpiresFromNow = true })
    );

    private readonly string _directory = Directory.CreateTempSubdirectory("firecloud-backup-").FullName;

    public enum ReadPath
    {
        Scan,
        GetAtOwner,
        QuorumRead,
    }

    public void Dispose() => Directory.Delete(_directory, recursive: true);

    [Theory]
    [InlineData(ReadPath.Scan, false)]
    [InlineData(ReadPath.Scan, true)]
    [InlineData(ReadPath.GetAtOwner, false)]
    [InlineData(ReadPath.GetAtOwner, true)]
    [InlineData(ReadPath.QuorumRead, false)]
    [InlineData(ReadPath.QuorumRead, true)]
    public void Record_keeps_every_attribute_through_backup_and_export(ReadPath path, bool asJson)
    {
        var generated = new ConcurrentDictionary<string, bool>();
        Writes.Sample(write =>
        {
            var source = Apply(write, WrittenAtMs);
            var saved = Read(source, path);
            var restored = GetStoredRecord(
                Apply((asJson ? RoundTripThroughJson(saved) : RoundTripThroughFile(saved)).ToPut(), RestoredAtMs)
            );

            var expected = GetStoredRecord(source);
            Assert.Equal(Attributes.Select(a => Describe(a, expected)), Attributes.Select(a => Describe(a, restored)));
            foreach (var attribute in Attributes.Where(a => Describe(a, expected) != Describe(a, Record.None)))
                generated[attribute.Name] = true;
        });
        Assert.Equal(Attributes.Select(a => a.Name).Order(), generated.Keys.Order());
    }

    private static string Describe(PropertyInfo attribute, Record record) =>
        attribute.GetValue(record) is byte[] bytes
            ? $"{attribute.Name} = 0x{Convert.ToHexString(bytes)}"
            : $"{attribute.Name} = {attribute.GetValue(record)}";

    private static T RoundTripThroughCodec<T>(T message)
        where T : class
    {
        var codec = new Codec(memberCount: 4, shardCount: 1);
        return (T)codec.Decode(codec.Encode(message));
    }

    private static Record GetStoredRecord(OwnerHarness cluster) => cluster.Replicas.Stores[0].Get(0, Make.Key).Record;

    private static OwnerHarness Apply(Operation write, long wallMs)
    {
        var owner = new OwnerHarness().BecomeOwner();
        owner.Proposer.Context.Node.WallMs = wallMs;
        var received = RoundTripThroughCodec(new RequestBatch(1, 1, [Make.Request(1, write)])).Requests[0].Operation;
        Assert.Equal(Outcome.Applied, owner.Run(1, received).Outcome);
        return owner;
    }

    private static BackupRecord Read(OwnerHarness owner, ReadPath path)
    {
        var replicas = owner.Replicas;
        if (path != ReadPath.Scan)
        {
            var coordinator = path == ReadPath.GetAtOwner ? owner : new OwnerHarness(replicas, self: 1);
            var reply = coordinator.Run(2, Operation.Get with { ReturnsExpiry = true });
            var got = RoundTripThroughCodec(new ReplyBatch(0, [reply])).Replies[0].ToResult();
            return BackupRecord.From(new RangeEntry(Make.Key, got.Version, got.ValueKind, got.Value, got.ExpiresAt, got.LeaseMs));
        }
        var request = new RangeRequest(KeyInterval.ForPrefix(Make.Key.Bytes), 1, 1000) { WithValues = true };
        var read = new RangeRead(request, RangeScope.Unrestricted, default!, Flow.Local, 0, replicas.Configuration.Shards);
        var round = new RangeRound(read.CreateSliceRequest(0, 0), replicas.Configuration, Rules.Protocol);
        foreach (var (member, store) in replicas.Stores.Index())
            round.Add(RoundTripThroughCodec(Make.Slice(store, replicas.Configuration, member, round.Request, 4096)));
        Assert.Empty(read.OnMerged(round, round.Merge(), Rules.Protocol, wallMs: 0));
        read.CompleteRound();
        return BackupRecord.From(Assert.Single(RoundTripThroughCodec(read.CreateResponse()).Entries));
    }

    private static BackupRecord RoundTripThroughJson(BackupRecord record)
    {
        using var line = new MemoryStream();
        FirecloudLines.Write(line, record);
        return FirecloudLines.Read(line.ToArray(), 1);
    }

    private BackupRecord RoundTripThroughFile(BackupRecord record)
    {
        using var writer = new BackupWriter(Path.Combine(_directory, Path.GetRandomFileName()));
        writer.WriteHeader(new BackupHeader(1, DateTimeOffset.UnixEpoch, 1, 1, [("a:1", 1)]));
        writer.Add(record);
        using var reader = new BackupReader(writer.Complete(DateTimeOffset.UnixEpoch, default).File);
        return Assert.Single(reader.ReadRecords());
    }
}
