using System.Diagnostics;
using System.Globalization;
using System.Runtime.InteropServices;
using Firecloud.Client;
using Firecloud.TestSupport.Processes;

namespace Firecloud.Lab.Clients;

/// <summary>
/// A child process that repeatedly acquires the test lock until it receives SIGTERM, and prints each interval in which it held
/// the lock.
/// </summary>
internal static class LockHolder
{
    /// <summary>
    /// The first word of an output line that reports a period of holding the lock. The rest of the line contains the monotonic
    /// start and end timestamps and the fencing token.
    /// </summary>
    public const string HeldPrefix = "held";

    public const string LockName = "contended-lock";
    public const string ReadyMessage = "ready";
    private const string SecretVariable = "FIRECLOUD_SECRET";
    private static readonly LockOptions Options = new() { Lease = TimeSpan.FromSeconds(3), Wait = TimeSpan.FromSeconds(2) };

    /// <summary>Returns the start information for a lock client process.</summary>
    public static ProcessStartInfo CreateStartInfo(int seed, IEnumerable<string> nodes, string secret)
    {
        string[] arguments = ["hold-lock", seed.ToString(CultureInfo.InvariantCulture), .. nodes];
        var info = Command.Program("dotnet", [typeof(LockHolder).Assembly.Location, .. arguments]);
        info.Environment[SecretVariable] = secret;
        return info;
    }

    /// <summary>Runs the lock client until the process receives SIGTERM.</summary>
    /// <param name="arguments">The random seed, followed by the node addresses.</param>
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
        Console.WriteLine(ReadyMessage);
        var random = new Random(int.Parse(arguments[0], CultureInfo.InvariantCulture));
        try
        {
            while (!stop.IsCancellationRequested)
                await HoldAsync(client, random, stop.Token);
        }
        catch (OperationCanceledException) when (stop.IsCancellationRequested)
        {
            // SIGTERM arrived while the client was waiting for the lock.
        }
        return 0;
    }

    // Acquires the lock once and prints the interval in which it was held. The interval ends when the lock is released or lost.
    // One in four acquisitions holds the lock for up to two seconds, so that some faults occur while it is held.
    private static async Task HoldAsync(FirecloudClient client, Random random, CancellationToken stop)
    {
        var result = await client.TryLockAsync(LockName, Options, stop).AsResult();
        var from = Stopwatch.GetTimestamp();
        if (result is not Done<IFirecloudLock?>({ } held))
        {
            await Task.Delay(random.Next(50), CancellationToken.None);
            return;
        }
        var lost = long.MaxValue;
        await using var registration = held.Lost.Register(() => lost = Stopwatch.GetTimestamp());
        var holdMs = random.Next(4) == 0 ? random.Next(2000) : random.Next(20);
        await Task.Delay(holdMs, held.Lost).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        var to = Math.Min(Stopwatch.GetTimestamp(), Volatile.Read(ref lost));
        Console.WriteLine(string.Create(CultureInfo.InvariantCulture, $"{HeldPrefix} {from} {to} {held.FencingToken}"));
        await held.DisposeAsync();
    }
}
