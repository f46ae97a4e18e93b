using System.Diagnostics;
using Firecloud.Bench.Metrics;
using Firecloud.Bench.Runner;
using Firecloud.Client;
using Firecloud.TestSupport.Clients;
using static Firecloud.Bench.Metrics.CommandLoad;

namespace Firecloud.Bench.Cells;

/// <summary>A closed loop with the same number of callers for each cell.</summary>
/// <param name="Id">The ID of the load's report rows.</param>
/// <param name="Client">The display name of the kind of client.</param>
/// <param name="Title">The description of a request.</param>
/// <param name="MinGain">The target for the capacity of two cells relative to one, or null if there is none.</param>
/// <param name="SendAsync">A function that sends one request and returns its error, or null if it has succeeded.</param>
internal sealed record CellLoad(
    string Id,
    string Client,
    string Title,
    double? MinGain,
    Func<CellCaller, Task<string?>> SendAsync
)
{
    public const string Capacity = "per CPU second of the busiest node";

    private const int Depth = 16;
    private const double MinSingleKeyGain = 1.6;
    private const double MinMultiKeyGain = 1.4;

    public static IReadOnlyList<CellLoad> All { get; } =
    [
        ForCluster("get", "`GET`", MinSingleKeyGain, keys => Single("GET", Pick(keys))),
        ForCluster("put", "`SET`", MinSingleKeyGain, keys => CreateSets(keys, 1)),
        ForCluster("transaction", "`EXEC` of two `SET`s with one hash tag", MinMultiKeyGain, keys => CreateExec(Pick(keys))),
        ForCluster("pipeline", $"Pipeline of {Depth} `SET`s to one cell", MinMultiKeyGain, keys => CreateSets(keys, Depth)),
        .. ForLibrary("get", "Get", MinSingleKeyGain, (client, keys) => client.GetAsync(Pick(keys))),
        .. ForLibrary("put", "Put", MinSingleKeyGain, (client, keys) => client.PutAsync(Pick(keys), Value)),
        .. ForLibrary("transaction", "Transaction of two puts with one hash tag", MinMultiKeyGain, TransactAsync),
        .. ForLibrary("pipeline", $"Batch of {Depth} puts", MinMultiKeyGain, PutBatchAsync),
        ForStandalone("put", "`SET`", keys => CreateSets(keys, 1)),
        ForStandalone("transaction", "`MSET` of two unrelated keys", keys =>
            Single("MSET", Pick(keys), Value, Pick(keys), Value)
        ),
        ForStandalone("pipeline", $"Pipeline of {Depth} `SET`s", keys => CreateSets(keys, Depth)),
    ];

    /// <summary>Gets a value indicating whether the callers of only one cell run at a time.</summary>
    public bool LoadsCellsInTurn { get; init; }

    public async Task<Sample> MeasureAsync(CellCluster cluster, TimeSpan time)
    {
        var done = 0;
        var failed = 0;
        // The lead-in keeps the background work of the previous load out of the measurement.
        await RunAsync(time / 10);
        done = 0;
        var start = Stopwatch.GetTimestamp();
        var cores = await cluster.MeasureCoresAsync(() => RunAsync(time));
        var rate = done / Stopwatch.GetElapsedTime(start).TotalSeconds;
        var busiest = Enumerable.Range(0, cores.Length).MaxBy(node => cores[node] - cluster.IdleCores[node]);
        return new Sample
        {
            [Capacity] = rate / (cores[busiest] - cluster.IdleCores[busiest]),
            [Sample.PerSecond] = rate,
            ["cores"] = cores[busiest],
            ["idle cores"] = cluster.IdleCores[busiest],
            [Sample.Failures] = failed,
        };

        async Task RunAsync(TimeSpan duration)
        {
            foreach (var callers in cluster.Callers.Chunk(LoadsCellsInTurn ? RequestLoad.Callers : cluster.Callers.Count))
                await RunCallersAsync(callers, duration * callers.Length / cluster.Callers.Count);
        }

        Task RunCallersAsync(CellCaller[] callers, TimeSpan duration)
        {
            var clock = Stopwatch.StartNew();
            return Task.WhenAll(callers.Select(RepeatAsync));

            async Task RepeatAsync(CellCaller caller)
            {
                while (clock.Elapsed < duration)
                {
                    if (await SendAsync(caller) is not { } error)
                        Interlocked.Increment(ref done);
                    else if (Interlocked.Increment(ref failed) == 1)
                        await Console.Error.WriteLineAsync($"{Id} failed: {error}");
                }
            }
        }
    }

    private static CellLoad ForCluster(string id, string title, double minGain, Func<string[], string[][]> create) =>
        new($"cluster-{id}", "Redis Cluster", title, minGain, caller => PipelineAsync(caller.Routed, create(caller.CellKeys)));

    private static CellLoad ForStandalone(string id, string title, Func<string[], string[][]> create) =>
        new($"standalone-{id}", "Standalone Redis", title, null, caller => PipelineAsync(caller.Standalone, create(caller.Keys)));

    // The second load is a control without a target. It shows the cost of a request if the cells do not share a processor.
    private static CellLoad[] ForLibrary(string id, string title, double minGain, Func<FirecloudClient, string[], Task> send)
    {
        var load = Create($"dotnet-{id}", ".NET", title, minGain, caller => send(caller.Library, caller.Keys));
        var control = Create($"turns-{id}", ".NET, cells in turn", title, null, caller => send(caller.Library, caller.CellKeys));
        return [load, control with { LoadsCellsInTurn = true }];
    }

    private static CellLoad Create(string id, string client, string title, double? minGain, Func<CellCaller, Task> send) =>
        new(id, client, title, minGain, async caller =>
        {
            try
            {
                await send(caller);
                return null;
            }
            catch (FirecloudException e)
            {
                return e.Message;
            }
        });

    private static async Task<string?> PipelineAsync(RespClient client, string[][] commands) =>
        Array.Find(await client.PipelineAsync(commands, CancellationToken.None), r => r.IsError || r.IsNull)?.ToString();

    private static string[][] Single(params string[] command) => [command];

    private static Task PutBatchAsync(FirecloudClient client, string[] keys) =>
        CellCluster.PutAsync(client, Random.Shared.GetItems(keys, Depth).Distinct());

    private static Task TransactAsync(FirecloudClient client, string[] keys)
    {
        var key = Pick(keys);
        return client.TransactAsync(transaction =>
        {
            transaction.Put(key, Value);
            transaction.Put(CellCluster.GetRelatedKey(key), Value);
            return Task.CompletedTask;
        });
    }

    private static string[][] CreateExec(string key) =>
        [
            ["MULTI"],
            ["SET", key, Value],
            ["SET", CellCluster.GetRelatedKey(key), Value],
            ["EXEC"],
        ];

    private static string[][] CreateSets(string[] keys, int count) =>
        Array.ConvertAll(Random.Shared.GetItems(keys, count), key => new[] { "SET", key, Value });

    private static string Pick(string[] keys) => keys[Random.Shared.Next(keys.Length)];
}
