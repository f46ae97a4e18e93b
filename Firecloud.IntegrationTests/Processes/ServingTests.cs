using System.Text;
using Firecloud.Client;
using Firecloud.IntegrationTests.Docs;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Processes;

/// <summary>Tests the CLI, the client library and the UDP text protocol against a healthy cluster of four processes.</summary>
[Collection(nameof(SharedCluster))]
public sealed class ServingTests(SharedCluster shared) : IAsyncLifetime
{
    // A Python client that uses the UDP text protocol directly, without any Firecloud library.
    private const string PythonClient = """
        import socket, sys

        nodes = [("127.0.0.1", int(port)) for port in sys.argv[1:]]
        client = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)

        def send(node, text):
            client.sendto(text, nodes[node])

        def receive(seconds):
            client.settimeout(seconds)
            try:
                return client.recv(65535).decode()
            except socket.timeout:
                return None

        def expect(node, text, expected):
            send(node, text.encode())
            got = receive(5)
            assert got == expected, f"node {node}, {text}: got {got}, expected {expected}"

        expect(0, "GET [py absent] [1]", "OK [1] []")
        expect(0, "PUT [py] [one] [2]", "OK [2] []")
        for node in range(4):
            expect(node, f"GET [py] [1{node}]", f"OK [1{node}] [one]")
        expect(1, "PUT [py] [two] [3]", "OK [3] [one]")

        # A retry with the same request ID at any node returns the same response and is not applied again.
        for node in (2, 3, 0, 1):
            expect(node, "PUT [py] [two] [3]", "OK [3] [one]")
        expect(2, "PUT [py] [three] [4]", "OK [4] [two]")
        for node in range(4):
            send(node, b"PUT [py] [two] [3]")
            receive(5)
        expect(3, "GET [py] [5]", "OK [5] [three]")

        # Send one request to all nodes concurrently. If it were applied twice, a response would contain the value x.
        for node in range(4):
            send(node, b"PUT [py at once] [x] [6]")
        responses = [receive(5) for _ in range(4)]
        assert "OK [6] []" in responses and "OK [6] [x]" not in responses, responses

        for garbage in (b"PUT [py] [no end", b"GET [py] [x]", b"GET [] [7]", b"GET [py]", b"PUT [py] [v] [-1]", b"HELLO", b"\xff" * 100,
                        b"GET [" + b"k" * 129 + b"] [8]", b"PUT [py] [" + b"v" * 2049 + b"] [9]"):
            send(0, garbage)
        assert receive(0.5) is None
        expect(0, "GET [py] [10]", "OK [10] [three]")
        print("fine")
        """;

    private readonly ProcessCluster _cluster = shared.Cluster;

    public Task InitializeAsync() => shared.HealthyAsync();

    public Task DisposeAsync() => Task.CompletedTask;

    [Fact, Trait("Category", "Extended")]
    public async Task Cli_reads_a_value_from_every_node_after_writing_it_to_one_node()
    {
        var put = await _cluster.RunAsync("put", "cli", "höllo", "--node", _cluster.Addresses[1]);
        Assert.True(put is { ExitCode: 0, Output: "done\n", Errors: "" }, $"{put}");
        foreach (var node in _cluster.Addresses)
        {
            var get = await _cluster.RunAsync("get", "cli", "--node", node);
            Assert.True(get is { ExitCode: 0, Output: "höllo\n", Errors: "" }, $"{get}");
        }
    }

    [Fact]
    public async Task Cli_exits_with_code_1_for_a_missing_key_or_a_failed_condition()
    {
        var (absent, put, cas, failedCas, increment, delete) = (
            await _cluster.RunAsync("get", "nothing"),
            await _cluster.RunAsync("put", "code", "1", "--old"),
            await _cluster.RunAsync("cas", "code", "7", "--expected", "1"),
            await _cluster.RunAsync("cas", "code", "8", "--expected", "1"),
            await _cluster.RunAsync("incr", "code", "3", "--json"),
            await _cluster.RunAsync("delete", "code", "--old")
        );
        Assert.Equal((1, "(absent)\n"), (absent.ExitCode, absent.Output));
        Assert.Equal((0, "(absent)\n"), (put.ExitCode, put.Output));
        Assert.Equal((0, "swapped\n"), (cas.ExitCode, cas.Output));
        Assert.Equal((1, "not swapped; current value: 7\n"), (failedCas.ExitCode, failedCas.Output));
        Assert.Equal((0, """{"status":"done","number":10}""" + "\n"), (increment.ExitCode, increment.Output));
        Assert.Equal((0, "10\n"), (delete.ExitCode, delete.Output));
    }

    [Fact]
    public async Task Status_shows_every_node_as_voting_and_serving()
    {
        var status = await _cluster.RunAsync("status");
        Assert.True(status.ExitCode == 0, $"{status}");
        foreach (var node in _cluster.Addresses)
            Assert.Matches($@"{node} +voting, serving +5 \(quorum: 3\)", status.Output);
    }

    [ConditionalFact(Needs.Python)]
    public async Task Text_protocol_applies_a_request_once_even_if_it_is_sent_to_every_node()
    {
        var ports = _cluster.Ports.Select(p => $"{p}");
        var client = await Command.RunAsync(Command.Program("python3", ["-", .. ports]), PythonClient);
        Assert.True(client is { ExitCode: 0, Output: "fine\n" }, $"{client}");
    }

    [Fact]
    public async Task Client_library_reads_and_writes_through_nodes_in_other_processes()
    {
        await using var client = await FirecloudClient.ConnectAsync(_cluster.Addresses[3]);
        var version = await client.PutAsync("library", "v");
        Assert.Equal(version, (await _cluster.Client.GetAsync("library"))!.Version);
        Assert.Equal("v", (await _cluster.RunAsync("get", "library")).Output.TrimEnd());
    }

    [Fact]
    public async Task Readme_example_writes_the_expected_keys()
    {
        await QuickStart.RunAsync(_cluster.Addresses);
        Assert.Equal("hello", (await _cluster.Client.GetAsync("greeting"))!.Text);
        Assert.Equal("1", (await _cluster.Client.GetAsync("visits"))!.Text);
    }

    [Fact]
    public async Task Put_is_refused_for_an_empty_key_or_an_oversized_key_or_value()
    {
        var longKey = await _cluster.RunAsync("put", new string('k', 1025), "v");
        Assert.Equal(
            (
                3,
                "refused: The key has 1025 bytes, but the limit is 1024 (firecloud.limits.key). Use a shorter key, or raise the limit on every node.\n"
            ),
            (longKey.ExitCode, longKey.Errors)
        );
        var emptyKey = await _cluster.RunAsync("put", "", "v");
        Assert.Equal(
            (3, "refused: The key is empty. A key must have at least one byte.\n"),
            (emptyKey.ExitCode, emptyKey.Errors)
        );
        var longValue = await Assert.ThrowsAsync<FirecloudRefusedException>(() =>
            _cluster.Client.PutAsync("k", new byte[(1 << 20) + 1])
        );
        Assert.Contains("The value has 1048577 bytes, but the limit is 1048576", longValue.Message, StringComparison.Ordinal);
        await _cluster.Client.PutAsync(new string('k', 1024), new byte[1 << 20]);
    }

    [Fact]
    public async Task Node_ignores_random_datagrams_and_keeps_serving()
    {
        await _cluster.PutAtAsync(2, "kept", "whole");
        var random = new Random(739);
        using var socket = new System.Net.Sockets.UdpClient(0, System.Net.Sockets.AddressFamily.InterNetwork);
        for (var i = 0; i < 3000; i++)
        {
            var garbage = new byte[random.Next(1500)];
            random.NextBytes(garbage);
            if (i % 3 == 0)
                garbage = [.. i % 2 == 0 ? "PUT ["u8 : "GET ["u8, .. garbage];
            await socket.SendAsync(garbage, "127.0.0.1", _cluster.Ports[2]);
        }
        await _cluster.AssertAtAsync(2, "kept", "whole");
        await _cluster.PutAtAsync(2, "kept", "still");
        await _cluster.AssertAtAsync(0, "kept", "still");
        var status = await _cluster.StatusAsync(2);
        Assert.True(status is { State: "voting", Serving: true, VotesReachable: 5 }, Encoding.UTF8.GetString(status.ToJson()));
        Assert.Equal(0, status.Counters["badFrames"]);
    }
}
