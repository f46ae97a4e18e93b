using System.Text.Json.Nodes;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Diagnostics.HealthChecks;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.IntegrationTests.Processes;

/// <summary>Runs the operator's tools against a cluster of two cells.</summary>
[Trait("Category", "Extended")]
public sealed class CellCommandTests(ITestOutputHelper output) : IAsyncLifetime
{
    private InProcessCluster _cluster = null!;

    public Task InitializeAsync() => Task.CompletedTask;

    public async Task DisposeAsync()
    {
        if (_cluster is not null)
            await _cluster.DisposeAsync();
    }

    [Fact]
    public async Task Commands_add_and_remove_a_cell_through_a_node_of_any_cell()
    {
        _cluster = await InProcessCluster.StartAsync(settings: TestSpares.Settings, spares: 4);
        await _cluster.DeclareClusterIdAsync();
        await using var spares = new TestSpares(_cluster);
        foreach (var node in TestCells.GetNodes(1))
            spares.Start(node, $"firecloud.zone = {"aabc"[node - 4]}");
        var (first, second) = (_cluster.GetEndpoint(1), _cluster.GetEndpoint(5));
        foreach (var node in TestCells.GetNodes(0))
            await _cluster.UntilAsync(node, s =>
                s.ScaleOut?.ControlPlane?.Nodes.Count(n => n is { Spare: true, Reachable: true }) == 4
            );
        await _cluster.UntilClusterIdConfirmedAsync();

        await ExpectAsync(0, "(?s)cell 1: active, serving, 128 shards\n[^\n]*2 votes, zone [bc]", 1, "cell", "add");

        await ExpectAsync(0, $"(?s)cell 0: active, serving, 128 shards.*{first}.*cell 1: active.*{second}", 6, "status");
        await ExpectAsync(0, $"{second}=2", 0, "master", "move", second, "--dry-run");
        await ExpectAsync(3, "Select one of them with --cell", 0, "member", "add", "127.0.0.1:1");
        await ExpectAsync(3, $"{first} is already a member of cell 0", 0, "member", "add", first, "--cell", "1");
        await ExpectAsync(3, "needs 4 reachable spares, but the cluster has 0", 6, "cell", "add");
        await ExpectAsync(3, "Cell 0 cannot be removed", 6, "cell", "remove", "0");
        var members = string.Join(',', TestCells.GetNodes(0).Select(_cluster.GetEndpoint));
        await ExpectAsync(3, "List cell 1 with its members", 6, "cell", "apply", members, second);
        await ExpectAsync(0, "dry run, so nothing was changed", 6, "cell", "remove", "1", "--dry-run");
        await ExpectAsync(0, "The balancer is paused", 6, "cell", "balancer", "pause");
        Assert.Equal(
            (BalancerMode.Paused, CellState.Active),
            (_cluster.GetMap().Balancer.Mode, _cluster.GetMap().Cells[1].State)
        );

        var removal = ExpectAsync(0, "\"balanced\":true", 6, "cell", "remove", "1", "--json");
        await _cluster.UntilAsync(0, status => !status.ScaleOut!.Cells[1].IsActive);
        await _cluster.ExecuteAsync(cell: 0, new CellRequest(CellCommand.SetBalancer) { Mode = BalancerMode.Running });

        var cell = Assert.Single(JsonNode.Parse(await removal)!["cells"]!.AsArray())!;
        Assert.Equal(256, (int)cell["shards"]!);
    }

    [Fact]
    public async Task Health_checks_and_metrics_report_the_failure_of_another_cell()
    {
        _cluster = await InProcessCluster.StartAsync(
            settings: $"{TestCells.FastMoves}\nfirecloud.http.listen = \"127.0.0.1:0\"",
            spares: 4
        );
        await _cluster.AddCellAsync(1);
        await _cluster.BalanceAsync();
        using var http = new HttpClient { BaseAddress = new Uri($"http://{(await _cluster.StartWebServerAsync(0)).Address}") };
        var services = new ServiceCollection().AddLogging().AddFirecloud(o => o.Nodes.Add(_cluster.GetEndpoint(0)));
        services.AddHealthChecks().AddFirecloud();
        await using var provider = services.BuildServiceProvider();
        var health = provider.GetRequiredService<HealthCheckService>();
        Assert.Equal(HealthStatus.Healthy, (await health.CheckHealthAsync()).Status);

        await Task.WhenAll(TestCells.GetNodes(1).Select(_cluster.CrashAsync));
        await _cluster.UntilAsync(0, status => !status.ScaleOut!.Cells[1].QuorumReachable);

        var doctor = ExpectAsync(1, "No member of cell 1 is serving requests, so its 128 shards", 0, "doctor");
        var report = (await health.CheckHealthAsync()).Entries["firecloud"];
        Assert.Equal(HealthStatus.Degraded, report.Status);
        Assert.StartsWith("1 of 2 cells are unavailable. Cell 1:", report.Description, StringComparison.Ordinal);
        Assert.Equal("serving, but without a reachable quorum in cell 1\n", await http.GetStringAsync("/readyz"));
        var metrics = await http.GetStringAsync("/metrics");
        Assert.Matches(@"\nfirecloud_cell_quorum_reachable\{[^}]*firecloud_cell=""0""[^}]*\} 1\b", metrics);
        Assert.Matches(@"\nfirecloud_cell_quorum_reachable\{[^}]*firecloud_cell=""1""[^}]*\} 0\b", metrics);
        await doctor;
    }

    private async Task<string> ExpectAsync(int exitCode, string pattern, int node, params string[] arguments)
    {
        var result = await Command.RunAsync(Command.Host([.. arguments, "--node", _cluster.GetEndpoint(node)]));
        output.WriteLine($"{string.Join(' ', arguments)}: {result}");
        Assert.Matches(pattern, result.Output + result.Errors);
        Assert.Equal(exitCode, result.ExitCode);
        return result.Output;
    }
}
