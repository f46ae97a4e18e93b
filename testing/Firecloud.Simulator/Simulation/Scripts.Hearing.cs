// Scripted schedules that involve unaccepted records (copied by recovery or repair) and responses from stale incarnations.
using Firecloud.Protocol;

namespace Firecloud.Simulator.Simulation;

internal static partial class Scripts
{
    // Node 2 copies a newer owner's write through anti-entropy. If node 2 does not raise its promised ballot, it acknowledges the
    // old owner's put, which is then lost when the copied record is read.
    private static void HeardInAnExchange(Script s)
    {
        OwnAtZero(s);
        PutAtThreeOnly(s);
        ExchangeBetweenTwoAndThree(s);
        WriteAtTheOldOwner(s, Put(303));
    }

    // Node 2 copies a newer owner's write through anti-entropy before the old owner increments the key. If node 2 does not raise
    // its promised ballot, the acknowledged increment is lost.
    private static void HeardBeforeAnIncrement(Script s)
    {
        OwnAtZero(s);
        PutAtThreeOnly(s);
        ExchangeBetweenTwoAndThree(s);
        WriteAtTheOldOwner(s, Operation.Increment(1));
    }

    // Node 2 copies a newer owner's write during recovery. It receives node 3's promised ballots before that write, and node 3's
    // records after it.
    private static void HeardInARecovery(Script s)
    {
        OwnAtZero(s);
        s.At(2).LoseMemory();
        s.Deliver(p => p.Recovers() && p.Message is not StateQuestion);
        PutAtThreeOnly(s);
        s.Deliver(p => p.Between(0, 2) && p.Recovers());
        s.Deliver(p => p.Between(2, 3) && p.Recovers());
        s.Deliver(Packets.Recovers);
        WriteAtTheOldOwner(s, Put(303));
    }

    // Node 2 responds to a Prepare with a value, loses its state and recovers the key's tombstone, which all nodes then purge.
    // The other two responses contain no record. The value in node 2's stale response must be neither returned nor rewritten.
    private static void ValueOfAnOutdatedAnswer(Script s)
    {
        s.Call(0, Put(101));
        s.Deliver(p => (p.Asks(ReplicaAsk.Accept) && p.To is 0 or 2) || p.Answers() || p.To == Script.Client);
        s.Lose(_ => true);
        s.Call(0, Operation.Delete());
        s.Deliver(p => (p.Asks(ReplicaAsk.Accept) && p.To is 0 or 1) || p.Answers() || p.To == Script.Client);
        s.Call(1, Operation.Get); // Node 1 sends a Prepare with a higher ballot, which at first only node 2 receives.
        s.Deliver(p => p.Asks(ReplicaAsk.Lookup) && p.To == 2);
        s.Deliver(p => p.Answers() && p.To == 1);
        s.At(2).LoseMemory();
        s.Deliver(Packets.Recovers);
        s.Deliver(p => p.Asks(ReplicaAsk.Accept) || (p.Answers() && p.To == 0) || p.Asks(ReplicaAsk.Drop));
        s.Deliver(p => p.Asks(ReplicaAsk.Lookup) && p.To is 0 or 1);
        s.DeliverAll();
    }

    private static void OwnAtZero(Script s)
    {
        s.Call(0, Put(50), key: 1);
        s.DeliverAll();
    }

    private static void PutAtThreeOnly(Script s)
    {
        s.At(3).Saw(s.At(0).Promised);
        s.Call(3, Put(202));
        s.Deliver(p => p.Asks(ReplicaAsk.Accept) && p.Between(3));
        s.Lose(p => p.Asks(ReplicaAsk.Accept) || p.Answers());
    }

    private static void ExchangeBetweenTwoAndThree(Script s)
    {
        var two = s.World.Nodes[2];
        two.SetView(0b1100);
        two.Tick();
        s.Deliver(p => p.Between(2, 3));
        two.SetView(0b1111);
        s.Lose(_ => true);
    }

    // The old owner writes to the quorum {0, 2}. Node 1 then reads from nodes 0, 1 and 2 while node 3 is unreachable.
    private static void WriteAtTheOldOwner(Script s, Operation write)
    {
        foreach (var operation in (Operation[])[Operation.Get, write, Operation.Get])
        {
            s.Call(0, operation);
            s.Deliver(p => p.Between(0, 2) || p.To == Script.Client);
            s.Lose(_ => true);
        }
        s.Call(1, Operation.Get);
        s.Deliver(p => p.Between(0, 1, 2) || p.To == Script.Client);
        s.DeliverAll();
    }
}
