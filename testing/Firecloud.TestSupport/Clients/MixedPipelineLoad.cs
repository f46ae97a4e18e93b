// Redis clients at all nodes send pipelines that mix plain commands, multi-key commands, MULTI and scripts. The history must be
// strictly serializable and must respect the program order of each connection.
//
// The search for a serial order is exponential in the number of concurrent requests. The clients therefore work in small teams,
// and each team moves to a new group of keys after a few pipelines. No request spans groups, so each group is checked separately.
using System.Collections.Concurrent;
using System.Net.Sockets;
using Firecloud.TestSupport.Checker;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.TestSupport.Clients;

/// <summary>
/// The result of a load run: the request count per outcome, and the highest number of search steps that the serializability
/// checker needed for any group of keys.
/// </summary>
internal sealed record MixedLoadResult(int Done, int Refused, int Unknown, long MaxSteps)
{
    /// <summary>Gets the first error reply that a client received, or null.</summary>
    public string? FirstError { get; init; }
}

/// <summary>Runs Redis clients that send mixed pipelines, and checks their history.</summary>
/// <param name="getPort">Returns a node's port, or 0 if the node is down.</param>
/// <param name="nodes">The number of nodes.</param>
/// <param name="seed">The seed that selects commands and keys.</param>
internal sealed class MixedPipelineLoad(Func<int, int> getPort, int nodes, int seed)
{
    private const int Teams = 2;
    private const int ClientsPerTeam = 5;
    private const int PipelinesPerGroup = 15;
    private const int MaxDepth = 5;
    private const int TimeoutSeconds = 90;

    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(TimeoutSeconds) * Polling.TimeFactor;
    private static readonly TimeSpan Backoff = TimeSpan.FromMilliseconds(50);
    private static readonly string[] RefusalPrefixes = ["NOQUORUM", "BUSY", "TIMEDOUT", "NOTREADY", "LOADING"];

    private readonly string _prefix = $"mixed-{Guid.NewGuid().ToString("N")[..6]}";
    private readonly ConcurrentQueue<(string Group, HistoryTransaction Transaction)> _history = [];
    private readonly int[] _pipelinesByTeam = new int[Teams];
    private volatile TaskCompletionSource _running = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private volatile bool _isStopped;
    private Task[] _clients = [];
    private string? _firstError;
    private long _time;
    private int _connections;
    private int _values;
    private int _donePipelines;
    private int _pipelinesInFlight;

    /// <summary>Gets the function that maps a node index to its host name or IP address.</summary>
    public Func<int, string> GetHost { get; init; } = _ => "127.0.0.1";

    /// <summary>Gets the interval at which each client sends a pipeline, in milliseconds, or 0 to send continuously.</summary>
    public int RoundMs { get; init; }

    /// <summary>Runs a scenario, reads all keys, and fails the test unless the history is valid.</summary>
    /// <param name="scenario">A function that calls <see cref="BurstAsync"/>. It must leave a quorum of nodes healthy.</param>
    public async Task<MixedLoadResult> RunAsync(Func<Task> scenario)
    {
        _clients = [.. Enumerable.Range(0, Teams * ClientsPerTeam).Select(client => Task.Run(() => RunClientAsync(client)))];
        try
        {
            await scenario();
        }
        finally
        {
            _isStopped = true;
            _running.TrySetResult();
            await Task.WhenAll(_clients);
        }
        await ReadAllGroupsAsync();
        var maxSteps = _history.GroupBy(entry => entry.Group, entry => entry.Transaction).Max(group => Check([.. group]));
        int Count(Outcome outcome) => _history.Count(entry => entry.Transaction.Outcome == outcome);
        return new MixedLoadResult(Count(Outcome.Done), Count(Outcome.Refused), Count(Outcome.Unknown), maxSteps)
        {
            FirstError = _firstError,
        };
    }

    /// <summary>Lets the clients run until a number of pipelines has succeeded. The clients are idle between bursts.</summary>
    /// <param name="pipelines">The number of pipelines. With a fault, this many succeed both before and after the fault.</param>
    /// <param name="fault">An action that runs while requests are in flight, or null.</param>
    public async Task BurstAsync(int pipelines, Func<Task>? fault = null)
    {
        _running.SetResult();
        await WaitForPipelinesAsync(pipelines);
        if (fault is not null)
        {
            await fault();
            await WaitForPipelinesAsync(pipelines);
        }
        _running = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
    }

    /// <summary>Waits after a burst until every request has received a reply or has lost its connection.</summary>
    public Task UntilIdleAsync() =>
        Polling.UntilAsync(() => Volatile.Read(ref _pipelinesInFlight) == 0, "the load is idle", TimeoutSeconds);

    // Removes write-only requests whose outcome is unknown and whose values no client has read. If a serial order exists with
    // such a request, one also exists without it.
    private static List<HistoryTransaction> WithoutUnobservedWrites(List<HistoryTransaction> history)
    {
        var observed = history.SelectMany(t => t.Operations).Select(o => o.Response.Value).ToHashSet();
        bool MayMatter(Operation o) => o.Kind != OperationKind.Get && (o.Value is null || observed.Contains(o.Value));
        return history.FindAll(t => t.Outcome != Outcome.Unknown || t.Operations.Any(MayMatter));
    }

    private static bool ContainsError(RespReply reply) => reply.IsError || reply.Items.Any(ContainsError);

    private static HistoryTransaction Complete(HistoryTransaction pending, MixedRequest request, RespReply reply, long time)
    {
        var prefix = reply.IsError ? reply.Text.Split(' ')[0] : "";
        if (prefix == "UNKNOWN")
            return pending;
        if (RefusalPrefixes.Contains(prefix))
            return pending with { Outcome = Outcome.Refused };
        if (ContainsError(reply) || reply is { Kind: '*', IsNull: true })
            Assert.Fail($"{string.Join("; ", request.Commands.Select(words => string.Join(' ', words)))} returned {reply}");
        Operation[] operations = [.. request.Operations.Zip(request.Parse(reply), (o, r) => o.At(pending.Call, time, r))];
        Assert.Equal(request.Operations.Length, operations.Length);
        return pending with { Operations = operations, Outcome = Outcome.Done, Return = time };
    }

    private long Check(List<HistoryTransaction> group)
    {
        var history = WithoutUnobservedWrites(group);
        var result = SerializabilityChecker.Check(history);
        if (!result.IsOk)
        {
            var unordered = SerializabilityChecker.Check(history.Select(t => t with { Connection = null }), maxSteps: 1_000_000);
            Assert.Fail($"Seed {seed}: {result.Verdict}. The verdict without program order is {unordered.Verdict}.\n{result}");
        }
        return result.Steps;
    }

    private Task WaitForPipelinesAsync(int count)
    {
        return Polling.UntilIncreasedAsync(GetDonePipelines, count, TimeoutSeconds);

        long GetDonePipelines()
        {
            Array.Find(_clients, client => client.IsFaulted)?.GetAwaiter().GetResult();
            return Volatile.Read(ref _donePipelines);
        }
    }

    // Returns the endpoint of the first running node, starting at the given one.
    private (string Host, int Port) FindEndpoint(int node) =>
        Enumerable.Range(node, nodes).Select(n => (GetHost(n % nodes), Port: getPort(n % nodes))).First(found => found.Port != 0);

    private MixedRequests CreateRequests(string group, Random random) =>
        new(group, random, () => $"v{Interlocked.Increment(ref _values)}");

    private async Task RunClientAsync(int client)
    {
        var (random, team) = (new Random(seed + client), client / ClientsPerTeam);
        await using var connection = new Connection(this);
        while (true)
        {
            if (RoundMs > 0)
                await Task.Delay(RoundMs - (int)(Environment.TickCount64 % RoundMs));
            await _running.Task;
            if (_isStopped)
                return;
            var group = $"{_prefix}-{team}-{Interlocked.Increment(ref _pipelinesByTeam[team]) / PipelinesPerGroup}";
            var requests = CreateRequests(group, random);
            MixedRequest[] pipeline = [.. Enumerable.Range(0, random.Next(1, MaxDepth + 1)).Select(_ => requests.Next())];
            if (await connection.TrySendAsync(FindEndpoint(client), group, pipeline))
                Interlocked.Increment(ref _donePipelines);
            else
                await Task.Delay(Backoff);
        }
    }

    // Reads all keys at the end, to reveal unknown-outcome writes that took effect after the clients had moved on to other keys.
    private async Task ReadAllGroupsAsync()
    {
        await using var connection = new Connection(this);
        foreach (var group in _history.Select(entry => entry.Group).Distinct().ToList())
        {
            var read = CreateRequests(group, Random.Shared).ReadAll();
            await Polling.UntilAsync(
                () => connection.TrySendAsync(FindEndpoint(0), group, [read]),
                () => $"The keys of {group} could not be read.",
                TimeoutSeconds
            );
        }
    }

    /// <summary>A connection that records its requests. It gets a new ID whenever it reconnects.</summary>
    private sealed class Connection(MixedPipelineLoad load) : IAsyncDisposable
    {
        private RespClient? _client;
        private (string Host, int Port) _endpoint;
        private int _id;
        private long _sequence;

        /// <summary>Sends the requests in one socket write, and returns true if all of them succeed.</summary>
        public async Task<bool> TrySendAsync((string, int) endpoint, string group, MixedRequest[] requests)
        {
            using var timeout = new CancellationTokenSource(Timeout);
            var transactions = new List<HistoryTransaction>();
            Interlocked.Increment(ref load._pipelinesInFlight);
            try
            {
                var client = await ConnectAsync(endpoint, timeout.Token);
                var call = Interlocked.Increment(ref load._time);
                foreach (var request in requests)
                {
                    var pending = new HistoryTransaction(request.Operations, Outcome.Unknown, call, Operation.Never);
                    transactions.Add(pending.SentOn(_id, _sequence++));
                }
                await client.SendAsync(
                    [.. requests.SelectMany(r => r.Commands).SelectMany(RespClient.EncodeCommand)],
                    timeout.Token
                );
                foreach (var (i, request) in requests.Index())
                {
                    var reply = (await client.ReadAsync(request.Commands.Length, timeout.Token))[^1];
                    load._firstError ??= reply.IsError ? reply.Text : null;
                    transactions[i] = Complete(transactions[i], request, reply, Interlocked.Increment(ref load._time));
                }
                return transactions.TrueForAll(transaction => transaction.Outcome == Outcome.Done);
            }
            catch (Exception e) when (e is IOException or SocketException)
            {
                await DisposeAsync();
                return false;
            }
            finally
            {
                transactions.ForEach(transaction => load._history.Enqueue((group, transaction)));
                Interlocked.Decrement(ref load._pipelinesInFlight);
            }
        }

        public async ValueTask DisposeAsync()
        {
            if (_client is not null)
                await _client.DisposeAsync();
            _client = null;
        }

        private async Task<RespClient> ConnectAsync((string, int) endpoint, CancellationToken cancellationToken)
        {
            if (_client is not null && endpoint == _endpoint)
                return _client;
            await DisposeAsync();
            (_endpoint, _id, _sequence) = (endpoint, Interlocked.Increment(ref load._connections), 0);
            return _client = await RespClient.ConnectAsync(_endpoint.Host, _endpoint.Port, cancellationToken: cancellationToken);
        }
    }
}
