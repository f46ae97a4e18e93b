// Scripted schedules that involve expiring values and clock skew.
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Simulator.Engine;

namespace Firecloud.Simulator.Schedules;

internal static partial class Scripts
{
    // Node 1 reports a value as expired long before its expiration time, as if the node's clock were far ahead.
    private static void ExpirationReportFromFastClock(Script s)
    {
        s.Call(3, PutUntil(101, 5 * Script.ClockSkew));
        s.DeliverAll();
        s.Simulation.Nodes[3].Deliver(1, new RefreshRequest(1, [], []) { Expired = [s.Simulation.Keys[0]] }, 1);
        s.DeliverAll();
        s.Call(3, Operation.Get);
        s.DeliverAll();
    }

    // The second attempt of a compare-and-set fails because the key has a value, but the response is lost. The value then
    // expires. The third attempt must not report both that the condition failed and that the key has no value.
    private static void FailedConditionBeforeExpiration(Script s)
    {
        s.Call(3, PutUntil(101, Script.ClockSkew / 2));
        s.DeliverAll();
        var compareAndSet = s.StartDelayedCall(Operation.CompareAndSet((byte[]?)null, ToBytes(202)));
        s.DeliverAttempt(compareAndSet, 3, attempt: 2, s.At(3).Promised);
        s.Deliver(p => p.To != Script.Client);
        s.Drop(_ => true);
        s.At(3).SetClockError(Script.ClockSkew);
        s.Call(3, Operation.Get);
        // Withhold the messages to node 0, so that the tombstone is not purged. A purge would also erase the stored result of the
        // compare-and-set, which the retry below needs.
        s.Deliver(p => p.To != 0);
        s.Drop(_ => true);
        s.DeliverAttempt(compareAndSet, 3, attempt: 3, s.At(3).Promised);
        s.DeliverAll();
    }

    // Node 3, the owner, tells a client that a value has expired. Node 2 then takes over the shard. Its clock is slower and has
    // not reached the expiration time, but the value must not reappear.
    private static void TakeoverByOwnerWithSlowClock(Script s)
    {
        s.Call(3, PutUntil(101, Script.ClockSkew / 2));
        s.DeliverAll();
        s.At(3).SetClockError(Script.ClockSkew);
        s.Call(3, Operation.Get);
        s.DeliverAll();
        s.At(2).SetClockError(-Script.ClockSkew);
        s.At(2).ObserveBallot(s.At(0).Promised);
        s.Call(2, Operation.Get);
        s.DeliverAll();
    }

    // Node 0 serves a read while its clock is ahead. The value has expired by node 0's clock, but not by the clock of the owner,
    // node 3.
    private static void ReaderWithAFastClock(Script s)
    {
        s.Call(3, PutUntil(101, Script.ClockSkew / 2));
        s.DeliverAll();
        s.At(0).SetClockError(Script.ClockSkew);
        s.Read(0);
        s.DeliverAll();
        s.Call(3, Operation.Get);
        s.DeliverAll();
    }

    // The owner's wall clock jumps forward during a lease, and then a node whose clock is also ahead becomes the owner.
    private static void LeaseAndAFastClock(Script s)
    {
        s.Simulation.Keys[0] = new Key(LockNames.ToKey("a"u8));
        var lease = GetAndPut(101) with { ExpiresAt = Script.ClockSkew / 2, ExpiresFromNow = true, IsLease = true };
        s.Call(3, lease);
        s.DeliverAll();
        s.At(3).SetClockError(Script.ClockSkew);
        s.Call(3, Operation.Get);
        s.DeliverAll();
        s.At(2).SetClockError(Script.ClockSkew);
        s.At(2).ObserveBallot(s.At(0).Promised);
        s.Call(2, Operation.Get);
        s.DeliverAll();
    }

    // Creates a put whose value expires the given number of milliseconds after the start of the simulation.
    private static Operation PutUntil(int value, long afterMs) =>
        GetAndPut(value) with
        {
            ExpiresAt = Simulation.StartWallMs + afterMs,
        };
}
