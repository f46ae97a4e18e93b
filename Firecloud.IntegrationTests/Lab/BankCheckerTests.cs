using Firecloud.Lab.Bank;
using Firecloud.Lab.Clients;
using Firecloud.TestSupport.Checker;
using Xunit;

namespace Firecloud.IntegrationTests.Lab;

public class BankCheckerTests
{
    private const int Successes = 100;
    private static readonly string[] Balanced = ["2100", "-100"];

    public static TheoryData<string> Reads => [".NET audits", "Redis audits", "backups", "final reads"];

    [Fact]
    public void BankChecker_passes_when_every_total_balance_is_correct() => Assert.Empty(CreateRun().Problems);

    [Theory, MemberData(nameof(Reads))]
    public void BankChecker_fails_when_one_read_has_a_wrong_total_balance(string kind)
    {
        var checker = CreateRun();
        checker.AddBalances(kind, ["1000", "999"]);
        Assert.Equal(
            $"{kind} found 1 violations; the first one: 2 accounts had a total of 1999, but 2 accounts with a total of 2000 were expected",
            Assert.Single(checker.Problems)
        );
    }

    [Fact]
    public void BankChecker_fails_when_an_account_is_missing_although_the_total_is_correct()
    {
        var checker = CreateRun();
        checker.AddBalances(BankChecker.Backups, ["2000", null]);
        Assert.Single(checker.Problems);
    }

    [Theory, MemberData(nameof(Reads)), InlineData(".NET transfers"), InlineData("Redis transfers")]
    public void BankChecker_fails_when_one_kind_of_operation_never_succeeds(string kind)
    {
        var checker = CreateRun(without: kind);
        checker.AddError(kind, "no quorum");
        var problem = Assert.Single(checker.Problems);
        Assert.StartsWith($"only 0 {kind} succeeded", problem, StringComparison.Ordinal);
        Assert.EndsWith("no quorum", problem, StringComparison.Ordinal);
    }

    [Theory, InlineData(-1, false), InlineData(0, true), InlineData(1, true), InlineData(2, false)]
    public void Counter_must_include_committed_transfers_and_may_include_unknown_ones(int extra, bool passes)
    {
        var checker = CreateRun();
        checker.AddTransfer(BankChecker.Redis, BankChecker.Redis, LabResult.Unknown("timeout"));
        checker.AddTransfer(BankChecker.Redis, BankChecker.Redis, LabResult.Refused("conflict"));
        checker.AddFinalCounter(BankChecker.Redis, BankChecker.Format(Successes + extra));
        Assert.Equal(passes, checker.Problems.Count == 0);
    }

    // Creates a checker with a valid history. Each client protocol has one transfer counter, named after the protocol.
    private static BankChecker CreateRun(string without = "")
    {
        var checker = new BankChecker(accounts: 2);
        string[] protocols = [BankChecker.Library, BankChecker.Redis];
        string[] reads = [.. protocols.Select(BankChecker.Audits), BankChecker.Backups, BankChecker.FinalReads];
        for (var i = 0; i < Successes; i++)
        {
            foreach (var protocol in protocols.Where(p => BankChecker.Transfers(p) != without))
                checker.AddTransfer(protocol, protocol, LabResult.Done(Response.Written()));
            foreach (var kind in reads.Where(k => k != without))
                checker.AddBalances(kind, Balanced);
        }
        return checker;
    }
}
