using System.Diagnostics;
using System.Text;
using Firecloud.Client;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.IntegrationTests.Processes;

/// <summary>
/// Checks that nodes detect a failed peer within one second, and that they refuse requests within one second when they have no
/// quorum.
/// </summary>
[Collection("Exclusive"), Trait("Category", "Latency")]
public sealed class FailureTimingTests
{
    [Fact]
    public async Task Cluster_refuses_requests_within_a_second_after_losing_its_quorum()
    {
        await using var cluster = await ProcessCluster.StartAsync();
        await cluster.PutAtAsync(0, "before", "kept");
        await cluster.Node(0).KillAsync();
        await FailureTests.AssertAllLiveNodesServeAsync(cluster);

        await cluster.Node(1).KillAsync();
        await cluster.UntilUnreachableAsync(0, 1);
        foreach (var node in new[] { 2, 3 })
        {
            foreach (var text in new[] { "GET [before] [71]", "PUT [before] [lost] [72]" })
            {
                var clock = Stopwatch.StartNew();
                Assert.Equal($"FL [{text[^3..^1]}]", await cluster.SendTextAsync(node, Encoding.UTF8.GetBytes(text)));
                LatencyAssert.Below(clock.Elapsed, limitMs: 1000, text);
            }
        }
        var watch = Stopwatch.StartNew();
        var refused = await Assert.ThrowsAsync<FirecloudRefusedException>(() => cluster.Client.GetAsync("before"));
        LatencyAssert.Below(watch.Elapsed, limitMs: 1000, "The refusal");
        Assert.Equal((2, 3), (refused.VotesReachable, refused.VotesNeeded));

        var put = await cluster.RunAsync("put", "before", "lost", "--node", cluster.Addresses[3]);
        Assert.Equal(3, put.ExitCode);
        Assert.Matches(
            "^refused: No quorum: 127.0.0.1:[0-9]+ can reach only 2 of the 3 required votes. Nothing was written, so it is safe to retry.\n$",
            put.Errors
        );
        var status = await cluster.RunAsync("status");
        Assert.Equal(1, status.ExitCode);
        Assert.Matches($"{cluster.Addresses[0]} +not responding", status.Output);
        Assert.Matches($@"{cluster.Addresses[3]} +voting, not serving +2 \(quorum: 3\) +", status.Output);

        await AssertRestartedNodeDoesNotVoteAsync(cluster);
    }

    [Fact]
    public async Task Node_shutdown_on_SIGTERM_is_detected_by_its_peers_within_a_second()
    {
        await using var cluster = await ProcessCluster.StartAsync();
        await cluster.PutAtAsync(3, "before", "kept");
        var (exitCode, elapsed) = await cluster.Node(3).TerminateAsync();
        var clock = Stopwatch.StartNew();
        Assert.True(exitCode == 0, cluster.Node(3).Log);
        LatencyAssert.Below(elapsed, limitMs: 8000, "The shutdown");
        await cluster.UntilUnreachableAsync(3);
        LatencyAssert.Below(clock.Elapsed, limitMs: 1000, "Detecting the shutdown");
        await FailureTests.AssertAllLiveNodesServeAsync(cluster);
    }

    // Restarts node 1 with an empty store. Node 0 is still down, so nodes 2 and 3 have too few votes to restore the state of node
    // 1.
    private static async Task AssertRestartedNodeDoesNotVoteAsync(ProcessCluster cluster)
    {
        await cluster.RestartAsync(1);
        await cluster.UntilAsync(1, s => s.State == "recovering");
        foreach (var node in new[] { 2, 3 })
            await cluster.UntilAsync(node, s => s.Members[1] is { Reachable: true, Voting: false });
        var status = await cluster.StatusAsync(1);
        Assert.Contains("has lost its state", status.NotVotingReason, StringComparison.Ordinal);
        Assert.Contains("does not vote until it has recovered", status.NotVotingReason, StringComparison.Ordinal);
        Assert.Equal((false, 0L), (status.Serving, status.Counters["storedKeys"]));
        var refused = await Assert.ThrowsAsync<FirecloudRefusedException>(() => cluster.Client.GetAsync("key"));
        Assert.Equal((2, 3), (refused.VotesReachable, refused.VotesNeeded));
        var run = await cluster.RunAsync("status", "--node", cluster.Addresses[1]);
        Assert.Equal(1, run.ExitCode);
        Assert.Contains("recovering, not serving", run.Output, StringComparison.Ordinal);
    }
}
