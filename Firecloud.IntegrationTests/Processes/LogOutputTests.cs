using System.Text.Json.Nodes;
using Firecloud.Client;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Processes;

/// <summary>Checks that a node keeps serving and shuts down cleanly even if its log output cannot be written.</summary>
[Trait("Category", "Extended")]
public sealed class LogOutputTests
{
    [Theory]
    [InlineData("exec \"$@\" > /dev/full 2>&1", "TERM")]
    // The log output is a full pipe that is never read.
    [InlineData("mkfifo $PIPE && exec 3<> $PIPE && rm $PIPE && head -c 65536 /dev/zero >&3 && exec \"$@\" >&3", "TERM")]
    [InlineData("exec env --default-signal=QUIT \"$@\"", "QUIT")]
    public async Task Node_serves_and_shuts_down_cleanly_even_if_its_log_output_is_blocked(string shell, string signal)
    {
        var addresses = FreePorts.Udp(4).Select(p => $"127.0.0.1:{p}").ToArray();
        var host = Command.Host(["0", .. addresses, "--memory"]);
        var info = Command.Program("bash", ["-c", shell, "bash", host.FileName, .. host.ArgumentList]);
        info.Environment["PIPE"] = Path.Combine(Path.GetTempPath(), $"firecloud-{Guid.NewGuid():n}");
        await using var node = ServerProcess.Start(info);
        await using (
            await FirecloudClient.ConnectAsync(
                [addresses[0]],
                new FirecloudClientOptions { ConnectTimeout = TimeSpan.FromSeconds(60) }
            )
        ) { }
        var (code, _) = await node.SignalAndWaitAsync(signal);
        Assert.True(code == 0, $"{code}: {node.Log}");
    }

    [Fact]
    public async Task Json_log_format_writes_one_object_per_line_with_the_event_ID()
    {
        var info = Command.Host("0", $"127.0.0.1:{FreePorts.Udp(1)[0]}", "--memory");
        info.Environment["FIRECLOUD__LOG_FORMAT"] = "json";
        await using var node = ServerProcess.Start(info);
        await Polling.UntilAsync(() => node.Log.Contains("Firecloud node 0", StringComparison.Ordinal), () => node.Log);
        var (code, _) = await node.SignalAndWaitAsync("TERM");
        Assert.Equal(0, code);
        var lines = node.Log.Split('\n', StringSplitOptions.RemoveEmptyEntries).Select(l => JsonNode.Parse(l)!).ToList();
        Assert.Contains(lines, l => (int)l["EventId"]! == 321 && (string)l["LogLevel"]! == "Information");
        Assert.Contains(lines, l => (int)l["EventId"]! == 203 && (string)l["Category"]! == "links");
    }

    [Fact]
    public async Task Node_exits_with_code_0_or_143_on_SIGTERM_during_startup()
    {
        // The delays cover several startup phases. During .NET runtime startup, the signal terminates the process. During Akka
        // startup, the signal causes a clean shutdown.
        foreach (var afterMs in new[] { 300, 600, 900 })
        {
            await using var node = ServerProcess.StartHost(["0", .. FreePorts.Udp(4).Select(p => $"127.0.0.1:{p}"), "--memory"]);
            await Task.Delay(afterMs);
            var (code, _) = await node.SignalAndWaitAsync("TERM");
            Assert.True(code is 0 or 128 + 15, $"SIGTERM after {afterMs} ms caused exit code {code}.\n{node.Log}");
        }
    }
}
