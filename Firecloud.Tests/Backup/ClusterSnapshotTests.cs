using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Ranges;
using Firecloud.Protocol.Replicas;
using Firecloud.Protocol.Wire;
using Firecloud.Storage;
using Firecloud.Tests.Protocol;
using Firecloud.TestSupport.Data;
using Xunit;
using Record = Firecloud.Protocol.Model.Record;

namespace Firecloud.Tests.Backup;

public sealed class ClusterSnapshotTests
{
    private const byte VersionOfHashes = 12;

    private static readonly Configuration OneNode = new([new Member("a", 1)], new Votes([1]), StoreFixture.Shards);

    [Fact]
    public void Snapshot_includes_a_prepared_write_if_its_transaction_has_committed() =>
        AssertSaved(committedAttempt: 7, expected: 2);

    [Fact]
    public void Snapshot_omits_a_prepared_write_if_another_attempt_has_committed() =>
        AssertSaved(committedAttempt: 8, expected: 1);

    [Fact]
    public void Snapshot_replays_the_commit_log()
    {
        using var store = new MemoryRecordStore(StoreFixture.Shards, 1);
        StoreFixture.Put(store, new Key("b"), StoreFixture.Value(1, "1"));
        StoreFixture.Put(store, new Key("c"), StoreFixture.Value(1, "1"));
        StoreFixture.Put(store, new Key("d"), StoreFixture.Value(5, "5"));
        Log(0, 3, ("a", "3"), ("c", null), ("d", "3"), ("e", "3"));
        Log(1, 2, ("a", "2"), ("b", "2"));

        Assert.Equal("3253"u8.ToArray(), Save(store, msPerRound: 0)!);

        void Log(int slot, ulong sequence, params (string Key, string? Value)[] writes)
        {
            var value = LogCodec.Encode([
                .. writes.Select(write => (new Key(write.Key), StoreFixture.Value(sequence, write.Value))),
            ]);
            StoreFixture.Put(store, LogSlots.Keys[slot], new Record { Version = Make.Version(1, 9), Value = value });
        }
    }

    [Fact]
    public void Snapshot_fails_if_a_replica_pause_times_out()
    {
        using var store = new MemoryRecordStore(StoreFixture.Shards, 1);
        Assert.Null(Save(store, SnapshotServer.MaxPauseMs));
    }

    [Theory, InlineData(2, true), InlineData(3, false)]
    public void Snapshot_fails_instead_of_filling_an_in_memory_store(int overwritten, bool isSaved)
    {
        using var store = CreateNearlyFullStore();
        var saved = Save(store, msPerRound: 0, onResumed: () => Write(store, overwritten, 2, new string('b', 100_000)));
        Assert.Equal(isSaved ? Enumerable.Repeat((byte)'a', 10) : null, saved);
        Assert.False(store.Poll().IsFull);
    }

    [Fact]
    public void Deletes_discard_the_oldest_snapshots_of_an_in_memory_store_to_bound_its_size()
    {
        using var store = CreateNearlyFullStore();
        IStoreSnapshot[] snapshots = [store.CreateSnapshot(), store.CreateSnapshot(), store.CreateSnapshot()];
        Write(store, 10, 2, null);
        Assert.Equal([true, true, false], snapshots.Select(snapshot => snapshot.IsDisposed));
        Assert.InRange(store.GetSize().SizeBytes, 1_000_000, store.LimitBytes);
    }

    [Fact]
    public void Snapshot_is_read_over_a_slow_link_in_pages_that_keep_its_queue_short()
    {
        using var store = new MemoryRecordStore(StoreFixture.Shards, 1);
        Write(store, 2000, 1, new string('a', 1000));
        var link = new SlowLink(mbitPerSecond: 10) { DelayMs = 1 };

        Assert.Equal(2000, Save(store, msPerRound: 0, link: link)!.Count);

        Assert.InRange(link.LongestQueueMs, 15, 40);
    }

    [Theory]
    [InlineData(VersionOfHashes, 0, 1000, 1100)]
    [InlineData(VersionOfHashes, 1000, 2000, 2400)]
    [InlineData(VersionOfHashes - 1, 0, 2000, 2000)]
    public void Second_member_sends_records_only_if_they_differ_or_the_backup_is_older(
        byte version,
        int newerKeys,
        int minRecords,
        int maxRecords
    )
    {
        var pair = new Configuration([new Member("a", 1), new Member("b", 1)], new Votes([1, 1]), StoreFixture.Shards);
        using var first = new MemoryRecordStore(StoreFixture.Shards, 2);
        using var second = new MemoryRecordStore(StoreFixture.Shards, 2);
        Write(first, 1000, 1, "old");
        Write(second, 1000, 1, "old");
        Write(second, newerKeys, 2, "new");
        SnapshotServer[] servers = [new(first, maxSliceBytes: 200), new(second, maxSliceBytes: 200)];
        var state = new SnapshotResponse(IsDone: true) { Configuration = pair, CanHash = true };
        var snapshot = new ClusterSnapshot(1, pair, default);
        List<string?> saved = [];
        var sentRecords = 0;

        foreach (var round in snapshot.Take(100).Concat(snapshot.Read((_, record) => saved.Add(Make.Text(record.Value)))))
        {
            round.Responses = new SnapshotResponse?[servers.Length];
            foreach (var (i, member) in round.Members.Index())
            {
                servers[i]
                    .Handle(round.GetRequest(member), state, 0, response => round.Responses[i] = response.ForVersion(version));
                while (servers[i].HasWork)
                    servers[i].Step();
            }
            sentRecords += round.Done.Sum(done => done.Response.Records.Count);
        }

        Assert.Equal(Enumerable.Repeat(newerKeys > 0 ? "new" : "old", 1000), saved);
        Assert.InRange(sentRecords, minRecords, maxRecords);
    }

    private static MemoryRecordStore CreateNearlyFullStore()
    {
        var store = new MemoryRecordStore(StoreFixture.Shards, 1)
        {
            LimitBytes = 1_020_000,
            Identity = new StoreIdentity(1) { ClusterId = 1 },
        };
        Write(store, 10, 1, new string('a', 100_000));
        return store;
    }

    private static void Write(MemoryRecordStore store, int keys, ulong sequence, string? value)
    {
        for (var i = 0; i < keys; i++)
            StoreFixture.Put(store, StoreFixture.KeyOf(i), StoreFixture.Value(sequence, value));
    }

    private static void AssertSaved(ulong committedAttempt, byte expected)
    {
        using var store = new MemoryRecordStore(StoreFixture.Shards, 1);
        var (key, version) = (new Key("k"), Make.Version(1, 1));
        var held = new TransactionLock(new TransactionId(1, 1), version, 1, 250) { Version = version, WallMs = 1 };
        var prepared = new CommitRecord(1, [new(key, version, [2], ValueKind.String, 0, 0)])
        {
            Leader = (new TransactionId(2, 7), version),
        };
        Put(key, [1], held);
        Put(TransactionKeys.ForSlot(1), prepared.Encode(), null);
        Put(TransactionKeys.ForSlot(2), new CommitRecord(committedAttempt, []).Encode(), null);
        Assert.Equal(expected, Assert.Single(Save(store, msPerRound: 0)!));

        void Put(Key target, byte[] value, TransactionLock? holder) =>
            StoreFixture.Put(
                store,
                target,
                new Record
                {
                    Version = version,
                    Value = value,
                    Lock = holder,
                }
            );
    }

    // Returns the first byte of each value, or null if the snapshot fails.
    private static List<byte>? Save(MemoryRecordStore store, int msPerRound, Action? onResumed = null, SlowLink? link = null)
    {
        var server = new SnapshotServer(store, maxSliceBytes: link is null ? 1 : 1 << 20);
        var snapshot = new ClusterSnapshot(1, OneNode, default);
        var (saved, nowMs) = (new List<byte>(), 0L);
        foreach (var round in snapshot.Take(100).Concat(snapshot.Read((_, record) => saved.Add(record.Value![0]))))
        {
            server.OnTick(nowMs += msPerRound);
            var state = new SnapshotResponse(IsDone: true) { Configuration = OneNode };
            server.Handle(round.Request, state, nowMs, response => round.Responses = [response]);
            while (server.HasWork)
                server.Step();
            if (link is not null)
            {
                round.ElapsedMs = link.Send(nowMs, Codec.AnyCluster.Encode(round.Responses[0]!).Length) - nowMs;
                nowMs += round.ElapsedMs;
            }
            if (round.Request.Step == SnapshotStep.Resume)
                onResumed?.Invoke();
        }
        Assert.False(server.IsPaused);
        return snapshot.Failure is null ? saved : null;
    }
}
