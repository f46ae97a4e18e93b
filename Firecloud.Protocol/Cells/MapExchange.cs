// Gossips the cluster map between cells (see "Exchanging the map" in docs/internals/cells.md). The target of a shard move thereby
// learns when the source has stopped writing and when the copy is complete, without the balancer and without cell 0.
//
// Only committed maps are sent. Messages may be delayed, duplicated or lost. The class performs no I/O and reads no clock.
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;

namespace Firecloud.Protocol.Cells;

/// <summary>
/// Exchanges the cluster map with the other cells, resumes the local cell if it is suspended, and removes drained cells.
/// </summary>
/// <param name="reconfigurator">The reconfigurator of the local node, which commits the merged maps.</param>
/// <param name="boot">A random number that differs between runs of the node.</param>
/// <param name="rules">The protocol rules, which tests can override. Null selects the production rules.</param>
internal sealed class MapExchange(Reconfigurator reconfigurator, ulong boot, Rules? rules = null)
{
    private const int RetryIntervalMs = 100;
    private const int MaxFastRetries = 50;
    private const int SlowRetryIntervalMs = 1000;
    private const uint MaxCounter = Epochs.MaxRestored + (1 << 30);

    // The minimum interval at which the cluster map is resent to a cell that has already confirmed it, in case that cell has lost
    // it. Larger clusters use a longer interval, so that each cell's send rate stays bounded.
    private const int RefreshIntervalMs = 20_000;
    private const int MaxRefreshesPerInterval = 3;

    private readonly Rules _rules = rules ?? Rules.Protocol;
    private readonly Dictionary<int, Peer> _peers = [];
    private bool _isUpdating;
    private long _nextStepMs = long.MinValue;

    /// <summary>Gets the requests that the host must send to the nodes' master actors. The host clears the list.</summary>
    public List<(Member To, MapUpdate Update)> Outbox { get; } = [];

    /// <summary>
    /// Gets a value indicating whether the caller should tick more often, because a recent cluster map change is still pending.
    /// </summary>
    public bool IsBusy { get; private set; }

    private Placement Placement => reconfigurator.LatestRecord.Configuration.Placement;

    /// <summary>
    /// Sends the cluster map to each cell that has not confirmed it. Only the local cell's preferred member, which coordinates
    /// its reconfigurations, sends the map.
    /// </summary>
    /// <param name="nowMs">The current time of a monotonic clock, in milliseconds.</param>
    public void OnTick(long nowMs)
    {
        IsBusy = false;
        if (Placement is not { Map.ClusterId: not 0 } own)
            return;
        var refreshMs = Math.Max(RefreshIntervalMs, own.OtherCells.Count() * RefreshIntervalMs / MaxRefreshesPerInterval);
        foreach (var cell in own.OtherCells)
        {
            if (!_peers.TryGetValue(cell.Id, out var peer))
            {
                peer = new Peer();
                _peers[cell.Id] = peer;
            }
            peer.Observe(own.Map, GetNonce(reconfigurator.LatestRecord), nowMs, refreshMs);
            // Set IsBusy on every member, not only on the one that sends the map, so that another member takes over promptly if
            // the sender fails.
            IsBusy |= !peer.IsUpToDate && nowMs - peer.ChangedMs < MaxFastRetries * RetryIntervalMs;
            if (reconfigurator.IsPreferredMember && nowMs >= peer.NextSendMs)
                Send(own, cell, peer, nowMs);
        }
        if (!reconfigurator.IsPreferredMember || PlanNextStep(reconfigurator.LatestRecord) is null)
            return;
        IsBusy = true;
        if (nowMs < _nextStepMs || _isUpdating)
            return;
        // Limit the retry rate to avoid a busy loop: without a quorum, each update fails immediately and triggers another tick.
        _nextStepMs = nowMs + RetryIntervalMs;
        Update(PlanNextStep, () => { });
    }

    /// <summary>
    /// Starts resending the cluster map to a cell whose reachability has changed, because its members may have restarted and lost
    /// the map. The map is resent until the cell responds.
    /// </summary>
    public void OnReachabilityChanged(int cell)
    {
        if (_peers.TryGetValue(cell, out var peer))
        {
            peer.NextSendMs = long.MinValue;
            peer.IsAwaitingResponse = true;
        }
    }

    /// <summary>Merges the cluster map received from another cell into the local cell's configuration record.</summary>
    /// <param name="update">The request or the response of the other cell.</param>
    /// <param name="respond">A callback that sends the response. It is not invoked if the merge fails.</param>
    public void OnUpdate(MapUpdate update, Action<MapUpdate> respond)
    {
        var own = Placement;
        var sender = update.Sender;
        if (Merge(own, sender) is not { } merged)
            return;
        if (update.IsResponse && _peers.TryGetValue(sender.Cell, out var peer))
            peer.OnConfirmed(update);
        // A nonce marks a request from a suspended cell, which needs the latest map. Such a request always goes through Update,
        // which reads the committed map, because the local copy may be stale.
        if (ReferenceEquals(merged, own.Map) && (update.IsResponse || update.Nonce == 0))
            Respond();
        else
            Update(record => Apply(record, Merge(record.Configuration.Placement, sender)), Respond);

        void Respond()
        {
            if (!update.IsResponse)
                respond(update with { Sender = Placement, IsResponse = true });
        }
    }

    // Returns the merged cluster map, or null if the sender's map must be ignored. A new cell adopts the cluster ID from the
    // first map that lists one of its members.
    private static ClusterMap? Merge(Placement own, Placement sender)
    {
        var map = sender.Map;
        var claimed = sender.Map.FindCell(sender.Cell)!.Configuration;
        // Ignore the sender if the local map lists entirely different members for its cell number and epoch. This can happen if
        // cell 0, which assigns the numbers, lost its state and assigned the same number twice.
        var known = own.Map.FindCell(sender.Cell)?.Configuration;
        if (known?.Epoch == claimed.Epoch && !known.Members.Any(member => claimed.Members.Any(member.HasSameAddress)))
            return null;
        var isFirstMap =
            !own.Map.IsComplete
            && map.FindCell(own.Cell) is { } listed
            && listed.Members.Any(member => own.Map.FindCell(member) is not null);
        var current = isFirstMap ? own.Map with { ClusterId = map.ClusterId } : own.Map;
        if (map.ClusterId == 0 || !current.IsOfSameCluster(map) || !HasSafeCounters(map))
            return null;
        // Ignore a map that predates the sender's known epoch. It may contain a move that the sender has lost and will cancel.
        return known?.Epoch > claimed.Epoch ? own.Map : current.Merge(map);
    }

    // Returns false if a map has implausibly high epochs, revisions or cell IDs, which a later increment could overflow.
    private static bool HasSafeCounters(ClusterMap map) =>
        map.Balancer.Revision <= MaxCounter
        && map.Shards.All(shard => shard.LastEpoch <= MaxCounter)
        && map.Cells.All(cell => cell.Id <= int.MaxValue / 2 && cell.Configuration.Epoch <= MaxCounter);

    // Each step of resuming a suspended cell raises the epoch. The nonce includes the epoch, so that a response from an earlier
    // step does not match.
    private ulong GetNonce(ConfigurationRecord record) =>
        record.Configuration.Placement.Status == PlacementStatus.Active ? 0 : (boot >> 1) + record.Configuration.Epoch;

    private ConfigurationRecord? Apply(ConfigurationRecord record, ClusterMap? map) =>
        map is null ? null
        : ReferenceEquals(map, record.Configuration.Placement.Map) ? record
        : MapChange.Apply(record, map, _rules);

    private ConfigurationRecord? PlanNextStep(ConfigurationRecord record)
    {
        var own = record.Configuration.Placement;
        if (own.Status == PlacementStatus.Active)
            return own.Cell == 0 ? Apply(record, RemoveDrainedCell(own.Map)) : null;
        // Only an operator may resume a cell that has lost state.
        var mayAdvance = !own.HasLostState && own.OtherCells.Any() && own.OtherCells.All(HasExchanged);
        return mayAdvance ? CellResumption.Advance(record, _rules) : null;

        bool HasExchanged(Cell other) =>
            _peers.TryGetValue(other.Id, out var peer)
            && peer.ConfirmedNonce == GetNonce(record)
            && own.Map.Includes(peer.Confirmed!);
    }

    // A draining cell can be removed when no cell can move a shard to it any more. This holds if every cell with data has
    // confirmed that the cell is draining, and the given map includes all moves that those cells had started by then.
    private ClusterMap? RemoveDrainedCell(ClusterMap map)
    {
        var drained = map.Cells.FirstOrDefault(cell =>
            cell.State == CellState.Draining
            && !map.HasData(cell.Id)
            && map.LiveCells.All(other => other.Id == 0 || !map.HasData(other.Id) || HasConfirmed(other, cell))
        );
        return drained is null ? null : map.With(drained with { State = CellState.Removed });

        bool HasConfirmed(Cell other, Cell draining) =>
            _peers.GetValueOrDefault(other.Id)?.Confirmed is { } confirmed
            && confirmed.FindCell(draining.Id)?.State >= CellState.Draining
            && map.Includes(confirmed);
    }

    private void Update(Func<ConfigurationRecord, ConfigurationRecord?> change, Action onCommitted)
    {
        if (_isUpdating)
            return; // Skipping this update is safe, because the map exchange is retried.
        _isUpdating = true;
        reconfigurator.UpdateMap(change, outcome =>
        {
            _isUpdating = false;
            if (outcome == ChangeOutcome.Committed)
                onCommitted();
        });
    }

    // Each retry goes to the cell's next member, so that a failed member delays delivery by only one retry interval.
    private void Send(Placement own, Cell cell, Peer peer, long nowMs)
    {
        if (peer.IsAwaitingResponse)
            peer.Member++;
        var members = cell.Members.ToArray();
        peer.Member %= members.Length;
        Outbox.Add((members[peer.Member], new MapUpdate(own, IsResponse: false) { Nonce = peer.Nonce }));
        var isRecent = nowMs - peer.ChangedMs < MaxFastRetries * RetryIntervalMs;
        peer.IsAwaitingResponse = true;
        peer.NextSendMs = nowMs + (isRecent ? RetryIntervalMs : SlowRetryIntervalMs);
    }

    private sealed class Peer
    {
        private ClusterMap? _own;
        private bool _hasNewResponse;

        // The nonce that the remote cell must echo. ConfirmedNonce is the last one that it echoed correctly.
        public ulong Nonce { get; private set; }

        public ulong ConfirmedNonce { get; private set; }

        // The newest map that the cell is known to have committed.
        public ClusterMap? Confirmed { get; private set; }

        // True if both cells have the same map. It stays false if merging a response fails, so that the request is retried.
        public bool IsUpToDate { get; private set; }

        public long ChangedMs { get; private set; }

        public long NextSendMs { get; set; }

        public int Member { get; set; }

        public bool IsAwaitingResponse { get; set; }

        public void OnConfirmed(MapUpdate response)
        {
            Confirmed = Confirmed?.Merge(response.Sender.Map) ?? response.Sender.Map;
            IsAwaitingResponse = false;
            _hasNewResponse = true;
            if (response.Nonce == Nonce)
                ConfirmedNonce = Nonce;
        }

        public void Observe(ClusterMap own, ulong nonce, long nowMs, int refreshMs)
        {
            if (ReferenceEquals(own, _own) && nonce == Nonce && !_hasNewResponse)
                return;
            var isChanged = _own is null || !_own.Includes(own) || nonce != Nonce;
            var wasUpToDate = IsUpToDate;
            _own = own;
            Nonce = nonce;
            _hasNewResponse = false;
            IsUpToDate = Confirmed is not null && ConfirmedNonce == nonce && Confirmed.Includes(own) && own.Includes(Confirmed);
            if (IsUpToDate && !IsAwaitingResponse)
            {
                NextSendMs = nowMs + refreshMs;
            }
            else if (isChanged || wasUpToDate)
            {
                ChangedMs = nowMs;
                NextSendMs = nowMs;
            }
        }
    }
}
