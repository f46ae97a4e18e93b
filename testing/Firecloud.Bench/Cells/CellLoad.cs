using System.Diagnostics;
using System.Globalization;
using Firecloud.Bench.Runner;
using Firecloud.Client;
using StackExchange.Redis;

namespace Firecloud.Bench.Cells;

/// <summary>
/// A closed-loop workload whose callers share one client. Each caller uses the keys of only one cell. With random keys, callers
/// would queue up at one cell's link while another link is idle.
/// </summary>
/// <param name="Id">The ID of the load's report rows.</param>
/// <param name="Title">The description of the request and the client.</param>
/// <param name="CallersPerCell">
/// The number of concurrent callers per cell. It must saturate the link without raising its latency above the link timeout.
/// </param>
/// <param name="SendAsync">A function that sends one request for a key, and returns false if the response is wrong.</param>
internal sealed record CellLoad(string Id, string Title, int CallersPerCell, Func<CellCluster, string, Task<bool>> SendAsync)
{
    public const string ProcessorUse = "processor use, %";
    public const string LinkUse = "use of the busiest link, %";
    public const string LinkFailures = "links reported as down";

    private const int ValueBytes = 2000;

    private static readonly TimeSpan LeadIn = TimeSpan.FromSeconds(0.5);

    public static IReadOnlyList<CellLoad> All { get; } =
    [
        new("dotnet-put", "Put, .NET client", 2, PutAsync),
        new("dotnet-get", "Get, .NET client", 4, GetAsync),
        new("redis-put", "SET, StackExchange.Redis", 2, (cluster, key) => cluster.Redis.StringSetAsync(key, CreateValue())),
        new("redis-get", "GET, StackExchange.Redis", 4, GetWithRedisAsync),
    ];

    public static async Task<bool> PutAsync(CellCluster cluster, string key)
    {
        await cluster.Client.PutAsync(key, CreateValue());
        return true;
    }

    public async Task<Sample> MeasureAsync(CellCluster cluster, TimeSpan time)
    {
        var done = 0;
        var failed = 0;
        using var stop = new CancellationTokenSource();
        cluster.TakeLinkFailures();
        var keysByCaller = cluster.KeysByCell.SelectMany(keys => Enumerable.Repeat(keys, CallersPerCell));
        var callers = Task.WhenAll(keysByCaller.Select(RepeatAsync));
        await Task.Delay(LeadIn);
        var before = await ReadCountersAsync();
        await Task.Delay(time);
        var after = await ReadCountersAsync();
        await stop.CancelAsync();
        await callers;
        var seconds = Stopwatch.GetElapsedTime(before.Timestamp, after.Timestamp).TotalSeconds;
        var busiestLinkBytes = after.SentBytes.Zip(before.SentBytes, (end, start) => end - start).Max();
        return new Sample
        {
            [Sample.PerSecond] = (after.Done - before.Done) / seconds,
            [ProcessorUse] = 100 - (100.0 * (after.IdleTicks - before.IdleTicks) / (after.Ticks - before.Ticks)),
            [LinkUse] = 100 * busiestLinkBytes / seconds / LimitedLinks.BytesPerSecond,
            [LinkFailures] = cluster.TakeLinkFailures(),
            [Sample.Failures] = failed,
        };

        async Task<Counters> ReadCountersAsync()
        {
            var sentBytes = await LimitedLinks.ReadSentBytesAsync();
            var ticks = ReadProcessorTicks();
            return new Counters(Stopwatch.GetTimestamp(), Volatile.Read(ref done), sentBytes, ticks.Sum(), ticks[3] + ticks[4]);
        }

        async Task RepeatAsync(string[] keys)
        {
            while (!stop.IsCancellationRequested)
            {
                if (await TrySendAsync(cluster, keys[Random.Shared.Next(keys.Length)]) is not { } error)
                    Interlocked.Increment(ref done);
                else if (Interlocked.Increment(ref failed) == 1)
                    await Console.Error.WriteLineAsync($"{Id} failed: {error}");
            }
        }
    }

    // Uses random bytes, because a node would delta-encode similar values and so send less data.
    private static byte[] CreateValue()
    {
        var value = new byte[ValueBytes];
        Random.Shared.NextBytes(value);
        return value;
    }

    private static async Task<bool> GetAsync(CellCluster cluster, string key) =>
        (await cluster.Client.GetAsync(key))?.Value.Length == ValueBytes;

    private static async Task<bool> GetWithRedisAsync(CellCluster cluster, string key) =>
        (await cluster.Redis.StringGetAsync(key)).Length() == ValueBytes;

    // Returns the system-wide CPU time counters in the order of proc_stat(5). Index 3 is idle time and index 4 is I/O wait.
    private static long[] ReadProcessorTicks()
    {
        var fields = File.ReadLines("/proc/stat").First().Split(' ', StringSplitOptions.RemoveEmptyEntries);
        return Array.ConvertAll(fields[1..9], field => long.Parse(field, CultureInfo.InvariantCulture));
    }

    private async Task<string?> TrySendAsync(CellCluster cluster, string key)
    {
        try
        {
            return await SendAsync(cluster, key) ? null : $"The response for {key} is wrong.";
        }
        catch (Exception e) when (e is FirecloudException or RedisException or RedisTimeoutException)
        {
            return e.Message;
        }
    }

    private sealed record Counters(long Timestamp, int Done, long[] SentBytes, long Ticks, long IdleTicks);
}
