// The replicas take their snapshots at different times, but then hold back their messages until all of them have a snapshot.
// Together, the snapshots are therefore a state that a power loss at that instant could have left. This class reads them by the
// rules that the cluster would use to recover from that power loss. See docs/internals/backups.md.
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Wire;

namespace Firecloud.Protocol.Ranges;

/// <summary>
/// The state machine that takes and reads one snapshot of all cells. The caller sends the requests of each round.
/// </summary>
/// <param name="id">The ID of the snapshot, which must be a new random number.</param>
/// <param name="home">A recent configuration of any cell, which provides the addresses of the members.</param>
/// <param name="missing">The shards that a partial backup omits.</param>
internal sealed class ClusterSnapshot(ulong id, Configuration home, ShardSet missing)
{
    private static readonly KeyInterval[] UserKeys =
    [
        new([], ReservedKeys.Interval.Start),
        new(ReservedKeys.Interval.End!, null),
    ];

    // Each commit slot is read only once, because two quorums can disagree about a commit that was in flight.
    private readonly Dictionary<UInt128, CommitRecord?> _slots = [];
    private readonly Dictionary<(UInt128 Slot, Key Key), TransactionWrite> _writes = [];
    private Member[] _paused = [];
    private CellSnapshot[] _cells = [];
    private CellSnapshot[][] _cellsByShard = [];

    /// <summary>Gets the reason why the snapshot could not be taken or read, or null.</summary>
    public string? Failure { get; private set; }

    /// <summary>Gets the earliest wall-clock time that a replica reported for its snapshot, in Unix milliseconds.</summary>
    public long WallMs { get; private set; }

    /// <summary>Gets the approximate number of keys.</summary>
    public long KeyCount => _cells.Sum(cell => cell.KeyCount);

    public uint HighestEpoch => _cells.Max(cell => cell.Configuration.Epoch);

    /// <summary>Takes the snapshot. The caller must send each yielded request and store its responses.</summary>
    /// <param name="timeoutMs">The time for which the paused replicas wait for the slowest one, in milliseconds.</param>
    public IEnumerable<SnapshotRound> Take(int timeoutMs)
    {
        var members = home
            .Members.Concat(home.Placement.OtherCells.SelectMany(cell => cell.Members))
            .Where(member => member != Member.Vacant)
            .DistinctBy(member => (member.Host, member.Port));
        // Probe the members first, so that connection handshakes and failed members do not prolong the replicas' pause.
        var probe = new SnapshotRound([.. members], new(SnapshotStep.Probe, id, 0, KeyInterval.All), 4 * timeoutMs);
        yield return probe;
        if (!TryCover(probe.Done))
            yield break;
        _paused = [.. probe.Done.Select(done => done.Member)];
        var pause = new SnapshotRound(_paused, new(SnapshotStep.Pause, id, 2 * timeoutMs, KeyInterval.All), timeoutMs);
        yield return pause;
        var resume = CreateRound(SnapshotStep.Resume, 4 * timeoutMs);
        yield return resume;
        if (TryCover(pause.Done.IntersectBy(resume.Done.Select(done => done.Member), done => done.Member)))
            WallMs = pause.Done.Min(done => done.Response.WallMs);
    }

    /// <summary>Creates a round that renews or releases the snapshot at all replicas that may have it.</summary>
    public SnapshotRound CreateRound(SnapshotStep step, int timeoutMs) =>
        new(_paused, new(step, id, 0, KeyInterval.All), timeoutMs);

    /// <summary>
    /// Reads all user keys from the snapshot. The caller must send each yielded request and store its responses. The result
    /// is incomplete if <see cref="Failure"/> is set.
    /// </summary>
    /// <param name="add">Receives each key that has a value, in key order.</param>
    public IEnumerable<SnapshotRound> Read(Action<Key, Record> add)
    {
        List<(Key Key, Record Record)> log = [];
        foreach (var round in _cells.SelectMany(cell => Scan(LogSlots.Interval, [cell], (_, slot) => VisitLogSlot(cell, slot))))
            yield return round;
        var logged = new Queue<(Key Key, Record Record)>(
            log.Where(write => !ReservedKeys.Contains(write.Key) && !missing.Contains(write.Key, home.Shards))
                .OrderBy(write => write.Key, Key.ByBytes)
                .ThenByDescending(write => write.Record.Version)
                .DistinctBy(write => write.Key)
        );
        foreach (var round in UserKeys.SelectMany(interval => Scan(interval, _cells, Visit)))
            yield return round;
        AddLoggedBefore(null);

        IEnumerable<SnapshotRound> VisitLogSlot(CellSnapshot cell, Record slot)
        {
            foreach (var (key, record) in LogCodec.Decode(slot.Value))
            {
                if (GetCells(key).Contains(cell) && cell.Configuration.Placement.Replays(key, record))
                    log.Add((key, record));
            }
            return [];
        }

        // Adds the keys that exist only in the commit log.
        void AddLoggedBefore(Key? end)
        {
            for (
                ;
                logged.TryPeek(out var next) && (end is null || Key.ByBytes.Compare(next.Key, end.Value) < 0);
                logged.Dequeue()
            )
            {
                if (next.Record.Value is not null)
                    add(next.Key, next.Record);
            }
        }

        IEnumerable<SnapshotRound> Visit(Key key, Record record)
        {
            if (missing.Contains(key, home.Shards))
                yield break;
            AddLoggedBefore(key);
            if (logged.TryPeek(out var newest) && newest.Key == key && logged.Dequeue().Record.Version > record.Modified)
                record = newest.Record;
            if (record.Lock is { Id: var holder })
            {
                foreach (var round in ReadSlot(holder.Slot))
                    yield return round;
                var decider = FindCommit(holder)?.Leader?.Id ?? holder;
                foreach (var round in ReadSlot(decider.Slot))
                    yield return round;
                var write = FindCommit(decider) is { Leader: null } ? _writes.GetValueOrDefault((holder.Slot, key)) : null;
                record = record.Unlock(record.Version, TransactionStep.CreateFinish(holder, write));
            }
            if (record.Value is not null)
                add(key, record);
        }
    }

    private CommitRecord? FindCommit(TransactionId attempt) =>
        _slots[attempt.Slot] is { } stored && stored.Attempt == attempt.Attempt ? stored : null;

    private IEnumerable<SnapshotRound> ReadSlot(UInt128 name)
    {
        var slot = TransactionKeys.ForSlot(name);
        return _slots.TryAdd(name, null) ? Scan(new(slot.Bytes, [.. slot.Span, 0]), GetCells(slot), Visit) : [];

        IEnumerable<SnapshotRound> Visit(Key _, Record record)
        {
            _slots[name] = CommitRecord.Decode(record.Value);
            foreach (var write in _slots[name]?.Writes ?? [])
                _writes.TryAdd((name, write.Key), write);
            return [];
        }
    }

    private IEnumerable<SnapshotRound> Scan(
        KeyInterval interval,
        CellSnapshot[] cells,
        Func<Key, Record, IEnumerable<SnapshotRound>> visit
    )
    {
        var cursors = Array.ConvertAll(cells, _ => new CellSnapshot.Cursor(interval));
        while (Failure is null)
        {
            if (Array.FindIndex(cursors, cursor => cursor is { Records.Count: 0, Unread: not null }) is >= 0 and var empty)
            {
                foreach (var round in cells[empty].ReadSlice(cursors[empty]))
                    yield return round;
                if (!cells[empty].HasQuorum)
                {
                    Failure =
                        $"Too many members of cell {cells[empty].Configuration.Placement.Cell} have failed or restarted, or "
                        + "have discarded the snapshot for lack of space. Add disk space or raise "
                        + "firecloud.storage.memory-limit, or back up while clients write less.";
                }
                continue;
            }
            if (FindFirstKey(cursors) is not { } key)
                yield break;
            Record? found = null;
            for (var i = 0; i < cursors.Length; i++)
            {
                if (!cursors[i].Records.TryPeek(out var next) || next.Key != key)
                    continue;
                cursors[i].Records.Dequeue();
                // For a moving shard, the source cell's record is used only if the target cell has no record.
                var rank = Placement.IsLocal(key) ? 0 : Array.IndexOf(GetCells(key), cells[i]);
                if (rank == 0 || (rank > 0 && found is null))
                    found = next.Stored.Record;
            }
            foreach (var round in found is null ? [] : visit(key, found))
                yield return round;
        }
    }

    private static Key? FindFirstKey(CellSnapshot.Cursor[] cursors)
    {
        Key? first = null;
        foreach (var cursor in cursors)
        {
            if (cursor.Records.TryPeek(out var next) && (first is null || Key.ByBytes.Compare(next.Key, first.Value) < 0))
                first = next.Key;
        }
        return first;
    }

    private CellSnapshot[] GetCells(Key key) => _cellsByShard[key.Shard(home.Shards)];

    private bool TryCover(IEnumerable<(Member Member, SnapshotResponse Response)> responses)
    {
        var quorums = responses
            .Where(done => done.Response.Configuration is { } configuration && IsOfThisCluster(configuration))
            .GroupBy(done => (done.Response.Configuration!.Placement.Cell, done.Response.Configuration.Epoch))
            .Select(epoch => new CellSnapshot(id, epoch.First().Response, epoch.Select(done => done.Member))
            {
                CanHash = epoch.All(done => done.Response.CanHash),
            })
            .Where(cell => cell.HasQuorum)
            .OrderByDescending(cell => cell.Configuration.Epoch)
            .ToList();
        _cellsByShard = [.. Enumerable.Range(0, home.Shards).Select(shard => FindCells(quorums, shard))];
        _cells = [.. _cellsByShard.SelectMany(cells => cells).Distinct()];
        var gaps = _cellsByShard.Where((cells, shard) => cells.Length == 0 && !missing.Contains(shard)).Count();
        Failure = gaps == 0 ? null : $"No quorum took a snapshot of {gaps} of the {home.Shards} shards in time.";
        return gaps == 0;
    }

    // A single-cell cluster cannot be identified by its cluster map, which has no cluster ID until a second cell is added.
    private bool IsOfThisCluster(Configuration other) =>
        other.Shards == home.Shards
        && (other.Placement.Map.IsOfSameCluster(home.Placement.Map) || other.Placement.Cell == home.Placement.Cell);

    // Returns the cell that serves a shard, or the target and source cells if it is moving. Returns none if one is missing.
    private static CellSnapshot[] FindCells(List<CellSnapshot> cells, int shard)
    {
        if (WithRole(ShardRole.Serving).FirstOrDefault() is { } serving)
            return [serving];
        var moves = WithRole(ShardRole.Importing)
            .Join(WithRole(ShardRole.Exporting), GetMove, GetMove, (importer, exporter) => new[] { importer, exporter });
        return moves.FirstOrDefault() ?? [];

        IEnumerable<CellSnapshot> WithRole(ShardRole role) => cells.Where(cell => cell.Configuration.GetRole(shard) == role);

        uint GetMove(CellSnapshot cell) => cell.Configuration.Placement.Map.Shards[shard].Epoch;
    }
}
