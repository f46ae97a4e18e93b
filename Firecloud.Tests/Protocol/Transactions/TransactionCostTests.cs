using System.Runtime.CompilerServices;
using Akka.Actor;
using Firecloud.Actors.Node;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Protocol.Transactions;

/// <summary>
/// Counts the round trips and syncs for which an operation on cached keys waits. In virtual time, a round trip takes 100 ms and a
/// sync takes 10 ms, so the digits of the latency are the two counts.
/// </summary>
public sealed class TransactionCostTests
{
    private const int Shards = 4;
    private const int MaxValueBytes = 200_000;
    private const int RoundTripMs = 100;
    private const int SyncMs = 10;
    private const int Owner = 0;
    private const int OtherNode = 2;

    private static readonly Key[] Keys = [new("a"), new("b"), new("c")];

    private readonly VirtualTimeCluster _cluster = new(
        new(GatewayHarness.Limits, OwnerHarness.Limits with { MaxValueBytes = MaxValueBytes, LogSlots = 8 }, 100, 48 << 10),
        Shards
    )
    {
        DelayMs = RoundTripMs / 2,
        SyncMs = SyncMs,
    };
    private readonly TransactionContext _context;

    public TransactionCostTests()
    {
        var slotName = UInt128.Zero;
        _context = new(() => _cluster.NowMs, () => ++slotName, () => new(100, MaxValueBytes), () => Make.Map(Shards));
        Send(Owner, Keys.Select(key => (key, Make.Put("1"))));
    }

    [Theory]
    [InlineData("get", Owner, 1, 0)]
    [InlineData("get", OtherNode, 1, 0)]
    [InlineData("put", Owner, 1, 1)]
    [InlineData("put", OtherNode, 2, 1)]
    [InlineData("increment", Owner, 1, 1)]
    [InlineData("increment", OtherNode, 2, 1)]
    public void Operation_on_one_key_takes_the_specified_rounds_and_syncs(string name, int node, int rounds, int syncs) =>
        Assert.Equal((rounds, syncs), Measure(() => Send(node, [(Keys[0], CreateOperation(name))])));

    [Theory]
    [InlineData("put put put", Owner, 1, 1)]
    [InlineData("put put put", OtherNode, 3, 1)]
    [InlineData("get increment put", Owner, 1, 1)]
    [InlineData("get increment put", OtherNode, 3, 1)]
    [InlineData("get", Owner, 1, 0)]
    [InlineData("get", OtherNode, 2, 0)]
    [InlineData("get get get", Owner, 1, 0)]
    [InlineData("get get get", OtherNode, 3, 0)]
    public void Transaction_takes_the_specified_rounds_and_syncs(string names, int node, int rounds, int syncs) =>
        Assert.Equal((rounds, syncs), Measure(() => Transact(node, [.. names.Split(' ').Select(CreateOperation)])));

    [Fact]
    public void Transaction_does_not_wait_for_the_sync_of_the_previous_one() =>
        Assert.Equal((1, 1), Measure(() => Transact(Owner, [.. Keys.Select(_ => Make.Put("2"))]), pauseMs: 4));

    [Fact]
    public async Task Redis_request_at_the_owner_takes_one_round_and_syncs_only_if_it_writes()
    {
        await using var server = await InProcessCluster.StartWithRespAsync("", 1);
        GetCoordinator(server.Node(0)) = new VirtualCoordinator(this, GetCoordinator(server.Node(0)));
        await using var client = await server.ConnectAsync();
        await client.ExecuteAsync("MSET", "k0", "0", "k1", "0", "k2", "0", "k3", "0");
        string[][] patterns =
        [
            ["GET"],
            ["SET 1"],
            ["INCR", "EXPIRE 100000"],
            ["INCR", "GET"],
        ];
        var shapes =
            from pattern in patterns
            from commandCount in Enumerable.Range(1, 4)
            from keyCount in Enumerable.Range(1, commandCount)
            from request in CreateRedisRequests(pattern, commandCount, keyCount)
            select (Request: request, Syncs: pattern is ["GET"] ? 0 : 1);

        foreach (var (request, syncs) in shapes)
        {
            _cluster.RunUntil(_cluster.NowMs + 1000);
            var startMs = _cluster.NowMs;
            Assert.DoesNotContain(await client.PipelineAsync(request), response => response.StartsWith('-'));
            var name = string.Join("; ", request.Select(command => string.Join(' ', command)));
            Assert.Equal((name, (1L, (long)syncs)), (name, ToCounts(_cluster.NowMs - startMs)));
        }
    }

    [Fact]
    public async Task SELECT_in_a_pipeline_adds_no_round_or_sync()
    {
        await using var server = await InProcessCluster.StartWithRespAsync("", 1);
        GetCoordinator(server.Node(0)) = new VirtualCoordinator(this, GetCoordinator(server.Node(0)));
        await using var client = await server.ConnectAsync();
        string[][] request = [.. "SELECT 0;INCR k;SELECT 1;INCR k;SELECT 2;INCR k".Split(';').Select(text => text.Split(' '))];
        await client.PipelineAsync(request);
        _cluster.RunUntil(_cluster.NowMs + 1000);
        var startMs = _cluster.NowMs;

        Assert.Equal(["+OK", ":2", "+OK", ":2", "+OK", ":2"], await client.PipelineAsync(request));
        Assert.Equal((1, 1), ToCounts(_cluster.NowMs - startMs));
    }

    [Fact]
    public async Task Stream_command_at_the_owner_takes_one_round_and_syncs_only_if_it_changes_the_stream()
    {
        await using var server = await InProcessCluster.StartWithRespAsync("", 1);
        GetCoordinator(server.Node(0)) = new VirtualCoordinator(this, GetCoordinator(server.Node(0)));
        await using var client = await server.ConnectAsync();
        await client.ExecuteAsync("XGROUP", "CREATE", "s", "g", "0", "MKSTREAM");
        (string Command, long Syncs)[] steps =
        [
            ("XADD s 1 f v", 1),
            ("XADD s MAXLEN ~ 5 * f v", 1),
            ("XREAD BLOCK 0 STREAMS s 0", 0),
            ("XREADGROUP GROUP g c COUNT 1 STREAMS s >", 1),
            ("XREADGROUP GROUP g c BLOCK 0 STREAMS s >", 1),
            ("XREADGROUP GROUP g idle STREAMS s >", 0),
            ("XACK s g 1", 1),
        ];

        foreach (var (command, syncs) in steps)
        {
            _cluster.RunUntil(_cluster.NowMs + 1000);
            var startMs = _cluster.NowMs;
            Assert.DoesNotMatch("^-", await client.ExecuteAsync(command.Split(' ')));
            Assert.Equal((command, (1L, syncs)), (command, ToCounts(_cluster.NowMs - startMs)));
        }
    }

    [Fact]
    public async Task Throttled_script_returns_its_lock_at_once_and_delays_only_the_next_transaction_of_its_connection()
    {
        await using var server = await InProcessCluster.StartWithRespAsync("", 1);
        GetCoordinator(server.Node(0)) = new VirtualCoordinator(this, GetCoordinator(server.Node(0)));
        await using var client = await server.ConnectAsync();
        await using var other = await server.ConnectAsync();
        await client.ExecuteAsync("MSET", "lock", "0", "token", "0");
        _cluster.RunUntil(_cluster.NowMs + 1000);
        var throttle = _cluster.Nodes[Owner].Proposer.Context.Node.Throttles.Expirations;
        throttle.OnProgress(1, _cluster.NowMs - 1000);
        throttle.OnProgress(1, _cluster.NowMs);
        var startMs = _cluster.NowMs;

        // The size of the value makes the delay longer than a round trip.
        const string Script = "redis.call('SET', KEYS[1], ARGV[1], 'PX', 60000) return redis.call('INCR', KEYS[2])";
        Assert.Equal(":1", await client.ExecuteAsync("EVAL", Script, "2", "lock", "token", new string('v', MaxValueBytes)));
        Assert.Equal((1, 1), ToCounts(_cluster.NowMs - startMs));

        Assert.Equal([":1", ":1"], await client.PipelineAsync(["EXISTS", "lock"], ["EXISTS", "token"]));
        var next = client.ExecuteAsync("MSET", "lock", "0", "token", "0");
        Assert.Equal(":2", await other.ExecuteAsync("INCR", "token"));
        Assert.False(next.IsCompleted);
        lock (_cluster)
            _cluster.RunUntil(_cluster.NowMs + 2000);
        Assert.Equal("+OK", await next);
    }

    // Returns the same commands as a pipeline, as a transaction and as a script.
    private static string[][][] CreateRedisRequests(string[] pattern, int commandCount, int keyCount)
    {
        string[] keys = [.. Enumerable.Range(0, keyCount).Select(i => $"k{i}")];
        var commands = new string[commandCount][];
        for (var i = 0; i < commandCount; i++)
        {
            var words = pattern[i % pattern.Length].Split(' ');
            commands[i] = [words[0], keys[i % keyCount], .. words[1..]];
        }
        var script = string.Join(' ', commands.Select(command => $"redis.call('{string.Join("', '", command)}')"));
        return
        [
            commands,
            [
                ["MULTI"],
                .. commands,
                ["EXEC"],
            ],
            [
                ["EVAL", script, $"{keyCount}", .. keys],
            ],
        ];
    }

    [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "_coordinator")]
    private static extern ref IActorRef GetCoordinator(FirecloudNode node);

    private static (long Rounds, long Syncs) ToCounts(long latencyMs) =>
        (latencyMs / RoundTripMs, latencyMs % RoundTripMs / SyncMs);

    private static Operation CreateOperation(string name) =>
        name switch
        {
            "get" => Operation.Get,
            "put" => Make.Put("2"),
            _ => Operation.Increment(1),
        };

    // The first runs create the commit slot and the log slots, and tell the node who the owner is.
    private (long Rounds, long Syncs) Measure(Action run, int pauseMs = 1000)
    {
        var latencyMs = 0L;
        for (var i = 0; i < 10; i++)
        {
            _cluster.RunUntil(_cluster.NowMs + pauseMs);
            var startMs = _cluster.NowMs;
            run();
            latencyMs = _cluster.NowMs - startMs;
        }
        return ToCounts(latencyMs);
    }

    private void Transact(int node, Operation[] operations)
    {
        TransactionKey[] keys = [.. Keys.Zip(operations, (key, operation) => new TransactionKey(key, !operation.IsGet))];
        var transaction = new Transaction(_context, [.. keys], 5000, 100);
        foreach (var phase in transaction.Run())
        {
            if (phase != Phase.Evaluation)
                phase.Results = Send(node, phase.Requests);
            else
                Assert.All(keys.Zip(operations), use => use.First.Run(use.Second, MaxValueBytes));
        }
        Assert.Equal(OperationResult.Applied, transaction.Result);
    }

    private OperationResult[] Send(int node, IEnumerable<(Key Key, Operation Operation)> requests)
    {
        var calls = _cluster.CallAll(node, requests);
        _cluster.RunUntil(_cluster.NowMs);
        while (calls.Exists(call => call.CompletedAtMs < 0))
            _cluster.RunUntil(_cluster.NowMs + 1);
        Assert.All(calls, call => Assert.Equal(ResultKind.Done, call.Result.Kind));
        return [.. calls.Select(call => call.Result)];
    }

    // Executes the requests of a real node in the virtual cluster, whose time passes only while a request is pending.
    private sealed class VirtualCoordinator(TransactionCostTests test, IActorRef real) : MinimalActorRef
    {
        private volatile Flow? _readFlow;

        public override ActorPath Path => real.Path;

        public override IActorRefProvider Provider => ((IInternalActorRef)real).Provider;

        protected override void TellInternal(object message, IActorRef sender)
        {
            if (message is PendingRequest request)
                Execute([request]);
            else if (message is IReadOnlyList<PendingRequest> requests)
                Execute(requests);
            else
                real.Tell(message, sender);
        }

        private void Execute(IReadOnlyList<PendingRequest> requests)
        {
            // Lock renewals follow the real clock and delay nothing. Unlike a validation, they are not in the flow of the reads.
            if (
                requests.All(request =>
                    request is { Operation.Kind: OperationKind.Check, IsUrgent: true } && request.Flow != _readFlow
                )
            )
                return;
            if (requests[0].Operation.Kind is OperationKind.Lock or OperationKind.Peek)
                _readFlow = requests[0].Flow;
            OperationResult[] results;
            lock (test._cluster)
                results = test.Send(Owner, requests.Select(request => (request.Key, request.Operation)));
            foreach (var (request, result) in requests.Zip(results))
                request.Complete(result);
        }
    }
}
