// Implements hedged requests (Dean and Barroso, "The Tail at Scale", 2013). If the shard owner is slow to respond to a get, the
// client also sends the get to another member and uses the first successful response. The other member reads from a quorum, so
// its response is equally consistent. Writes are never hedged, because a write may have only one active attempt (see
// "At-most-once execution" in docs/internals/protocol.md).
//
// This class has no clock or timer and does not depend on Akka. The hosting actor calls Add for each get that it submits to the
// gateway, and calls Poll every few milliseconds while gets are pending.
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Model;

namespace Firecloud.Client.Connections;

/// <summary>Sends a second request to another member for each get that is slow to complete.</summary>
/// <param name="gateway">The gateway that executes all requests of this client.</param>
internal sealed class HedgedGets(Gateway gateway)
{
    /// <summary>
    /// The time in milliseconds after which a pending get is hedged. Nearly all gets complete faster than this.
    /// </summary>
    public const int HedgeDelayMs = 20;

    // At most one in twenty gets is hedged, because extra requests would only add load when all members are slow.
    private const double BudgetPerGet = 0.05;
    private const double MaxBudget = 10;

    private readonly Queue<(ClientCall Get, long SentMs)> _gets = new();
    private readonly List<Hedge> _hedges = [];
    private double _budget = MaxBudget;

    /// <summary>Gets a value indicating whether any tracked get or hedged request may still be pending.</summary>
    public bool HasPendingGets => _gets.Count + _hedges.Count > 0;

    public void Add(ClientCall get, long nowMs)
    {
        _gets.Enqueue((get, nowMs));
        _budget = Math.Min(_budget + BudgetPerGet, MaxBudget);
    }

    public void Poll(long nowMs)
    {
        foreach (var finished in _hedges.Where(h => h.IsFinished))
            gateway.Cancel(finished);
        _hedges.RemoveAll(h => h.IsFinished);
        while (_gets.TryPeek(out var oldest) && (oldest.Get.IsCompleted || nowMs - oldest.SentMs >= HedgeDelayMs))
        {
            _gets.Dequeue();
            // Do not hedge a get that is still waiting for an available member, because the hedged request would have to wait
            // too.
            if (oldest.Get.IsCompleted || oldest.Get.Target < 0 || _budget < 1)
                continue;
            var hedge = new Hedge(oldest.Get, gateway);
            gateway.Submit(hedge);
            // Clear the exclusion, so that retries of the hedged request may use any member. Only the first attempt must avoid
            // the member that received the original get.
            hedge.MembersWithoutQuorum = [];
            if (hedge.Target < 0)
            {
                gateway.Cancel(hedge); // No other member is available.
                continue;
            }
            _budget--;
            _hedges.Add(hedge);
        }
    }

    private sealed class Hedge : PendingRequest
    {
        private readonly ClientCall _original;
        private readonly Gateway _gateway;
        private bool _isCompleted;

        public Hedge(ClientCall original, Gateway gateway)
            : base(original.Key, original.Operation, original.TimeoutMs)
        {
            _original = original;
            _gateway = gateway;
            // Exclude the target of the original get, so that the gateway selects a different member.
            MembersWithoutQuorum = [original.Target];
            TraceParent = original.TraceParent;
            IsInternal = true;
        }

        /// <summary>Gets a value indicating whether the hedged request or the original get has completed.</summary>
        public bool IsFinished => _isCompleted || _original.IsCompleted;

        public override void Complete(in OperationResult result)
        {
            _isCompleted = true;
            if (result.Kind != ResultKind.Done || _original.IsCompleted)
                // A failed hedged request does not fail the original get, which continues until its own timeout.
                return;
            _gateway.CompleteGet(_original, result);
        }
    }
}

/// <summary>The timer message that makes the <see cref="ClientActor"/> poll its <see cref="HedgedGets"/>.</summary>
internal sealed class HedgeCheck
{
    public static readonly HedgeCheck Instance = new();
}
