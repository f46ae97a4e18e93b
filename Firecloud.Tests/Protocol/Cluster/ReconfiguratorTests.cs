using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Protocol.Cluster;

/// <summary>
/// Tests that a reconfiguration completes even if the coordinating member crashes at any point. Also tests concurrent admin
/// commands. See the reconfiguration section of docs/internals/protocol.md.
/// </summary>
public class ReconfiguratorTests
{
    [Theory]
    [InlineData(false)]
    [InlineData(true)] // The last request before the crash was applied, but its response was lost.
    public void Reconfiguration_is_resumed_by_another_member_after_a_crash_at_any_step(bool isLastRequestApplied)
    {
        var crashAfter = 0;
        bool hasCrashed;
        do
        {
            var cluster = new Cluster { CrashAfterRequests = ++crashAfter, IsLastRequestApplied = isLastRequestApplied };
            cluster.SubmitCommand(0, new MemberRequest(MembershipCommand.MoveMaster, "c:1", ""));
            cluster.RunToCompletion();
            hasCrashed = cluster.HealthyMembers != MemberSet.Of(0, 1, 2, 3);
            var votes = Enumerable.Range(0, 4).Select(i => cluster.Installed.Configuration.Votes[i]);
            // The votes stay unchanged (epoch 1) if the member that ran the membership change crashed before committing it.
            Assert.Equal(cluster.Installed.Configuration.Epoch == 1 ? [2, 1, 1, 1] : [1, 1, 2, 1], votes);
        } while (hasCrashed);
        Assert.InRange(crashAfter, 8, 100);
    }

    [Fact]
    public void Repeated_command_publishes_the_change_of_a_member_that_crashed_after_committing_it()
    {
        var cluster = new Cluster { CrashAfterRequests = 2, IsLastRequestApplied = true };
        var command = new MemberRequest(MembershipCommand.MoveMaster, "c:1", "");
        cluster.SubmitCommand(0, command);
        cluster.RespondToAll(0);
        cluster.RespondToAll(0);
        Assert.False(cluster.Installed.IsChangeInProgress);

        cluster.SubmitCommand(1, command);
        cluster.RespondToAll(1);

        Assert.True(cluster.Installed.IsChangeInProgress);
    }

    [Fact]
    public void Reconfigurator_applies_only_one_of_two_concurrent_commands()
    {
        var cluster = new Cluster();
        var results = new List<ChangeOutcome>();
        cluster.SubmitCommand(1, new MemberRequest(MembershipCommand.MoveMaster, "b:1", ""), results.Add);
        cluster.SubmitCommand(2, new MemberRequest(MembershipCommand.Remove, "d:1", ""), results.Add);
        cluster.RespondToAll(1); // Both reconfigurators read the current configuration before either one writes.
        cluster.RespondToAll(2);
        cluster.RunToCompletion();
        Assert.Equal([ChangeOutcome.Committed, ChangeOutcome.Refused], results.Order());
        Assert.Equal(1, cluster.Installed.Configuration.Votes[3]);
    }

    [Theory]
    [InlineData("discarded", Epochs.RestoreJump + Epochs.ForcedRecoveryJump)]
    [InlineData("successor", Epochs.ForcedRecoveryJump)]
    [InlineData("rival", Epochs.ForcedRecoveryJump)] // Otherwise, two rival groups would raise their epochs forever.
    public void Cluster_skips_past_a_higher_epoch_only_if_it_belongs_to_a_discarded_member(string kind, uint expectedEpoch)
    {
        var cluster = new Cluster();
        var restored = cluster.Installed.WithEpoch(Epochs.RestoreJump);
        var forced = cluster.Installed.WithEpoch(Epochs.ForcedRecoveryJump).WithNewStores([3]);
        var other = kind switch
        {
            "successor" => forced.WithEpoch(Epochs.RestoreJump),
            "rival" => restored.WithNewStores([0]),
            _ => restored,
        };
        cluster.Install(forced);

        cluster.Receive(other.Configuration);
        cluster.RunToCompletion();

        Assert.Equal(expectedEpoch, cluster.Installed.Configuration.Epoch);
        Assert.Equal(forced.Configuration.Members, cluster.Installed.Configuration.Members);
    }

    // Simulates the reconfigurators of four members and the key that stores the configuration. All members install a committed
    // configuration immediately.
    private sealed class Cluster
    {
        private readonly Reconfigurator[] _reconfigurators;
        private byte[]? _storedValue;
        private ulong _sequence;
        private long _nowMs;
        private int _responseCount;

        public Cluster()
        {
            Installed = new ConfigurationRecord(
                new Configuration(
                    [new Member("a", 1), new Member("b", 1), new Member("c", 1), new Member("d", 1)],
                    new Votes([2, 1, 1, 1]),
                    shards: 1
                )
            );
            _reconfigurators =
            [
                .. Enumerable.Range(0, 4).Select(i => new Reconfigurator(i, Installed, new Random(i)) { PollIntervalMs = 1 }),
            ];
        }

        public int CrashAfterRequests { get; init; } = int.MaxValue;

        public bool IsLastRequestApplied { get; init; }

        public MemberSet HealthyMembers { get; private set; } = [0, 1, 2, 3];

        public ConfigurationRecord Installed { get; private set; }

        private RecordVersion Version => _sequence == 0 ? RecordVersion.None : Make.Version(1, _sequence);

        public void SubmitCommand(int slot, MemberRequest request, Action<ChangeOutcome>? onCompleted = null) =>
            _reconfigurators[slot]
                .ProposeChange(newest => MemberChange.Plan(newest, request, HealthyMembers).Record, onCompleted ?? (_ => { }));

        public void RunToCompletion()
        {
            for (var idleTicks = 0; idleTicks < 3; idleTicks++)
            {
                Assert.True(_nowMs < 1_000_000, $"The reconfiguration did not finish. Current configuration: {Installed}");
                _nowMs += 10_000; // Advance the clock far enough for all pending delays to elapse.
                var before = Installed;
                for (var slot = 0; slot < 4; slot++)
                {
                    if (!HealthyMembers.Contains(slot))
                        continue;
                    _reconfigurators[slot].OnTick(_nowMs, HealthyMembers);
                    RespondToAll(slot);
                }
                if (Installed != before || Installed.IsChangeInProgress)
                    idleTicks = -1;
            }
        }

        public void RespondToAll(int slot)
        {
            var reconfigurator = _reconfigurators[slot];
            foreach (var request in reconfigurator.Requests.ToArray())
            {
                reconfigurator.Requests.Remove(request);
                // The test crashes member 0, because member 0 is the master and drives the reconfiguration.
                var crashes = slot == 0 && ++_responseCount == CrashAfterRequests;
                if (crashes)
                    HealthyMembers = HealthyMembers.Without(slot);
                if (crashes && !IsLastRequestApplied)
                    return;
                var result = Execute(request.Operation);
                if (crashes)
                    return;
                request.Complete(result);
            }
            while (reconfigurator.SliceRequests is [var (member, request), ..])
            {
                reconfigurator.ReReplication!.SliceRequests.RemoveAt(0);
                reconfigurator.OnSlice(new(member, Installed.Configuration.Epoch, request.Nonce, new(4), [], false) { Hash = 0 });
            }
            if (reconfigurator.PendingUpdate is { } update)
                Install(update);
        }

        public void Install(ConfigurationRecord record)
        {
            Installed = record;
            foreach (var reconfigurator in _reconfigurators)
                reconfigurator.OnConfigurationInstalled(record);
        }

        public void Receive(Configuration other)
        {
            foreach (var reconfigurator in _reconfigurators)
                reconfigurator.OnConfigurationReceived(other);
        }

        private OperationResult Execute(Operation operation)
        {
            if (operation.IsGet)
                return new OperationResult(ResultKind.Done) { Value = _storedValue, Version = Version };
            if (operation.ExpectedVersion != Version)
                return new OperationResult(ResultKind.Done) { Outcome = Outcome.NotMatched };
            (_storedValue, _sequence) = (operation.Value, _sequence + 1);
            return new OperationResult(ResultKind.Done) { Outcome = Outcome.Applied, Version = Version };
        }
    }
}
