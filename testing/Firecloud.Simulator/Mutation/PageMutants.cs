// Mutants (deliberately broken variants) of the rules for garbage-collecting, backing up and restoring collections that are
// stored as B-trees. Each class disables one rule.
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;
using Firecloud.Simulator.Engine;
using Firecloud.Simulator.Options;

namespace Firecloud.Simulator.Mutation;

internal static class PageMutants
{
    public static IReadOnlyList<Mutant> All { get; } =
    [
        Create<CollectorIgnoresLock>(TreeSwarms.Races) with
        {
            CreateRules = () => new Rules { Pages = new CollectorIgnoresLock(), Transactions = new MarkedGetIgnoresLock() },
        },
        Create<CollectorSkipsMissingPage>(TreeSwarms.Races),
        Create<CollectorSkipsFirstBackupCheck>(TreeSwarms.Backups),
        Create<CollectorSkipsSecondBackupCheck>(TreeSwarms.Backups),
        Create<BackupEndsBeforePages>(TreeSwarms.Backups),
        CreateForRestores<RestoreKeepsTreeId>(),
        CreateForRestores<RestoreWithoutVerification>(),
    ];

    private static Mutant Create<T>(Swarm swarm)
        where T : PageRules, new() => new(typeof(T).Name, () => new Rules { Pages = new T() }) { PreferredSwarm = swarm };

    private static Mutant CreateForRestores<T>()
        where T : TransactionRules, new() =>
        new(typeof(T).Name, () => new Rules { Transactions = new T() }) { PreferredSwarm = TreeSwarms.Backups };

    private sealed class CollectorIgnoresLock : PageRules
    {
        public override Operation CreateRootRead() => Operation.Get with { Delta = 1 };
    }

    private sealed class MarkedGetIgnoresLock : TransactionRules
    {
        public override bool IsBlocked(Record record, Operation operation) =>
            operation is not { IsGet: true, Delta: 1 } && base.IsBlocked(record, operation);
    }

    private sealed class CollectorSkipsMissingPage : PageRules
    {
        public override bool IsWalkComplete(int unreadablePages) => true;
    }

    private sealed class CollectorSkipsFirstBackupCheck : PageRules
    {
        public override bool AllowsRootRead(byte[]? backups) => true;
    }

    private sealed class CollectorSkipsSecondBackupCheck : PageRules
    {
        public override bool AllowsDeletion(byte[]? backups) => true;
    }

    // This mutant reuses the B-tree ID from the backup. A constant can represent that ID, because every restore in a simulation
    // run uses the same saved collection.
    private sealed class RestoreKeepsTreeId : TransactionRules
    {
        public override UInt128 GetRestoredTreeId(UInt128 random) => 1;
    }

    private sealed class RestoreWithoutVerification : TransactionRules
    {
        public override bool IsStillRegistered((Guid Id, int Attempt) found, (Guid Id, int Attempt) added) => true;
    }
}
