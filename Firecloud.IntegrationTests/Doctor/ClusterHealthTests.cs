using System.Text.Json.Nodes;
using Firecloud.Server.Resp.Commands.Node;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Doctor;

/// <summary>Checks that the health tools examine all members, regardless of which node the user specifies.</summary>
[Trait("Category", "Extended")]
public sealed class ClusterHealthTests
{
    [Fact]
    public async Task Health_tools_report_a_crashed_master_when_pointed_at_a_different_node()
    {
        await using var cluster = await InProcessCluster.StartAsync(settings: "firecloud.resp.listen = \"127.0.0.1:0\"");
        await cluster.CrashAsync(0);
        await cluster.UntilUnreachableAsync(0);
        var runs = await Task.WhenAll(RunAsync("doctor"), RunAsync("status"), RunAsync("status", "--json"));
        Assert.All(runs, run => Assert.True(run.ExitCode == 1, $"{run}"));
        Assert.StartsWith($"{cluster.GetEndpoint(0)}  The node is not responding.", runs[0].Output, StringComparison.Ordinal);
        Assert.Matches($"{cluster.GetEndpoint(0)} +not responding", runs[1].Output);
        Assert.Matches($"{cluster.GetEndpoint(3)} +voting, serving", runs[1].Output);
        Assert.Equal(
            Enumerable.Range(0, 4).Select(i => (cluster.GetEndpoint(i), i == 0 ? "unresponsive" : "voting", i == 0 ? 1 : 0)),
            JsonNode
                .Parse(runs[2].Output)!
                .AsArray()
                .Select(n => ((string)n!["address"]!, (string)n["state"]!, n["problems"]!.AsArray().Count))
        );

        var server = await cluster.StartRespServerAsync(1);
        var info = await RespInfo.GetFirecloudFieldsAsync(server.Context);
        Assert.Contains(("members", (object)4), info);
        Assert.Contains(("members_reachable", (object)3), info);
        Assert.Contains(("members_voting", (object)3), info);

        Task<ProcessResult> RunAsync(params string[] command) =>
            Command.RunAsync(Command.Host([.. command, "--node", cluster.GetEndpoint(1)]));
    }

    [Fact]
    public async Task Cell_id_writes_no_file_while_a_member_of_a_new_cluster_has_never_voted()
    {
        using var directory = new WorkDirectory();
        await using var cluster = InProcessCluster.CreateStopped(directory.Path, "");
        cluster.StartNode(0);
        cluster.StartNode(1);
        await cluster.UntilAsync(0, status => status.Members[1].Reachable);
        await Command.RunAsync(Command.Host("bootstrap", "--node", cluster.GetEndpoint(0)));
        await cluster.UntilAsync(0, status => status.Serving);
        await cluster.UntilAsync(1, status => status.Serving);
        var file = Path.Combine(directory.Path, "cluster-id");

        var run = await Command.RunAsync(Command.Host("cell", "id", "--output", file, "--node", cluster.GetEndpoint(0)));

        Assert.Contains($"{cluster.GetEndpoint(2)} is not voting", run.Errors, StringComparison.Ordinal);
        Assert.False(File.Exists(file));
    }
}
