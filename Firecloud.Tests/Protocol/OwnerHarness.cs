// An in-memory test harness for proposers and their replicas. The test controls when each message is delivered.
using Firecloud.Protocol.Coordinators;
using Firecloud.Protocol.Coordinators.Origins;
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
        Acceptors = [.. Stores.Select(CreateAcceptor)];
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

    private Acceptor CreateAcceptor(MemoryRecordStore store, int member)
    {
        var marks = new LogMarks(store, Configuration.Shards, new Random(member));
        return new Acceptor(store, member, Configuration.Epoch)
        {
            Placement = Configuration.Placement,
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
    public static readonly ProposerLimits Limits = new(1000, 1000, 1000, 500, 30, 0, 0);

    private readonly List<ReplicaItem>[] _pendingItems;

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

    /// <summary>Gets the ballot that <see cref="BecomeOwner"/> acquired.</summary>
    public Ballot Ballot { get; private set; }

    public Reply? ReplyTo(ulong number) => Replies.LastOrDefault(r => r.Id == Make.Id(number));

    /// <summary>
    /// Makes the proposer the shard owner by submitting a request that forces a takeover. The acquired ballot is higher than
    /// <paramref name="above"/>.
    /// </summary>
    public OwnerHarness BecomeOwner(Ballot above = default)
    {
        if (!above.IsNone)
            Proposer.ObserveBallot(0, above);
        Proposer.Submit(Make.Request(999_999, Make.Put(""), mode: RequestMode.MustOwn), LocalOrigin.Instance);
        Flush();
        Assert.Equal(ReplyStatus.BallotMismatch, Replies[^1].Status);
        Ballot = Replies[^1].Ballot;
        Replies.Clear();
        return this;
    }

    /// <summary>
    /// Submits the first attempt of an operation with the owner's ballot. Returns the messages that the proposer broadcasts to
    /// the replicas.
    /// </summary>
    public IReadOnlyList<ReplicaItem> Submit(ulong number, Operation operation, Key? key = null) =>
        Submit(Make.Request(number, operation, Ballot, key: key));

    /// <summary>
    /// Submits the second attempt of an operation. Returns the messages that the proposer broadcasts to the replicas.
    /// </summary>
    public IReadOnlyList<ReplicaItem> Retry(ulong number, Operation operation, RecordVersion floor = default) =>
        Submit(Make.Request(number, operation, Make.Ballot(1), attempt: 2, floor: floor));

    public IReadOnlyList<ReplicaItem> Submit(params Request[] requests)
    {
        foreach (var request in requests)
            Proposer.Submit(request, LocalOrigin.Instance);
        return Flush();
    }

    public IReadOnlyList<ReplicaItem> Flush()
    {
        Proposer.Context.Log?.Advance();
        Proposer.Flush();
        var outbox = Proposer.Outbox;
        // The harness sends every read to all members, instead of trying a minimal quorum first.
        ReplicaItem[] sent = [.. outbox.ToAll, .. Proposer.Context.Calls.HedgedReads.TakeBatch(Proposer.Context.NowMs, []).Items];
        outbox.ToAll.Clear();
        for (var member = 0; member < _pendingItems.Length; member++)
        {
            _pendingItems[member].AddRange(sent);
            _pendingItems[member].AddRange(outbox.ToMember[member]);
            outbox.ToMember[member].Clear();
        }
        Replies.AddRange(outbox.Replies.Select(r => r.Reply));
        outbox.Replies.Clear();
        return sent;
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
    public void DeliverAll()
    {
        while (_pendingItems.Any(m => m.Count > 0))
            Deliver([.. Enumerable.Range(0, _pendingItems.Length)]);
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
}
