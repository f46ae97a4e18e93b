using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Cells;

public sealed class GroupsAcrossCellsTests
{
    private static readonly ClusterMap Map = SampleMaps.CreateSealedMap().Release(source: 0);

    private readonly GroupQueue _queue;

    public GroupsAcrossCellsTests()
    {
        var name = UInt128.Zero;
        _queue = new GroupQueue(
            new TransactionContext(() => 0, () => ++name, () => new SizeLimits(100, 1 << 20), () => Map),
            5000
        );
    }

    [Theory, InlineData(-1, 6), InlineData(0, 4), InlineData(1, 4)]
    public void Command_group_needs_few_rounds_for_500_commands_and_refuses_only_those_of_a_failed_cell(
        int failedCell,
        int maxRounds
    )
    {
        var pipeline = new TestPipeline([.. Enumerable.Range(0, 500).Select(StoreFixture.KeyOf)]);
        var (group, rounds) = (_queue.Add(pipeline)!, 0);
        foreach (var phase in group.Run(finish: _ => { }))
        {
            if (phase == Phase.Evaluation)
            {
                var use = group.Current.Command.Keys[0];
                group.Workspace.Run(use.Key, use.MayWrite ? Make.Put("v") : Operation.Get);
                continue;
            }
            phase.Results = [.. phase.Requests.Select(request => GetResult(request.Key))];
            rounds++;
        }

        Assert.InRange(rounds, 1, maxRounds);
        Assert.All(pipeline.Commands, command => Assert.Equal(GetResult(command.Keys[0].Key).Kind, command.Result?.Kind));

        OperationResult GetResult(Key key) =>
            Map.Locate(key).Cell == failedCell
                ? OperationResult.Refused(RefusalCode.NoQuorum, "The cell is down.")
                : OperationResult.Applied with
                {
                    Version = Make.Version(1, 1),
                };
    }

    [Fact]
    public void Pipeline_waits_only_for_a_command_group_that_uses_the_same_cells()
    {
        var shared = SampleMaps.GetKeys(SampleMaps.PinnedShard).First();
        Assert.NotNull(_queue.Add(new TestPipeline(shared, SampleMaps.MovedKey)));
        Assert.NotNull(_queue.Add(new TestPipeline(shared)));
        Assert.Null(_queue.Add(new TestPipeline(shared)));
    }

    private sealed class TestPipeline(params Key[] keys)
        : Pipeline([.. keys.Select((key, i) => new AtomicCommand { Keys = { new KeyUse(key, i % 2 == 0, true) } })], priority: 1)
    {
        public override void Complete() { }
    }
}
