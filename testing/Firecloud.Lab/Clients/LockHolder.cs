using System.Diagnostics;
using System.Globalization;
using System.Runtime.InteropServices;
using Firecloud.Client;

namespace Firecloud.Lab;

/// <summary>A process that wants the lab's lock until SIGTERM, and prints each time that it had it.</summary>
internal static class LockHolder
{
    /// <summary>What a line begins with; two times of the machine's monotonic clock and the token follow.</summary>
    public const string Held = "held";

    public const string Ready = "ready";
    private const string SecretVariable = "FIRECLOUD_SECRET";
    private static readonly LockOptions Options = new() { Lease = TimeSpan.FromSeconds(3), Wait = TimeSpan.FromSeconds(2) };

    /// <summary>How to start one.</summary>
    public static ProcessStartInfo Start(int seed, IEnumerable<string> nodes, string secret)
    {
        string[] arguments = ["hold-lock", seed.ToString(CultureInfo.InvariantCulture), .. nodes];
        var info = Command.Program("dotnet", [typeof(LockHolder).Assembly.Location, .. arguments]);
        info.Environment[SecretVariable] = secret;
        return info;
    }

    /// <summary>Runs it.</summary>
    /// <param name="arguments">A seed, and the nodes.</param>
    public static async Task<int> RunAsync(string[] arguments)
    {
        using var stop = new CancellationTokenSource();
        using var signal = PosixSignalRegistration.Create(PosixSignal.SIGTERM, context =>
        {
            context.Cancel = true;
            stop.Cancel();
        });
        var options = new FirecloudClientOptions
        {
            Secret = Environment.GetEnvironmentVariable(SecretVariable),
            ConnectTimeout = TimeSpan.FromMinutes(1),
        };
        await using var client = await FirecloudClient.ConnectAsync(arguments[1..], options, stop.Token);
        Console.WriteLine(Ready);
        var random = new Random(int.Parse(arguments[0], CultureInfo.InvariantCulture));
        while (!stop.IsCancellationRequested)
            await HoldAsync(client, random, stop.Token);
        return 0;
    }

    // One of four keeps it for as long as it may, through whatever happens to the nodes. It has it until its Lost, or until it
    // gives it back.
    private static async Task HoldAsync(FirecloudClient client, Random random, CancellationToken stop)
    {
        var answer = await client.TryLockAsync("the lock of all", Options, stop);
        var from = Stopwatch.GetTimestamp();
        if (answer is not Done<FirecloudLock?>({ } held))
        {
            await Task.Delay(random.Next(50), CancellationToken.None);
            return;
        }
        var lost = long.MaxValue;
        await using var registration = held.Lost.Register(() => lost = Stopwatch.GetTimestamp());
        var time = random.Next(4) == 0 ? random.Next(2000) : random.Next(20);
        await Task.Delay(time, held.Lost).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        var to = Math.Min(Stopwatch.GetTimestamp(), Volatile.Read(ref lost));
        Console.WriteLine(string.Create(CultureInfo.InvariantCulture, $"{Held} {from} {to} {held.Token}"));
        await held.DisposeAsync();
    }
}
