// Scripted schedules that involve records copied by recovery or repair, and responses that a node sent before it lost its state.
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Simulator.Schedules;

internal static partial class Scripts
{
    // Node 3 takes over from node 0 and writes a record, which node 2 copies through anti-entropy. Node 2 must raise its promised
    // ballot to the record's ballot. Otherwise, node 2 would acknowledge a later put from node 0 but keep the copied record,
    // losing the put.
    private static void RecordCopiedBeforePut(Script s)
    {
        MakeNode0Owner(s);
        PutOnNode3Only(s);
        RunAntiEntropyBetweenNodes2And3(s);
        WriteAtTheOldOwner(s, Put(303));
    }

    // Node 3 takes over from node 0 and writes a record, which node 2 copies through anti-entropy. Node 2 must raise its promised
    // ballot to that of the record. Otherwise, it acknowledges a later increment from node 0, and that increment is lost.
    private static void RecordCopiedBeforeIncrement(Script s)
    {
        MakeNode0Owner(s);
        PutOnNode3Only(s);
        RunAntiEntropyBetweenNodes2And3(s);
        WriteAtTheOldOwner(s, Operation.Increment(1));
    }

    // While node 2 recovers, node 3 first sends it the promised ballots, then takes over the shard and writes a record, and then
    // sends its records. Node 2 therefore receives a record whose ballot is higher than any promise that it received.
    private static void RecordRecoveredBeforePut(Script s)
    {
        MakeNode0Owner(s);
        s.At(2).LoseState();
        s.Deliver(p => p.IsRecoveryMessage() && p.Message is not RangePageRequest);
        PutOnNode3Only(s);
        // Node 0 responds last, because its page would otherwise complete a quorum without the page of node 3.
        s.Deliver(p => p.IsBetween(1, 2, 3) && p.IsRecoveryMessage());
        s.Deliver(PacketFilters.IsRecoveryMessage);
        WriteAtTheOldOwner(s, Put(303));
    }

    // Node 2 responds to a Prepare with a value and then loses its state. The key is deleted and its tombstone is purged, so the
    // other two responses to the Prepare contain no record. The coordinator must neither return nor rewrite the value from node
    // 2's stale response.
    private static void ValueInStaleResponse(Script s)
    {
        s.Call(0, Put(101));
        s.Deliver(p => (p.IsRequest(ReplicaOperation.Accept) && p.To is 0 or 2) || p.IsResponse() || p.To == Script.Client);
        s.Drop(_ => true);
        s.Call(0, Operation.Delete());
        s.Deliver(p => (p.IsRequest(ReplicaOperation.Accept) && p.To is 0 or 1) || p.IsResponse() || p.To == Script.Client);
        s.Call(1, Operation.Get); // Node 1 sends a Prepare with a higher ballot, which at first only node 2 receives.
        s.Deliver(p => p.IsRequest(ReplicaOperation.Prepare) && p.To == 2);
        s.Deliver(p => p.IsResponse() && p.To == 1);
        s.At(2).LoseState();
        s.Deliver(PacketFilters.IsRecoveryMessage);
        s.Deliver(p =>
            p.IsRequest(ReplicaOperation.Accept) || (p.IsResponse() && p.To == 0) || p.IsRequest(ReplicaOperation.Purge)
        );
        s.Deliver(p => p.IsRequest(ReplicaOperation.Prepare) && p.To is 0 or 1);
        s.DeliverAll();
    }

    private static void MakeNode0Owner(Script s)
    {
        s.Call(0, Put(50), key: 1);
        s.DeliverAll();
    }

    private static void PutOnNode3Only(Script s)
    {
        s.At(3).ObserveBallot(s.At(0).Promised);
        s.Call(3, Put(202));
        s.Deliver(p => p.IsRequest(ReplicaOperation.Accept) && p.IsBetween(3));
        s.Drop(p => p.IsRequest(ReplicaOperation.Accept) || p.IsResponse());
    }

    private static void RunAntiEntropyBetweenNodes2And3(Script s)
    {
        var node2 = s.Simulation.Nodes[2];
        node2.SetView([2, 3]);
        node2.Tick();
        s.Deliver(p => p.IsBetween(2, 3));
        node2.SetView([0, 1, 2, 3]);
        s.Drop(_ => true);
    }

    // Node 0, the former owner, writes to the quorum of nodes 0 and 2. Node 1 then reads from nodes 0, 1 and 2 while node 3 is
    // unreachable.
    private static void WriteAtTheOldOwner(Script s, Operation write)
    {
        foreach (var operation in (Operation[])[Operation.Get, write, Operation.Get])
        {
            s.Call(0, operation);
            s.Deliver(p => p.IsBetween(0, 2) || p.To == Script.Client);
            s.Drop(_ => true);
        }
        s.Call(1, Operation.Get);
        s.Deliver(p => p.IsBetween(0, 1, 2) || p.To == Script.Client);
        s.DeliverAll();
    }
}
