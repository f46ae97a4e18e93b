// Checks the invariants that span several cells. StateInvariants does not apply to multi-cell runs, because a cell deliberately
// erases a shard's chosen versions after the shard has moved away.
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Wire;

namespace Firecloud.Simulator.Engine;

internal sealed class MoveInvariants(Simulation simulation, ClusterMap first)
{
    private const string VersionsBelongToOneCell = nameof(VersionsBelongToOneCell);
    private const string RemovedCellsHaveNoData = nameof(RemovedCellsHaveNoData);
    private const string IngestsAgree = nameof(IngestsAgree);
    private const string MovingShardsAreNotLogged = nameof(MovingShardsAreNotLogged);
    private const string ReplaysFollowTheArrival = nameof(ReplaysFollowTheArrival);

    // The locations of each shard in the order of its moves, and the highest epoch in which any cell has written to it.
    private readonly List<ShardLocation>[] _locations =
    [
        .. first.Shards.Select(location => new List<ShardLocation> { location }),
    ];
    private readonly Dictionary<(Key, RecordVersion), byte[]> _values = [];
    private readonly Dictionary<(Key, uint MoveEpoch), RecordVersion> _ingested = [];
    private readonly HashSet<(Key, RecordVersion)> _logged = [];
    private readonly HashSet<(Key, RecordVersion Modified, uint MoveEpoch)> _imported = [];
    private readonly uint[] _writtenEpochs = new uint[first.Shards.Count];

    /// <summary>Gets the number of shard moves that have started.</summary>
    public int MoveCount { get; private set; }

    /// <summary>Gets the number of commits that the owners of the other cells have sent to their logs.</summary>
    public int LoggedCommitsOutsideCellZero { get; private set; }

    /// <summary>Gets the name of the first invariant that was violated, or null if all invariants hold.</summary>
    public string? FirstViolated { get; private set; }

    /// <summary>Gets a description of the first violation, or null if all invariants hold.</summary>
    public string? Violation { get; private set; }

    /// <summary>
    /// Checks that a cell assigns versions only in the epochs between a shard's arrival and the start of its next move.
    /// </summary>
    public void OnMessageSent(int from, object message)
    {
        if (message is Ingest ingest)
            CheckIngest(ingest);
        if (message is not ReplicaRequest request)
            return;
        for (var i = 0; i < request.Items.Count; i++)
        {
            var item = request.Items[i];
            if (item.Operation != ReplicaOperation.Accept || item.Key == ConfigurationRecord.Key)
                continue;
            var placement = simulation.Nodes[from].Group.GetConfiguration(request.Epoch).Placement;
            if (LogSlots.Contains(item.Key))
            {
                CheckLogSlot(placement, item.Record!);
                continue;
            }
            CheckReplay(placement, item);
            TrackValue(item.Key, item.Record!);
            var (epoch, locations) = (item.Ballot.Epoch, _locations[item.Shard]);
            _writtenEpochs[item.Shard] = Math.Max(_writtenEpochs[item.Shard], epoch);
            var cell = locations.FindLast(location => location.Epoch <= epoch)!.Cell;
            if (simulation.Nodes[from].Group != simulation.Groups[cell])
                Report(VersionsBelongToOneCell, $"node {from} wrote {item.Key} in epoch {epoch}, which belongs to cell {cell}");
        }
    }

    /// <summary>
    /// Returns the value that was written with a version, or null. Values are recorded only in runs with range reads or a
    /// watcher.
    /// </summary>
    public byte[]? FindWrittenValue(Key key, RecordVersion version) => _values.GetValueOrDefault((key, version));

    /// <summary>Returns true if the value of a record stems from a commit log.</summary>
    public bool WasLogged(Key key, Record record) => _logged.Contains((key, record.Modified));

    /// <summary>Checks the cluster map that results from merging all committed maps.</summary>
    public void OnMapChanged(ClusterMap map)
    {
        for (var shard = 0; shard < _locations.Length; shard++)
        {
            var location = map.Shards[shard];
            _locations[shard].RemoveAll(forgotten => forgotten.Epoch > location.Epoch);
            if (location.Epoch == _locations[shard][^1].Epoch)
                continue;
            _locations[shard].Add(location);
            MoveCount++;
            if (_writtenEpochs[shard] >= location.Epoch)
                Report(VersionsBelongToOneCell, $"shard {shard} was sealed in epoch {location.Epoch}, but has later versions");
        }
        if (map.Cells.FirstOrDefault(cell => cell.State == CellState.Removed && map.HasData(cell.Id)) is { } removed)
            Report(RemovedCellsHaveNoData, $"cell {removed.Id} was removed, but has a shard");
    }

    /// <summary>Describes an operation that returned a lower version of a key than an earlier one, or returns null.</summary>
    public string? FindDecreasedVersion()
    {
        var done = simulation.Workload.Operations.Where(o => o.HasReturned && !o.Result.Version.IsNone).ToArray();
        // After the operator accepts a data loss, reads may return older versions, but writes must still get higher ones.
        var ordered = Array.FindAll(done, o => o.Operation.Kind == OperationKind.Put || simulation.Cells!.Losses.IsBeforeLoss(o));
        foreach (var earlier in done)
        {
            foreach (var later in ordered)
            {
                if (
                    earlier.ReturnedAt < later.CalledAt
                    && earlier.Key == later.Key
                    && later.Result.Version < earlier.Result.Version
                )
                    return $"{later} returned version {later.Result.Version}, but {earlier} had returned {earlier.Result.Version}.";
            }
        }
        return null;
    }

    private void TrackValue(Key key, Record record)
    {
        if ((simulation.Ranges is not null || simulation.Options.HasWatcher) && record.Value is { } value)
            _values[(key, record.Modified)] = value;
    }

    // Every takeover rewrites the slots, so this also finds a write that was still in the log at a seal.
    private void CheckLogSlot(Placement placement, Record slot)
    {
        foreach (var (key, record) in LogCodec.Decode(slot.Value))
        {
            TrackValue(key, record);
            var isNew = _logged.Add((key, record.Modified));
            if (isNew && placement.Cell != 0 && TransactionKeys.IsSlot(key.Span))
                LoggedCommitsOutsideCellZero++;
            var mayBeOutdated = !isNew && simulation.Cells!.Losses.Count > 0;
            if (!mayBeOutdated && placement.GetRole(key.Shard(_locations.Length)) is not ShardRole.Serving and var role)
                Report(MovingShardsAreNotLogged, $"the log of cell {placement.Cell} has a write to {key}, whose shard is {role}");
        }
    }

    // A write from before the arrival of its shard may enter a cell only through the move.
    private void CheckReplay(Placement placement, in ReplicaItem item)
    {
        var modified = item.Record!.Modified;
        var arrivalEpoch = placement.GetArrivalEpoch(item.Shard);
        if (modified.Ballot.Epoch >= arrivalEpoch || !WasLogged(item.Key, item.Record))
            return;
        if (_imported.Add((item.Key, modified, arrivalEpoch)) && placement.GetRole(item.Shard) != ShardRole.Importing)
            Report(ReplaysFollowTheArrival, $"{item.Key} arrived in epoch {arrivalEpoch} without the replayed write {modified}");
    }

    // Checks that a shard move always sends the same record for a key, because the target cell gives every copy the same version.
    private void CheckIngest(Ingest ingest)
    {
        foreach (var (key, record) in ingest.Records)
        {
            _imported.Add((key, record.Modified, ingest.MoveEpoch));
            var id = (key, ingest.MoveEpoch);
            if (!_ingested.TryAdd(id, record.Version) && _ingested[id] != record.Version)
                Report(IngestsAgree, $"{key} was sent with the versions {_ingested[id]} and {record.Version} in one move");
        }
    }

    private void Report(string invariant, string details)
    {
        FirstViolated ??= invariant;
        Violation ??= $"Invariant {invariant} was first violated at {simulation.NowMs} ms: {details}.";
    }
}
