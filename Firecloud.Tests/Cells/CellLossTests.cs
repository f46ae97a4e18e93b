using System.Text;
using Akka.Configuration;
using Firecloud.Client;
using Firecloud.Host.Doctor;
using Firecloud.Protocol.Cells;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Protocol.Safety;
using Firecloud.Storage;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Cells;

/// <summary>Tests cells that lose the data of all their members, or that recover from an outdated store.</summary>
public sealed class CellLossTests
{
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(30);

    [Theory]
    [InlineData(0)]
    [InlineData(1)]
    [Trait("Category", "Extended")]
    public async Task Cell_that_restarts_empty_refuses_requests_until_the_loss_is_accepted(int lost)
    {
        await using var cluster = await InProcessCluster.StartAsync(settings: TestCells.FastMoves, spares: 4);
        var keys = await GrowAsync(cluster);
        var (nodes, other) = (TestCells.GetNodes(lost), TestCells.GetNodes(1 - lost)[0]);
        await using var client = await FirecloudClient.ConnectAsync([cluster.GetEndpoint(nodes[1])]);
        await client.PutAsync(keys[1 - lost], "kept");
        var before = await UntilAsync(() => cluster.PutAsync(other, keys[lost], "lost"), IsDone);
        await client.GetAsync(keys[lost]);

        await Task.WhenAll(nodes.Select(cluster.CrashAsync));
        Array.ForEach(nodes, cluster.StartCellNode);

        var reason = $"Cell {lost} has lost its data";
        foreach (var node in new[] { nodes[2], other })
        {
            await UntilRefusedAsync(cluster, node, keys[lost], reason);
            Assert.Equal("kept", await ReadAsync(cluster, node, keys[1 - lost]));
        }
        await cluster.UntilAsync(nodes[2], s =>
            new ReadinessGate().GetObstacle(s)?.StartsWith(reason, StringComparison.Ordinal) == true
        );
        await Assert.ThrowsAnyAsync<FirecloudRefusedException>(() => client.GetPageAsync(KeyRange.Prefix("k"), limit: 10));

        await cluster.ExecuteAsync(lost, new CellRequest(CellCommand.AcceptLoss) { Cell = lost });

        Assert.Null(await ReadAsync(cluster, other, keys[lost]));
        var after = await UntilAsync(() => cluster.PutAsync(nodes[0], keys[lost], "new"), IsDone);
        Assert.True(after.Version > before.Version, $"{after.Version} is not above {before.Version}.");
        foreach (var node in nodes)
            await cluster.UntilAsync(node, status => status is { SuspensionReason: null, Serving: true });
        await client.PutAsync(keys[lost], "from the old client");
        Assert.Equal("kept", await ReadAsync(cluster, nodes[0], keys[1 - lost]));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    [Trait("Category", "Extended")]
    public async Task Forced_recovery_neither_serves_nor_moves_shards_before_it_has_the_map_of_the_other_cell(bool knowsOtherCell)
    {
        await using var cluster = await InProcessCluster.StartAsync(votes: [2, 1], TestCells.FastMoves, onDisk: true, spares: 6);
        var (store, copy) = (cluster.GetDataDirectory(1), $"{cluster.GetDataDirectory(0)}-copy");
        if (knowsOtherCell)
            await cluster.AddCellAsync(1);
        await cluster.CrashAsync(1);
        Directory.Move(store, copy);
        cluster.StartNode(1);
        await cluster.UntilAsync(1, status => status.State == "voting");
        var moved = (await GrowAsync(cluster))[1];
        await UntilAsync(() => cluster.PutAsync(4, moved, "new"), IsDone);
        await Task.WhenAll(cluster.RunningNodes.ToArray().Select(cluster.CrashAsync));
        cluster.Wipe(0);
        cluster.Wipe(1);
        Directory.Move(copy, store);
        cluster.StartNode(0);
        cluster.StartNode(1);
        await cluster.UntilAsync(1, status => status.State == "voting");
        await cluster.UntilAsync(0, status => status.NotVotingReason?.Contains("--force", StringComparison.Ordinal) == true);

        Assert.Contains("Recovery continues", await cluster.Node(0).ForceRecoveryAsync(Timeout));

        await UntilRefusedAsync(cluster, 0, moved, "waits for the map");
        var move = new CellRequest(CellCommand.Move) { Cell = 1, Shards = [new Key(moved).Shard(256)] };
        Assert.False((await cluster.Node(0).ExecuteCellCommandAsync(move, Timeout)).Done);
        Array.ForEach(TestCells.GetNodes(1), cluster.StartCellNode);
        await cluster.UntilAsync(0, status => status.SuspensionReason is null);
        Assert.Equal("new", await ReadAsync(cluster, 0, moved));
    }

    [Fact]
    public async Task Cluster_ID_setting_is_required_to_add_a_cell_and_stops_cell_0_from_serving_after_data_loss()
    {
        await using var cluster = await InProcessCluster.StartAsync(votes: [2, 1]);
        var add = new CellRequest(CellCommand.Add) { Members = SampleMaps.GetMembers(1) };
        var id = (await cluster.Node(0).StatusAsync(Timeout)).Cluster;
        Assert.Contains(
            $"firecloud.cluster-id = \"{id}\"",
            (await cluster.Node(0).ExecuteCellCommandAsync(add, Timeout)).Message
        );
        Assert.Throws<ConfigurationException>(() => cluster.Node(0).PrepareClusterId(declared: 1));
        await cluster.DeclareClusterIdAsync();
        await Task.WhenAll(cluster.CrashAsync(0), cluster.CrashAsync(1));

        cluster.StartNode(0, "firecloud.cluster-id = \"\"");
        cluster.StartNode(1);
        await cluster.UntilAsync(0, status =>
            status.NotVotingReason?.Contains("the same setting", StringComparison.Ordinal) == true
        );
        await cluster.CrashAsync(0);
        cluster.StartNode(0);

        await UntilRefusedAsync(cluster, 0, "key", "has lost its data");
        await cluster.ExecuteAsync(cell: 0, new CellRequest(CellCommand.AcceptLoss));
        await UntilRefusedAsync(cluster, 0, "key", "--only-cell");
        await cluster.ExecuteAsync(cell: 0, new CellRequest(CellCommand.ResumeAlone));
        Assert.Null(await ReadAsync(cluster, 1, "key"));
    }

    [Fact, Trait("Category", "Extended")]
    public async Task Doctor_needs_only_the_local_cell_to_detect_a_second_cluster_created_after_a_wipe()
    {
        await using var cluster = await InProcessCluster.StartAsync(votes: [1], spares: 7);
        await cluster.AddCellAsync(1);
        await cluster.CrashAsync(0);

        cluster.StartNode(0, "firecloud.cluster-id = \"\"");

        await cluster.UntilAsync(0, status =>
        {
            var survey = ClusterSurvey.FromResults([status.Address], [new(status.Address, status, 0, 0)]);
            return ClusterChecks
                .FindFaults(survey.Nodes, survey.Cells)
                .Any(finding => finding.Problem.Contains("cell 0 run another cluster", StringComparison.Ordinal));
        });
    }

    [Fact, Trait("Category", "Extended")]
    public async Task Cell_that_starts_from_its_discarded_disks_serves_no_outdated_value()
    {
        await using var cluster = await InProcessCluster.StartAsync(votes: [1], TestCells.FastMoves, onDisk: true, spares: 7);
        var key = (await GrowAsync(cluster))[0];
        await UntilAsync(() => cluster.PutAsync(0, key, "outdated"), IsDone);
        var store = cluster.GetDataDirectory(0);
        await cluster.CrashAsync(0);
        Directory.Move(store, $"{store}-old");
        cluster.StartNode(0);
        await UntilRefusedAsync(cluster, 0, key, "Cell 0 has lost its data");
        await cluster.ExecuteAsync(cell: 0, new CellRequest(CellCommand.AcceptLoss));
        foreach (var node in TestCells.GetNodes(1))
            await cluster.UntilAsync(node, _ => cluster.Node(node).Configuration.Placement.Map.FindCell(0)!.Incarnation > 1);
        await cluster.CrashAsync(0);
        cluster.Wipe(0);
        Directory.Move($"{store}-old", store);

        cluster.StartNode(0);

        await UntilRefusedAsync(cluster, 0, key, "Cell 0 has started with outdated stores");
    }

    [Fact]
    public async Task Heartbeats_deliver_a_configuration_revision_that_a_member_has_missed()
    {
        await using var cluster = await InProcessCluster.StartAsync(votes: [2, 1], onDisk: true);
        await cluster.CrashAsync(1);
        await cluster.UntilUnreachableAsync(1);
        await cluster.ExecuteAsync(cell: 0, new CellRequest(CellCommand.SetBalancer) { Mode = BalancerMode.Paused });

        cluster.StartNode(1);

        await cluster.UntilAsync(1, status => status.Revision > 0);
        Assert.Equal(BalancerMode.Paused, cluster.Node(1).Configuration.Placement.Map.Balancer.Mode);
    }

    [Fact]
    public void Cell_suspended_by_a_forced_recovery_rejects_a_newer_configuration_from_an_excluded_member()
    {
        var (map, store) = (SampleMaps.CreateMap(), new MemoryRecordStore(SampleMaps.Shards, Votes.MaxMembers));
        var forced = ConfigurationSuccessors.AfterForcedRecovery(map.ToRecord(1).Configuration, store, 0, Rules.Protocol);
        var resumed = CellResumption.Advance(CellResumption.Advance(forced, Rules.Protocol), Rules.Protocol);

        Assert.False(ConfigurationSuccessors.MayFollow(map.ToRecord(1, epoch: 500_000), forced.Configuration, store));
        Assert.True(ConfigurationSuccessors.MayFollow(resumed, forced.Configuration, store));
    }

    [Fact]
    public void Only_cell_resumes_above_every_epoch_that_deletions_of_ranges_can_have_reached()
    {
        var lost = ConfigurationSuccessors.AfterBootstrap(Make.Configuration(), SampleMaps.ClusterId, Rules.Protocol)!;

        var resumed = CellResumption.ResumeAlone(lost, Rules.Protocol, Epochs.ClockOriginMs + 5_000_000);

        Assert.Equal(5000u, resumed.Configuration.Epoch);
    }

    [Fact]
    public void Restore_is_refused_when_a_newer_incarnation_of_the_cell_has_superseded_its_stores()
    {
        var map = SampleMaps.CreateMap();
        var returned = MapChange.Apply(map.ToRecord(0), map.With(map.Cells[0] with { Incarnation = 2000 }));

        var (restoring, reason) = CellChange.Plan(returned, new CellRequest(CellCommand.StartRestore), SampleMaps.ClusterId);
        var (accepted, _) = CellChange.Plan(returned, new CellRequest(CellCommand.AcceptLoss), SampleMaps.ClusterId);

        Assert.Null(restoring);
        Assert.Contains("outdated stores", reason);
        Assert.Equal(PlacementStatus.Merging, accepted!.Configuration.Placement.Status);
    }

    // Grows the cluster to two cells, and returns one key from each cell.
    private static async Task<string[]> GrowAsync(InProcessCluster cluster)
    {
        if (!cluster.IsUp(4))
            await cluster.AddCellAsync(1);
        await cluster.BalanceAsync();
        var (shards, keys) = (cluster.GetMap().Shards, Enumerable.Range(0, 100).Select(i => $"k{i}").ToArray());
        return
        [
            .. Enumerable.Range(0, 2).Select(cell => keys.First(key => shards[new Key(key).Shard(shards.Count)].Cell == cell)),
        ];
    }

    private static bool IsDone(OperationResult result) => result.Kind == ResultKind.Done;

    private static async Task<string?> ReadAsync(InProcessCluster cluster, int node, string key) =>
        (await UntilAsync(() => cluster.GetAsync(node, key), IsDone)).Value is { } value ? Encoding.UTF8.GetString(value) : null;

    // Polls until the refusal has the given reason. Other reasons occur while the nodes connect, but no get may succeed.
    private static Task<OperationResult> UntilRefusedAsync(InProcessCluster cluster, int node, string key, string reason) =>
        UntilAsync(
            () => cluster.GetAsync(node, key),
            result =>
            {
                Assert.Equal(ResultKind.Refused, result.Kind);
                return result.Message!.Contains(reason, StringComparison.Ordinal);
            }
        );

    private static async Task<OperationResult> UntilAsync(Func<Task<OperationResult>> run, Predicate<OperationResult> condition)
    {
        OperationResult result = default;
        await Polling.UntilAsync(async () => condition(result = await run()), () => $"{result.Message}");
        return result;
    }
}
