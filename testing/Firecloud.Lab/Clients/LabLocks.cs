// The lock client processes share the machine's monotonic clock, so the intervals in which they held the lock can be compared
// directly.
using System.Diagnostics;
using System.Globalization;
using Firecloud.TestSupport.Processes;

namespace Firecloud.Lab.Clients;

/// <summary>
/// Runs several processes that compete for one lock, and verifies mutual exclusion and the order of the fencing tokens.
/// </summary>
internal sealed class LabLocks : IAsyncDisposable
{
    // The timeout is long because all processes start concurrently.
    private static readonly TimeSpan StartupTimeout = TimeSpan.FromMinutes(2);
    private readonly List<ServerProcess> _holders;

    private LabLocks(List<ServerProcess> holders) => _holders = holders;

    /// <summary>Starts the processes and waits until each has connected to the cluster.</summary>
    public static async Task<LabLocks> StartAsync(IEnumerable<ProcessStartInfo> holders)
    {
        var locks = new LabLocks([.. holders.Select(ServerProcess.Start)]);
        var clock = Stopwatch.StartNew();
        while (locks._holders.Find(h => !h.Log.Contains(LockHolder.ReadyMessage, StringComparison.Ordinal)) is { } pending)
        {
            if (!pending.IsRunning || clock.Elapsed > StartupTimeout)
            {
                await locks.DisposeAsync();
                throw new SetupException($"A lock client process did not start: {pending.LogTail}");
            }
            await Task.Delay(50);
        }
        return locks;
    }

    /// <summary>Stops the processes and checks the intervals in which they held the lock.</summary>
    /// <returns>The number of lock acquisitions, and a description of each violation.</returns>
    public async Task<(int Acquisitions, IReadOnlyList<string> Violations)> StopAsync()
    {
        var violations = _holders
            .Where(h => !h.IsRunning)
            .Select(h => $"a lock client process exited unexpectedly: {h.LogTail}")
            .ToList();
        var exits = await Task.WhenAll(_holders.Where(h => h.IsRunning).Select(h => h.TerminateAsync()));
        if (exits.Any(e => e.ExitCode != 0))
            violations.Add($"a lock client process exited with code {exits.First(e => e.ExitCode != 0).ExitCode} on SIGTERM");
        var holds = _holders
            .SelectMany(h => h.Log.Split('\n'))
            .Select(HoldInterval.ParseOrNull)
            .OfType<HoldInterval>()
            .OrderBy(h => h.From)
            .ToList();
        foreach (var (before, after) in holds.Zip(holds.Skip(1)))
        {
            if (after.From < before.To)
            {
                var time = Stopwatch.GetElapsedTime(after.From, before.To);
                violations.Add(
                    $"two processes held the lock concurrently for {time.TotalMilliseconds:0.0} ms (fencing tokens {before.Token} and {after.Token})"
                );
            }
            if (string.CompareOrdinal(before.Token, after.Token) >= 0)
                violations.Add($"fencing tokens did not increase: {before.Token} was followed by {after.Token}");
        }
        if (holds.Count == 0)
            violations.Add("no process acquired the lock");
        return (holds.Count, violations);
    }

    public async ValueTask DisposeAsync()
    {
        foreach (var holder in _holders)
            await holder.DisposeAsync();
    }

    private sealed record HoldInterval(long From, long To, string Token)
    {
        public static HoldInterval? ParseOrNull(string line) =>
            line.Split(' ') is [LockHolder.HeldPrefix, var from, var to, var token]
                ? new HoldInterval(
                    long.Parse(from, CultureInfo.InvariantCulture),
                    long.Parse(to, CultureInfo.InvariantCulture),
                    token
                )
                : null;
    }
}
