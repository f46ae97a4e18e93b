using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;
using Firecloud.Tests.Collections;
using Xunit;

namespace Firecloud.Tests.Protocol.Transactions;

public sealed class PipelineSplitTests
{
    private static readonly ClusterMap Map = new(
        1,
        [new Cell(0, CellState.Active, null!), new Cell(1, CellState.Active, null!)],
        [new ShardLocation(0, 0), new ShardLocation(1, 1)]
    );

    private readonly GroupHarness _harness = new(1000, map: Map);

    [Theory]
    [InlineData(2, 3, true)]
    [InlineData(2, 4, false)]
    [InlineData(1, 3, false)]
    public void Only_a_short_pipeline_across_cells_is_split_from_the_start(int cells, int commands, bool isSplit)
    {
        Assert.Equal(isSplit, Put(CreateKeys(cells, commands)).IsSplit);
        Assert.Equal(isSplit, _harness.Rounds == 0);
    }

    [Theory]
    [InlineData(2, 1, false)]
    [InlineData(2, 2, true)]
    [InlineData(1, 5, false)]
    public void Pipeline_across_cells_is_split_without_locks_or_writes_after_two_conflicts(int cells, int conflicts, bool isSplit)
    {
        var keys = CreateKeys(cells, 6);
        HashSet<Key> locked = [];
        _harness.Intercept = (key, operation) =>
        {
            if (operation.Kind == OperationKind.Lock && key == keys[0] && conflicts-- > 0)
                return new OperationResult(ResultKind.Done) { Outcome = Outcome.Conflict };
            if (operation.Kind == OperationKind.Lock)
                locked.Add(key);
            if (operation.Kind == OperationKind.Finish)
                locked.Remove(key);
            return null;
        };

        var pipeline = Put(keys);

        Assert.Equal(isSplit, pipeline.IsSplit);
        Assert.Equal(isSplit ? 0 : keys.Length, pipeline.CompletedCount);
        Assert.Equal(pipeline.CompletedCount, keys.Count(_harness.Values.ContainsKey));
        Assert.Empty(locked);
    }

    private static Key[] CreateKeys(int cells, int count)
    {
        var keysByCell = Enumerable.Range(0, 100).Select(i => new Key($"k{i}")).ToLookup(key => Map.Locate(key).Cell);
        return [.. Enumerable.Range(0, count).Select(i => keysByCell[i % cells].ElementAt(i))];
    }

    private Pipeline Put(Key[] keys) => _harness.RunPipeline(keys.Select(key => (key, Operation.Put([1]))));
}
