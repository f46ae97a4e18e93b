using Firecloud.Protocol.Coordinators.Shards;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Coordinators;

/// <summary>
/// Processes the batches of keys that replicas report for expiration or rewriting, and responds when a batch is complete. The
/// replica waits for the response before it sends its next batch, which affects only pacing and not safety.
/// </summary>
internal sealed class RefreshBatches(Proposer proposer)
{
    // Delayed replies cannot slow down clients that pipeline many writes, so expiration must speed up instead. The batch size
    // multiplier increases by one each time expiration falls this many more writes behind.
    private const int ExcessPerBatchFactor = 4096;

    private readonly ProposerContext _context = proposer.Context;
    private readonly List<Batch> _batches = [];

    // The scan whose progress the expiration throttle measures.
    private (int From, RefreshScan Scan)? _measured;

    public bool IsIdle => _batches.Count == 0;

    public void Start(RefreshRequest request)
    {
        var batch = new Batch(request, _context.Node.LastSequence, _context.NowMs)
        {
            StartValueItems = _context.ExpiredValueItems,
        };
        _batches.RemoveAll(other => other.Source == batch.Source); // The replica no longer waits for its previous batch.
        foreach (var key in request.TooOld)
            Track(proposer.Refresh(key, isTombstone: false));
        if (!IsRedundant(batch))
        {
            foreach (var key in request.Tombstones)
                Track(proposer.Refresh(key, isTombstone: true));
            foreach (var key in request.Expired)
                Track(proposer.Expire(key));
        }
        // Expiration writes tombstones, so throttle it like client deletes to let the slowest member keep up.
        if (request.Expired.Count > 0 && batch.Pending.Count > 0)
            batch.DelayMs = _context.Node.Throttles.Purges.Charge(gateway: 0, batch.Pending.Count, _context.NowMs);
        _batches.Add(batch);

        void Track(KeyState? state)
        {
            if (state is null)
                return;
            var owner = proposer.GetOwner(state.Key.Shard(_context.Configuration.Shards));
            batch.Pending.Enqueue((owner, owner.Ballot, state));
        }
    }

    /// <summary>Removes the completed batches, and adds their responses to the output.</summary>
    public void Complete(List<CoordinatorMessage> output)
    {
        for (var i = _batches.Count - 1; i >= 0; i--)
        {
            var batch = _batches[i];
            if (!TryComplete(batch))
                continue;
            _batches.RemoveAt(i);
            Measure(batch);
            var factor = Math.Min(
                1 + (_context.Node.Throttles.Expirations.Excess / ExcessPerBatchFactor),
                RefreshResponse.MaxBatchFactor
            );
            var response = new RefreshResponse(_context.Self, batch.Request.Id, batch.Written > 0, (int)factor);
            output.Add(new(Destination.Replica, [batch.Request.From], response));
        }
    }

    // All replicas find nearly the same keys, so a remote replica's batch is redundant while another scan is processing them.
    private bool IsRedundant(Batch batch)
    {
        if (batch.Request.From == _context.Self)
            return false;
        return batch.Request.Scan == RefreshScan.Tombstones
            ? _batches.Exists(other => other.Request.Scan == RefreshScan.Tombstones && other.Pending.Count > 0)
            : IsOtherScanBehind(batch);
    }

    private bool IsOtherScanBehind(Batch batch) =>
        _context.Node.Throttles.Expirations.IsBehind(_context.NowMs) && _measured is not null && _measured != batch.Source;

    private bool TryComplete(Batch batch)
    {
        for (; batch.Pending.TryPeek(out var next); batch.Pending.Dequeue())
        {
            var (owner, ballot, state) = next;
            if (owner.Ballot != ballot)
                continue;
            var isWritten = state.ChosenUpTo.Ballot == ballot && state.ChosenUpTo.Sequence > batch.StartSequence;
            var hasCallInFlight = state.PendingPrepare is not null || state.InFlight.Count > 0;
            if (!isWritten && hasCallInFlight)
                return false;
            // Wait until every member has accepted the rewritten tombstone, because it cannot be purged before then.
            if (
                batch.Request.Scan == RefreshScan.Tombstones
                && state.LastAccept is { Record.IsTombstone: true, AwaitsPurge: false }
            )
                return false;
            batch.Written += isWritten ? 1 : 0;
        }
        return _context.NowMs >= batch.StartedMs + batch.DelayMs;
    }

    // Reports a batch's progress to the expiration throttle. Tombstone scans are not measured, because their backlog is caused by
    // an earlier failure and not by current writes.
    private void Measure(Batch batch)
    {
        if (batch.Request.Scan is not (RefreshScan.NewlyDue or RefreshScan.StillDue) || IsOtherScanBehind(batch))
            return;
        _measured = batch.Source;
        var items = batch.Written + (int)(_context.ExpiredValueItems - batch.StartValueItems);
        // Measure the expiration rate only if most of the batch's keys were written, because blocked keys would distort it.
        if (batch.Request.HasMore && 2 * batch.Written > batch.Request.Expired.Count)
            _context.Node.Throttles.Expirations.OnProgress(items, _context.NowMs);
        else
            _context.Node.Throttles.Expirations.OnCaughtUp((_context.NowMs - batch.StartedMs + 1.0) / items);
    }

    private sealed class Batch(RefreshRequest request, ulong startSequence, long startedMs)
    {
        public RefreshRequest Request => request;

        public (int From, RefreshScan Scan) Source => (request.From, request.Scan);

        public ulong StartSequence => startSequence;

        public long StartValueItems { get; init; }

        public long StartedMs => startedMs;

        public Queue<(ShardOwner Owner, Ballot Ballot, KeyState State)> Pending { get; } = new();

        public int DelayMs { get; set; }

        public int Written { get; set; }
    }
}
