using System.CommandLine;
using System.Diagnostics;
using System.Globalization;
using Firecloud.Client;
using Firecloud.Protocol;
using HdrHistogram;

namespace Firecloud.Host.Commands;

/// <summary>Defines the <c>load</c> command, which measures the throughput and latency of a cluster.</summary>
internal static class LoadCommand
{
    private const int Keys = 1000;
    private const long MostMicros = 600_000_000;
    private static readonly TimeSpan Kept = TimeSpan.FromMinutes(1);

    public static Command Create()
    {
        var seconds = NumberOption.Create("--seconds", "The duration of the test in seconds", 1, 3600, normal: 10);
        var callers = NumberOption.Create("--callers", "The number of concurrent requests", 1, 4096, normal: 64);
        var bytes = NumberOption.Create("--bytes", "The value size in bytes", 0, 1 << 20, normal: 100);
        var command = ClientCommands.AddOptionsTo(
            new Command(
                "load",
                "Run a put and get load test and print the throughput and latency. The test keys have the prefix 'load ' and expire about a minute after the test."
            )
        );
        foreach (var option in (Option[])[seconds, callers, bytes])
            command.Options.Add(option);
        command.SetAction((parsed, stop) => ClientCommands.RunAsync(parsed, async (client, _) =>
                {
                    var value = new byte[parsed.GetValue(bytes)];
                    var time = TimeSpan.FromSeconds(parsed.GetValue(seconds) / 2.0);
                    var expires = Expiry.After(time + Kept);
                    var mayHaveWritten = false;
                    var isWell = await MeasureAsync("put", PutAsync);
                    isWell &= await MeasureAsync("get", key => client.GetAsync(key, cancellationToken: stop));
                    return isWell && !stop.IsCancellationRequested ? ExitCodes.Done
                        : mayHaveWritten ? ExitCodes.Unknown
                        : ExitCodes.Refused;

                    async ValueTask<Answer<EntryVersion>> PutAsync(StoreKey key)
                    {
                        var result = await client.PutAsync(key, value, expires, cancellationToken: stop);
                        if (result is not Refused<EntryVersion>)
                            mayHaveWritten = true;
                        return result;
                    }

                    Task<bool> MeasureAsync<T>(string name, Func<StoreKey, ValueTask<Answer<T>>> run) =>
                        RunAsync(name, run, parsed.GetValue(callers), time, stop);
                }));
        return command;
    }

    private static async Task<bool> RunAsync<T>(
        string name,
        Func<StoreKey, ValueTask<Answer<T>>> run,
        int callers,
        TimeSpan time,
        CancellationToken stop
    )
    {
        var (clock, times, others) = (Stopwatch.StartNew(), new LongConcurrentHistogram(1, MostMicros, 3), 0);
        await Task.WhenAll(
            Enumerable.Range(0, callers).Select(caller => Task.Run(() => CallAsync(caller), CancellationToken.None))
        );
        var took = clock.Elapsed.TotalSeconds;
        Console.WriteLine(
            string.Create(
                CultureInfo.InvariantCulture,
                $"{name}  {times.TotalCount / took:N0} requests/s  p50 {At(50):0.00} ms, p99 {At(99):0.00} ms, max {At(100):0.00} ms"
                    + $"{(others > 0 ? $"  {others} refused or unknown" : "")}"
            )
        );
        return others == 0;

        async Task CallAsync(int caller)
        {
            for (var i = caller; clock.Elapsed < time && !stop.IsCancellationRequested; i += callers)
            {
                var begin = Stopwatch.GetTimestamp();
                var answer = await run($"load {i % Keys}");
                if (answer.IsDone)
                    times.RecordValue(Math.Clamp((long)Stopwatch.GetElapsedTime(begin).TotalMicroseconds, 1, MostMicros));
                else
                    Interlocked.Increment(ref others);
            }
        }

        double At(double percentile) => times.TotalCount == 0 ? 0 : times.GetValueAtPercentile(percentile) / 1000.0;
    }
}
