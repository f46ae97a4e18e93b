using Firecloud.Protocol.Model;

namespace Firecloud.Tests.Wire;

/// <summary>Generates random locks and operations of transactions.</summary>
internal static class RandomTransactions
{
    /// <summary>Returns a lock whose slot version may name a member that the cluster does not have.</summary>
    public static TransactionLock NextLock(Random random, RecordVersion version)
    {
        var ballot = new Ballot((uint)random.Next(1, 4), (ulong)random.Next(), random.Next(Votes.MaxMembers), 1);
        var (slotVersion, priority) = (new RecordVersion(ballot, (ulong)random.Next()), random.NextInt64(1, long.MaxValue));
        return new TransactionLock(NextId(random), slotVersion, priority, random.Next(1, TransactionLock.MaxTimeoutMs + 1))
        {
            Version = version,
            WallMs = random.NextInt64(1L << 50),
        };
    }

    public static Operation NextOperation(Random random, RecordVersion version) =>
        random.Next(6) switch
        {
            0 => TransactionStep.CreateLock(NextLock(random, version), random.NextInt64(long.MinValue, long.MaxValue)),
            1 => TransactionStep.CreatePeek(random.NextInt64(long.MinValue, long.MaxValue)),
            2 => TransactionStep.CreateCheck(version),
            3 => TransactionStep.CreateFinish(NextId(random), null),
            4 => TransactionStep.CreateFinish(NextId(random), new(default, default, null, ValueKind.String, 0, 0)),
            _ => TransactionStep.CreateFinish(
                NextId(random),
                new(default, default, [1], ValueKind.String, random.NextInt64(1, long.MaxValue), random.Next(2) * 500)
            ),
        };

    // There are few different IDs, so that a Finish often matches an earlier Lock.
    private static TransactionId NextId(Random random) =>
        new(random.Next(2) == 0 ? 1 : UInt128.MaxValue, random.Next(2) == 0 ? 0 : ulong.MaxValue);
}
