// Tests how far the epoch advances when a backup is restored. The expected bounds are documented in docs/operations/backups.md
// under "Fencing tokens after data loss".
using CsCheck;
using Firecloud.Protocol.Model;
using Xunit;

namespace Firecloud.Tests.Protocol.Model;

public class EpochsTests
{
    private static readonly DateTimeOffset Start = new(2027, 1, 1, 0, 0, 0, TimeSpan.Zero);

    private static readonly Gen<uint> AnyEpoch = Gen.OneOf(Gen.UInt[1, 100], Gen.UInt[1, uint.MaxValue]);

    [Fact]
    public void Restore_skips_more_epochs_than_255_forced_recoveries_regardless_of_the_clock() =>
        Gen.Select(AnyEpoch, Gen.DateTimeOffset, Gen.DateTimeOffset)
            .Sample(
                (epoch, savedAt, now) => AfterRestore(epoch, savedAt, now) > epoch + (255L * Epochs.ForcedRecoveryJump) + 1023
            );

    [Fact]
    public void Restore_advances_the_configuration_epoch_by_one_for_each_second_since_the_backup() =>
        Gen.Select(AnyEpoch, Gen.Int[0, 100_000_000], Gen.Int[1, 100_000_000])
            .Sample(
                (epoch, age, pause) =>
                    AfterRestore(epoch, Start, Start.AddSeconds(age + pause))
                    == AfterRestore(epoch, Start, Start.AddSeconds(age)) + pause
            );

    [Fact]
    public void Later_restore_gets_a_higher_epoch_than_an_earlier_one_even_from_an_older_backup()
    {
        var newerBackup = AfterRestore(5000, Start.AddDays(-1), Start);
        var olderBackup = AfterRestore(1, Start.AddDays(-30), Start.AddSeconds(1));
        Assert.True(olderBackup > newerBackup);
    }

    [Fact]
    public void Epoch_stays_within_its_limit_after_7900_successive_restores()
    {
        var epoch = 1L;
        for (var generation = 0; generation < 7900; generation++)
            epoch = AfterRestore((uint)epoch + 2, Start.AddMinutes(generation), Start.AddMinutes(generation + 1));
        Assert.InRange(epoch, 7900L * Epochs.RestoreJump, Epochs.MaxRestored);
    }

    private static long AfterRestore(uint epoch, DateTimeOffset savedAt, DateTimeOffset now) =>
        Epochs.AfterRestore(epoch, savedAt.ToUnixTimeMilliseconds(), now.ToUnixTimeMilliseconds());
}
