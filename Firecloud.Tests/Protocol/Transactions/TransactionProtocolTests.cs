// Runs whole transactions on four coordinators in virtual time, with clients that stop, full disks and hostile input.
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Protocol.Safety;
using Firecloud.Protocol.Transactions;
using Firecloud.Protocol.Wire;
using Firecloud.Tests.Wire;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Protocol.Transactions;

public sealed class TransactionProtocolTests
{
    private const int Shards = 4;
    private const int MaxValueBytes = 40_000;

    private static readonly Key[] Keys = [new("a"), new("b"), new("c")];

    private readonly VirtualTimeCluster _cluster = new(
        new(GatewayHarness.Limits, OwnerHarness.Limits with { MaxValueBytes = MaxValueBytes }, 100, 48 << 10),
        Shards
    );
    private readonly TransactionContext _context;
    private Task _backpressure = Task.CompletedTask;
    private SizeLimits _clientLimits = new(100, MaxValueBytes);
    private bool _usesLog; // Otherwise, the client requests replicated locks.

    public TransactionProtocolTests()
    {
        var slotName = UInt128.Zero;
        _context = new TransactionContext(() => _cluster.NowMs, () => ++slotName, () => _clientLimits, () => Make.Map(Shards));
        Assert.All(Keys, key => Assert.Equal(ResultKind.Done, Call(key, Make.Put("old")).Kind));
    }

    private IEnumerable<TransactionCounters> Counters =>
        _cluster.Nodes.Select(node => node.Proposer.Context.Node.TransactionCounters);

    [Theory, InlineData(false, false), InlineData(false, true), InlineData(true, false), InlineData(true, true)]
    [InlineData(false, true, true)] // A lock in memory does not delay gets, and its commit removes it.
    public void Lock_abandoned_by_a_crashed_client_delays_a_request_by_less_than_a_second(
        bool hasCommitted,
        bool isPut,
        bool usesLog = false
    )
    {
        _usesLog = usesLog;
        RunUntilClientStops(hasCommitted);
        var startMs = _cluster.NowMs;

        var result = Call(Keys[0], isPut ? Operation.Put(Make.Bytes("put"), returnsOld: true) : Operation.Get, node: 2);

        Assert.InRange(_cluster.NowMs - startMs, _context.LockTimeoutMs - 50, 999);
        var expected = hasCommitted ? "new" : "old";
        Assert.Equal(expected, Make.Text(result.Value));
        Assert.Equal([isPut ? "put" : expected, expected, expected], ReadAll());
        Assert.Equal(hasCommitted ? 1 : 0, Counters.Sum(counters => counters.Commits));
        Assert.InRange(Counters.Sum(counters => counters.Resolved), 1, Keys.Length);
    }

    [Theory, InlineData(false), InlineData(true)]
    public void Owner_resolves_an_abandoned_lock_on_an_idle_key_when_a_replica_reports_the_lock(bool hasCommitted)
    {
        RunUntilClientStops(hasCommitted);
        var scanner = new ScannerHarness(_cluster.Stores[0], _cluster.Nodes[0].Proposer.Context.Configuration)
        {
            WallMs = _context.LockTimeoutMs + RefreshScanner.GraceMs - 1,
        };
        Assert.Empty(scanner.TickAndRespond());

        scanner.WallMs++;
        _cluster.RunUntil(_cluster.NowMs + (2 * _context.LockTimeoutMs));
        var report = Assert.Single(scanner.TickAndRespond());
        Array.ForEach(_cluster.Nodes, node => node.TryHandle(report));
        _cluster.RunUntil(_cluster.NowMs + 200);

        Assert.All(Keys.Select(key => _cluster.Stores[3].Get(key.Shard(Shards), key).Record), record =>
            Assert.Equal((null, hasCommitted ? "new" : "old"), (record.Lock, Make.Text(record.Value)))
        );
    }

    [Theory, InlineData(1, "old"), InlineData(2, "new")]
    public void All_parts_of_a_split_transaction_get_the_same_outcome_when_the_client_crashes(int commitRounds, string expected)
    {
        TransactionKey[] keys = [.. Keys.Select((key, i) => new TransactionKey(key, mayWrite: true) { Part = i })];
        foreach (var phase in new Transaction(_context, keys, 5000, 100).Run())
        {
            if (phase == Phase.Evaluation)
                Assert.All(keys, key => key.Run(Make.Put("new"), MaxValueBytes));
            else if (phase.Requests[0].Operation.Kind == OperationKind.CompareVersionAndSet && commitRounds-- == 0)
                break;
            else
                phase.Results = [.. phase.Requests.Select(request => Call(request.Key, request.Operation))];
        }

        Assert.Equal(expected, Make.Text(Call(Keys[2], Operation.Get).Value));
        Assert.Equal([expected, expected, expected], ReadAll());
    }

    [Fact]
    public void Owner_applies_a_commit_when_a_value_exceeds_its_own_size_limit()
    {
        _clientLimits = new SizeLimits(100, 2 * MaxValueBytes);

        var result = Run([Keys[0]], Operation.Put(new byte[MaxValueBytes + 1]), stopBefore: OperationKind.Finish);

        Assert.Equal(ResultKind.Done, result?.Kind);
        Assert.Equal(MaxValueBytes + 1, Call(Keys[0], Operation.Get).Value?.Length);
    }

    [Fact]
    public void SlotCleaner_waits_until_a_transaction_lock_is_resolved_if_its_unlock_request_is_refused()
    {
        Run([Keys[0]], Make.Put("new"), stopBefore: OperationKind.Finish);
        var slot = TransactionKeys.ForSlot(Rules.Protocol.Transactions.GetSlotName(Keys[0], 1));

        foreach (var phase in SlotCleaner.Delete(slot, Call(slot, Operation.Get).Version, Rules.Protocol))
        {
            phase.Results =
            [
                .. phase.Requests.Select(r =>
                    r.Operation.Kind == OperationKind.Finish
                        ? OperationResult.Refused(RefusalCode.BadRequest, "The value is too large.")
                        : Call(r.Key, r.Operation)
                ),
            ];
        }

        Assert.Null(Call(slot, Operation.Get).Value);
        Assert.Equal(["new", "old", "old"], ReadAll());
    }

    [Fact]
    public void Owner_unlocks_only_the_key_with_the_overdue_lock_when_a_forged_commit_record_lists_many_keys()
    {
        var keys = Enumerable.Range(1, Transaction.MaxKeys - 1).Select(i => new Key($"{i}")).Append(Keys[0]);
        TransactionWrite[] writes = [.. keys.Select(key => new TransactionWrite(key, default, [1], ValueKind.String, 0, 0))];
        Call(TransactionKeys.ForSlot(1), Operation.Put(new CommitRecord(1, writes).Encode()));
        Call(Keys[0], TransactionStep.CreateLock(new(new(1, 1), default, Priority: 1, TimeoutMs: 1), waitPriority: 1));

        Assert.Equal([1], Call(Keys[0], Operation.Get).Value);
        _cluster.RunUntil(_cluster.NowMs + 1000);

        // The owner also caches the commit slot and the configuration.
        Assert.Equal(LogSlots.Count + Keys.Length + 2, _cluster.Nodes.Sum(node => node.Proposer.CachedKeyCount));
    }

    [Theory, InlineData(false), InlineData(true)]
    public void Refused_transaction_leaves_no_tombstones_on_full_disks_while_a_member_is_down(bool usesLog)
    {
        _usesLog = usesLog;
        Key[] absent = [new("absent-1"), new("absent-2")];
        _cluster.FailMember(3);
        Array.ForEach(_cluster.Nodes, node => node.SetDiskFullMembers([0, 1, 2, 3], ReserveBudget.AllUnlimited));

        Assert.Equal(RefusalCode.DiskFull, Run(absent, Make.Put("new"))?.Reason);
        Assert.DoesNotContain(_cluster.Stores[0].GetRange(KeyInterval.All, false, 100), row => absent.Contains(row.Key));
        Assert.Equal(ResultKind.Done, Run(Keys, Operation.Delete())?.Kind);
    }

    [Theory, InlineData(false), InlineData(true), InlineData(false, true)]
    public void Abandoned_locks_are_resolved_although_the_reserve_has_no_budget(bool hasCommitted, bool usesLog = false)
    {
        _usesLog = usesLog;
        RunUntilClientStops(hasCommitted);
        Array.ForEach(_cluster.Nodes, node => node.SetDiskFullMembers([0, 1, 2, 3], new ReserveBudget[4]));

        Assert.All(ReadAll(), value => Assert.Equal(hasCommitted ? "new" : "old", value));
        Assert.All(Keys, key => Assert.Equal(ResultKind.Done, Call(key, TransactionStep.WaitingPeek).Kind));
    }

    [Theory, InlineData(false), InlineData(true)]
    public void Full_disks_refuse_only_a_transaction_that_stores_values(bool usesLog)
    {
        _usesLog = usesLog;
        Array.ForEach(_cluster.Nodes, node => node.SetDiskFullMembers([0, 1, 2, 3], ReserveBudget.AllUnlimited));

        Assert.Equal(RefusalCode.DiskFull, Run(Keys, Make.Put("new"))?.Reason);
        Assert.Equal(["old", "old", "old"], ReadAll());
        Assert.Equal(ResultKind.Done, Run(Keys, Operation.Get)?.Kind);
        Assert.Equal(ResultKind.Done, Run(Keys, Operation.Delete())?.Kind);
        Assert.All(ReadAll(), Assert.Null);
    }

    [Theory]
    [InlineData(Transaction.MaxKeys + 1, 1, "the limit is 8192")]
    [InlineData(3, MaxValueBytes, "the limit is 80000"), InlineData(3, MaxValueBytes, "the limit is 80000", true)]
    [InlineData(1, MaxValueBytes + 1, "the limit is 40000"), InlineData(1, MaxValueBytes + 1, "the limit is 40000", true)]
    public void Transaction_is_refused_and_leaves_no_lock_when_it_exceeds_a_limit(
        int keys,
        int valueBytes,
        string message,
        bool usesLog = false
    )
    {
        _usesLog = usesLog;
        var result = Run([.. Enumerable.Range(0, keys).Select(i => new Key($"{i}"))], Operation.Put(new byte[valueBytes]));

        Assert.Equal(RefusalCode.BadRequest, result?.Reason);
        Assert.Contains(message, result?.Message, StringComparison.Ordinal);
        Assert.Null(Call(new Key("0"), Operation.Get).Value);
        Assert.Equal(0, Counters.Sum(counters => counters.LockWaits));
    }

    [Fact]
    public void CommitRecord_decodes_a_corrupted_slot_value_as_an_abort_or_as_valid_writes()
    {
        var random = new Random(1);
        TransactionWrite[] writes =
        [
            new(Keys[0], Make.Version(1, 1), HashValue.Encode([([1], [2])]), ValueKind.Hash, 9, 5),
            new(Keys[1], Make.Version(1, 2), null, ValueKind.String, 0, 0),
        ];
        var (valid, codec) = (new CommitRecord(1, writes).Encode(), new Codec(4, Shards));
        for (var i = 0; i < 5000; i++)
        {
            var commit = CommitRecord.Decode(Corrupt(valid, random, from: 0));
            foreach (var (key, finish) in Phase.CreateFinish(default, [], commit, 1).Requests)
            {
                var decoded = (RequestBatch)
                    codec.Decode(codec.Encode(new RequestBatch(1, 1, [Make.Request(1, finish, key: key)])));
                Assert.Null(decoded.Requests[0].ValidationError);
            }
        }
    }

    [Fact]
    public void Cluster_keeps_serving_after_random_and_corrupted_transaction_steps()
    {
        _usesLog = true;
        var (random, codec, serial) = (new Random(1), new Codec(4, Shards), 0ul);
        for (var i = 0; i < 4000; i++)
        {
            var key = Keys[random.Next(Keys.Length)];
            var ballot = _cluster.Stores[0].GetPromised(key.Shard(Shards));
            var version = Make.Version((ulong)random.Next(3), 1, random.Next(Votes.MaxMembers));
            var operation = random.Next(8) == 0 ? Make.Put("v") : RandomTransactions.NextOperation(random, version);
            // Reuse request IDs, so that the owner mistakes an operation for a retry of a different kind of operation.
            var request = Make.Request((ulong)(i / 4), operation, ballot, attempt: random.Next(1, 3), key: key);
            var frame = codec.Encode(new RequestBatch(7, ++serial, [request]));
            try
            {
                frame = random.Next(3) == 0 ? Corrupt(frame, random, from: frame.Length / 2) : frame;
                _cluster.SendUntrustedBatch(ballot.Node, (RequestBatch)codec.Decode(frame));
            }
            catch (MalformedBytesException)
            {
                continue;
            }
            _cluster.RunUntil(_cluster.NowMs + random.Next(4));
            // The virtual cluster does not encode its messages, so verify that the stored lock could be sent to a replica.
            if (_cluster.Stores[0].Get(key.Shard(Shards), key) is { Record.Lock: { } held } stored)
            {
                var copy = (RecordsResponse)codec.Decode(codec.Encode(new RecordsResponse(0, 1, [new KeyedRecord(key, stored)])));
                Assert.Equal(held, copy.Records[0].Stored.Record.Lock);
            }
        }
        Assert.NotEqual(0, Counters.Sum(counters => counters.LockWaits));

        _cluster.RunUntil(_cluster.NowMs + TransactionLock.MaxTimeoutMs - 1000);
        // Resolve the leftover locks with one get per key, because a single transaction could time out waiting for all of them.
        Assert.All(Keys, key => Assert.Equal(ResultKind.Done, Call(key, Operation.Get).Kind));

        Assert.Equal(ResultKind.Done, Run(Keys, Make.Put("new"))?.Kind);
        Assert.Equal(["new", "new", "new"], ReadAll());
    }

    [Theory, InlineData(0, false), InlineData(60_000, false), InlineData(0, true), InlineData(60_000, true)]
    public void Transaction_that_sets_expiration_times_is_throttled_only_after_its_result(long expiresAt, bool usesLog)
    {
        _usesLog = usesLog;
        var throttle = _cluster.Nodes[0].Proposer.Context.Node.Throttles.Expirations;
        throttle.OnProgress(1, _cluster.NowMs - 1000);
        throttle.OnProgress(1, _cluster.NowMs);

        Assert.Equal(ResultKind.Done, Run(Keys, Make.Put("new") with { ExpiresAt = expiresAt })?.Kind);

        Assert.Equal(expiresAt != 0, !_backpressure.IsCompleted);
        // The gateway is 100 ms ahead of its rate, but a small logged commit has a shorter delay.
        _cluster.RunUntil(_cluster.NowMs + (usesLog ? 80 : Reply.MaxDelayMs));
        Assert.True(_backpressure.IsCompleted);
    }

    private static byte[] Corrupt(byte[] valid, Random random, int from)
    {
        byte[] bytes = [.. valid];
        for (var count = random.Next(1, 4); count > 0; count--)
            bytes[random.Next(from, bytes.Length)] = (byte)random.Next(256);
        return bytes;
    }

    private List<string?> ReadAll() => [.. Keys.Select(key => Make.Text(Call(key, Operation.Get).Value))];

    private void RunUntilClientStops(bool hasCommitted)
    {
        var commit = _usesLog ? OperationKind.Commit : OperationKind.CompareVersionAndSet;
        Run(Keys, Make.Put("new"), hasCommitted ? OperationKind.Finish : commit);
    }

    // Runs the operation on every key in one transaction. The client stops before it sends an operation of the given kind.
    private OperationResult? Run(Key[] keys, Operation operation, OperationKind? stopBefore = null)
    {
        var transaction = new Transaction(
            _context,
            [.. keys.Select(key => new TransactionKey(key, !operation.IsGet))],
            5000,
            100
        );
        foreach (var phase in transaction.Run().TakeWhile(phase => phase.Requests.All(r => r.Operation.Kind != stopBefore)))
        {
            if (phase != Phase.Evaluation)
                phase.Results = [.. phase.Requests.Select(request => Call(request.Key, request.Operation))];
            else
                Assert.All(transaction.Keys, key => key.Run(operation, MaxValueBytes));
        }
        return transaction.Result;
    }

    private OperationResult Call(Key key, Operation operation, int node = 1)
    {
        if (!_usesLog && operation.Step is { IsSpeculative: true } step)
            operation = operation with { Step = step with { IsSpeculative = false } };
        var call = _cluster.Call(node, key, operation);
        while (call.CompletedAtMs < 0)
            _cluster.RunUntil(_cluster.NowMs + 1);
        _backpressure = call.Result.Backpressure ?? _backpressure;
        return call.Result;
    }
}
