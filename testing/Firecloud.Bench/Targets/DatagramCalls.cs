using System.Diagnostics;
using System.Globalization;
using System.Text;
using Firecloud.Client.Native;

namespace Firecloud.Bench.Targets;

/// <summary>A client of the original: text datagrams, a patience of 8, 13 and 50 ms, one server after the other.</summary>
internal static class DatagramCalls
{
    private const int PatienceMs = 8 + 13 + 50;

    /// <summary>Puts and gets by turns.</summary>
    /// <param name="servers">host:port of each.</param>
    /// <param name="time">How long.</param>
    /// <returns>Calls that nobody answered in time, and all.</returns>
    public static (int Failed, int All) Run(IEnumerable<string> servers, TimeSpan time)
    {
        using var client = TextClient.TryCreate([.. servers.Select(Encoding.ASCII.GetBytes)])!;
        client.PatienceMs = PatienceMs;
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
