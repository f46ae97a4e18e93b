using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Protocol;

/// <summary>
/// Tests re-replication, which ensures that a quorum of the new configuration stores every key after a membership change. See the
/// reconfiguration section of docs/internals/protocol.md.
/// </summary>
public class ReReplicationTests
{
    private const uint Epoch = 2;

    private static readonly Configuration ThreeMembers = new(
        [new Member("a", 1), new Member("b", 1), new Member("c", 1)],
        new Votes([1, 1, 1]),
        shards: 1,
        Epoch
    );

    [Theory]
    [InlineData("vv-", false)]
    [InlineData("v--", true)]
    [InlineData("vhh", true)] // Records that were copied by repair do not count towards a quorum.
    [InlineData("t--", true)] // The key is deleted on one member, but another member may still have the value.
    [InlineData("tt-", false)]
    public void ReReplication_reads_only_keys_whose_latest_version_lacks_a_quorum(string memberStates, bool expectsGet)
    {
        var reReplication = CreateWithPages(memberStates, Epoch);
        Assert.Equal(expectsGet ? 1 : 0, reReplication.Gets.Count);
        Assert.Equal(!expectsGet, reReplication.IsDone);
        foreach (var get in reReplication.Gets.ToArray())
            get.Complete(new OperationResult(ResultKind.Done));
        Assert.True(reReplication.IsDone);
    }

    // A member that has not yet entered the current epoch can still accept writes under the old configuration, so its scan
    // results may be incomplete.
    [Fact]
    public void ReReplication_ignores_a_page_from_an_earlier_epoch() => Assert.False(CreateWithPages("vv-", Epoch - 1).IsDone);

    [Fact]
    public void ReReplication_retries_reading_a_key_when_the_read_is_refused()
    {
        var reReplication = CreateWithPages("v--", Epoch);
        var get = Assert.Single(reReplication.Gets);
        reReplication.Gets.Clear();
        get.Complete(OperationResult.Refused(RefusalCode.NoQuorum, "none"));
        reReplication.OnTick(100, activeMembers: [0, 1, 2]);
        Assert.Single(reReplication.Gets);
        Assert.False(reReplication.IsDone);
    }

    [Fact]
    public void ReReplication_reads_further_keys_without_waiting_for_a_tick()
    {
        var (reported, completed) = (0, 0);
        var reReplication = new ReReplication(ThreeMembers) { GetsAdded = _ => reported++ };
        reReplication.OnTick(0, activeMembers: [0, 1, 2]);
        ScanEntry[] entries =
        [
            .. Enumerable
                .Range(1000, 1000)
                .Select(i => new ScanEntry(new Key($"k{i}"), Make.Version(1, 1), Make.Version(1, 1), true, false, 0, null)),
        ];
        foreach (var (member, request) in reReplication.ScanRequests.ToArray())
        {
            var end = ScanPosition.End(ThreeMembers.Shards);
            reReplication.OnPage(new(member, Epoch, request.Nonce, new CrashVector(3), request.After, end, entries), 0);
        }

        while (completed < reReplication.Gets.Count)
            reReplication.Gets[completed++].Complete(new OperationResult(ResultKind.Done));

        Assert.Equal((1000, true), (completed, reReplication.IsDone));
        Assert.InRange(reported, 1, 20);
    }

    [Fact]
    public void ReReplication_uses_a_page_that_arrives_after_its_request_was_repeated()
    {
        var reReplication = new ReReplication(ThreeMembers);
        for (var now = 0; now <= 3000; now += 50)
            reReplication.OnTick(now, activeMembers: [0, 1, 2]);
        Assert.Equal(9, reReplication.ScanRequests.Count);

        foreach (var (member, request) in reReplication.ScanRequests[..3])
            reReplication.OnPage(new(member, Epoch, request.Nonce, new(3), request.After, ScanPosition.End(1), []), 3000);

        Assert.True(reReplication.IsDone);
    }

    [Fact]
    public void Reconfigurator_keeps_its_progress_while_another_member_is_preferred()
    {
        var preferred = ThreeMembers.GetPreferredOwner(0, [0, 1, 2]);
        var others = MemberSet.Of(0, 1, 2).Without(preferred);
        var record = new ConfigurationRecord(ThreeMembers) { Unsettled = [new Votes([2, 1, 1])] };
        var reconfigurator = new Reconfigurator(ThreeMembers.GetPreferredOwner(0, others), record);
        reconfigurator.OnTick(0, others);
        reconfigurator.Requests.Single().Complete(new OperationResult(ResultKind.Done));
        var started = Assert.IsType<ReReplication>(reconfigurator.ReReplication);

        reconfigurator.OnTick(1, [0, 1, 2]);
        Assert.Empty(reconfigurator.ScanRequests);
        reconfigurator.OnTick(2, others);

        Assert.Same(started, reconfigurator.ReReplication);
    }

    // The vote assignments of previous configurations must be kept until re-replication completes. Otherwise, the next
    // configuration change could lose a value that only an old quorum stores.
    [Fact]
    public void Reconfigurator_remembers_the_old_quorums_until_all_data_is_replicated_again()
    {
        var record = new ConfigurationRecord(ThreeMembers) { Unsettled = [new Votes([2, 1, 1])] };
        var reconfigurator = new Reconfigurator(self: 0, record) { PollIntervalMs = 1 };
        for (var now = 0; now < 10; now++)
        {
            reconfigurator.OnTick(now, activeMembers: [0, 1, 2]);
            Assert.All(reconfigurator.Requests, r => Assert.True(r.Operation.IsGet));
            foreach (var request in reconfigurator.Requests.ToArray())
            {
                reconfigurator.Requests.Remove(request);
                request.Complete(new OperationResult(ResultKind.Done));
            }
        }
        Assert.Equal(3, reconfigurator.ScanRequests.Count);
        var end = new ScanPosition(ThreeMembers.Shards, 0, null);
        foreach (var (member, scanRequest) in reconfigurator.ScanRequests.ToArray())
            reconfigurator.OnPage(
                new ScanResponse(member, Epoch, scanRequest.Nonce, new CrashVector(3), scanRequest.After, end, [])
            );
        reconfigurator.OnTick(100, activeMembers: [0, 1, 2]);
        reconfigurator.Requests.Single().Complete(new OperationResult(ResultKind.Done));
        // Re-replication is complete, so the reconfigurator writes the updated configuration.
        Assert.Contains(reconfigurator.Requests, r => !r.Operation.IsGet);
    }

    // Creates a ReReplication and gives it one scan page from each member. memberStates has one character per member: 'v' for a
    // value, 'h' for a value copied by repair, 't' for a tombstone and '-' for no record.
    private static ReReplication CreateWithPages(string memberStates, uint epoch)
    {
        var reReplication = new ReReplication(ThreeMembers);
        reReplication.OnTick(0, activeMembers: [0, 1, 2]);
        foreach (var (member, scanRequest) in reReplication.ScanRequests.ToArray())
        {
            ScanEntry[] entries =
                memberStates[member] == '-'
                    ? []
                    :
                    [
                        new ScanEntry(
                            new Key("k"),
                            Make.Version(1, 1),
                            Make.Version(1, 1),
                            IsUnaccepted: memberStates[member] == 'h',
                            IsTombstone: memberStates[member] == 't',
                            ExpiresAt: 0,
                            Value: null
                        ),
                    ];
            var end = new ScanPosition(ThreeMembers.Shards, 0, null);
            reReplication.OnPage(
                new ScanResponse(member, epoch, scanRequest.Nonce, new CrashVector(3), scanRequest.After, end, entries),
                0
            );
        }
        return reReplication;
    }
}
