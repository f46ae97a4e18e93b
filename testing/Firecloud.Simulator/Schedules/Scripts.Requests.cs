// Scripted schedules that involve in-flight writes and attempts that are delayed, duplicated or forwarded.
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Simulator.Schedules;

internal static partial class Scripts
{
    private const ulong AnotherGateway = 0xA07;

    // A get arrives while only the owner's replica stores the latest write. Another node then takes over the shard, and that
    // write is lost.
    private static void GetOfAWriteInFlight(Script s)
    {
        s.Call(3, GetAndPut(101));
        s.DeliverAll();
        s.Call(3, Put(202));
        s.Drop(p => p.To != 3);
        s.Call(3, Operation.Get);
        s.Deliver(p => p.IsRequest(ReplicaOperation.Confirm) || (p.IsResponse() && p.To == 3) || p.To == 4);
        TakeOver(s, 2, operation: GetAndPut(303), nodes: [0, 1, 2]);
        s.Read(0);
        s.DeliverAll();
    }

    // A put and a compare-and-set reach only node 3's replica. The compare-and-set is retried at node 2, which sees neither
    // write, so its condition fails. Node 1 then takes over and reads from a quorum that includes node 3's replica.
    private static void FailedConditionOnRetry(Script s)
    {
        s.Call(3, GetAndPut(101));
        s.DeliverAll();
        var ballot = s.At(3).Promised;
        s.Call(3, Put(200));
        var compareAndSet = s.CallWithBallot(3, Operation.CompareAndSet(ToBytes(200), ToBytes(300)), ballot, RecordVersion.None);
        s.Deliver(p => p.IsBetween(3));
        s.Drop(_ => true);
        s.At(2).ObserveBallot(ballot);
        s.DeliverAttempt(compareAndSet, 2, attempt: 2, ballot);
        s.Deliver(p => p.IsBetween(0, 1, 2) || p.To == 4);
        s.Drop(_ => true);
        s.At(1).ObserveBallot(s.At(0).Promised);
        s.Call(1, Operation.Get);
        s.Deliver(p => p.IsBetween(1, 2, 3) || p.To == 4);
    }

    // The response of node 3's local replica is delivered twice, as if the duplicate had arrived over another link.
    private static void DuplicateResponse(Script s)
    {
        s.Call(3, GetAndPut(101));
        s.DeliverAll();
        s.Call(3, Put(202));
        s.Deliver(p => p.IsRequest(ReplicaOperation.Accept) && p.To == 3);
        s.DeliverTwice(p => p.IsResponse());
        s.Deliver(p => p.To == 4);
        s.Drop(_ => true);
        TakeOver(s, 2, operation: Operation.Get, nodes: [0, 1, 2]);
    }

    // A duplicate request arrives after its entry has been evicted from the key's deduplication list.
    private static void DuplicateRequest(Script s)
    {
        s.Call(3, Put(101));
        s.DeliverAll();
        var ballot = s.At(3).Promised;
        var put = s.StartDelayedCall(Put(202));
        var serial = s.ReserveSerial();
        s.DeliverAttempt(put, 3, attempt: 1, ballot, serial, AnotherGateway);
        s.DeliverAll();
        OverflowDedupList(s);
        s.DeliverAttempt(put, 3, attempt: 1, ballot, serial, AnotherGateway);
        s.DeliverAll();
        s.Read(0);
        s.DeliverAll();
    }

    // The first attempt of a put is delayed and arrives after the retry.
    private static void RequestOvertaken(Script s)
    {
        s.Call(3, GetAndPut(101)); // Avoid a blind put here, because it would make the result of the retry unknown.
        s.DeliverAll();
        var ballot = s.At(3).Promised;
        var put = s.StartDelayedCall(Put(202));
        var serial = s.ReserveSerial();
        s.DeliverAttempt(put, 3, attempt: 2, ballot);
        s.DeliverAll();
        OverflowDedupList(s);
        s.DeliverAttempt(put, 3, attempt: 1, ballot, serial);
        s.DeliverAll();
        s.Read(0);
        s.DeliverAll();
    }

    // The first attempt of a put arrives after the retry. In between, so many other gateways connect that the coordinator forgets
    // the last sequence number that it received from the put's gateway.
    private static void RequestOvertakenAfterGatewayEviction(Script s)
    {
        s.Call(3, GetAndPut(101));
        s.DeliverAll();
        var ballot = s.At(3).Promised;
        var put = s.StartDelayedCall(Put(202));
        var serial = s.ReserveSerial();
        s.DeliverAttempt(put, 3, attempt: 2, ballot);
        s.DeliverAll();
        OverflowDedupList(s);
        var get = s.StartDelayedCall(Operation.Get, key: 1);
        for (var i = 0; i <= s.Simulation.Options.MaxGateways; i++)
            s.DeliverAttempt(get, 3, attempt: 1, ballot, gateway: AnotherGateway + (ulong)i);
        s.DeliverAll();
        s.DeliverAttempt(put, 3, attempt: 1, ballot, serial);
        s.DeliverAll();
        s.Read(0);
        s.DeliverAll();
    }

    // The first attempt of a put is queued behind other requests from its gateway, because the flow-control window is full. The
    // coordinator then evicts the gateway, so the retry joins a new queue and overtakes the first attempt.
    private static void WaitingRequestOvertaken(Script s)
    {
        s.Call(3, GetAndPut(101));
        s.DeliverAll();
        var (ballot, owner) = (s.At(3).Promised, s.At(3).Node);
        for (var i = 0; i < 10; i++)
            s.Call(3, Operation.Get, key: 1);
        var put = s.StartDelayedCall(Put(202));
        s.DeliverAttempt(put, 3, attempt: 1, ballot);
        for (var i = 0; i < s.Simulation.Options.MaxGateways; i++)
            owner.Deliver(Script.Client, new RequestBatch(AnotherGateway + (ulong)i, 1, []), owner.Configuration.Epoch);
        s.DeliverAttempt(put, 3, attempt: 2, ballot);
        s.Deliver(_ => !put.HasReturned);
        for (var i = 0; i < 4; i++) // These writes evict the put from the deduplication list.
            s.CallWithBallot(3, Put(303 + i), ballot, s.Floor);
        s.DeliverAll();
        s.Read(0);
        s.DeliverAll();
    }

    // The first attempt of a write reaches the shard owner after its retry. The attempts are forwarded by different nodes, so the
    // owner cannot detect the reordering from per-sender sequence numbers.
    private static void ForwardedRequestOvertaken(Script s)
    {
        s.Call(3, GetAndPut(101)); // Avoid a blind put here, because it would make the result of the retry unknown.
        s.DeliverAll();
        var ballot = s.At(3).Promised;
        var put = s.StartDelayedCall(Put(202));
        s.DeliverAttempt(put, 3, attempt: 2, ballot, gateway: AnotherGateway + 1);
        s.DeliverAll();
        OverflowDedupList(s);
        s.DeliverAttempt(put, 3, attempt: 1, ballot, gateway: AnotherGateway);
        s.DeliverAll();
        s.Read(0);
        s.DeliverAll();
    }

    // The forwarded first attempt of a put reaches the shard owner after the fence request that cancels the put.
    private static void WriteOvertakenByFence(Script s)
    {
        s.Call(3, GetAndPut(101));
        s.DeliverAll();
        var ballot = s.At(3).Promised;
        var put = s.StartDelayedCall(Put(202));
        s.Fence(put, 3, ballot);
        s.DeliverAttempt(put, 3, attempt: 1, ballot, gateway: AnotherGateway);
        s.DeliverAll();
        s.Read(0);
        s.DeliverAll();
    }

    // The first attempt of a put is in transit to node 3, which holds a ballot that no replica has seen. The retry goes to node
    // 1, whose next ballot would be lower than node 3's.
    private static void RetryUnderALowerBallot(Script s)
    {
        var ballot = s.GetBallot(3);
        var put = s.StartDelayedCall(Put(202));
        s.DeliverAttempt(put, 1, attempt: 2, ballot);
        s.Deliver(p => p.IsBetween(0, 1, 2) || p.To == 4);
        s.Call(1, Put(303));
        s.Deliver(p => p.IsBetween(0, 1, 2) || p.To == 4);
        s.Drop(p => p.From != 3); // Node 3's takeover has stayed in transit.
        s.DeliverAll();
        s.DeliverAttempt(put, 3, attempt: 1, ballot);
        s.DeliverAll();
        s.Read(0);
        s.DeliverAll();
    }

    // Performs enough writes to evict all earlier entries from the key's deduplication list.
    private static void OverflowDedupList(Script s)
    {
        for (var i = 0; i <= Record.MaxRecentRequests; i++)
        {
            s.Call(3, Put(300 + i));
            s.DeliverAll();
        }
    }

    private static void TakeOver(Script s, int node, Operation operation, int[] nodes)
    {
        s.At(node).ObserveBallot(s.At(0).Promised);
        s.Call(node, operation);
        s.Deliver(p => p.IsBetween(nodes) || p.To == 4);
    }
}
