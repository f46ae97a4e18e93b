using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Replicas;

/// <summary>Keeps the snapshots of one replica and serves them to backups. See docs/internals/backups.md.</summary>
/// <param name="store">The replica's record store.</param>
/// <param name="maxPageBytes">The approximate maximum size of a response, in bytes.</param>
internal sealed class SnapshotServer(IRecordStore store, int maxPageBytes) : IBulkTask
{
    /// <summary>The longest time for which one request can pause a replica, in milliseconds.</summary>
    public const int MaxPauseMs = 2000;

    /// <summary>How long a snapshot is kept after the last Resume request renewed it, in milliseconds.</summary>
    public const int LifetimeMs = 120_000;

    /// <summary>The maximum number of snapshots that a replica keeps at once.</summary>
    public const int MaxSnapshots = 16;

    private readonly Dictionary<ulong, (IStoreSnapshot Records, long ExpiresAtMs)> _snapshots = [];
    private readonly HashSet<ulong> _pauses = [];
    private readonly List<(SnapshotRequest Request, Action<SnapshotResponse> Respond)> _reads = [];

    /// <summary>Gets a value indicating whether the replica must hold back its output.</summary>
    public bool IsPaused => _pauses.Count > 0;

    public bool HasWork => _reads.Count > 0;

    /// <summary>Executes a request, or queues it if it is a read.</summary>
    /// <param name="request">The request.</param>
    /// <param name="state">
    /// The response to a Probe or a Pause. Its IsDone is false if the replica may not take a snapshot.
    /// </param>
    /// <param name="nowMs">The current time of a monotonic clock, in milliseconds.</param>
    /// <param name="respond">Sends the response.</param>
    public void Handle(SnapshotRequest request, SnapshotResponse state, long nowMs, Action<SnapshotResponse> respond)
    {
        var exists = _snapshots.TryGetValue(request.Id, out var snapshot);
        var canCreate = state.IsDone && !exists && _snapshots.Count < MaxSnapshots;
        switch (request.Step)
        {
            case SnapshotStep.Probe when canCreate:
                respond(state);
                break;
            case SnapshotStep.Pause when canCreate:
                _snapshots[request.Id] = (store.CreateSnapshot(), nowMs + Math.Min(request.PauseMs, MaxPauseMs));
                _pauses.Add(request.Id);
                respond(state);
                break;
            case SnapshotStep.Resume when exists:
                _snapshots[request.Id] = (snapshot.Records, nowMs + LifetimeMs);
                _pauses.Remove(request.Id);
                respond(new(IsDone: true));
                break;
            case SnapshotStep.Read when exists:
                _reads.RemoveAll(read => read.Request.Id == request.Id); // The backup has abandoned any earlier read.
                _reads.Add((request, respond));
                break;
            case SnapshotStep.Release when exists:
                Discard(request.Id);
                respond(new(IsDone: true));
                break;
            default:
                respond(new(IsDone: false));
                break;
        }
    }

    public void Step()
    {
        var (request, respond) = _reads[0];
        _reads.RemoveAt(0);
        var snapshot = _snapshots[request.Id].Records;
        if (snapshot.IsDisposed)
        {
            respond(new(IsDone: false));
            return;
        }
        var records = new List<KeyedRecord>();
        var count = 0;
        var bytes = 0L;
        Key? last = null;
        foreach (var (key, stored) in snapshot.GetRange(request.Interval, RangePageServer.MaxEntries))
        {
            if (stored.Record.Exists)
                records.Add(new KeyedRecord(key, stored));
            bytes += key.Length + stored.Record.SizeInBytes;
            count++;
            if (count < RangePageServer.MaxEntries && bytes < maxPageBytes)
                continue;
            last = key;
            break;
        }
        respond(new(IsDone: true) { Records = records, Last = last });
    }

    /// <summary>Discards the snapshots that were not resumed or renewed in time.</summary>
    public void OnTick(long nowMs)
    {
        foreach (var (expiring, snapshot) in _snapshots)
        {
            if (nowMs >= snapshot.ExpiresAtMs)
                Discard(expiring);
        }
    }

    /// <summary>Ends all pauses, and discards their snapshots.</summary>
    public void AbortPauses()
    {
        foreach (var id in _pauses)
            Discard(id);
    }

    private void Discard(ulong id)
    {
        _snapshots.Remove(id, out var snapshot);
        snapshot.Records.Dispose();
        _pauses.Remove(id);
        _reads.RemoveAll(read => read.Request.Id == id);
    }
}
