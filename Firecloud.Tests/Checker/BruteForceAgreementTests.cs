// Tests that the linearizability checker and a brute-force search agree on small random histories. Up to three results in each
// history are altered, and the tests verify that both linearizable and non-linearizable histories occur often.
using Firecloud.TestSupport.Checker;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.Checker;

public class BruteForceAgreementTests(ITestOutputHelper output)
{
    private const int Seed = 20_26;

    [Theory, Trait("Category", "Soak")]
    [InlineData(false, 7)]
    [InlineData(true, 5)]
    public void Checker_and_brute_force_agree_on_many_histories(bool versions, int operations) =>
        Checker_and_brute_force_agree_on_random_histories(versions, histories: 8_000, operations);

    [Theory]
    [InlineData(false, 2_000, 7)]
    [InlineData(true, 2_000, 5)]
    [Trait("Category", "Extended")]
    public void Checker_and_brute_force_agree_on_random_histories(bool versions, int histories, int operations)
    {
        var (linearizableCount, violationCount, onlyByVersion) = (0, 0, 0);
        for (var i = 0; i < histories; i++)
        {
            var seed = Seed + i;
            var history = SmallHistory(seed, versions, operations);
            var byValue = BruteForce.IsLinearizable(history, useVersions: false);
            var byVersion = BruteForce.IsLinearizable(history, useVersions: true);
            AssertVerdict(byVersion, history, new CheckerOptions(), seed);
            AssertVerdict(byVersion, history, new CheckerOptions { PruneByVersions = false }, seed);
            AssertVerdict(byValue, history, new CheckerOptions { UseVersions = false }, seed);
            Assert.True(byValue || !byVersion, $"Seed {seed}: the history is linearizable with versions but not without them.");
            if (byVersion)
                linearizableCount++;
            else
                violationCount++;
            if (byValue && !byVersion)
                onlyByVersion++;
        }
        output.WriteLine(
            $"Seed {Seed}: {linearizableCount} histories are linearizable and {violationCount} are not, {onlyByVersion} of them only because of versions."
        );
        Assert.True(
            linearizableCount > histories / 5 && violationCount > histories / 5,
            $"The sample is unbalanced: {linearizableCount} histories are linearizable and {violationCount} are not."
        );
        Assert.True(
            !versions || onlyByVersion > histories / 50,
            $"Only {onlyByVersion} histories have a violation that only versions reveal."
        );
    }

    [Fact]
    public void Counterexample_is_a_non_linearizable_history_without_redundant_reads()
    {
        var found = 0;
        for (var seed = Seed; found < 400; seed++)
        {
            var history = SmallHistory(seed, versions: seed % 2 == 0, operations: 6);
            var result = LinearizabilityChecker.Check(history);
            if (result.IsOk)
                continue;
            found++;
            Assert.False(BruteForce.IsLinearizable(result.Counterexample, useVersions: true), $"seed {seed}\n{result}");
            foreach (var read in result.Counterexample.Where(RegisterModel.IsReadOnly))
            {
                var withoutRead = result.Counterexample.Except([read]).ToList();
                Assert.True(
                    BruteForce.IsLinearizable(withoutRead, true),
                    $"seed {seed}\n{result}\nThe counterexample does not need this read: {read}"
                );
            }
        }
    }

    private static void AssertVerdict(bool linearizable, List<Operation> history, CheckerOptions options, int seed)
    {
        var result = LinearizabilityChecker.Check(history, options with { Shrink = false });
        var expected = linearizable ? Verdict.Ok : Verdict.Violation;
        Assert.True(
            expected == result.Verdict,
            $"Seed {seed}, {options}: brute force returned {expected}, but the checker returned {result}\n{string.Join("\n", history)}"
        );
    }

    private static List<Operation> SmallHistory(int seed, bool versions, int operations)
    {
        var random = new Random(seed);
        var history = new RegisterSimulation(
            new SimulationOptions(seed)
            {
                Operations = operations,
                Clients = random.Next(1, 5),
                Keys = 1,
                UnknownRate = random.Next(3) * 0.2,
                Versions = versions,
                FewValues = true,
            }
        ).Run().ToList();
        for (var changes = random.Next(4); changes > 0; changes--)
        {
            var i = random.Next(history.Count);
            history[i] = history[i] with { Response = Mutate(history[i].Response, random) };
        }
        return history;
    }

    private static Response Mutate(Response result, Random random) =>
        random.Next(6) switch
        {
            0 => result with { Outcome = result.Outcome == Outcome.Refused ? Outcome.Unknown : Outcome.Refused },
            1 when result.Applied is { } applied => result with { Applied = !applied },
            2 when result.Number is { } number => result with { Number = number + 1 },
            3 or 4 when result.Version is { } v => result with
            {
                Version = HistoryVersion.Of(Math.Max(3, v.Sequence + (ulong)random.Next(5)) - 2),
            },
            _ when result.ValueKnown => result with { Value = new[] { "a", "b", "1", null }[random.Next(4)] },
            _ => result,
        };
}
