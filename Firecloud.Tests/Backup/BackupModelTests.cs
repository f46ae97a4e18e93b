using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.Backup;

public sealed class BackupModelTests(ITestOutputHelper output)
{
    private const int Schedules = 4000;

    public static TheoryData<BackupMutant> Mutants => [.. Enum.GetValues<BackupMutant>().Where(m => m != BackupMutant.None)];

    [Fact]
    public void Model_finds_no_partial_transaction_when_all_rules_are_followed()
    {
        var backupsWithJournal = 0;
        for (var seed = 0; seed < Schedules; seed++)
        {
            var model = new BackupModel(seed, BackupMutant.None);
            var violation = model.Run();
            Assert.True(violation is null, $"seed {seed}: {violation}");
            backupsWithJournal += model.BackupsWithJournal;
        }
        Assert.InRange(backupsWithJournal, Schedules, int.MaxValue);
    }

    [Theory]
    [MemberData(nameof(Mutants))]
    public void Model_finds_a_violation_when_a_rule_is_broken(BackupMutant mutant)
    {
        for (var seed = 0; seed < Schedules; seed++)
        {
            if (new BackupModel(seed, mutant).Run() is not { } violation)
                continue;
            output.WriteLine($"seed {seed}: {violation}");
            return;
        }
        Assert.Fail($"None of {Schedules} schedules found the mutant {mutant}.");
    }
}
