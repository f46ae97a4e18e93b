using Firecloud.Protocol.Model;

namespace Firecloud.Tests.Wire;

/// <summary>Generates random transaction locks and transaction operations.</summary>
internal static class RandomTransactions
{
    /// <summary>
    /// Returns a random transaction lock. The ballot in the lock may refer to a member that is not in the cluster.
    /// </summary>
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
            0 => TransactionStep.CreateLock(
                NextLock(random, version),
                random.NextInt64(long.MinValue, long.MaxValue),
                random.Next(2) == 0
            ),
            1 => TransactionStep.CreatePeek(random.NextInt64(long.MinValue, long.MaxValue), random.Next(2) == 0),
            2 => new CheckOperation(version),
            3 => TransactionStep.CreateFinish(NextId(random), null),
            4 => TransactionStep.CreateFinish(NextId(random), new(default, default, null, ValueKind.String, 0, 0)),
            _ => TransactionStep.CreateFinish(
                NextId(random),
                new(default, default, [1], ValueKind.String, random.NextInt64(1, long.MaxValue), random.Next(2) * 500)
            ),
        };

    // Draws from a small set of IDs, so that a random Finish operation often belongs to the same transaction as an earlier Lock.
    private static TransactionId NextId(Random random) =>
        new(random.Next(2) == 0 ? 1 : UInt128.MaxValue, random.Next(2) == 0 ? 0 : ulong.MaxValue);
}
