using System.Diagnostics;
using System.Globalization;
using Firecloud.Host.Commands.Node;
using Firecloud.TestSupport.Processes;
using Xunit;
using Xunit.Sdk;

namespace Firecloud.Lab.PowerLoss;

/// <summary>Simulates power losses, and prints how often each crash point and each kind of damage occurred.</summary>
internal static class PowerLossProgram
{
    /// <summary>The exit code for a failed check. A failure of the simulation itself is an unhandled exception.</summary>
    public const int ExitViolation = 1;

    /// <summary>Runs the power loss simulation and returns the process exit code.</summary>
    /// <param name="arguments">The number of power losses, the seed, and a pattern for the paths whose syncs are ignored.</param>
    public static async Task<int> RunAsync(string[] arguments)
    {
        var losses = int.Parse(arguments[0], CultureInfo.InvariantCulture);
        var random = new Random(int.Parse(arguments[1], CultureInfo.InvariantCulture));
        var counts = new SortedDictionary<string, int>(StringComparer.Ordinal);
        var clock = Stopwatch.StartNew();
        ThreadPool.SetMinThreads(16, 16); // Starting a node blocks a thread.
        FileJournal.Install();
        try
        {
            CheckInit(random);
            for (var done = 0; done < losses; )
            {
                using var directory = new WorkDirectory();
                var cluster = new PowerLossCluster(directory.Path, arguments[2], random, Count)
                {
                    KillRate = done == 0 ? 0 : 0.1,
                };
                foreach (var point in (done == 0 ? Enum.GetValues<CrashPoint>() : CreatePlan(random)).Take(losses - done))
                {
                    var last = await cluster.LosePowerAsync(point);
                    Console.WriteLine($"{clock.Elapsed.TotalSeconds:0.0} s: power loss {++done} at {point}, after {last}");
                }
                await cluster.CheckAsync();
            }
        }
        catch (XunitException e)
        {
            await Console.Error.WriteLineAsync(e.Message);
            return ExitViolation;
        }
        foreach (var (name, count) in counts)
            Console.WriteLine($"{name} = {count}");
        return 0;

        void Count(string name) => counts[name] = counts.GetValueOrDefault(name) + 1;
    }

    private static CrashPoint[] CreatePlan(Random random)
    {
        var running = Enum.GetValues<CrashPoint>().Where(point => point > CrashPoint.LogWrite).ToList();
        CrashPoint[] shuffled = [.. running, .. running, CrashPoint.Backup];
        random.Shuffle(shuffled);
        return
        [
            CrashPoint.DirectoryCreation,
            .. Enumerable.Repeat(CrashPoint.StoreCreation, 3),
            CrashPoint.Bootstrap,
            CrashPoint.LogWrite,
            .. shuffled,
            CrashPoint.Recovery,
            CrashPoint.StoreReplacement,
        ];
    }

    private static void CheckInit(Random random)
    {
        using var directory = new WorkDirectory();
        using var journal = new FileJournal(directory.Path, ignoredSyncs: "");
        Assert.Equal(0, InitCommand.Create().Parse([$"{directory.Path}/new/cluster", "127.0.0.1"]).Invoke());
        Assert.Contains(journal.Read(), operation => operation.Matches("*/secret"));
        var disk = new SimulatedDisk(random, _ => { });
        journal.Read().ForEach(disk.Apply);
        Assert.True(disk.IsSynced, "A power loss could discard files of 'firecloud init'.");
    }
}
