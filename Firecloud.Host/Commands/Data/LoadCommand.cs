using System.CommandLine;
using System.Diagnostics;
using System.Globalization;
using Firecloud.Client;
using Firecloud.Host.Options;
using Firecloud.Host.Shell;
using HdrHistogram;

namespace Firecloud.Host.Commands.Data;

/// <summary>Defines the <c>load</c> command, which measures the throughput and latency of a cluster.</summary>
internal static class LoadCommand
{
    private const int KeyCount = 1000;
    private const long MaxLatencyMicros = 600_000_000;
    private static readonly TimeSpan KeyRetention = TimeSpan.FromMinutes(1);

    public static Command Create()
    {
        var seconds = DurationOption.Create(
            "--seconds",
            "The duration of the test",
            min: TimeSpan.FromSeconds(1),
            max: TimeSpan.FromHours(1),
            defaultValue: TimeSpan.FromSeconds(10)
        );
        var callers = NumberOption.Create("--callers", "The number of concurrent requests", 1, 4096, defaultValue: 64);
        var bytes = NumberOption.Create("--bytes", "The value size in bytes", 0, 1 << 20, defaultValue: 100);
        var command = ClientCommands.AddConnectionOptions(
            new Command(
                "load",
                "Run a put and get load test and print the throughput and latency. The test keys have the prefix 'load ' and expire about a minute after the test."
            )
        );
        foreach (var option in (Option[])[seconds, callers, bytes])
            command.Options.Add(option);
        command.SetAction((parseResult, cancellationToken) => ClientCommands.RunAsync(parseResult, async (client, _) =>
                {
                    var value = new byte[parseResult.GetValue(bytes)];
                    var duration = parseResult.GetValue(seconds).Value / 2;
                    var expiry = Expiry.After(duration + KeyRetention);
                    var mayHaveWritten = false;
                    var allSucceeded = await MeasureAsync("put", PutAsync);
                    allSucceeded &= await MeasureAsync("get", key => client.GetAsync(key, CancellationToken.None).AsResult());
                    return allSucceeded && !cancellationToken.IsCancellationRequested ? ExitCodes.Success
                        : mayHaveWritten ? ExitCodes.Unknown
                        : ExitCodes.Refused;

                    async Task<FirecloudResult<EntryVersion>> PutAsync(StoreKey key)
                    {
                        var result = await client.PutAsync(key, value, expiry, CancellationToken.None).AsResult();
                        if (result is not Refused<EntryVersion>)
                            mayHaveWritten = true;
                        return result;
                    }

                    Task<bool> MeasureAsync<T>(string name, Func<StoreKey, Task<FirecloudResult<T>>> run) =>
                        RunAsync(name, run, parseResult.GetValue(callers), duration, cancellationToken);
                }));
        return command;
    }

    private static async Task<bool> RunAsync<T>(
        string name,
        Func<StoreKey, Task<FirecloudResult<T>>> run,
        int callers,
        TimeSpan duration,
        CancellationToken cancellationToken
    )
    {
        var stopwatch = Stopwatch.StartNew();
        var latencies = new LongConcurrentHistogram(1, MaxLatencyMicros, 3);
        var failureCount = 0;
        await Task.WhenAll(
            Enumerable.Range(0, callers).Select(caller => Task.Run(() => RunCallerAsync(caller), CancellationToken.None))
        );
        var elapsedSeconds = stopwatch.Elapsed.TotalSeconds;
        Console.WriteLine(
            string.Create(
                CultureInfo.InvariantCulture,
                $"{name}  {latencies.TotalCount / elapsedSeconds:N0} requests/s  p50 {GetPercentileMs(50):0.00} ms, p99 {GetPercentileMs(99):0.00} ms, max {GetPercentileMs(100):0.00} ms"
                    + $"{(failureCount > 0 ? $"  {failureCount} refused or unknown" : "")}"
            )
        );
        return failureCount == 0;

        async Task RunCallerAsync(int caller)
        {
            for (var i = caller; stopwatch.Elapsed < duration && !cancellationToken.IsCancellationRequested; i += callers)
            {
                var startTimestamp = Stopwatch.GetTimestamp();
                var result = await run($"load {i % KeyCount}");
                if (result.IsDone)
                    latencies.RecordValue(
                        Math.Clamp((long)Stopwatch.GetElapsedTime(startTimestamp).TotalMicroseconds, 1, MaxLatencyMicros)
                    );
                else if (Interlocked.Increment(ref failureCount) == 1)
                    Printer.PrintError($"A {name} failed: {(result as Refused<T>)?.Message ?? ((Unknown<T>)result).Message}");
            }
        }

        double GetPercentileMs(double percentile) =>
            latencies.TotalCount == 0 ? 0 : latencies.GetValueAtPercentile(percentile) / 1000.0;
    }
}
