// Mutants (deliberately broken variants) of SuspensionRules, which suspend a cell after state loss. Each class disables one rule.
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;
using Firecloud.Simulator.Options;

namespace Firecloud.Simulator.Mutation;

internal static class SuspensionMutants
{
    public static IReadOnlyList<Mutant> All { get; } =
    [Create<BootstrapOverLostCell>(), Create<ServeAfterForcedRecovery>(), Create<ResumeInNextEpoch>()];

    private static Mutant Create<T>()
        where T : SuspensionRules, new() =>
        new(typeof(T).Name, () => new Rules { Suspension = new T() }) { PreferredSwarm = MoveSwarms.Losses };

    private sealed class BootstrapOverLostCell : SuspensionRules
    {
        public override bool ReplacesLostCell(ulong declaredClusterId) => false;
    }

    private sealed class ServeAfterForcedRecovery : SuspensionRules
    {
        public override bool MayHaveForgottenMove(Placement placement, ulong declaredClusterId) => false;
    }

    private sealed class ResumeInNextEpoch : SuspensionRules
    {
        public override uint GetResumeEpoch(uint current, ClusterMap map) => current + 1;
    }
}
