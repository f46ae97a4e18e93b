// Scripted schedules for mutants that random simulation detects rarely or never. Each schedule produces a linearizable history
// with the unmodified protocol and a violation with its mutant.
using System.Text;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Protocol.Safety;
using Firecloud.Simulator.Engine;

namespace Firecloud.Simulator.Schedules;

internal static partial class Scripts
{
    /// <summary>
    /// Gets the scripts by name. Each script is named after the mutant that it detects. If a mutant has several scripts, a comma
    /// and a variant name are appended.
    /// </summary>
    public static IReadOnlyDictionary<string, Action<Script>> ByName { get; } =
        new Dictionary<string, Action<Script>>
        {
            ["UnacceptedRecordAbovePromise"] = RecordCopiedBeforePut,
            ["CountStaleIncarnationVotes"] = VoteLostWithState,
            ["CountUnacceptedRecords"] = UnchosenWriteCopiedByRecovery,
            ["GetWithoutConfirm"] = GetAtADeposedOwner,
            ["GetJoinsEarlierConfirm"] = GetJoinsAnOldConfirm,
            ["ExecuteBelowFloor"] = AttemptBelowItsFloor,
            ["KeepBallotAcrossEpochs"] = BallotFromEarlierEpoch,
            ["RecoverAcrossEpochs"] = RecoveryFromEarlierQuorum,
            ["GetReturnsUnchosenWrite"] = GetOfAWriteInFlight,
            ["RetryDoesNotRecordFailedCondition"] = FailedConditionOnRetry,
            ["CountDuplicateResponses"] = DuplicateResponse,
            ["ExecuteDuplicateRequests"] = DuplicateRequest,
            ["ExecuteReorderedRequests"] = RequestOvertaken,
            ["IgnoreGatewayEviction"] = RequestOvertakenAfterGatewayEviction,
            ["StartAfterGatewayEviction"] = WaitingRequestOvertaken,
            ["IgnoreOvertakenFirstAttempt"] = ForwardedRequestOvertaken,
            ["FenceOtherRequest"] = WriteOvertakenByFence,
            ["RetryBelowFirstAttemptBallot"] = RetryUnderALowerBallot,
            ["FirstAttemptUnderAnyBallot"] = AttemptUnderAnotherBallot,
            ["SkipIncarnationRegistration"] = VoteLostInRecoveryProtocol,
            ["RecoverStalePurgeWatermark"] = LatePutAfterRecovery,
            ["IgnorePurgeWatermark"] = LatePutAfterPurge,
            ["RepairIgnoresPurgeWatermark"] = LateRepair,
            ["RewriteRejectedRecord"] = TwoWritesBelowPurgeWatermark,
            ["RewriteRejectedRecord, both decided"] = TwoChosenWritesBelowPurgeWatermark,
            ["TrustReplicaExpirationReport"] = ExpirationReportFromFastClock,
            ["RetryReturnsStateAfterExpiration"] = FailedConditionBeforeExpiration,
            ["ExpireWithoutTombstone"] = TakeoverByOwnerWithSlowClock,
            ["ExpireLeaseByWallClock"] = LeaseAndAFastClock,
            ["ExpireByReaderClock"] = ReaderWithAFastClock,
        };

    /// <summary>Returns the name of the mutant that a script detects.</summary>
    public static string GetMutantName(string name) => name.Split(',')[0];

    public static SimResult Run(string name, Rules rules)
    {
        var script = ByName[name] == WaitingRequestOvertaken ? new Script(rules, windowBytes: 1) : new Script(rules);
        ByName[name](script);
        return script.GetResult() with { Reason = string.Join('\n', script.Log) };
    }

    private static void VoteLostWithState(Script s) =>
        LoseVote(s, () => s.At(1).LoseStateAndRecoverFrom(s.Simulation.Nodes[0], s.Simulation.Nodes[2], s.Simulation.Nodes[3]));

    // Node 1 accepts a write and then loses its state. The master accepts the write afterwards. The owner must not count the two
    // votes as a quorum, because only the master stores the write.
    private static void LoseVote(Script s, Action loseStateAndRecover)
    {
        s.Call(3, GetAndPut(101));
        s.DeliverAll();
        s.Call(3, Put(202));
        s.Deliver(p => p.To == 1 || p.IsResponse());
        loseStateAndRecover();
        s.Deliver(p => p.To is 0 or Script.Client || p.IsResponse());
        s.Drop(_ => true);
        TakeOver(s, 2, operation: Operation.Get, nodes: [1, 2, 3]);
    }

    // A write by node 3 reaches only the master. Node 2 then takes over with a Prepare at nodes 1, 2 and 3, and so misses the
    // write. Node 1 loses its state and recovers the write from the master. A quorum now stores the write, although it was never
    // chosen.
    private static void UnchosenWriteCopiedByRecovery(Script s)
    {
        s.Call(3, GetAndPut(101));
        s.DeliverAll();
        s.At(2).ObserveBallot(s.At(0).Promised);
        s.Call(3, Put(202)); // This put reaches only the master.
        s.Deliver(p => p.IsRequest(ReplicaOperation.Accept) && p.To == 0);
        s.Drop(p => p.IsRequest(ReplicaOperation.Accept) || p.IsResponse());
        s.OpenShard(2, replicas: [1, 2, 3]);
        s.Call(2, GetAndPut(303));
        s.Deliver(p => (p.IsRequest(ReplicaOperation.Prepare) && p.To != 0) || p.IsResponse());
        s.At(1).LoseStateAndRecoverFrom(s.Simulation.Nodes[0], s.Simulation.Nodes[2]);
        s.Read(0); // This read receives responses from nodes 0 and 1.
        s.Deliver(p => (p.IsRequest(ReplicaOperation.Read) && p.To < 2) || (p.IsResponse() && p.To == 0) || p.To == 4);
        s.Deliver(p => p.IsRequest(ReplicaOperation.Accept) || p.IsResponse()); // Node 2's write is chosen.
        s.DeliverAll();
        s.Read(0);
        s.DeliverAll();
    }

    // A quorum accepts node 3's write, but the acknowledgements are delayed. Node 2 then takes over and writes a newer value. A
    // later get at node 3 must check with a quorum that node 3's ballot is still current, and so must not return the old value.
    private static void GetAtADeposedOwner(Script s)
    {
        s.Call(3, GetAndPut(101));
        s.DeliverAll();
        s.Call(3, Put(202));
        s.Deliver(p => p.IsRequest(ReplicaOperation.Accept) && p.To != 2);
        s.At(2).ObserveBallot(s.At(0).Promised);
        s.OpenShard(2, replicas: [0, 1]);
        s.Call(2, Put(303));
        s.Deliver(p => p.IsRequest(ReplicaOperation.Accept) || (p.IsResponse() && p.To == 2) || p.To == 4);
        s.Call(3, Operation.Get);
        s.Deliver(p => (p.IsResponse() && p.To == 3) || p.To == 4);
        s.DeliverAll();
        s.Read(0);
        s.DeliverAll();
    }

    // The replicas confirm that node 3's ballot is current, and then node 2 takes over and writes. A get that starts at node 3
    // after this write must not reuse the earlier confirmation.
    private static void GetJoinsAnOldConfirm(Script s)
    {
        s.Call(3, GetAndPut(101));
        s.DeliverAll();
        s.Call(3, Operation.Get);
        s.Deliver(p => p.IsRequest(ReplicaOperation.Confirm)); // The acknowledgements stay in transit.
        s.At(2).ObserveBallot(s.At(0).Promised);
        s.Call(2, Put(202));
        s.Deliver(p => p.IsBetween(0, 1, 2) || p.To == 4);
        s.Call(3, Operation.Get);
        s.DeliverAll();
    }

    // A client learns that a write under node 2's ballot is chosen, and then sends an increment with node 3's lower ballot. Node
    // 3 must not execute the increment. Otherwise, once later writes evict its deduplication entry, a retry would apply the
    // increment a second time.
    private static void AttemptBelowItsFloor(Script s)
    {
        s.Call(3, Put(101));
        s.DeliverAll();
        var ballot = s.At(3).Promised;
        s.At(2).ObserveBallot(ballot);
        s.Call(2, Put(50), key: 1);
        s.Deliver(p => p.IsBetween(0, 1, 2) || p.To == 4);
        s.Drop(_ => true);
        var increment = s.CallWithBallot(3, Operation.Increment(1), ballot, s.Floor);
        s.Deliver(p => p.IsBetween(3)); // The increment reaches only node 3's local replica.
        s.Drop(_ => true);
        s.At(1).ObserveBallot(s.At(0).Promised);
        s.At(1).Reaches([1, 2, 3]);
        for (var i = 1; i <= 4; i++)
        {
            s.Call(1, GetAndPut(1000 * i));
            s.Deliver(p => p.IsBetween(1, 2, 3) || p.To == 4);
        }
        s.DeliverAttempt(increment, 1, attempt: 2, ballot);
        s.DeliverAll();
        s.Read(0);
        s.DeliverAll();
    }

    // Node 2 completes a Prepare at nodes 0 and 2, which form a quorum in epoch 1. In epoch 3, nodes 1 and 3 form a quorum,
    // although neither has seen node 2's ballot. Node 2 must therefore stop using that ballot.
    private static void BallotFromEarlierEpoch(Script s)
    {
        s.Call(3, GetAndPut(101));
        s.DeliverAll();
        s.At(2).ObserveBallot(s.At(0).Promised);
        s.OpenShard(2, replicas: [0, 2]);
        s.Call(2, GetAndPut(303));
        s.Deliver(p => (p.IsRequest(ReplicaOperation.Prepare) && p.To is 0 or 2) || (p.IsResponse() && p.To == 2));
        s.Drop(_ => true);
        for (var node = 0; node < 4; node++)
            s.At(node).InstallConfiguration(CreateThirdEpoch(s), keepsCoordinator: node == 2);
        s.Deliver(p => p.Message is ReplicaConfigurationInstalled);
        s.Call(3, GetAndPut(404));
        s.Deliver(p => p.IsBetween(1, 3) || p.To == 4);
        s.Drop(_ => true);
        // Advance time so that node 2 retransmits its pending requests.
        s.Simulation.Nodes[2].Coordinator!.OnTick(s.Simulation.Nodes[2].CreateTick() with { NowMs = 1_000_000 });
        s.Simulation.Nodes[2].Flush();
        s.Deliver(p => p.IsBetween(0, 2) || p.To == 4); // Nodes 0 and 2 form a quorum only in epoch 1.
        s.DeliverAll();
        s.Read(0);
        s.DeliverAll();
    }

    // Nodes 1 and 3 choose a write in epoch 3. Node 1 then loses its state and restarts in epoch 1. It must not recover from
    // nodes 0 and 2, which lack the write and form a quorum only in epoch 1.
    private static void RecoveryFromEarlierQuorum(Script s)
    {
        s.Call(3, GetAndPut(101));
        s.DeliverAll();
        for (var node = 0; node < 4; node++)
            s.At(node).InstallConfiguration(CreateThirdEpoch(s), keepsCoordinator: false);
        s.DeliverAll();
        TakeOver(s, 3, operation: GetAndPut(202), nodes: [1, 3]);
        s.Drop(_ => true);
        s.At(1).LoseState();
        s.Deliver(p => p.IsRecoveryMessage() && p.IsBetween(0, 1, 2));
        s.At(1).InstallConfiguration(CreateThirdEpoch(s), keepsCoordinator: false);
        s.Deliver(p => p.Message is ReplicaConfigurationInstalled);
        TakeOver(s, 2, operation: Operation.Get, nodes: [1, 2]);
        s.DeliverAll();
    }

    private static ConfigurationRecord CreateThirdEpoch(Script s) =>
        new(new Configuration(s.Simulation.Configuration.Members, new Votes([1, 2, 1, 1]), 1, epoch: 3));

    private static Operation Put(int value) => Operation.Put(ToBytes(value));

    private static Operation GetAndPut(int value) => Operation.Put(ToBytes(value), returnsOld: true);

    private static byte[] ToBytes(int value) => Encoding.ASCII.GetBytes($"{value}");
}
