using Firecloud.Lab.Faults;
using Firecloud.Lab.Runs;
using Xunit;

namespace Firecloud.IntegrationTests.Lab;

/// <summary>
/// Tests when the harness repeats a scenario because the machine stalled. In these tests, a client may go 250 ms without a
/// response, and a longer gap begins at 1,000 ms.
/// </summary>
public sealed class SpoiledScenarioTests
{
    private const long EndUs = 4_000_000;

    private static readonly Interval Gap = Ms(1000, 1400);
    private static readonly Interval Stall = Ms(1100, 1300);

    [Theory]
    [InlineData(true, 1100, 1300)]
    [InlineData(true, 1200, 1300, 1000, 1100)]
    [InlineData(false)]
    [InlineData(false, 1100, 1250)] // Too short
    [InlineData(false, 2000, 3000)] // At another time
    [InlineData(false, 500, 1100)] // Mostly before the gap
    [InlineData(false, 1100, 1200, 1100, 1200, 1120, 1220)] // Both cores and the disk at the same time
    public void Scenario_is_repeated_only_if_machine_stalls_explain_its_missed_latency_target(
        bool expected,
        params int[] stallsMs
    ) => Assert.Equal(expected, Run([Gap], [.. stallsMs.Chunk(2).Select(stall => Ms(stall[0], stall[1]))]).IsSpoiled);

    [Fact]
    public void Scenario_fails_if_a_machine_stall_explains_only_one_of_two_outages() =>
        Assert.Equal("missed a target", Run([Gap, Ms(2000, 2300)], [Stall]).Verdict);

    [Fact]
    public void Scenario_with_a_failure_or_a_client_error_is_never_attributed_to_a_stall()
    {
        var spoiled = Run([Gap], [Stall]);
        Assert.False((spoiled with { CheckerVerdict = "Violation" }).IsSpoiled);
        Assert.False((spoiled with { CheckerVerdict = "Undecided" }).IsSpoiled);
        Assert.False((spoiled with { Problems = ["a write was lost"] }).IsSpoiled);
        Assert.False((spoiled with { MissedHealthTargets = ["a healthy node was reported"] }).IsSpoiled);
        Assert.False(Run([Gap], [Stall], new Sample(0, Stall.FromUs, Stall.ToUs, "NOQUORUM", false)).IsSpoiled);
    }

    [Theory]
    [InlineData("ok", "ok")]
    [InlineData("missed a target", "missed")]
    [InlineData("FAILED", "violation")]
    [InlineData("ok when repeated", "spoiled", "spoiled", "ok")]
    [InlineData("missed a target", "spoiled", "missed")]
    [InlineData("FAILED", "spoiled", "violation")]
    [InlineData("spoiled in every attempt", "spoiled", "spoiled", "spoiled")]
    public async Task Repeater_retries_up_to_twice_when_stalls_spoil_a_scenario(string verdict, params string[] attempts)
    {
        var remaining = new Queue<string>(attempts);
        var result = await ScenarioRepeater.RunAsync(_ =>
            Task.FromResult(
                remaining.Dequeue() switch
                {
                    "ok" => Run([], [Stall]),
                    "missed" => Run([Gap], []),
                    "spoiled" => Run([Gap], [Stall]),
                    _ => Run([Gap], [Stall]) with { CheckerVerdict = "Violation" },
                }
            )
        );
        Assert.Empty(remaining);
        Assert.Equal(verdict, result.Verdict);
        Assert.Equal(attempts.Count(attempt => attempt == "spoiled"), result.SpoiledAttempts.Count);
        Assert.Equal(attempts[^1] == "ok", result.MissedTargets.Count == 0);
    }

    private static Interval Ms(int from, int to) => new(from * 1000L, to * 1000L);

    // Evaluates a client that completes an operation every 10 ms, except during the gaps.
    private static ScenarioResult Run(Interval[] gaps, Interval[] stalls, params Sample[] errors)
    {
        var samples = Enumerable
            .Range(0, 400)
            .Select(step => step * 10_000L)
            .Where(at => !gaps.Any(gap => at > gap.FromUs && at < gap.ToUs))
            .Select(at => new Sample(0, at, at, null, false))
            .Concat(errors)
            .OrderBy(sample => sample.ReturnUs)
            .ToList();
        var expected = ExpectedAvailability.Compute([1], [], samples, 0, EndUs);
        return new ScenarioResult
        {
            Scenario = "test",
            Description = "",
            Store = "firecloud",
            Members = 1,
            Seed = 0,
            TargetMs = 250,
            RecoveryTargetMs = 1000,
            AlwaysServed = "M",
            Clients = [GapAnalyzer.Analyze(0, 1, samples, expected, EndUs)],
            ClientsWithoutStalls = [GapAnalyzer.Analyze(0, 1, samples, expected, EndUs, stalls)],
            Operations = samples.Count,
            CheckerVerdict = "Ok",
            StallMs = 0,
            Problems = [],
        };
    }
}
