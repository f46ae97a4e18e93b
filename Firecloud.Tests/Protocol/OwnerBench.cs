// An in-memory test harness for proposers and their replicas. The test controls when each message is delivered.
using Firecloud.Actors.Storage;
using Firecloud.Protocol;
using Xunit;
using Record = Firecloud.Protocol.Record;

namespace Firecloud.Tests.Protocol;

/// <summary>The in-memory replicas of one cluster, with a single shard by default.</summary>
internal sealed class Replicas
{
    public Replicas(int shards = 1, params int[] votes)
    {
        Configuration = Make.Configuration(shards, votes);
        Stores =
        [
            .. Configuration.Members.Select(_ => new MemoryRecordStore(shards, Configuration.Members.Count)
            {
                MayOutrankPromises = true,
            }),
        ];
        Acceptors = [.. Stores.Select((s, i) => new Acceptor(s, i, Configuration.Epoch))];
    }

    public Configuration Configuration { get; }

    public MemoryRecordStore[] Stores { get; }

    public Acceptor[] Acceptors { get; }

    /// <summary>Stores an unaccepted record on a replica without raising the promised ballot of that replica.</summary>
    public void HoldAbovePromise(Record record, int member) =>
        Stores[member].Replace(0, Make.Key, Stores[member].GetFacts(0, Make.Key), new StoredRecord(record, Heard: true));

    public void Hold(Record record, params int[] members) => Keep(record, false, members);

    public void Hear(Record record, params int[] members) => Keep(record, true, members);

    private void Keep(Record record, bool heard, int[] members)
    {
        foreach (var each in members)
            Stores[each].Keep(0, Make.Key, new StoredRecord(record, heard));
    }
}

/// <summary>A test harness for the proposer of one coordinator.</summary>
internal sealed class OwnerBench
{
    public static readonly ProposerLimits Limits = new(1000, 1000, 1000, 500, 30, 0, 0);

    private readonly List<ReplicaItem>[] _mail;

    public OwnerBench(Replicas? replicas = null, int self = 0, ProposerLimits? limits = null, ulong? boot = null)
    {
        Replicas = replicas ?? new Replicas();
        Proposer = new Proposer(Replicas.Configuration, self, boot ?? (ulong)(100 + self), limits ?? Limits);
        _mail = [.. Replicas.Configuration.Members.Select(_ => new List<ReplicaItem>())];
    }

    public Replicas Replicas { get; }

    public Proposer Proposer { get; }

    /// <summary>Gets all replies that the proposer has sent, oldest first.</summary>
    public List<Reply> Replies { get; } = [];

    /// <summary>Gets the ballot that <see cref="Own"/> acquired.</summary>
    public Ballot Ballot { get; private set; }

    public Reply? ReplyTo(ulong number) => Replies.LastOrDefault(r => r.Id == Make.Id(number));

    /// <summary>
    /// Makes the proposer the shard owner, with a ballot above the given ballot, by submitting a request that carries no ballot.
    /// </summary>
    public OwnerBench Own(Ballot above = default)
    {
        if (!above.IsNone)
            Proposer.Saw(0, above);
        Proposer.Submit(Make.Request(999_999, Make.Put(""), mode: RequestMode.MustOwn), this);
        Flush();
        Assert.Equal(ReplyStatus.OtherBallot, Replies[^1].Status);
        Ballot = Replies[^1].Ballot;
        Replies.Clear();
        return this;
    }

    /// <summary>
    /// Submits the first attempt of an operation under the owned ballot, and returns the items sent to all replicas.
    /// </summary>
    public IReadOnlyList<ReplicaItem> Submit(ulong number, Operation operation, Key? key = null) =>
        Submit(Make.Request(number, operation, Ballot, key: key));

    /// <summary>Submits the second attempt of an operation, and returns the items sent to all replicas.</summary>
    public IReadOnlyList<ReplicaItem> Retry(ulong number, Operation operation, EntryVersion floor = default) =>
        Submit(Make.Request(number, operation, Make.Ballot(1), attempt: 2, floor: floor));

    public IReadOnlyList<ReplicaItem> Submit(params Request[] requests)
    {
        foreach (var each in requests)
            Proposer.Submit(each, this);
        return Flush();
    }

    public IReadOnlyList<ReplicaItem> Flush()
    {
        Proposer.Flush();
        var outbox = Proposer.Outbox;
        // Reads go to all members because the harness's limits disable hedging.
        ReplicaItem[] sent = [.. outbox.ToAll, .. Proposer.Context.Rounds.Questions.Take(Proposer.Context.NowMs, 0).Items];
        outbox.ToAll.Clear();
        for (var member = 0; member < _mail.Length; member++)
        {
            _mail[member].AddRange(sent);
            _mail[member].AddRange(outbox.ToMember[member]);
            outbox.ToMember[member].Clear();
        }
        Replies.AddRange(outbox.Replies.Select(r => r.Reply));
        outbox.Replies.Clear();
        return sent;
    }

    public IReadOnlyList<ReplicaItem> MailOf(int member) => _mail[member];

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
    public void DeliverOnly(int member, Func<ReplicaItem, bool> which)
    {
        var items = _mail[member].Where(which).ToArray();
        _mail[member].RemoveAll(i => which(i));
        if (items.Length == 0)
            return;
        Proposer.OnAnswer(Answer(member, items));
        Flush();
    }

    /// <summary>Returns the response of a member to the given items without delivering the response to the proposer.</summary>
    public ReplicaAnswer Answer(int member, params ReplicaItem[] items) =>
        Replicas
            .Acceptors[member]
            .Handle(new ReplicaRequest(Proposer.Context.Self, Replicas.Configuration.Epoch, Proposer.Context.Boot, items))!;

    /// <summary>Delivers all pending messages to all members until none is in flight.</summary>
    public void Settle()
    {
        while (_mail.Any(m => m.Count > 0))
            Deliver([.. Enumerable.Range(0, _mail.Length)]);
    }

    public void LoseMail()
    {
        foreach (var mail in _mail)
            mail.Clear();
    }

    /// <summary>Runs one operation to completion and returns its reply.</summary>
    public Reply Run(ulong number, Operation operation)
    {
        Submit(number, operation);
        Settle();
        return ReplyTo(number)!;
    }
}
