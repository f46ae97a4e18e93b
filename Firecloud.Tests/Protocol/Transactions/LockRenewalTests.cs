using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;
using Firecloud.Tests.Collections;
using Xunit;

namespace Firecloud.Tests.Protocol.Transactions;

/// <summary>Tests which locks a command group renews.</summary>
public sealed class LockRenewalTests
{
    [Theory, InlineData(true, 3, 3), InlineData(true, 100, 16), InlineData(false, 3, 0)]
    public void Group_renews_the_first_locks_of_a_script_until_it_commits(bool isScript, int keys, int renewed)
    {
        var harness = new GroupHarness(10_000) { RunsScripts = isScript };
        List<(Key, Operation)> expected = [];
        harness.Intercept = (key, operation) =>
        {
            if (operation.Kind != OperationKind.Lock)
                return null;
            var version = new RecordVersion(new Ballot(1, 1, 0, 1), 1000 + (ulong)expected.Count);
            expected.Add((key, new CheckOperation(version)));
            return OperationResult.Applied with { ValueKnown = true, Chosen = version };
        };
        List<(CommandGroup Group, Phase Renewal)> evaluations = [];
        harness.OnEvaluation = group => evaluations.Add((group, group.CreateRenewal()));

        harness.RunCommands([
            [.. Enumerable.Range(0, keys).Select(i => (new Key($"k{i}"), Operation.Put([1])))],
        ]);

        var (group, renewal) = Assert.Single(evaluations);
        Assert.Equal(isScript, group.NeedsRenewals);
        Assert.Equal(expected.Take(renewed), renewal.Requests);
        Assert.Empty(group.CreateRenewal().Requests);
    }
}
