using Firecloud.Protocol;
using Xunit;

namespace Firecloud.Tests.Protocol;

/// <summary>
/// Tests which keys must be re-replicated before the vote assignments of earlier configurations can be discarded. See the
/// reconfiguration section of docs/protocol.md.
/// </summary>
public class SweepTests
{
    private const uint Epoch = 2;

    private static readonly Configuration Three = new(
        [new Member("a", 1), new Member("b", 1), new Member("c", 1)],
        new Votes([1, 1, 1]),
        shards: 1,
        Epoch
    );

    [Theory]
    [InlineData("vv-", false)]
    [InlineData("v--", true)]
    [InlineData("vhh", true)] // Unaccepted records do not count towards a quorum.
    [InlineData("t--", true)] // The key is deleted on one member, but another member may still have the value.
    [InlineData("tt-", false)]
    public void A_key_is_looked_after_unless_a_quorum_holds_its_newest_version(string held, bool isGot)
    {
        var sweep = Answered(held, Epoch);
        Assert.Equal(isGot ? 1 : 0, sweep.Gets.Count);
        Assert.Equal(!isGot, sweep.IsDone);
        foreach (var get in sweep.Gets.ToArray())
            get.Complete(new OperationResult(ResultKind.Done));
        Assert.True(sweep.IsDone);
    }

    // A member that is still in an earlier epoch may accept further writes from that epoch.
    [Fact]
    public void A_page_of_an_earlier_epoch_counts_for_nothing() => Assert.False(Answered("vv-", Epoch - 1).IsDone);

    [Fact]
    public void A_get_that_was_not_answered_is_made_again()
    {
        var sweep = Answered("v--", Epoch);
        var get = Assert.Single(sweep.Gets);
        sweep.Gets.Clear();
        get.Complete(OperationResult.Refused(RefusalReason.NoQuorum, "none"));
        sweep.OnTick(100, whole: 0b111);
        Assert.Single(sweep.Gets);
        Assert.False(sweep.IsDone);
    }

    // Otherwise, the next reconfiguration step could lose a value that was chosen only under an earlier vote assignment.
    [Fact]
    public void Earlier_votes_count_until_every_key_was_looked_after()
    {
        var record = new ConfigurationRecord(Three) { Unsettled = [new Votes([2, 1, 1])] };
        var driver = new ConfigurationDriver(self: 0, record) { PauseMs = 1 };
        for (var now = 0; now < 10; now++)
        {
            driver.OnTick(now, whole: 0b111);
            Assert.All(driver.Requests, r => Assert.True(r.Operation.IsGet));
            foreach (var request in driver.Requests.ToArray())
            {
                driver.Requests.Remove(request);
                request.Complete(new OperationResult(ResultKind.Done));
            }
        }
        Assert.Equal(3, driver.Questions.Count);
        var end = new ScanPosition(Three.Shards, 0, null);
        foreach (var (member, question) in driver.Questions.ToArray())
            driver.OnPage(new ScanAnswer(member, Epoch, question.Nonce, new Lives(3), question.After, end, default, []));
        driver.OnTick(100, whole: 0b111);
        driver.Requests.Single().Complete(new OperationResult(ResultKind.Done));
        // Re-replication is complete, so the reconfigurator writes the updated configuration.
        Assert.Contains(driver.Requests, r => !r.Operation.IsGet);
    }

    // Creates a re-replication that has received one page from each member. Each character of the state string describes one
    // member: v is a value, h an unaccepted value, t a tombstone, and - no record.
    private static Sweep Answered(string held, uint epoch)
    {
        var sweep = new Sweep(Three);
        sweep.OnTick(0, whole: 0b111);
        foreach (var (member, question) in sweep.Questions.ToArray())
        {
            ScanEntry[] entries =
                held[member] == '-'
                    ? []
                    :
                    [
                        new ScanEntry(
                            new Key("k"),
                            Make.Version(1, 1),
                            Make.Version(1, 1),
                            Heard: held[member] == 'h',
                            IsTombstone: held[member] == 't',
                            ExpiresAt: 0,
                            Value: null
                        ),
                    ];
            var end = new ScanPosition(Three.Shards, 0, null);
            sweep.OnPage(new ScanAnswer(member, epoch, question.Nonce, new Lives(3), question.After, end, default, entries), 0);
        }
        return sweep;
    }
}
