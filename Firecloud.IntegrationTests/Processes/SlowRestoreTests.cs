using System.Globalization;
using System.Security.Cryptography;
using System.Text.RegularExpressions;
using Firecloud.Client;
using Firecloud.Host.Backup;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Processes;

public sealed class SlowRestoreTests
{
    private const int ValueBytes = 900_000;

    // The script runs in its own network namespace, whose loopback device carries 2 Mbit/s.
    private const string Script = """
        set -e
        ip link set lo up mtu 1500 gso_max_segs 1
        FIRECLOUD__NODE=0 FIRECLOUD__MEMBERS=127.0.0.1:8808 FIRECLOUD__VOTES=1 FIRECLOUD__STORAGE__KIND=memory \
            dotnet "$0" serve > /dev/null 2>&1 &
        trap 'kill $!; wait' EXIT
        until dotnet "$0" scan > /dev/null 2>&1; do kill -0 $!; done
        tc qdisc add dev lo root handle 1: htb default 1
        tc class add dev lo parent 1: classid 1:1 htb rate 2mbit quantum 1514
        tc qdisc add dev lo parent 1:1 bfifo limit 50000
        dotnet "$0" restore "$1"
        tc -s qdisc show dev lo
        """;

    [ConditionalFact(Needs.NetworkNamespaces, Needs.Unshare), Trait("Category", "Soak")]
    public async Task Restore_of_large_values_completes_on_a_slow_link_without_retries()
    {
        using var work = new WorkDirectory();
        await using var cluster = await InProcessCluster.StartAsync([1]);
        await using var client = await FirecloudClient.ConnectAsync(cluster.GetEndpoint(0));
        for (var i = 0; i < 4; i++)
            await client.PutAsync($"page:{i}", RandomNumberGenerator.GetBytes(ValueBytes));
        var backup = await FirecloudBackup.BackupAsync(client, work.Path);

        var command = Command.Program("unshare", "--net", "bash", "-c", Script, Command.HostDll, backup.File);
        var result = await Command.RunAsync(command, "", Polling.LongTimeout);

        Assert.True(result.ExitCode == 0, $"{result}");
        Assert.Contains("Restored 4 keys", result.Output, StringComparison.Ordinal);
        var sent = long.Parse(Regex.Match(result.Output, @"Sent (\d+)").Groups[1].Value, CultureInfo.InvariantCulture);
        // The first write to a shard is sent twice if the client does not know the owner's ballot yet.
        Assert.InRange(sent, 4 * ValueBytes, 1.25 * 2 * 4 * ValueBytes);
    }
}
