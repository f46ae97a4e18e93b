using System.Diagnostics;
using System.Globalization;
using System.Text;
using Firecloud.Native;

namespace Firecloud.Bench.Latency;

/// <summary>
/// Simulates the legacy text protocol client, which tries the servers in sequence with timeouts of 8, 13 and 50 ms.
/// </summary>
internal static class LegacyClientLoad
{
    private const int TimeoutMs = 8 + 13 + 50;

    /// <summary>Sends alternating puts and gets for the given duration.</summary>
    /// <param name="servers">The host:port address of each server.</param>
    /// <param name="time">The duration of the run.</param>
    /// <returns>The number of calls that timed out, and the total number of calls.</returns>
    public static (int Failed, int All) Run(IEnumerable<string> servers, TimeSpan time)
    {
        using var client = TextClient.TryCreate([.. servers.Select(Encoding.ASCII.GetBytes)])!;
        client.TimeoutMs = TimeoutMs;
        var value = new byte[2048];
        var (failed, all) = (0, 0);
        for (var clock = Stopwatch.StartNew(); clock.Elapsed < time; all += 2)
        {
            var key = Encoding.ASCII.GetBytes(string.Create(CultureInfo.InvariantCulture, $"key {all % 100}"));
            if (client.Put(key, "value"u8, value) < 0)
                failed++;
            if (client.Get(key, value) < 0)
                failed++;
        }
        return (failed, all);
    }
}
