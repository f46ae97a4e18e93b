using System.CommandLine;
using System.Diagnostics;
using System.Globalization;
using Firecloud.Client;
using HdrHistogram;

namespace Firecloud.Host.Commands;

/// <summary>load: how fast a cluster answers.</summary>
internal static class LoadCommand
{
    private const int Keys = 1000;
    private const long MostMicros = 600_000_000;
    private static readonly TimeSpan Kept = TimeSpan.FromMinutes(1);

    public static Command Create()
    {
        var seconds = NumberOption.Create("--seconds", "Seconds", 1, 3600, normal: 10);
        var callers = NumberOption.Create("--callers", "How many ask at one time", 1, 4096, normal: 64);
        var bytes = NumberOption.Create("--bytes", "Length of the values", 0, 1 << 20, normal: 100);
        var command = ClientCommands.AddOptionsTo(
            new Command(
                "load",
                "Put and get as fast as the cluster answers, and print how fast that was. The keys begin with 'load ' and are gone after a minute."
            )
        );
        foreach (var option in (Option[])[seconds, callers, bytes])
            command.Options.Add(option);
        command.SetAction((parsed, stop) => ClientCommands.RunAsync(parsed, async (client, _) =>
                {
                    var value = new byte[parsed.GetValue(bytes)];
                    var time = TimeSpan.FromSeconds(parsed.GetValue(seconds) / 2.0);
                    var expires = Expiry.After(time + Kept);
                    var isWell = await MeasureAsync("put", key => client.PutAsync(key, value, expires));
                    isWell &= await MeasureAsync("get", key => client.GetAsync(key));
                    return isWell ? ExitCodes.Done : ExitCodes.Refused;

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
                $"{name}  {times.TotalCount / took:N0} per second  half within {At(50):0.00} ms, 99 % within {At(99):0.00} ms, slowest {At(100):0.00} ms"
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
