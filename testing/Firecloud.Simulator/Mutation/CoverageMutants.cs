// Mutants (deliberately broken variants) of the rules that ensure that range reads and watches cover every shard across cells.
using Firecloud.Protocol.Safety;
using Firecloud.Simulator.Options;

namespace Firecloud.Simulator.Mutation;

internal static class CoverageMutants
{
    public static IReadOnlyList<Mutant> All { get; } =
    [ForRanges<ListOnlySource>(), ForRanges<ListOnlyTarget>(), ForWatches<ReportFromBothCells>()];

    private static Mutant ForRanges<T>()
        where T : RangeRules, new() =>
        new(typeof(T).Name, () => new Rules { Ranges = new T() }) { PreferredSwarm = MoveSwarms.Ranges };

    private static Mutant ForWatches<T>()
        where T : WatchRules, new() =>
        new(typeof(T).Name, () => new Rules { Watches = new T() }) { PreferredSwarm = MoveSwarms.Watches };

    private sealed class ListOnlySource : RangeRules
    {
        public override bool CoversShard(bool isServed, uint? imported, uint? exported) => isServed || exported is not null;
    }

    private sealed class ListOnlyTarget : RangeRules
    {
        public override bool CoversShard(bool isServed, uint? imported, uint? exported) => isServed || imported is not null;
    }

    private sealed class ReportFromBothCells : WatchRules
    {
        public override bool MayReport(bool servedAtFullRead, bool servesNow) => true;
    }
}
