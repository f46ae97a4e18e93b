// Spreads a cell's map to the other cells (see "Exchanging the map" in docs/internals/cells.md). This is how the target of a move
// learns of the seal and of the release, so a move finishes without the balancer and without cell 0.
//
// Only committed maps are sent. Messages may be delayed, duplicated or lost. The class performs no I/O and reads no clock.
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;

namespace Firecloud.Protocol.Cells;

/// <summary>Exchanges the map with the other cells, and removes the cells that have been drained.</summary>
/// <param name="reconfigurator">The reconfigurator of the local node, which commits the merged maps.</param>
/// <param name="rules">The protocol rules, which tests can override. Null selects the production rules.</param>
internal sealed class MapExchange(Reconfigurator reconfigurator, Rules? rules = null)
{
    private const int RetryIntervalMs = 100;
    private const int MaxFastRetries = 50;
    private const int SlowRetryIntervalMs = 1000;
    private const uint MaxCounter = Epochs.MaxRestored + (1 << 30);

    // A cell that is up to date is contacted again after this time, because a forced recovery can make it lose a map.
    private const int RefreshIntervalMs = 30_000;

    private readonly Dictionary<int, Peer> _peers = [];
    private bool _isUpdating;
    private long _nextRemovalMs = long.MinValue;

    /// <summary>Gets the requests that the host must send to the nodes' master actors. The host clears the list.</summary>
    public List<(Member To, MapUpdate Update)> Outbox { get; } = [];

    /// <summary>
    /// Gets a value indicating whether a cell has yet to confirm a recent change, so that ticks must be frequent.
    /// </summary>
    public bool IsBusy { get; private set; }

    private Placement? Placement => reconfigurator.LatestRecord.Configuration.Placement;

    /// <summary>Sends the map to each cell that has not confirmed it. Only the preferred member of the cell does so.</summary>
    /// <param name="nowMs">The current time of a monotonic clock, in milliseconds.</param>
    public void OnTick(long nowMs)
    {
        IsBusy = false;
        if (Placement is not { Map.ClusterId: not 0 } own)
            return;
        foreach (var cell in own.Map.LiveCells.Where(cell => cell.Id != own.Cell))
        {
            if (!_peers.TryGetValue(cell.Id, out var peer))
                peer = _peers[cell.Id] = new Peer();
            peer.Observe(own.Map, nowMs);
            // The other members also tick frequently after a change, so that they take over promptly if the preferred one fails.
            IsBusy |= !peer.IsUpToDate && nowMs - peer.ChangedMs < MaxFastRetries * RetryIntervalMs;
            if (reconfigurator.IsPreferredMember && nowMs >= peer.NextSendMs)
                Send(own, cell, peer, nowMs);
        }
        if (own.Cell != 0 || !reconfigurator.IsPreferredMember || nowMs < _nextRemovalMs || RemoveDrainedCell(own.Map) is null)
            return;
        // Without a quorum, the update is refused at once, and the host calls this method again after every result.
        _nextRemovalMs = nowMs + RetryIntervalMs;
        Update(placement => RemoveDrainedCell(placement.Map), () => { });
    }

    /// <summary>Merges the map of another cell into the local cell's record.</summary>
    /// <param name="update">The request or the response of the other cell.</param>
    /// <param name="respond">A callback that sends the response. It is not invoked if the merge fails.</param>
    public void OnUpdate(MapUpdate update, Action<MapUpdate> respond)
    {
        var map = update.Sender.Map;
        if (Placement is not { } own || Merge(own, map) is not { } merged)
            return;
        if (update.IsResponse && _peers.TryGetValue(update.Sender.Cell, out var peer))
            peer.OnConfirmed(map);
        if (ReferenceEquals(merged, own.Map))
            Respond();
        else
            Update(placement => Merge(placement, map), Respond);

        void Respond()
        {
            if (!update.IsResponse)
                respond(new MapUpdate(Placement!, IsResponse: true));
        }
    }

    // Returns null if the map must be ignored. A new cell belongs to the first cluster whose map lists its members.
    private static ClusterMap? Merge(Placement own, ClusterMap map)
    {
        var isFirstMap =
            own.Map.ClusterId == 0
            && map.FindCell(own.Cell) is { } listed
            && listed.Members.Any(member => own.Map.FindCell(member) is not null);
        var current = isFirstMap ? own.Map with { ClusterId = map.ClusterId } : own.Map;
        return map.ClusterId != 0 && current.IsOfSameCluster(map) && HasSafeCounters(map) ? current.Merge(map) : null;
    }

    // No cluster reaches these numbers. After a merge of such a map, the next change would overflow them.
    private static bool HasSafeCounters(ClusterMap map) =>
        map.Balancer.Revision <= MaxCounter
        && map.Shards.All(shard => shard.Epoch <= MaxCounter)
        && map.Cells.All(cell => cell.Id <= int.MaxValue / 2 && cell.Configuration.Epoch <= MaxCounter);

    // A draining cell can be removed when no cell can move a shard to it any more. This holds if every cell with data has
    // confirmed that the cell is draining, and the given map includes all moves that those cells had started by then.
    private ClusterMap? RemoveDrainedCell(ClusterMap map)
    {
        var drained = map.Cells.FirstOrDefault(cell =>
            cell.State == CellState.Draining
            && !map.HasData(cell.Id)
            && (
                !(rules ?? Rules.Protocol).Moves.AwaitsDrainConfirmations
                || map.LiveCells.All(other => other.Id == 0 || !map.HasData(other.Id) || HasConfirmed(other, cell))
            )
        );
        return drained is null ? null : map.With(drained with { State = CellState.Removed });

        bool HasConfirmed(Cell other, Cell draining) =>
            _peers.GetValueOrDefault(other.Id)?.Confirmed is { } confirmed
            && confirmed.FindCell(draining.Id)?.State >= CellState.Draining
            && map.Includes(confirmed);
    }

    private void Update(Func<Placement, ClusterMap?> change, Action onCommitted)
    {
        if (_isUpdating)
            return; // The other cell repeats its request.
        _isUpdating = true;
        reconfigurator.UpdateMap(change, isCommitted =>
        {
            _isUpdating = false;
            if (isCommitted)
                onCommitted();
        });
    }

    // Each retry goes to the next member, so that a failed member delays the map by only one interval.
    private void Send(Placement own, Cell cell, Peer peer, long nowMs)
    {
        if (peer.IsAwaitingResponse)
            peer.Member++;
        var members = cell.Members.ToArray();
        Outbox.Add((members[peer.Member %= members.Length], new MapUpdate(own, IsResponse: false)));
        var isRecent = nowMs - peer.ChangedMs < MaxFastRetries * RetryIntervalMs;
        peer.IsAwaitingResponse = true;
        peer.NextSendMs =
            nowMs
            + (
                peer.IsUpToDate ? RefreshIntervalMs
                : isRecent ? RetryIntervalMs
                : SlowRetryIntervalMs
            );
    }

    private sealed class Peer
    {
        private ClusterMap? _own;
        private ClusterMap? _compared;

        // The newest map that the cell is known to have committed.
        public ClusterMap? Confirmed { get; private set; }

        // True if the two cells have the same map. A response whose merge has failed is thereby requested again.
        public bool IsUpToDate { get; private set; }

        public long ChangedMs { get; private set; }

        public long NextSendMs { get; set; }

        public int Member { get; set; }

        public bool IsAwaitingResponse { get; set; }

        public void OnConfirmed(ClusterMap map) => (Confirmed, IsAwaitingResponse) = (Confirmed?.Merge(map) ?? map, false);

        public void Observe(ClusterMap own, long nowMs)
        {
            if (ReferenceEquals(own, _own) && ReferenceEquals(Confirmed, _compared))
                return;
            var (isChanged, wasUpToDate) = (_own is null || !_own.Includes(own), IsUpToDate);
            (_own, _compared) = (own, Confirmed);
            IsUpToDate = Confirmed is not null && Confirmed.Includes(own) && own.Includes(Confirmed);
            if (IsUpToDate)
                NextSendMs = nowMs + RefreshIntervalMs;
            else if (isChanged || wasUpToDate)
                (ChangedMs, NextSendMs) = (nowMs, nowMs);
        }
    }
}
