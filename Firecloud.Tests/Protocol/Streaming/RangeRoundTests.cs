// Tests full key scans, in which each round merges one slice per replica. A round returns a key's value only if a quorum has
// accepted its latest version. The caller must read the remaining keys with a get.
using CsCheck;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;
using Firecloud.Protocol.Streaming;
using Firecloud.Simulator.Mutation;
using Firecloud.TestSupport.Data;
using Xunit;
using Record = Firecloud.Protocol.Model.Record;

namespace Firecloud.Tests.Protocol.Streaming;

public class RangeRoundTests
{
    private const int Shards = 3;

    [Fact]
    public void Scan_returns_each_live_key_exactly_once()
    {
        var bench = new ScanHarness(shards: Shards);
        for (var i = 0; i < 500; i++)
            bench.StoreAccepted($"k{i}", Make.Version(1, 1), i % 3 == 0 ? null : $"v{i}", 0, 1, 2);
        var found = bench.Run(size: 200);
        Assert.All(found, k => Assert.True(k.IsDecided));
        Assert.Equal(
            Enumerable.Range(0, 500).Where(i => i % 3 != 0).Select(i => $"k{i}=v{i}").Order(StringComparer.Ordinal),
            found.Select(k => $"{k.Key}={Make.Text(k.Value)}").Order(StringComparer.Ordinal)
        );
    }

    [Theory]
    [InlineData(0, true)]
    [InlineData(1024, false)]
    [InlineData(1025, null)]
    public void Statistics_omit_the_databases_if_a_replica_is_far_behind(int missedKeys, bool? isCurrent)
    {
        var bench = new ScanHarness();
        for (var i = 0; i < missedKeys; i++)
            bench.StoreAccepted($"k{i}", Make.Version(1, 1), "v", 1);
        var request = new RangeSliceRequest(0, 0, RangeRequest.ForStatistics(1).Interval, false, 1, RangeSliceContent.Keys);
        var round = new RangeRound(request, bench.Replicas.Configuration, Rules.Protocol);
        foreach (var member in (int[])[0, 1])
            round.Add(Make.Slice(bench.Replicas.Stores[member], bench.Replicas.Configuration, member, request, 1000));

        var databases = round.GetStatistics().Databases;

        Assert.Equal(isCurrent, databases?[0].IsCurrent);
        Assert.NotEqual(false, databases?[1].IsCurrent);
    }

    [Theory]
    [InlineData(true, 0, 1)]
    [InlineData(true, 1, 2, 3)]
    [InlineData(false, 0)]
    [InlineData(false, 2, 3)]
    public void Scan_trusts_a_value_only_if_a_quorum_has_the_latest_version_of_the_key(bool decided, params int[] holders)
    {
        var bench = new ScanHarness();
        bench.StoreAccepted("k", Make.Version(1, 1), "old", 0, 1, 2, 3);
        bench.StoreAccepted("k", Make.Version(1, 2), "new", holders);
        var key = Assert.Single(bench.Run());
        Assert.Equal(decided, key.IsDecided);
    }

    [Fact]
    public void Scan_does_not_count_records_copied_by_repair_towards_a_quorum()
    {
        var bench = new ScanHarness();
        bench.StoreAccepted("k", Make.Version(1, 1), "v", 0);
        bench.StoreUnaccepted("k", Make.Version(1, 1), "v", 1, 2, 3);
        Assert.False(Assert.Single(bench.Run()).IsDecided);
    }

    [Fact]
    public void Scan_does_not_resurrect_a_deleted_key_when_one_member_returns_stale_results()
    {
        MergedKey Run(Rules rules)
        {
            var bench = new ScanHarness(rules: rules);
            var owner = new OwnerHarness(bench.Replicas).BecomeOwner();
            owner.Run(1, Make.Put("v"));
            bench.DeliverSlice(3); // Member 3 returns its slice while it still stores the value.
            owner.Run(2, Operation.Delete());
            // All members have accepted and then purged the tombstone.
            Assert.All(bench.Replicas.Stores, s => Assert.False(s.Get(0, Make.Key).Record.Exists));
            bench.DeliverSlice(0);
            bench.DeliverSlice(1);
            bench.DeliverSlice(2);
            return Assert.Single(bench.Found);
        }

        // The scan must report the key's value as undetermined, so that the caller reads the key separately.
        Assert.False(Run(Rules.Protocol).IsDecided);
        var mutantResult = Run(new Rules { Quorums = new MutantRules.ScanWithoutQuorumAgreement() });
        Assert.Equal((true, "v"), (mutantResult.IsDecided, Make.Text(mutantResult.Value)));
    }

    [Theory, InlineData(false, 1024), InlineData(true, 64)]
    public void RangePageServer_limits_the_page_size(bool byLeaf, int maxEntries)
    {
        var bench = new ScanHarness(byLeaf: byLeaf);
        for (var i = 0; i < 3000; i++)
            bench.StoreAccepted($"k{i}", Make.Version(1, 1), "v", 0);
        Assert.Equal(maxEntries, bench.Read(0, int.MaxValue).Entries.Count);
        Assert.InRange(bench.Read(0, 500).Entries.Count, 1, 20);
        Assert.Single(bench.Read(0, 1).Entries);
    }

    [Fact]
    public void Scan_result_matches_the_store_contents_for_any_page_size_and_order() =>
        Gen.Int.Sample(
            seed =>
            {
                var random = new Random(seed);
                var bench = new ScanHarness(shards: 1 + random.Next(4), byLeaf: random.Next(2) == 0);
                for (var i = random.Next(60); i > 0; i--)
                {
                    int[] members = [.. Enumerable.Range(0, 4).Where(_ => random.Next(3) > 0)];
                    var (version, value) = (Make.Version(1, (ulong)random.Next(1, 5)), random.Next(4) == 0 ? null : "v");
                    if (random.Next(5) > 0)
                        bench.StoreAccepted($"k{random.Next(30)}", version, value, members);
                    else
                        bench.StoreUnaccepted($"k{random.Next(30)}", version, value, members);
                }
                var found = bench.Run(random.Next(1, 400)).ToDictionary(k => k.Key);
                for (var i = 0; i < 30; i++)
                {
                    var key = new Key($"k{i}");
                    var responses = bench.Replicas.Stores.Select(s => s.Get(key.Shard(bench.Shards), key)).ToArray();
                    var newest = responses.MaxBy(a => (a.Record.Version, !a.IsUnaccepted)).Record;
                    var votes = Enumerable
                        .Range(0, 4)
                        .Where(m => responses[m].Record.Version == newest.Version && !responses[m].IsUnaccepted)
                        .Sum(m => m == 0 ? 2 : 1);
                    var expected =
                        !newest.Exists ? "absent"
                        : votes < 3 ? "asked"
                        : newest.IsTombstone ? "absent"
                        : "there";
                    Assert.Equal(
                        expected,
                        !found.TryGetValue(key, out var k) ? "absent"
                            : k.IsDecided ? "there"
                            : "asked"
                    );
                }
            },
            iter: 300
        );

    [Fact]
    public void Scan_neither_resurrects_nor_misses_keys_during_concurrent_writes_deletes_and_purges()
    {
        for (var seed = 0; seed < 400; seed++)
            Assert.True(IsScanResultValid(seed, Rules.Protocol), $"seed {seed}");
        Assert.Contains(Enumerable.Range(0, 400), seed =>
            !IsScanResultValid(seed, new Rules { Quorums = new MutantRules.ScanWithoutQuorumAgreement() })
        );
    }

    // Runs a scan of six keys concurrently with random puts and deletes. Returns true if each key is reported with either its
    // initial state or a state that was written during the scan.
    private static bool IsScanResultValid(int seed, Rules rules)
    {
        var random = new Random(seed);
        var bench = new ScanHarness(rules: rules);
        var owner = new OwnerHarness(bench.Replicas).BecomeOwner();
        Key[] keys = [.. Enumerable.Range(0, 6).Select(i => new Key($"k{i}"))];
        var number = 0ul;
        foreach (var key in keys)
        {
            owner.Submit(++number, Make.Put("old"), key);
            if (random.Next(2) == 0)
                owner.DeliverAll();
            if (random.Next(2) == 0)
                owner.Submit(++number, Operation.Delete(), key);
            owner.DeliverOnly(0, _ => true);
            // A quorum has now accepted the write, but the other members may not have.
            owner.DeliverOnly(1 + random.Next(3), _ => true);
        }
        var initialRecords = keys.ToDictionary(k => k, k => bench.Replicas.Stores[0].Get(0, k).Record);
        var concurrentValues = keys.ToDictionary(k => k, _ => (HashSet<string>)[]);
        while (!bench.IsDone)
        {
            var member = random.Next(4);
            switch (random.Next(4))
            {
                case 0:
                    var key = keys[random.Next(keys.Length)];
                    var value = random.Next(2) == 0 ? null : $"v{number}";
                    concurrentValues[key].Add(value ?? "absent");
                    owner.Submit(++number, value is null ? Operation.Delete() : Make.Put(value), key);
                    break;
                case 1:
                    owner.DeliverOnly(member, _ => random.Next(2) == 0);
                    break;
                case 2:
                    owner.DeliverAll();
                    break;
                default:
                    if (bench.NeedsSlice(member))
                        bench.DeliverSlice(member, random.Next(1, 300));
                    break;
            }
        }
        return keys.All(key =>
        {
            var before = initialRecords[key].Value is null ? "absent" : "old";
            var now = bench.Found.Where(f => f.Key == key).ToArray() switch
            {
                [] => "absent",
                [{ IsDecided: true } one] => Make.Text(one.Value)!,
                [_] => before, // The scan could not determine the value, so the caller would use a get.
                _ => "twice",
            };
            return now == before || concurrentValues[key].Contains(now);
        });
    }

    private sealed class ScanHarness
    {
        private readonly RangeOrder _order;
        private readonly Rules _rules;
        private RangeRound? _round;

        public ScanHarness(int shards = 1, Rules? rules = null, bool byLeaf = false)
        {
            (_order, _rules) = (new RangeOrder(IsReverse: false, byLeaf, shards), rules ?? Rules.Protocol);
            Replicas = new ReplicaSet(shards);
            _round = CreateRound(KeyInterval.All);
        }

        public int Shards => _order.Shards;

        public ReplicaSet Replicas { get; }

        public List<MergedKey> Found { get; } = [];

        public bool IsDone => _round is null;

        public bool NeedsSlice(int member) => !_round!.Responded.Contains(member);

        public void StoreAccepted(string key, RecordVersion version, string? value, params int[] members) =>
            StoreRecord(key, Make.BlindWriteRecord(version, value), false, members);

        public void StoreUnaccepted(string key, RecordVersion version, string? value, params int[] members) =>
            StoreRecord(key, Make.BlindWriteRecord(version, value), true, members);

        public RangeSlice Read(int member, int size) =>
            Make.Slice(Replicas.Stores[member], Replicas.Configuration, member, _round!.Request, size);

        // The last member's slice completes the round and starts the next one.
        public void DeliverSlice(int member, int size = 1000)
        {
            _round!.Add(Read(member, size));
            Assert.False(NeedsSlice(member));
            if (Enumerable.Range(0, 4).Any(NeedsSlice))
                return;
            var (keys, last) = _round.Merge();
            Found.AddRange(keys);
            _round = last is { } key ? CreateRound(_order.After(KeyInterval.All, key)!) : null;
        }

        public List<MergedKey> Run(int size = 1000)
        {
            for (var slice = 0; !IsDone; slice++)
                DeliverSlice(slice % 4, size);
            return Found;
        }

        private RangeRound CreateRound(KeyInterval interval)
        {
            var request = new RangeSliceRequest(0, 0, interval, false, int.MaxValue, RangeSliceContent.Values);
            return new RangeRound(request with { InLeafOrder = _order.IsByLeaf }, Replicas.Configuration, _rules);
        }

        private void StoreRecord(string name, Record record, bool isUnaccepted, int[] members)
        {
            var key = new Key(name);
            foreach (var store in members.Select(m => Replicas.Stores[m]))
            {
                if (store.Get(key.Shard(Shards), key).Record.Version < record.Version)
                    store.StoreRecord(key.Shard(Shards), key, new StoredRecord(record, isUnaccepted));
            }
        }
    }
}
