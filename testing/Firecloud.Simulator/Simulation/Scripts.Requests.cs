// Scripted schedules that involve in-flight writes and attempts that are delayed, duplicated or forwarded.
using Firecloud.Protocol;

namespace Firecloud.Simulator.Simulation;

internal static partial class Scripts
{
    private const ulong AnotherGateway = 0xA07;

    // A get arrives while only the owner's replica stores the latest write. Another node then takes over the shard, and that
    // write is lost.
    private static void GetOfAWriteInFlight(Script s)
    {
        s.Call(3, Exchange(101));
        s.DeliverAll();
        s.Call(3, Put(202));
        s.Lose(p => p.To != 3);
        s.Call(3, Operation.Get);
        s.Deliver(p => p.Asks(ReplicaAsk.Confirm) || (p.Answers() && p.To == 3) || p.To == 4);
        TakeOver(s, 2, by: Exchange(303), at: [0, 1, 2]);
        s.Read(0);
        s.DeliverAll();
    }

    // A put and a compare-and-set reach only one replica. The retry of the compare-and-set does not see them and fails, but the
    // next owner does see them.
    private static void NoThatIsWrittenNowhere(Script s)
    {
        s.Call(3, Exchange(101));
        s.DeliverAll();
        var ballot = s.At(3).Promised;
        s.Call(3, Put(200));
        var swap = s.CallNaming(3, Operation.CompareAndSet(Text(200), Text(300)), ballot, EntryVersion.None);
        s.Deliver(p => p.Between(3));
        s.Lose(_ => true);
        s.At(2).Saw(ballot);
        s.Arrives(swap, 2, attempt: 2, ballot);
        s.Deliver(p => p.Between(0, 1, 2) || p.To == 4);
        s.Lose(_ => true);
        s.At(1).Saw(s.At(0).Promised);
        s.Call(1, Operation.Get);
        s.Deliver(p => p.Between(1, 2, 3) || p.To == 4);
    }

    // The response of node 3's local replica is delivered twice, as if the duplicate had arrived over another link.
    private static void AnswerThatComesTwice(Script s)
    {
        s.Call(3, Exchange(101));
        s.DeliverAll();
        s.Call(3, Put(202));
        s.Deliver(p => p.Asks(ReplicaAsk.Accept) && p.To == 3);
        s.DeliverTwice(p => p.Answers());
        s.Deliver(p => p.To == 4);
        s.Lose(_ => true);
        TakeOver(s, 2, by: Operation.Get, at: [0, 1, 2]);
    }

    // A duplicate request arrives after its entry has been evicted from the key's deduplication list.
    private static void RequestThatComesTwice(Script s)
    {
        s.Call(3, Put(101));
        s.DeliverAll();
        var ballot = s.At(3).Promised;
        var put = s.CallLate(Put(202));
        var order = s.NextOrder();
        s.Arrives(put, 3, attempt: 1, ballot, order, AnotherGateway);
        s.DeliverAll();
        WritesOfOthers(s);
        s.Arrives(put, 3, attempt: 1, ballot, order, AnotherGateway);
        s.DeliverAll();
        s.Read(0);
        s.DeliverAll();
    }

    // The first attempt of a put is delayed and arrives after the retry.
    private static void RequestOvertaken(Script s)
    {
        s.Call(3, Exchange(101)); // Avoid a blind put here, because it would make the result of the retry unknown.
        s.DeliverAll();
        var ballot = s.At(3).Promised;
        var put = s.CallLate(Put(202));
        var order = s.NextOrder();
        s.Arrives(put, 3, attempt: 2, ballot);
        s.DeliverAll();
        WritesOfOthers(s);
        s.Arrives(put, 3, attempt: 1, ballot, order);
        s.DeliverAll();
        s.Read(0);
        s.DeliverAll();
    }

    // The first attempt of a put arrives after the retry, and after so many other gateways have connected that the coordinator
    // has evicted this gateway's sequence number.
    private static void RequestOvertakenAndForgotten(Script s)
    {
        s.Call(3, Exchange(101));
        s.DeliverAll();
        var ballot = s.At(3).Promised;
        var put = s.CallLate(Put(202));
        var order = s.NextOrder();
        s.Arrives(put, 3, attempt: 2, ballot);
        s.DeliverAll();
        WritesOfOthers(s);
        var get = s.CallLate(Operation.Get, key: 1);
        for (var i = 0; i <= s.World.Options.MaxGateways; i++)
            s.Arrives(get, 3, attempt: 1, ballot, gateway: AnotherGateway + (ulong)i);
        s.DeliverAll();
        s.Arrives(put, 3, attempt: 1, ballot, order);
        s.DeliverAll();
        s.Read(0);
        s.DeliverAll();
    }

    // The first attempt arrives after the retry. Different nodes forward the two attempts, so their sequence numbers do not
    // reveal the reordering.
    private static void RequestPassedOn(Script s)
    {
        s.Call(3, Exchange(101)); // Avoid a blind put here, because it would make the result of the retry unknown.
        s.DeliverAll();
        var ballot = s.At(3).Promised;
        var put = s.CallLate(Put(202));
        s.Arrives(put, 3, attempt: 2, ballot, gateway: AnotherGateway + 1);
        s.DeliverAll();
        WritesOfOthers(s);
        s.Arrives(put, 3, attempt: 1, ballot, gateway: AnotherGateway);
        s.DeliverAll();
        s.Read(0);
        s.DeliverAll();
    }

    // The first attempt is in transit to node 3, which has acquired a ballot that no replica has seen. The retry goes to node 1,
    // whose next ballot is lower.
    private static void RetryUnderALowerBallot(Script s)
    {
        s.Call(3, Operation.Get, key: 1);
        s.Lose(_ => true);
        var ballot = s.BallotOf(3);
        var put = s.CallLate(Put(202));
        s.Arrives(put, 1, attempt: 2, ballot);
        s.Deliver(p => p.Between(0, 1, 2) || p.To == 4);
        s.Call(1, Put(303));
        s.Deliver(p => p.Between(0, 1, 2) || p.To == 4);
        s.Lose(_ => true);
        s.Arrives(put, 3, attempt: 1, ballot);
        s.DeliverAll();
        s.Read(0);
        s.DeliverAll();
    }

    // Performs enough writes to evict all earlier entries from the key's deduplication list.
    private static void WritesOfOthers(Script s)
    {
        for (var i = 0; i <= Record.WritersKept; i++)
        {
            s.Call(3, Put(300 + i));
            s.DeliverAll();
        }
    }

    private static void TakeOver(Script s, int node, Operation by, int[] at)
    {
        s.At(node).Saw(s.At(0).Promised);
        s.Call(node, by);
        s.Deliver(p => p.Between(at) || p.To == 4);
    }
}
