// Compares the Firecloud client library with StackExchange.Redis on the same cluster and workload. The runs alternate, and each
// run reports operations per second and bytes allocated per operation.
using System.CommandLine;
using System.Diagnostics;
using System.Globalization;
using Firecloud.Bench.Report;
using Firecloud.Client;
using Firecloud.TestSupport.Processes;
using StackExchange.Redis;
using Command = System.CommandLine.Command;

namespace Firecloud.Bench.Peers;

internal static class ClientsBench
{
    private const int Keys = 10_000;
    private const int ValueBytes = 100;

    private static readonly TimeSpan WarmUp = TimeSpan.FromSeconds(3);
    private static readonly TimeSpan Time = TimeSpan.FromSeconds(5);

    public static Command Command()
    {
        var callers = new Option<int>("--callers")
        {
            Description = "Number of concurrent callers, each with one request in flight (1 to 10000).",
            DefaultValueFactory = _ => 64,
        };
        var rounds = RunOptions.Rounds(3);
        callers.RequireRange(1, 10_000);
        var command = new Command("clients", "Compare the Firecloud client library with StackExchange.Redis on the same cluster.")
        {
            callers,
            rounds,
        };
        command.SetAction(
            (parsed, _) => SetupErrorHandler.RunAsync(() => RunAsync(parsed.GetValue(callers), parsed.GetValue(rounds)))
        );
        return command;
    }

    private static async Task<int> RunAsync(int callers, int rounds)
    {
        using var directory = new WorkDirectory();
        await using var servers = await FirecloudNodes.StartAsync(directory.Path, onDisk: false);
        await using var firecloud = await FirecloudClient.ConnectAsync(servers.Addresses[0]);
        await using var redis = await ConnectionMultiplexer.ConnectAsync(
            string.Create(CultureInfo.InvariantCulture, $"127.0.0.1:{servers.RespPorts[0]}")
        );
        var (database, value) = (redis.GetDatabase(), new byte[ValueBytes]);
        var keys = Enumerable.Range(0, Keys).Select(i => string.Create(CultureInfo.InvariantCulture, $"key {i}")).ToArray();
        (string Name, Func<string, Task> Call)[] workloads =
        [
            ("put, Firecloud.Client", async key => await firecloud.PutAsync(key, value)),
            ("SET, StackExchange.Redis", async key => EnsureSucceeded(await database.StringSetAsync(key, value))),
            ("get, Firecloud.Client", async key => EnsureSucceeded(await firecloud.GetAsync(key) is not null)),
            ("GET, StackExchange.Redis", async key => EnsureSucceeded((await database.StringGetAsync(key)).HasValue)),
        ];
        foreach (var key in keys)
            await firecloud.PutAsync(key, value);
        foreach (var (_, call) in workloads)
            await MeasureAsync(call, keys, callers, WarmUp);
        var results = workloads.Select(_ => new List<(double PerSecond, double Bytes)>()).ToArray();
        for (var round = 0; round < rounds; round++)
        {
            for (var i = 0; i < workloads.Length; i++)
                results[i].Add(await MeasureAsync(workloads[i].Call, keys, callers, Time));
        }
        Console.WriteLine($"{callers} callers, {ValueBytes} B values, four in-memory nodes; {ReportDirectory.Machine}\n");
        Console.WriteLine("| workload | ops/s | bytes allocated per operation |\n| --- | --- | --- |");
        for (var i = 0; i < workloads.Length; i++)
        {
            var (perSecond, bytes) = (Median(results[i].Select(r => r.PerSecond)), Median(results[i].Select(r => r.Bytes)));
            Console.WriteLine(
                string.Create(CultureInfo.InvariantCulture, $"| {workloads[i].Name} | {perSecond:n0} | {bytes:n0} |")
            );
        }
        return 0;
    }

    private static async Task<(double PerSecond, double Bytes)> MeasureAsync(
        Func<string, Task> call,
        string[] keys,
        int callers,
        TimeSpan time
    )
    {
        var (clock, before, calls) = (Stopwatch.StartNew(), GC.GetTotalAllocatedBytes(precise: true), 0L);
        await Task.WhenAll(
            Enumerable
                .Range(0, callers)
                .Select(i =>
                    Task.Run(async () =>
                    {
                        var callCount = 0L;
                        for (var k = i * 997; clock.Elapsed < time; k++, callCount++)
                            await call(keys[k % keys.Length]);
                        Interlocked.Add(ref calls, callCount);
                    })
                )
        );
        return (calls / clock.Elapsed.TotalSeconds, (GC.GetTotalAllocatedBytes(precise: true) - before) / (double)calls);
    }

    private static double Median(IEnumerable<double> numbers) => numbers.Order().ElementAt(numbers.Count() / 2);

    private static void EnsureSucceeded(bool isDone)
    {
        if (!isDone)
            throw new SetupException("The benchmark was stopped because an operation failed. Check the health of the nodes.");
    }
}
