using System.Globalization;
using System.Net.NetworkInformation;
using System.Text.RegularExpressions;
using Firecloud.TestSupport.Processes;

namespace Firecloud.Bench.Cells;

/// <summary>
/// Limits the rate at which each node sends, with a hierarchical token bucket (HTB) on the loopback interface. Every node has its
/// own IP address, so that one limit covers all of its sockets.
/// </summary>
internal static partial class LimitedLinks
{
    public const int BytesPerSecond = 250_000;

    private const int Mtu = 1500;
    private const int MinBurstBytes = 2 * Mtu;
    private const int BurstMs = 5;

    // Limit each queue to this much traffic. With seconds of queuing delay, retransmissions alone would saturate a slow link.
    private const int QueueMs = 150;

    public static string GetHost(int node) => $"127.0.1.{node + 1}";

    /// <summary>Removes all rate limits from the loopback interface.</summary>
    /// <exception cref="SetupException">The process does not run in the network namespace of scripts/bench.sh.</exception>
    public static async Task ResetAsync()
    {
        var loopback = NetworkInterface.GetAllNetworkInterfaces().Single(each => each.Name == "lo");
        if (loopback.GetIPProperties().GetIPv4Properties().Mtu != Mtu)
            throw new SetupException("This suite needs its own network namespace. Start it with scripts/bench.sh.");
        // Disable segmentation offload. Otherwise, TCP would pass up to 64 KiB through the rate limiter as one packet.
        await RunAsync("ip", ["link set lo gso_max_segs 1"]);
        await RunAsync("tc", ["qdisc replace dev lo root handle 2: pfifo"]);
    }

    /// <summary>Limits the rate of the first <paramref name="nodes"/> nodes. Call <see cref="ResetAsync"/> first.</summary>
    public static Task LimitAsync(int nodes, int bytesPerSecond = BytesPerSecond)
    {
        var links = Enumerable.Range(0, nodes).SelectMany(node => DescribeLink(node, bytesPerSecond));
        return RunAsync("tc", ["qdisc replace dev lo root handle 1: htb", .. links]);
    }

    /// <summary>Returns the number of bytes that each link has sent. The order is the same in every call.</summary>
    public static async Task<long[]> ReadSentBytesAsync()
    {
        var links = LinkStatistics().Matches(await RunAsync("tc", ["class show dev lo"]));
        return
        [
            .. links
                .OrderBy(link => link.Groups["id"].Value, StringComparer.Ordinal)
                .Select(link => long.Parse(link.Groups["bytes"].Value, CultureInfo.InvariantCulture)),
        ];
    }

    private static string[] DescribeLink(int node, int bytesPerSecond)
    {
        var link = $"1:{node + 1}";
        var burstBytes = Math.Max(MinBurstBytes, bytesPerSecond / 1000 * BurstMs);
        return
        [
            $"class add dev lo parent 1: classid {link} htb rate {bytesPerSecond}bps burst {burstBytes} cburst {burstBytes}",
            $"qdisc add dev lo parent {link} bfifo limit {bytesPerSecond / 1000 * QueueMs}",
            $"filter add dev lo parent 1: protocol ip prio 1 u32 match ip src {GetHost(node)} flowid {link}",
        ];
    }

    private static async Task<string> RunAsync(string program, string[] commands)
    {
        var command = Command.Program(Command.Find(program) ?? program, "-statistics", "-batch", "-");
        var result = await Command.RunAsync(command, string.Join('\n', commands) + '\n');
        return result.ExitCode == 0 ? result.Output : throw new SetupException($"{program} failed with {result}");
    }

    [GeneratedRegex(@"class htb (?<id>\S+) root .*\n Sent (?<bytes>\d+)")]
    private static partial Regex LinkStatistics();
}
