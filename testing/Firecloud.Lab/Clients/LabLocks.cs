// LabLocks.cs - many who want one lock, each a process of its own, and whether two of them ever had it. The machine's monotonic
// clock is the same for all, so it tells the order.
using System.Diagnostics;
using System.Globalization;

namespace Firecloud.Lab;

/// <summary>Holders of one lock.</summary>
internal sealed class LabLocks : IAsyncDisposable
{
    private static readonly TimeSpan Patience = TimeSpan.FromMinutes(2); // they start at one time
    private readonly List<ServerProcess> _holders;

    private LabLocks(List<ServerProcess> holders) => _holders = holders;

    /// <summary>Begins, and waits until each is connected.</summary>
    public static async Task<LabLocks> StartAsync(IEnumerable<ProcessStartInfo> holders)
    {
        var locks = new LabLocks([.. holders.Select(ServerProcess.Start)]);
        var clock = Stopwatch.StartNew();
        while (locks._holders.Find(h => !h.Log.Contains(LockHolder.Ready, StringComparison.Ordinal)) is { } late)
        {
            if (!late.IsRunning || clock.Elapsed > Patience)
            {
                await locks.DisposeAsync();
                throw new SetupException($"A holder of the lock did not start: {late.LastWords}");
            }
            await Task.Delay(50);
        }
        return locks;
    }

    /// <summary>Ends it.</summary>
    /// <returns>How often somebody had the lock, and what must not be.</returns>
    public async Task<(int Holds, IReadOnlyList<string> Troubles)> StopAsync()
    {
        var troubles = _holders.Where(h => !h.IsRunning).Select(h => $"a holder of the lock ended: {h.LastWords}").ToList();
        var ends = await Task.WhenAll(_holders.Where(h => h.IsRunning).Select(h => h.TerminateAsync()));
        if (ends.Any(e => e.ExitCode != 0))
            troubles.Add("a holder of the lock ended with an error");
        var holds = _holders.SelectMany(h => h.Log.Split('\n')).Select(Hold.Of).OfType<Hold>().OrderBy(h => h.From).ToList();
        foreach (var (before, after) in holds.Zip(holds.Skip(1)))
        {
            if (after.From < before.To)
            {
                var time = Stopwatch.GetElapsedTime(after.From, before.To);
                troubles.Add($"two had the lock for {time.TotalMilliseconds:0.0} ms: {before.Token}, {after.Token}");
            }
            if (string.CompareOrdinal(before.Token, after.Token) >= 0)
                troubles.Add($"the lock's token {before.Token} was followed by {after.Token}");
        }
        if (holds.Count == 0)
            troubles.Add("nobody ever had the lock");
        return (holds.Count, troubles);
    }

    public async ValueTask DisposeAsync()
    {
        foreach (var holder in _holders)
            await holder.DisposeAsync();
    }

    private sealed record Hold(long From, long To, string Token)
    {
        public static Hold? Of(string line) =>
            line.Split(' ') is [LockHolder.Held, var from, var to, var token]
                ? new Hold(long.Parse(from, CultureInfo.InvariantCulture), long.Parse(to, CultureInfo.InvariantCulture), token)
                : null;
    }
}
