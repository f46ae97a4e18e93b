// An in-memory test harness for proposers and their replicas. The test controls when each message is delivered.
using Firecloud.Protocol.Coordinators;
using Firecloud.Protocol.Coordinators.Origins;
using Firecloud.Protocol.Coordinators.Shards;
using Firecloud.Protocol.Coordinators.Throttling;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Storage;
using Firecloud.TestSupport.Data;
using Xunit;
using Record = Firecloud.Protocol.Model.Record;

namespace Firecloud.Tests.Protocol;

/// <summary>The in-memory replicas of one cluster, with a single shard by default.</summary>
internal sealed class ReplicaSet
{
    public ReplicaSet(int shards = 1, params int[] votes)
        : this(Make.Configuration(shards, votes)) { }

    public ReplicaSet(Configuration configuration)
    {
        Configuration = configuration;
        Stores =
        [
            .. Configuration.Members.Select(_ => new MemoryRecordStore(configuration.Shards, Configuration.Members.Count)
            {
                AllowsBallotAbovePromise = true,
            }),
        ];
        Acceptors = [.. Stores.Select((store, member) => CreateAcceptor(configuration, store, member))];
    }

    public Configuration Configuration { get; }

    public MemoryRecordStore[] Stores { get; }

    public Acceptor[] Acceptors { get; }

    /// <summary>Stores a record on a replica as if repair had copied it, without raising the replica's promised ballot.</summary>
    public void StoreAbovePromise(Record record, int member) =>
        Stores[member]
            .Replace(0, Make.Key, Stores[member].GetMetadata(0, Make.Key), new StoredRecord(record, IsUnaccepted: true));

    public void StoreAccepted(Record record, params int[] members) => StoreRecord(record, false, members);

    public void StoreUnaccepted(Record record, params int[] members) => StoreRecord(record, true, members);

    public static Acceptor CreateAcceptor(Configuration configuration, MemoryRecordStore store, int member)
    {
        var marks = new LogMarks(store, configuration.Shards, new Random(member));
        return new Acceptor(store, member, configuration.Epoch)
        {
            Placement = configuration.Placement,
            Marks = marks,
            OnAccepted = (key, record, _) => marks.OnStored(key, record),
        };
    }

    private void StoreRecord(Record record, bool isUnaccepted, int[] members)
    {
        foreach (var member in members)
            Stores[member].StoreRecord(0, Make.Key, new StoredRecord(record, isUnaccepted));
    }
}

/// <summary>A test harness for the proposer of one coordinator.</summary>
internal class OwnerHarness
{
    private const int ConfigurationKeys = 1;

    /// <summary>The limits of a node with the default settings.</summary>
    public static readonly ProposerLimits ProductionLimits = new(65_536, 100_000, 16_384, 500, 30, 2000, 5000)
    {
        HedgeAfterMs = 2,
        AcceptDelayMs = 10,
        HandOverTimeoutMs = 750,
        MaxValueBytes = 1 << 20,
        MaxMemoryBytes = 256 << 20,
    };

    /// <summary>The production limits without the delays that never end in a test that does not advance the clock.</summary>
    /// <remarks>The cache is small, because each of the thousands of owners of a test allocates a table of that size.</remarks>
    public static readonly ProposerLimits Limits = ProductionLimits with
    {
        BlindWriteDelayMs = 0,
        TombstonePurgeDelayMs = 0,
        MaxCachedKeys = 4096,
    };

    private readonly List<ReplicaItem>[] _pendingItems;
    private readonly Dictionary<RequestId, Request> _submitted = [];

    public OwnerHarness(
        ReplicaSet? replicas = null,
        int self = 0,
        ProposerLimits? limits = null,
        ulong? boot = null,
        Configuration? configuration = null
    )
    {
        Replicas = replicas ?? new ReplicaSet();
        Proposer = new Proposer(configuration ?? Replicas.Configuration, self, boot ?? (ulong)(100 + self), limits ?? Limits);
        _pendingItems = [.. Replicas.Configuration.Members.Select(_ => new List<ReplicaItem>())];
    }

    public ReplicaSet Replicas { get; }

    public Proposer Proposer { get; }

    /// <summary>Gets all replies that the proposer has sent, oldest first.</summary>
    public List<Reply> Replies { get; } = [];

    /// <summary>Gets a value indicating whether the writes that have waited for a takeover are resent.</summary>
    public bool ResendsWrites { get; init; } = true;

    /// <summary>Gets the key of the first attempts that name none.</summary>
    public Key Key { get; init; } = Make.Key;

    /// <summary>Gets the ballot that <see cref="BecomeOwner"/> acquired.</summary>
    public Ballot Ballot { get; private set; }

    /// <summary>Gets the number of keys that an owner has cached in addition to the log slots.</summary>
    public int CachedKeyCount => Proposer.CachedKeyCount - Proposer.Context.Limits.LogSlots - ConfigurationKeys;

    /// <summary>Returns limits whose cache holds the given number of keys in addition to the log slots.</summary>
    public static ProposerLimits LimitsWithCache(int keys) =>
        Limits with
        {
            MaxCachedKeys = keys + Limits.LogSlots + ConfigurationKeys,
        };

    public Reply? ReplyTo(ulong number) => Replies.LastOrDefault(r => r.Id == Make.Id(number));

    /// <summary>
    /// Makes the proposer the shard owner by submitting a request that forces a takeover. The acquired ballot is higher than
    /// <paramref name="above"/>. Only the members of <paramref name="quorum"/> promise it, or all members by default.
    /// </summary>
    public OwnerHarness BecomeOwner(Ballot above = default, int[]? quorum = null)
    {
        if (!above.IsNone)
            Proposer.ObserveBallot(0, above);
        Proposer.Submit(Make.Request(999_999, Make.Put(""), mode: RequestMode.MustOwn), LocalOrigin.Instance);
        Flush();
        Assert.Equal(ReplyStatus.BallotMismatch, Replies[^1].Status);
        Ballot = Replies[^1].Ballot;
        Replies.Clear();
        DeliverAll(item => item.Ballot == Ballot, quorum);
        Assert.True(Proposer.GetOwner(0).IsOpen);
        return this;
    }

    /// <summary>
    /// Submits the first attempt of an operation with the owner's ballot. Returns the messages that the proposer broadcasts to
    /// the replicas.
    /// </summary>
    public IReadOnlyList<ReplicaItem> Submit(ulong number, Operation operation, Key? key = null) =>
        Submit(Make.Request(number, operation, Ballot, key: key ?? Key));

    /// <summary>
    /// Submits the second attempt of an operation. Returns the messages that the proposer broadcasts to the replicas.
    /// </summary>
    public IReadOnlyList<ReplicaItem> Retry(ulong number, Operation operation, RecordVersion floor = default) =>
        Submit(Make.Request(number, operation, Make.Ballot(1), attempt: 2, floor: floor));

    public IReadOnlyList<ReplicaItem> Submit(params Request[] requests)
    {
        foreach (var request in requests)
        {
            if (!Proposer.GetOwner(0).IsOpen || request.Attempt > 1)
                _submitted[request.Id] = request;
            Proposer.Submit(request, LocalOrigin.Instance);
        }
        return Flush();
    }

    public IReadOnlyList<ReplicaItem> Flush()
    {
        CompleteHandOvers();
        Proposer.Context.Log.Advance();
        ResendAfterTakeover();
        Proposer.Flush();
        var outbox = Proposer.Outbox;
        ReplicaItem[] writes = [.. outbox.ToAll];
        Proposer.Context.ContendedKeys.Extend(writes);
        // The test decides when messages arrive, so no batch waits for an earlier one.
        Proposer.Context.Calls.HedgedReads.Window.Clear();
        // The harness sends every read to all members, instead of trying a minimal quorum first.
        ReplicaItem[] sent = [.. writes, .. Proposer.Context.Calls.HedgedReads.TakeBatch(Proposer.Context.NowMs, []).Items];
        outbox.ToAll.Clear();
        outbox.OnWritesSent();
        for (var member = 0; member < _pendingItems.Length; member++)
        {
            _pendingItems[member].AddRange(sent);
            _pendingItems[member].AddRange(outbox.ToMember[member]);
            outbox.ToMember[member].Clear();
        }
        var waits = outbox.Replies.FindAll(r => r.Origin is AtomicReadAttempt);
        Replies.AddRange(outbox.Replies.Where(r => r.Origin is not AtomicReadAttempt).Select(r => r.Reply));
        outbox.Replies.Clear();
        waits.ForEach(wait => Proposer.Resume((AtomicReadAttempt)wait.Origin, wait.Reply));
        return waits.Count == 0 ? sent : [.. sent, .. Flush()];
    }

    public IReadOnlyList<ReplicaItem> PendingFor(int member) => _pendingItems[member];

    /// <summary>
    /// Delivers the pending messages to the given members in order, and passes each response to the proposer immediately.
    /// </summary>
    public void Deliver(params int[] members)
    {
        foreach (var member in members)
            DeliverOnly(member, _ => true);
    }

    /// <summary>
    /// Delivers the pending messages that match the predicate to one member. The other messages stay in flight.
    /// </summary>
    public void DeliverOnly(int member, Func<ReplicaItem, bool> predicate)
    {
        var items = _pendingItems[member].Where(predicate).ToArray();
        _pendingItems[member].RemoveAll(i => predicate(i));
        if (items.Length == 0)
            return;
        Proposer.OnResponse(GetResponse(member, items));
        Flush();
    }

    /// <summary>Returns the response of a member to the given items without delivering the response to the proposer.</summary>
    public ReplicaResponse GetResponse(int member, params ReplicaItem[] items) =>
        Replicas
            .Acceptors[member]
            .Handle(new ReplicaRequest(Proposer.Context.Self, Replicas.Configuration.Epoch, Proposer.Context.Boot, items))!;

    /// <summary>Delivers all pending messages to all members until none is in flight.</summary>
    public void DeliverAll() => DeliverAll(_ => true);

    /// <summary>Delivers the matching messages to the given members, or to all members, until none is in flight.</summary>
    public void DeliverAll(Func<ReplicaItem, bool> predicate, int[]? members = null)
    {
        members ??= [.. Enumerable.Range(0, _pendingItems.Length)];
        while (members.Any(member => PendingFor(member).Any(predicate)))
            Array.ForEach(members, member => DeliverOnly(member, predicate));
    }

    public void DropPendingMessages()
    {
        foreach (var items in _pendingItems)
            items.Clear();
    }

    /// <summary>Runs one operation to completion and returns its reply.</summary>
    public Reply Run(ulong number, Operation operation)
    {
        Submit(number, operation);
        DeliverAll();
        return ReplyTo(number)!;
    }

    // Resends the writes that have waited for a takeover, as their gateway would.
    private void ResendAfterTakeover()
    {
        var replies = Proposer.Outbox.Replies;
        foreach (var entry in replies.FindAll(each => each.Reply.Status == ReplyStatus.BallotMismatch))
        {
            var request = _submitted.GetValueOrDefault(entry.Reply.Id);
            var hasWaited = request is { Attempt: > 1 } || request?.FirstAttemptBallot == entry.Reply.Ballot;
            if (!hasWaited || !ResendsWrites)
                continue;
            replies.Remove(entry);
            Proposer.Submit(request!, LocalOrigin.Instance);
        }
    }

    // Grants every claim without informing the previous owner, which therefore continues as if the claim had timed out.
    private void CompleteHandOvers()
    {
        foreach (var (member, batch) in Proposer.Context.HandOvers.TakeMessages())
            Proposer.Context.HandOvers.OnMessage(new HandOverBatch(member, Ballot.None, HasReleased: !batch.Claim.IsNone));
        Proposer.ResumeHeldRequests();
    }
}
