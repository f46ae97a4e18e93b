using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Protocol.Streaming;
using Firecloud.Protocol.Wire;
using Firecloud.Storage;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Protocol;

/// <summary>Four replicas without coordinators, which exchange encoded messages in steps. The tests observe member 3.</summary>
internal sealed class ReplicaGroup
{
    private readonly Configuration _configuration;
    private readonly ReplicaLimits _limits;
    private readonly Random _random = new(7);
    private readonly Replica[] _replicas = new Replica[4];
    private readonly CountingStore[] _counters;
    private readonly PriorityQueue<(int Member, object Message), (long ArrivalMs, int Number)> _inTransit = new();
    private int _sentCount;
    private int _stepMs = 10;
    private long _nowMs;

    public ReplicaGroup(
        int shards = 1,
        int sliceRecords = 20,
        int frameSize = 16 << 10,
        bool countsReads = false,
        int turnMs = 100
    )
    {
        _configuration = Make.Configuration(shards: shards);
        _limits = new(frameSize, new AntiEntropyLimits(1000, 60, 16 << 10))
        {
            Stream = new StreamLimits(sliceRecords, TurnMs: turnMs),
        };
        Stores = [.. _replicas.Select(_ => new MemoryRecordStore(shards, 4) { Identity = new(1) { ClusterId = 1 } })];
        _counters = countsReads ? [.. Stores.Select(CountingStore.Wrap)] : [];
        for (var member = 0; member < Stores.Length; member++)
            Restart(member);
    }

    public MemoryRecordStore[] Stores { get; }

    public Replica Observed => _replicas[3];

    /// <summary>Gets or sets the members that receive no messages.</summary>
    public MemberSet Unresponsive { get; set; }

    /// <summary>Gets or sets the members that keep asking member 3 for its state, as a recovering member does.</summary>
    public MemberSet Recovering { get; set; }

    /// <summary>Gets or sets a filter for the slices of records sent to member 3. Returning false drops the slice.</summary>
    public Func<RangeSlice, bool> SliceFilter { get; set; } = _ => true;

    /// <summary>Gets or sets the one-way delay of a network that also reorders messages, in milliseconds.</summary>
    public int SlowExchangeMs { get; set; }

    /// <summary>Gets the uplink of each member, or none if the links are unlimited.</summary>
    public SlowLink[] Uplinks { get; private set; } = [];

    /// <summary>Gets the slices of records that were sent to member 3.</summary>
    public List<RangeSlice> Pages { get; } = [];

    /// <summary>Gets the keys that member 3 has asked their owner to write again.</summary>
    public List<Key> Reported { get; } = [];

    /// <summary>Gets the agreements that member 3 has reported to its coordinator.</summary>
    public List<AgreementResponse> Agreements { get; } = [];

    /// <summary>Gets the number of records that all members have read by key, if reads are counted.</summary>
    public int Lookups => _counters.Sum(counter => counter.Lookups);

    /// <summary>Gets the most records and keys that a member has read for one message, tick or flush.</summary>
    public int MaxReadsPerStep { get; private set; }

    public Replica this[int member] => _replicas[member];

    public static Key KeyOf(int number) => new($"key-{number:D6}");

    /// <summary>Stores one version of some keys at some members. A null value stores tombstones.</summary>
    public void Put(MemberSet members, IEnumerable<int> keys, ulong sequence = 1, string? value = "v", bool isUnaccepted = false)
    {
        var stored = new StoredRecord(Make.BlindWriteRecord(Make.Version(1, sequence), value), isUnaccepted);
        foreach (var key in keys.Select(KeyOf))
        {
            foreach (var member in members)
                Stores[member].StoreRecord(key.Shard(_configuration.Shards), key, stored);
        }
    }

    /// <summary>Sends some members an Accept request for a key.</summary>
    public void Accept(MemberSet members, int number, ulong sequence)
    {
        var key = KeyOf(number);
        var record = Make.BlindWriteRecord(Make.Version(1, sequence), "v");
        var accept = new ReplicaItem(
            ReplicaOperation.Accept,
            1,
            key.Shard(_configuration.Shards),
            record.Version.Ballot,
            key,
            record
        );
        foreach (var member in members)
            _replicas[member].OnRequest(new ReplicaRequest(0, _configuration.Epoch, 1, [accept]));
    }

    /// <summary>Returns a record of member 3.</summary>
    public StoredRecord Get(int number) => Stores[3].Get(KeyOf(number).Shard(_configuration.Shards), KeyOf(number));

    /// <summary>Stores a tombstone at some members and makes them purge it.</summary>
    public void DeleteAndPurge(MemberSet members, int number, ulong sequence)
    {
        Put(members, [number], sequence, value: null);
        var (key, tombstone) = (KeyOf(number), Make.BlindWriteRecord(Make.Version(1, sequence), null));
        var purge = new ReplicaItem(ReplicaOperation.Purge, 1, key.Shard(_configuration.Shards), Ballot.None, key, tombstone);
        foreach (var member in members)
            _replicas[member].OnRequest(new ReplicaRequest(0, _configuration.Epoch, 1, [purge]));
    }

    public void Restart(int member)
    {
        var store = _counters.Length > 0 ? _counters[member].Proxy : Stores[member];
        _replicas[member] = new Replica(_configuration, member, store, _limits, _random);
        var state = Stores[member].Identity.IsComplete ? NodeState.Voting : NodeState.Recovering;
        // Only member 3 runs anti-entropy, so that the other stores keep the differences that a test has created.
        MemberSet reachable = member == 3 ? [0, 1, 2, 3] : [];
        _replicas[member].SetView(new ReplicaView(state, reachable, reachable, []) { ClusterId = 1 }, _nowMs);
    }

    /// <summary>Installs a configuration at all members.</summary>
    public void Install(Configuration next)
    {
        foreach (var replica in _replicas)
            replica.OnConfigurationCommitted(new ConfigurationRecord(next));
        RunUntil(() => Observed.Epoch == next.Epoch);
    }

    public void LimitUplinks(int mbitPerSecond, int delayMs = 0)
    {
        Uplinks = [.. _replicas.Select(_ => new SlowLink(mbitPerSecond) { DelayMs = delayMs })];
        _stepMs = 1;
    }

    public Recovery StartRecovery()
    {
        Stores[3].Identity = new StoreIdentity(2);
        Restart(3);
        return Observed.Recovery!;
    }

    public void RunFor(int milliseconds)
    {
        var endMs = _nowMs + milliseconds;
        RunUntil(() => _nowMs >= endMs);
    }

    public void RunUntil(Func<bool> condition, int timeoutMs = 60_000)
    {
        for (var endMs = _nowMs + timeoutMs; !condition(); Step())
            Assert.True(_nowMs < endMs, $"The condition did not hold within {timeoutMs} ms of simulated time.");
    }

    /// <summary>Asserts that member 3 has the same records as member 0.</summary>
    public void AssertConverged(bool isUnaccepted = false)
    {
        Assert.Equal((Stores[0].Count, Stores[0].Totals), (Stores[3].Count, Stores[3].Totals));
        var records = Stores[3].GetRange(KeyInterval.All, isReverse: false, int.MaxValue);
        Assert.All(records, row => Assert.Equal(isUnaccepted, row.Stored.IsUnaccepted));
    }

    private void Step()
    {
        _nowMs += Math.Max(_stepMs, SlowExchangeMs);
        CountReads(() => Observed.OnTick(_nowMs, wallMs: 0));
        foreach (var member in Recovering)
            Observed.TryHandle(new IncarnationRequest(member, Nonce: 1));
        var sent = new List<(int From, ReplicaReceiver To, int Member, object Message)>();
        foreach (var (from, replica) in _replicas.Index())
        {
            while (replica.HasOutput)
            {
                ReplicaOutput output = null!;
                CountReads(() => output = replica.Flush());
                sent.AddRange(output.Immediate.Concat(output.AfterSync).Select(m => (from, m.To, m.Member, m.Message)));
                if (output.MustSync)
                    replica.OnSynced();
            }
        }
        if (SlowExchangeMs > 0)
            sent.Reverse();
        Reported.AddRange(sent.Select(m => m.Message).OfType<RefreshRequest>().SelectMany(request => request.TooOld));
        Agreements.AddRange(sent.Select(m => m.Message).OfType<AgreementResponse>());
        var codec = new Codec(4, _configuration.Shards);
        sent.RemoveAll(m => m.To != ReplicaReceiver.Replica || Unresponsive.Contains(m.Member));
        foreach (var (from, _, member, message) in sent)
        {
            var frame = codec.Encode(message);
            var arrivalMs = Uplinks.Length == 0 || from == member ? _nowMs : Uplinks[from].Send(_nowMs, frame.Length);
            _inTransit.Enqueue((member, codec.Decode(frame)), (arrivalMs, _sentCount++));
        }
        while (_inTransit.TryPeek(out var next, out var due) && due.ArrivalMs <= _nowMs)
        {
            _inTransit.Dequeue();
            CountReads(() => Deliver(_replicas[next.Member], next.Message));
        }
    }

    private void CountReads(Action step)
    {
        var before = GetReads();
        step();
        MaxReadsPerStep = Math.Max(MaxReadsPerStep, GetReads() - before);

        int GetReads() => _counters.Sum(counter => counter.Lookups + counter.ListedKeys);
    }

    private void Deliver(Replica replica, object message)
    {
        if (message is RangeSlice slice)
        {
            Pages.Add(slice);
            if (!SliceFilter(slice))
                return;
        }
        if (message is RangeSliceRequest request)
            replica.OnRangeSliceRequest(request);
        else
            Assert.True(replica.TryHandle(message));
    }
}
