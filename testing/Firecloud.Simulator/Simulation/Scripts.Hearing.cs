// Scripts.Hearing.cs - directed schedules, fourth part: records that were heard of, and answers that do not count.
using Firecloud.Protocol;

namespace Firecloud.Simulator.Simulation;

internal static partial class Scripts
{
    // Node 2 hears of a later owner's write in an exchange. If it promised nothing by that, the older owner's write below is told
    // to be done, and vanishes when the heard record is found again.
    private static void HeardInAnExchange(Script s)
    {
        OwnAtZero(s);
        PutAtThreeOnly(s);
        ExchangeBetweenTwoAndThree(s);
        WriteAtTheOldOwner(s, Put(303));
    }

    // The same with an increment: it is told to be done, and a later one is told the same number.
    private static void HeardBeforeAnIncrement(Script s)
    {
        OwnAtZero(s);
        PutAtThreeOnly(s);
        ExchangeBetweenTwoAndThree(s);
        WriteAtTheOldOwner(s, Operation.Increment(1));
    }

    // The same without any exchange: node 2 recovers, and is told node 3's promises before that write and node 3's records after
    // it.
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

    // Node 2 answers a Lookup with a value, loses its memory, takes the tombstone over, and all drop it. The two that count then
    // know of nothing: the value must not be told, let alone be written again.
    private static void ValueOfAnOutdatedAnswer(Script s)
    {
        s.Call(0, Put(101));
        s.Deliver(p => (p.Asks(ReplicaAsk.Accept) && p.To is 0 or 2) || p.Answers() || p.To == Script.Client);
        s.Lose(_ => true);
        s.Call(0, Operation.Delete());
        s.Deliver(p => (p.Asks(ReplicaAsk.Accept) && p.To is 0 or 1) || p.Answers() || p.To == Script.Client);
        s.Call(1, Operation.Get); // a later ballot: only node 2 hears it so far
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

    // At the quorum {0, 2}; then a get at node 1, which hears {0, 1, 2}: node 3 is out of reach of them.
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
