// A scripted schedule that involves records copied by recovery or repair. Its mutant violates only an invariant,
// because a quorum has promised a ballot before its first write and so rejects the previous owner.
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Simulator.Schedules;

internal static partial class Scripts
{
    // Node 3 takes over from node 0 and writes a record. Node 1 copies it in a recovery, after it has received the promised
    // ballots, and node 2 copies it through anti-entropy. Both must raise their promised ballots to that of the record.
    private static void RecordCopiedBeforePut(Script s)
    {
        MakeNode0Owner(s);
        s.At(1).LoseState();
        s.Deliver(p => p.IsRecoveryMessage() && p.Message is not RangeSliceRequest);
        PutOnNode3Only(s);
        // Node 0 responds last, because its page would otherwise complete a quorum without the page of node 3.
        s.Deliver(p => p.IsBetween(1, 2, 3) && p.IsRecoveryMessage());
        s.Deliver(PacketFilters.IsRecoveryMessage);
        RunAntiEntropyBetweenNodes2And3(s);
        WriteAtTheOldOwner(s);
    }

    private static void MakeNode0Owner(Script s)
    {
        s.Call(0, Put(50), key: 1);
        s.DeliverAll();
    }

    private static void PutOnNode3Only(Script s)
    {
        s.At(3).ObserveBallot(s.At(0).Promised);
        s.OpenShard(3, replicas: [0, 3]);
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

    // Node 0, the former owner, tries to write to the quorum of nodes 0 and 2. Node 1 then reads from nodes 0, 1 and 2 while
    // node 3 is unreachable.
    private static void WriteAtTheOldOwner(Script s)
    {
        foreach (var operation in (Operation[])[Operation.Get, Put(303), Operation.Get])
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
