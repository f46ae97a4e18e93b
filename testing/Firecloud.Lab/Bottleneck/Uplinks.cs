// Each member sends its packets for other members through its own router, which is one more namespace on the bridge. The queue
// must be in the router. In the member's namespace, it would block the sending socket instead of dropping packets. Clients reach
// the members directly.
using System.Globalization;
using System.Text.RegularExpressions;
using Firecloud.TestSupport.Network;
using Firecloud.TestSupport.Processes;

namespace Firecloud.Lab.Bottleneck;

/// <summary>Limits the uplink of each member with a token bucket and a drop-tail queue of the kernel.</summary>
internal static partial class Uplinks
{
    private const int FrameBytes = 1514;

    /// <summary>Limits the uplinks of a network that has two namespaces per member. The second half become the routers.</summary>
    public static async Task LimitAsync(LabSlot slot, int members, BottleneckOptions options)
    {
        var bytesPerMs = options.BytesPerSecond / 1000;
        var queueBytes = Math.Max(2 * FrameBytes, bytesPerMs * options.QueueMs);
        // A late timer would lower the rate if the bucket held less than a millisecond of traffic.
        var burstBytes = Math.Max(FrameBytes, bytesPerMs);
        for (var member = 0; member < members; member++)
        {
            var router = members + member;
            // Without redirects, the member cannot learn the direct route. The filter keeps ARP out of the queue.
            await RunAsync(
                router,
                $"""
                echo 1 > /proc/sys/net/ipv4/ip_forward
                echo 0 | tee /proc/sys/net/ipv4/conf/*/send_redirects
                tc qdisc add dev eth0 root handle 1: htb
                tc class add dev eth0 parent 1: classid 1:1 htb rate {options.BytesPerSecond}bps \
                    burst {burstBytes} cburst {burstBytes} quantum {FrameBytes}
                tc qdisc add dev eth0 parent 1:1 bfifo limit {queueBytes}
                tc filter add dev eth0 parent 1: protocol ip u32 match u32 0 0 flowid 1:1
                """
            );
            // With segmentation offload, up to 64 KiB would pass the queue as one packet.
            var routes = Enumerable
                .Range(0, members)
                .Except([member])
                .Select(other => $"ip route add {slot.Address(other)} via {slot.Address(router)} congctl cubic");
            await RunAsync(member, string.Join('\n', ["ip link set eth0 gso_max_segs 1", .. routes]));
        }

        Task RunAsync(int host, string script) =>
            LabSlot.ConfigureAsync(slot.InNamespace(host, "sh", "-e"), $"PATH=$PATH:/usr/sbin:/sbin\n{script}\n");
    }

    /// <summary>Returns the numbers of packets that a member's uplink has sent and dropped.</summary>
    public static async Task<(long Sent, long Dropped)> ReadPacketsAsync(LabSlot slot, int members, int member)
    {
        var command = slot.InNamespace(members + member, Command.Find("tc") ?? "tc", "-statistics", "qdisc", "show");
        return ParsePackets((await Command.RunAsync(command)).ToString());
    }

    /// <summary>Returns the packet counts of the queue in the output of <c>tc -statistics qdisc show</c>.</summary>
    public static (long Sent, long Dropped) ParsePackets(string output)
    {
        var match = QueueStatistics().Match(output);
        if (!match.Success)
            throw new InvalidOperationException($"tc printed no statistics for the uplink's queue: {output}");
        return (Parse("sent"), Parse("dropped"));

        long Parse(string group) => long.Parse(match.Groups[group].Value, CultureInfo.InvariantCulture);
    }

    [GeneratedRegex(@"qdisc bfifo .*\n Sent \d+ bytes (?<sent>\d+) pkt \(dropped (?<dropped>\d+)")]
    private static partial Regex QueueStatistics();
}
