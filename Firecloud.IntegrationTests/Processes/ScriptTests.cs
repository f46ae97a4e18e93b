using System.Diagnostics;
using System.Globalization;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Processes;

/// <summary>
/// Tests the scripts in scripts/. The tests use free ports, a temporary state directory and the host assembly from the test
/// build.
/// </summary>
[Trait("Category", "Extended")]
public sealed class ScriptTests : IAsyncLifetime
{
    // A fake iptables that stores its rules in a file and supports the options -C, -A and -D.
    private const string FakeIptables = """
        #!/usr/bin/env bash
        rule="${*:2}"
        case "$1" in
            -C) grep -qxF -- "$rule" "$RULES" ;;
            -A) echo "$rule" >> "$RULES" ;;
            -D) grep -qxF -- "$rule" "$RULES" && { grep -vxF -- "$rule" "$RULES" > "$RULES.new" || true; mv "$RULES.new" "$RULES"; } ;;
        esac
        """;

    private readonly string _stateDirectory = Directory.CreateTempSubdirectory("firecloud-").FullName;
    private string[] _servers = [.. FreePorts.Udp(4).Select(p => $"127.0.0.1:{p}")];

    private string _launchTimeoutSeconds = "30";
    private string _votes = "";

    private readonly int[] _respPorts = FreePorts.Tcp(4);

    public Task InitializeAsync() => Task.CompletedTask;

    public async Task DisposeAsync()
    {
        await RunAsync("kill.sh", "-9");
        Directory.Delete(_stateDirectory, recursive: true);
    }

    [Fact, Trait("Category", "Soak")]
    public async Task Launch_script_adds_a_cell_that_survives_a_restart_and_reuses_its_servers()
    {
        // Use a separate loopback address, because the added servers take the next higher ports, which other tests may use on
        // 127.0.0.1.
        _servers = [.. FreePorts.Udp(4).Select(p => $"127.0.44.1:{p}")];
        AssertOutput(0, "cell 1: active, serving, 128 shards", await RunAsync("launch.sh", "grow"));
        AssertOutput(0, "done", await RunAsync("firecloud", "put", "greeting", "hello"));
        AssertOutput(0, "Server 7 (127.0.44.1:", await RunAsync("kill.sh"));
        AssertOutput(0, "8 servers are running", await RunAsync("launch.sh"));
        AssertOutput(0, "cell 0: active, serving, 256 shards", await RunAsync("firecloud", "cell", "remove", "1"));

        var again = await RunAsync("launch.sh", "grow");

        AssertOutput(0, "cell 2: active, serving, 128 shards", again);
        Assert.Equal(4, (await File.ReadAllLinesAsync(Path.Combine(_stateDirectory, "added-servers"))).Length);
        AssertOutput(0, "hello", await RunAsync("firecloud", "get", "greeting"));
    }

    [Fact]
    public async Task Scripts_manage_the_lifecycle_of_a_four_node_cluster()
    {
        var launch = await RunAsync("launch.sh");
        AssertOutput(0, "4 servers are running", launch);
        Assert.Contains("scripts/firecloud put greeting hello", launch.Output, StringComparison.Ordinal);
        AssertOutput(0, $"Server 3 ({_servers[3]}) is already running.", await RunAsync("launch.sh"));
        AssertOutput(0, "done", await RunAsync("firecloud", "put", "greeting", "hello"));
        AssertOutput(0, "hello", await RunAsync("firecloud", "get", "greeting", "--node", _servers[3]));
        AssertOutput(1, "(absent)", await RunAsync("firecloud", "get", "nothing"));
        await using (var redis = await RespTestClient.ConnectAsync(_respPorts[2]))
            Assert.Equal("\"hello\"", await redis.ExecuteAsync("GET", "greeting"));

        AssertOutput(0, $"Server 2 ({_servers[2]}) has stopped.", await RunAsync("kill.sh", "-9", "2"));
        AssertOutput(0, $"Server 2 ({_servers[2]}) is not running.", await RunAsync("kill.sh", _servers[2]));
        var log = await File.ReadAllTextAsync(Path.Combine(_stateDirectory, "node-2.log"));
        var restart = await RunAsync("launch.sh", "2");
        AssertOutput(0, $"n2 {_servers[2]}, 1 vote", restart);
        Assert.DoesNotContain("not serving", restart.Output, StringComparison.Ordinal);
        // The restart must have rotated the log of the killed process to node-2.log.1.
        Assert.Equal(log, await File.ReadAllTextAsync(Path.Combine(_stateDirectory, "node-2.log.1")));
        AssertOutput(0, "hello", await RunAsync("firecloud", "get", "greeting"));

        var kill = await RunAsync("kill.sh");
        for (var i = 0; i < 4; i++)
            AssertOutput(0, $"Server {i} ({_servers[i]}) has stopped.", kill);
        Assert.Empty(Directory.GetFiles(_stateDirectory, "*.pid"));
    }

    [Fact, Trait("Category", "Soak")]
    public async Task Launch_script_waits_until_one_server_serves_unless_too_many_others_are_stopped()
    {
        _servers = _servers[..2];
        AssertOutput(0, "not serving", await RunAsync("launch.sh", "0"));

        // A server with different votes responds, but cannot form a cluster with the first server.
        _votes = "1 2";
        _launchTimeoutSeconds = "3";
        AssertOutput(1, "Server 1 is not ready", await RunAsync("launch.sh", "1"));
        AssertOutput(0, "has stopped", await RunAsync("kill.sh", "-9", "1"));

        Directory.Delete(Path.Combine(_stateDirectory, "data", "node-1"), recursive: true);
        _votes = "";
        _launchTimeoutSeconds = "30";
        AssertOutput(0, "voting, serving", await RunAsync("launch.sh", "1"));
    }

    [Fact]
    public async Task Launch_script_starts_a_single_node_cluster()
    {
        _servers = [_servers[0]];
        AssertOutput(0, "The server is running", await RunAsync("launch.sh"));
        AssertOutput(0, "done", await RunAsync("firecloud", "put", "greeting", "hello"));
        AssertOutput(0, "hello", await RunAsync("firecloud", "get", "greeting"));
    }

    [Fact]
    public async Task Launch_script_waits_beyond_its_timeout_while_a_CPU_starved_server_makes_progress()
    {
        (_servers, _launchTimeoutSeconds) = ([_servers[0]], "3");
        var launch = RunAsync("launch.sh");
        // Throttle the server for longer than the launch timeout, but for at most 5 s, so that the status command that the script
        // runs does not time out.
        await using (ProcessThrottle.StartRandomPauses(await WaitForServerProcessAsync(launch)))
            await launch.EndsWithinAsync(TimeSpan.FromSeconds(5));
        AssertOutput(0, "The server is running", await launch);
    }

    [Fact]
    public async Task Launch_script_fails_when_no_server_makes_progress()
    {
        // One server is paused. The other server keeps using the CPU while it waits, which is not progress.
        (_servers, _launchTimeoutSeconds) = (_servers[..2], "1");
        var launch = RunAsync("launch.sh");
        var processId = await WaitForServerProcessAsync(launch);
        await Command.RunAsync(Command.Kill("-STOP", processId.ToString(CultureInfo.InvariantCulture)));
        AssertOutput(1, "made no progress for 1 s", await launch);
        Assert.Empty(Directory.GetFiles(_stateDirectory, "*.pid"));
    }

    [Fact]
    public async Task Launch_and_kill_scripts_report_a_bad_server_index_a_busy_port_or_a_stale_PID_file()
    {
        AssertOutput(1, "There is no server 7. Specify an index from 0 to 3, or one of", await RunAsync("launch.sh", "7"));
        AssertOutput(1, "There is no server x", await RunAsync("kill.sh", "x"));
        using var occupied = new System.Net.Sockets.UdpClient(System.Net.IPEndPoint.Parse(_servers[1]));
        AssertOutput(1, $"UDP address {_servers[1]} is already in use", await RunAsync("launch.sh"));
        Assert.Empty(Directory.GetFiles(_stateDirectory, "*.pid"));

        // Simulate a stale PID file whose process ID now belongs to an unrelated process.
        var unrelatedPid = Environment.ProcessId.ToString(CultureInfo.InvariantCulture);
        await File.WriteAllTextAsync(Path.Combine(_stateDirectory, "node-0.pid"), unrelatedPid);
        AssertOutput(0, $"Server 0 ({_servers[0]}) is not running.", await RunAsync("kill.sh", "-9", "0"));
    }

    [Fact]
    public async Task Partition_script_adds_and_removes_iptables_rules_for_both_directions()
    {
        var rules = Path.Combine(_stateDirectory, "rules");
        await File.WriteAllTextAsync(rules, "");
        foreach (var (name, text) in new[] { ("iptables", FakeIptables), ("id", "#!/usr/bin/env bash\necho 0\n") })
        {
            var tool = Path.Combine(_stateDirectory, name);
            await File.WriteAllTextAsync(tool, text.ReplaceLineEndings("\n"));
            await Command.RunAsync(Command.Program("chmod", "+x", tool));
        }
        AssertOutput(
            0,
            $"{_servers[0]} and {_servers[3]} can no longer reach each other directly",
            await RunAsync("partition.sh", "-A", "0", _servers[3])
        );
        var (left, right) = (_servers[0].Split(':')[1], _servers[3].Split(':')[1]);
        Assert.Equal(
            [
                $"INPUT -p udp -s 127.0.0.1 --sport {left} -d 127.0.0.1 --dport {right} -j DROP",
                $"INPUT -p udp -s 127.0.0.1 --sport {right} -d 127.0.0.1 --dport {left} -j DROP",
            ],
            await File.ReadAllLinesAsync(rules)
        );
        AssertOutput(0, "is already blocked", await RunAsync("partition.sh", "-A", "3", "0"));
        AssertOutput(0, "reach each other again", await RunAsync("partition.sh", "-D", "0", "3"));
        Assert.Empty(await File.ReadAllLinesAsync(rules));
        AssertOutput(1, $"{_servers[0]} → {_servers[3]} is not blocked", await RunAsync("partition.sh", "-D", "0", "3"));
        AssertOutput(1, "SERVER1 and SERVER2 are the same", await RunAsync("partition.sh", "-A", "1", "1"));
        AssertOutput(1, "usage: scripts/partition.sh {-A|-D}", await RunAsync("partition.sh", "0", "1"));
    }

    private static void AssertOutput(int exitCode, string text, ProcessResult finished)
    {
        Assert.True(finished.ExitCode == exitCode, $"{finished}");
        Assert.Contains(text, finished.Output + finished.Errors, StringComparison.Ordinal);
    }

    private async Task<int> WaitForServerProcessAsync(Task<ProcessResult> launch)
    {
        var file = Path.Combine(_stateDirectory, "node-0.pid");
        var id = 0;
        await Polling.UntilAsync(() =>
            launch.IsCompleted
            || (File.Exists(file) && int.TryParse(File.ReadAllText(file), CultureInfo.InvariantCulture, out id))
        );
        return id != 0 ? id : throw new InvalidOperationException($"The script started no server: {await launch}");
    }

    private Task<ProcessResult> RunAsync(string script, params string[] arguments)
    {
        var info = Command.Program("bash", [Path.Combine(Command.Root, "scripts", script), .. arguments]);
        SetVariable(info, "FIRECLOUD_SERVERS", string.Join(' ', _servers));
        SetVariable(info, "FIRECLOUD_VOTES", _votes);
        SetVariable(info, "FIRECLOUD_RESP_PORTS", string.Join(' ', _respPorts));
        SetVariable(info, "FIRECLOUD_HTTP_PORTS", "none");
        SetVariable(info, "FIRECLOUD_STATE", _stateDirectory);
        SetVariable(info, "FIRECLOUD_DLL", Command.HostDll);
        SetVariable(info, "FIRECLOUD_LAUNCH_TIMEOUT", _launchTimeoutSeconds);
        SetVariable(info, "RULES", Path.Combine(_stateDirectory, "rules"));
        SetVariable(info, "PATH", $"{_stateDirectory}:{Environment.GetEnvironmentVariable("PATH")}");
        foreach (var other in new[] { "FIRECLOUD_SETTINGS", "FIRECLOUD_NODES", "FIRECLOUD_HERE" })
            info.Environment.Remove(other);
        return Command.RunAsync(info);
    }

    private static void SetVariable(ProcessStartInfo info, string name, string value) => info.Environment[name] = value;
}
