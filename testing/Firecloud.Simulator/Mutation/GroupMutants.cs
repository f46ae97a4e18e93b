// Mutants (deliberately broken variants) of the rules for Redis command groups and write fencing. Each class disables one rule.
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;
using Firecloud.Simulator.Options;

namespace Firecloud.Simulator.Mutation;

internal static class GroupMutants
{
    public static IReadOnlyList<Mutant> All { get; } =
    [
        Create<KeepWrongGuess>(GroupSwarms.Scripts),
        Create<WatchIgnoresGroup>(GroupSwarms.Watches),
        Create<WatchIgnoresDeletion>(GroupSwarms.Watches),
        Create<KeepAbortedWrites>(GroupSwarms.Scripts),
        CreateForFences<SkipFenceAfterEviction>(),
    ];

    private static Mutant Create<T>(Swarm swarm)
        where T : GroupRules, new() => new(typeof(T).Name, () => new Rules { Groups = new T() }) { PreferredSwarm = swarm };

    private static Mutant CreateForFences<T>()
        where T : AtMostOnceRules, new() =>
        new(typeof(T).Name, () => new Rules { AtMostOnce = new T() }) { PreferredSwarm = GroupSwarms.Fences };

    private sealed class KeepWrongGuess : GroupRules
    {
        public override bool IsGuessRight(in OperationResult guess, in OperationResult read) => true;
    }

    private sealed class WatchIgnoresGroup : GroupRules
    {
        public override bool HasChanged(in OperationResult watched, in OperationResult read, bool isChangedInGroup) =>
            base.HasChanged(watched, read, isChangedInGroup: false);
    }

    private sealed class WatchIgnoresDeletion : GroupRules
    {
        public override bool HasChanged(in OperationResult watched, in OperationResult read, bool isChangedInGroup) =>
            isChangedInGroup || watched.Version != read.Version;
    }

    private sealed class KeepAbortedWrites : GroupRules
    {
        public override void Undo(KeyTransaction changes, KeyTransaction savepoint) { }
    }

    // With this mutant, the shard owner fails to fence (cancel) a write if the write's deduplication entry may have been evicted.
    // The owner reports an unknown outcome instead, so the connection that waits for the fence stays blocked.
    private sealed class SkipFenceAfterEviction : AtMostOnceRules
    {
        public override bool MayHaveBeenEvicted(Record latest, Request request) =>
            base.MayHaveBeenEvicted(latest, request with { Operation = Operation.Delete() });
    }
}
