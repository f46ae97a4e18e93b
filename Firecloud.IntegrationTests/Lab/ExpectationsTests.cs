using Firecloud.Lab.Faults;
using Firecloud.Lab.Report;
using Firecloud.Lab.Runs;
using Xunit;

namespace Firecloud.IntegrationTests.Lab;

/// <summary>
/// Tests two calculations of the fault-injection harness: which clients must be served during a fault, and the longest interval
/// without a successful operation.
/// </summary>
public class ExpectationsTests
{
    private static readonly int[] WeightedVotes = [2, 1, 1, 1];
    private static readonly int[] EqualVotes = [1, 1, 1, 1];

    // Sums the nodes that can serve requests over all 64 combinations of failed links among four nodes. RouterTests measures the
    // same totals with the real routing code.
    [Theory]
    [InlineData(true, 212)]
    [InlineData(false, 200)]
    public void Availability_model_counts_the_serving_nodes_correctly_for_all_combinations_of_failed_links(
        bool weighted,
        int serving
    )
    {
        var links = (from u in Enumerable.Range(0, 4) from v in Enumerable.Range(0, 4) where u < v select (u, v)).ToArray();
        var count = 0;
        for (var state = 0; state < 64; state++)
        {
            var failedLinks = links.Where((_, i) => (state >> i & 1) == 0).SelectMany(l => new[] { l, (l.v, l.u) });
            count += CountServingNodes(failedLinks, weighted ? WeightedVotes : EqualVotes);
        }
        Assert.Equal(serving, count);
    }

    [Fact]
    public void Availability_model_matches_the_known_total_over_all_combinations_of_one_way_link_failures()
    {
        var directedLinks = (
            from u in Enumerable.Range(0, 4)
            from v in Enumerable.Range(0, 4)
            where u != v
            select (u, v)
        ).ToArray();
        Assert.Equal(
            10_624,
            Enumerable
                .Range(0, 4096)
                .Sum(state => CountServingNodes(directedLinks.Where((_, i) => (state >> i & 1) == 0), WeightedVotes))
        );
    }

    [Fact]
    public void Node_that_is_not_fully_running_is_not_expected_to_serve_or_vote()
    {
        var situation = FaultState.Healthy(4).With(CreateFault(FaultKind.Kill, 0)).With(CreateFault(FaultKind.Pause, 1));
        Assert.Equal("", ServingNodeNames(situation));
        Assert.Equal("abc", ServingNodeNames(situation.With(CreateFault(FaultKind.Resume, 1))));
        var starting = situation.With(CreateFault(FaultKind.Start, 0));
        Assert.Equal("", ServingNodeNames(starting));
        Assert.Equal("Mbc", ServingNodeNames(starting.WithNodeReady(0)));
        Assert.True(starting.WithNodeReady(0).With(CreateFault(FaultKind.Resume, 1)).IsHealthy);
        Assert.Equal("Mabc", ServingNodeNames(FaultState.Healthy(4).With(CreateFault(FaultKind.FillDisk, 0))));
        Assert.False(FaultState.Healthy(4).With(CreateFault(FaultKind.FillDisk, 0)).IsHealed);
    }

    [Fact]
    public void Node_is_expected_to_serve_during_a_network_change_only_if_it_has_a_quorum_before_and_after()
    {
        var changes = new[] { new AppliedFault(1000, 1100, Split()), new AppliedFault(5000, 5200, Heal()) };
        var expected = ExpectedAvailability.Compute(WeightedVotes, changes, [], -500, 9000);
        Assert.Equal([new Interval(-500, 9000)], expected.RequiredIntervals(0));
        Assert.Equal([new Interval(-500, 1000), new Interval(5200, 9000)], expected.RequiredIntervals(2));
        Assert.Equal([new Interval(-500, 9000)], expected.RequiredIntervals(4));
        Assert.Equal(5200, expected.HealthyFromUs);
        Assert.Equal([new Interval(1100, 5200)], expected.UnhealthyIntervals);
        Assert.Equal("Ma", expected.AlwaysServed(4, 9000));
    }

    [Fact]
    public void Restarted_node_is_required_to_be_available_only_after_its_first_successful_operation()
    {
        var changes = new[]
        {
            new AppliedFault(1000, 1000, CreateFault(FaultKind.Kill, 0, 1)),
            new AppliedFault(2000, 2000, CreateFault(FaultKind.Start, 0, 1)),
        };
        Sample[] samples =
        [
            SuccessSample(0, 900, 1990),
            SuccessSample(2, 2500, 2600),
            SuccessSample(0, 2500, 3000),
            SuccessSample(1, 2900, 4000),
        ];
        var expected = ExpectedAvailability.Compute(WeightedVotes, changes, samples, 0, 9000);
        Assert.Equal([new Interval(0, 1000), new Interval(3000, 9000)], expected.RequiredIntervals(0));
        Assert.Equal([new Interval(0, 1000), new Interval(4000, 9000)], expected.RequiredIntervals(1));
        Assert.Equal([new Interval(0, 1000), new Interval(3000, 9000)], expected.RequiredIntervals(2));
        Assert.Equal(4000, expected.HealthyFromUs);
        Assert.Equal([1000L, 2000L], expected.StartupTimesUs);
    }

    [Fact]
    public void Cluster_is_not_considered_healthy_if_a_restarted_node_never_serves()
    {
        var expected = ExpectedAvailability.Compute(
            WeightedVotes,
            [new AppliedFault(1000, 1000, CreateFault(FaultKind.Restart, 1))],
            [],
            0,
            9000
        );
        Assert.Equal(9000, expected.HealthyFromUs);
        Assert.Equal([new Interval(0, 1000)], expected.RequiredIntervals(1));
        Assert.Equal(NodeState.Starting, expected.FaultStates[^1].Now.Node(1));
    }

    [Fact]
    public void Availability_gaps_are_measured_separately_during_and_after_a_fault()
    {
        var changes = new[] { new AppliedFault(0, 0, Split()), new AppliedFault(500_000, 500_000, Heal()) };
        // The partition heals at 500 ms. The client of the master node completes an operation every 10 ms, except between 300 ms
        // and 560 ms.
        var samples = SuccessesEvery10Ms(0, 0, 300_000)
            .Append(SuccessSample(0, 490_000, 560_000))
            .Concat(SuccessesEvery10Ms(0, 570_000, 900_000))
            // Node c refuses its client's requests from 5 ms until 590 ms, although the partition heals at 500 ms. The first
            // refusal takes 150 ms to arrive.
            .Append(RefusedSample(3, 5_000, 155_000))
            .Append(RefusedSample(3, 160_000, 161_000))
            .Concat(SuccessesEvery10Ms(3, 590_000, 900_000))
            .OrderBy(s => s.ReturnUs)
            .ToList();
        var expected = ExpectedAvailability.Compute(WeightedVotes, changes, samples, 0, 900_000);
        var m = GapAnalyzer.Analyze(0, 4, samples, expected, 900_000);
        Assert.Equal((200, 60, null, null), (m.FaultGapMs, m.HealedGapMs, m.RecoveryMs, m.SlowestRejectionMs));
        Assert.Equal(260, m.LongestGapMs);
        Assert.Empty(m.Errors);
        var c = GapAnalyzer.Analyze(3, 4, samples, expected, 900_000);
        Assert.Equal((null, 10, 90, 150), (c.FaultGapMs, c.HealedGapMs, c.RecoveryMs, c.SlowestRejectionMs));
        Assert.Equal(590, c.LongestGapMs);
        Assert.Equal("2 NOQUORUM", ClientResult.FormatErrors(c.Errors));
        Assert.Empty(c.Unexpected);
    }

    [Fact]
    public void Errors_count_as_unexpected_only_while_the_node_should_be_available()
    {
        var changes = new[] { new AppliedFault(100_000, 110_000, Split()), new AppliedFault(500_000, 510_000, Heal()) };
        // The client of node c (index 3) receives four errors. The second and third are expected: one overlaps the start of the
        // partition, and the other occurs while the node is reconnecting.
        Sample[] samples =
        [
            RefusedSample(3, 10_000, 20_000),
            RefusedSample(3, 90_000, 105_000),
            RefusedSample(0, 200_000, 210_000),
            RefusedSample(3, 520_000, 530_000),
            SuccessSample(3, 600_000, 610_000),
            RefusedSample(3, 620_000, 630_000),
        ];
        var expected = ExpectedAvailability.Compute(WeightedVotes, changes, samples, 0, 900_000);
        Assert.Equal("2 NOQUORUM", ClientResult.FormatErrors(GapAnalyzer.Analyze(3, 4, samples, expected, 900_000).Unexpected));
        Assert.Equal("1 NOQUORUM", ClientResult.FormatErrors(GapAnalyzer.Analyze(0, 4, samples, expected, 900_000).Unexpected));
    }

    [Fact]
    public void Availability_gap_covers_the_entire_run_when_a_client_is_never_served()
    {
        var expected = ExpectedAvailability.Compute(WeightedVotes, [], [], 0, 900_000);
        var result = GapAnalyzer.Analyze(1, 4, [], expected, 900_000);
        Assert.Equal((null, 900, 900), (result.FaultGapMs, result.HealedGapMs, result.LongestGapMs));
    }

    [Fact]
    public void ScenarioResult_reports_missed_targets_and_failures()
    {
        var healthyClient = new ClientResult
        {
            Client = "M",
            Done = 1,
            LongestGapMs = 5,
            FaultGapMs = 5,
            Errors = new Dictionary<string, int>(),
            Unexpected = new Dictionary<string, int>(),
        };
        var result = new ScenarioResult
        {
            Scenario = "x",
            Description = "x",
            Store = "firecloud",
            Members = 4,
            Seed = 1,
            TargetMs = 250,
            RecoveryTargetMs = 1000,
            AlwaysServed = "Mabc",
            Operations = 1,
            CheckerVerdict = "Ok",
            StallMs = 1,
            Problems = [],
            Clients = [healthyClient],
        };
        Assert.Empty(result.MissedTargets);
        Assert.Empty(result.Failures);
        Assert.Single((result with { Clients = [healthyClient with { FaultGapMs = 250 }] }).MissedTargets);
        Assert.Single((result with { Clients = [healthyClient with { HealedGapMs = 251 }] }).MissedTargets);
        Assert.Single((result with { Clients = [healthyClient with { SlowestRejectionMs = 1001 }] }).MissedTargets);
        Assert.Single((result with { Clients = [healthyClient with { RecoveryMs = 1000 }] }).MissedTargets);
        Assert.Single(
            (
                result with
                {
                    Clients = [healthyClient with { Unexpected = new Dictionary<string, int> { ["UNKNOWN"] = 2 } }],
                }
            ).MissedTargets
        );
        Assert.Single((result with { CheckerVerdict = "Violation" }).Failures);
        Assert.Single((result with { CheckerVerdict = "Undecided" }).Failures);
        Assert.Single((result with { Problems = ["node a did not come back"] }).Failures);
        Assert.Contains("| x        | Mabc ", LabTables.FormatRun([result]), StringComparison.Ordinal);
        Assert.EndsWith("| 1 ms  | –            | ok     |", LabTables.FormatRun([result]).TrimEnd(), StringComparison.Ordinal);
        Assert.EndsWith(
            "| 1 ms  | 246 ms       | ok     |",
            LabTables.FormatRun([result with { SlowestSyncMs = 245.7 }]).TrimEnd(),
            StringComparison.Ordinal
        );
        Assert.Contains(
            "| 5 ms (M) ",
            LabTables.FormatComparison([
                [result],
            ]),
            StringComparison.Ordinal
        );
    }

    private static int CountServingNodes(IEnumerable<(int From, int To)> failedLinks, int[] votes)
    {
        var situation = FaultState.Healthy(4).With(new Fault(FaultKind.Cut, "cut") { Arcs = [.. failedLinks] });
        return Enumerable.Range(0, 4).Count(n => situation.CanServe(n, votes));
    }

    private static string ServingNodeNames(FaultState situation) =>
        string.Concat(Enumerable.Range(0, 4).Where(n => situation.CanServe(n, WeightedVotes)).Select(n => Scenario.NodeNames[n]));

    private static Fault CreateFault(FaultKind kind, params int[] nodes) => new(kind, kind.ToString()) { Nodes = nodes };

    private static Fault Split() => ScenarioFile.Parse("x", "about x\nat 0 split Ma|bc\nat 1 heal\nend 2").Steps[0].Fault;

    private static Fault Heal() => ScenarioFile.Parse("x", "about x\nat 1 heal\nend 2").Steps[0].Fault;

    private static Sample SuccessSample(int client, long callUs, long returnUs) => new(client, callUs, returnUs, null, false);

    private static Sample RefusedSample(int client, long callUs, long returnUs) =>
        new(client, callUs, returnUs, "NOQUORUM", false);

    private static IEnumerable<Sample> SuccessesEvery10Ms(int client, long fromUs, long toUs)
    {
        for (var at = fromUs; at <= toUs; at += 10_000)
            yield return SuccessSample(client, at - 1000, at);
    }
}
