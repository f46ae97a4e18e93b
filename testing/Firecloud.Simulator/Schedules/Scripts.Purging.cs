// Scripted schedules that involve state loss and tombstone purging.
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Simulator.Schedules;

internal static partial class Scripts
{
    // The other nodes must register node 1's new incarnation during its recovery. Otherwise, the vote that node 1 has forgotten
    // still counts towards a quorum.
    private static void VoteLostInRecoveryProtocol(Script s) => LoseVote(s, () =>
        {
            s.At(1).LoseState();
            s.Deliver(PacketFilters.IsRecoveryMessage);
        });

    // A key is written and deleted, and its tombstone is purged. Node 1 then loses its state and recovers. Finally, node 1
    // receives a delayed Accept for the original write, which must not restore the key.
    private static void LatePutAfterRecovery(Script s)
    {
        s.OpenShard(3, replicas: [0, 1, 2, 3]);
        s.Call(3, Put(101));
        s.Deliver(p => p.To != 1);
        var late = s.Take(p => p.IsRequest(ReplicaOperation.Accept));
        s.Call(3, Operation.Delete());
        s.DeliverAll();
        s.At(1).LoseState();
        s.Deliver(PacketFilters.IsRecoveryMessage);
        s.Deliver(late);
        GetThroughNode1(s);
    }

    // A delayed Accept for a put reaches node 1 after the key's tombstone was purged. Node 1 must reject the put, because its
    // version is lower than that of the purged tombstone.
    private static void LatePutAfterPurge(Script s)
    {
        s.OpenShard(3, replicas: [0, 1, 2, 3]);
        s.Call(3, Put(101));
        s.Deliver(p => p.To != 1);
        var late = s.Take(p => p.IsRequest(ReplicaOperation.Accept));
        s.Call(3, Operation.Delete());
        s.DeliverAll();
        s.Deliver(late);
        GetThroughNode1(s);
    }

    // A delayed read repair reaches node 1 after the key's tombstone was purged.
    private static void LateRepair(Script s)
    {
        s.OpenShard(3, replicas: [0, 1, 2, 3]);
        s.Call(3, Put(101));
        s.Drop(p => p.To == 1);
        s.DeliverAll();
        s.Read(0);
        s.Deliver(p => !p.IsRequest(ReplicaOperation.Repair));
        var late = s.Take(p => p.IsRequest(ReplicaOperation.Repair));
        s.Call(3, Operation.Delete());
        s.DeliverAll();
        s.Deliver(late);
        GetThroughNode1(s);
    }

    // Every quorum of the reader contains node 1, so the get returns any record that this node has stored.
    private static void GetThroughNode1(Script s)
    {
        s.At(2).Reaches([1, 2, 3]);
        TakeOver(s, 2, Operation.Get, nodes: [1, 2, 3]);
    }

    // The Accept requests of two writes to one key are delayed while another key is deleted and its tombstone is purged. The
    // writes then arrive in reverse order. The replicas reject both, because their versions are lower than that of the purged
    // tombstone.
    private static void TwoWritesBelowPurgeWatermark(Script s)
    {
        s.OpenShard(3, replicas: [0, 1, 2, 3]);
        s.Call(3, Put(101));
        var first = s.TakeAll(p => p.IsRequest(ReplicaOperation.Accept));
        s.Call(3, GetAndPut(202));
        var second = s.TakeAll(p => p.IsRequest(ReplicaOperation.Accept));
        s.Call(3, Operation.Delete(), key: 1);
        s.DeliverAll();
        foreach (var packet in second)
            s.Deliver(packet);
        foreach (var packet in first)
            s.Deliver(packet);
        s.DeliverAll();
        s.Read(0);
        s.DeliverAll();
    }

    // Two writes to one key are chosen while their Accept requests to node 1 are delayed. Another key is then deleted, and its
    // tombstone is purged. Node 1 must reject both delayed requests, because their versions are lower than the tombstone's.
    private static void TwoChosenWritesBelowPurgeWatermark(Script s)
    {
        s.OpenShard(3, replicas: [0, 1, 2, 3]);
        s.Call(3, Put(101));
        s.Deliver(p => p.To != 1);
        var first = s.Take(p => p.IsRequest(ReplicaOperation.Accept));
        s.Call(3, GetAndPut(202));
        s.Deliver(p => p.To != 1);
        var second = s.Take(p => p.IsRequest(ReplicaOperation.Accept));
        s.Call(3, Operation.Delete(), key: 1);
        s.DeliverAll();
        s.Deliver(second);
        s.Deliver(first);
        s.DeliverAll();
        s.Read(0);
        s.DeliverAll();
    }

    // The first attempt of a put is delayed. By the time it reaches node 3, that node holds a higher ballot than the one that the
    // request carries.
    private static void AttemptUnderAnotherBallot(Script s)
    {
        s.Call(3, GetAndPut(101)); // A plain put would discard the key's request history, which the retry below needs.
        s.DeliverAll();
        var ballot = s.At(3).Promised;
        var put = s.StartDelayedCall(Put(202));
        s.At(1).ObserveBallot(ballot);
        s.DeliverAttempt(put, 1, attempt: 2, ballot);
        s.DeliverAll();
        s.At(3).ObserveBallot(s.At(0).Promised);
        OverflowDedupList(s);
        s.DeliverAttempt(put, 3, attempt: 1, ballot);
        s.DeliverAll();
        s.Read(0);
        s.DeliverAll();
    }
}
