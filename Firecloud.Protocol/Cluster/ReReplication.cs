// Copies every chosen value to a quorum of the members that now serve it, after a membership change (see reconfiguration in
// docs/internals/protocol.md) or during a shard move (see docs/internals/cells.md). One pass over the records in the current
// epoch handles both cases.
//
// A record that a quorum has already accepted needs no work, unless its shard is moving, in which case the record is sent to the
// target cell. Every other key is read from its owner. That read is sufficient, because an owner completes a get only after a
// quorum of its cell and epoch has accepted the newest version.
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;
using Firecloud.Protocol.Streaming;

namespace Firecloud.Protocol.Cluster;

/// <summary>
/// Copies every key to a quorum of the current members or, if its shard is moving, to a quorum of the target cell.
/// </summary>
internal sealed class ReReplication
{
    private const int MaxConcurrentGets = 128;
    private const int GetTimeoutMs = 5000;

    private readonly Placement _placement;
    private readonly Rules _rules;
    private readonly RecordStream _stream;
    private readonly Queue<Key> _keysToRead = new();
    private int _getsInFlight;

    /// <param name="record">The cell's configuration record.</param>
    /// <param name="self">The index of the local member.</param>
    /// <param name="limits">The limits for streaming records from the replicas.</param>
    /// <param name="random">The source of nonces.</param>
    /// <param name="rules">The protocol rules.</param>
    public ReReplication(ConfigurationRecord record, int self, StreamLimits limits, Random random, Rules rules)
    {
        var configuration = record.Configuration;
        _placement = configuration.Placement;
        _rules = rules;
        _stream = new RecordStream(configuration, self, SliceReader.Reconfigurator, limits, random, rules)
        {
            SkippedShards = ShardSet.Of([.. Enumerable.Range(0, configuration.Shards).Where(shard => !IsCopied(shard))]),
        };
        var (own, map) = _placement;
        var move = map.Shards.FirstOrDefault(shard => shard.Source?.Cell == own);
        // Send records directly to the target only if this cell has not lost state during the move. After such a loss, a chosen
        // record may differ from the one that the target has already received.
        if (move is not null && !_placement.IsSuspended && !map.FindCell(own)!.HasLostStateSince(move.Epoch))
            Ingests = new IngestSender(map, move, random, rules, limits.NowMs);

        bool IsCopied(int shard) => record.Unsettled.Count > 0 ? configuration.Placement.Stores(shard) : IsSealed(shard);
    }

    /// <summary>Gets the requests for slices of records, which the caller must send to the members' replicas.</summary>
    public List<(int Member, RangeSliceRequest Request)> SliceRequests => _stream.Requests;

    /// <summary>
    /// Gets the component that sends moving records directly to the target cell, or null if none can be sent directly. The caller
    /// must transmit its queued messages.
    /// </summary>
    public IngestSender? Ingests { get; }

    /// <summary>Gets the read requests that the caller must submit to the local gateway.</summary>
    public List<PendingRequest> Gets { get; } = [];

    /// <summary>Gets a callback that runs when the completion of a get has added further <see cref="Gets"/>.</summary>
    public Action<ReReplication>? GetsAdded { get; init; }

    /// <summary>Gets a value indicating whether every key has been replicated.</summary>
    public bool IsDone => _stream.IsDone && _keysToRead.Count == 0 && _getsInFlight == 0 && Ingests is not { IsDone: false };

    /// <inheritdoc cref="RecordStream.Progress"/>
    public double Progress => _stream.Progress;

    /// <summary>Updates which members are asked for slices of records, and repeats the requests that are overdue.</summary>
    /// <param name="nowMs">The current time of a monotonic clock, in milliseconds.</param>
    /// <param name="activeMembers">The reachable voting members.</param>
    public void OnTick(long nowMs, MemberSet activeMembers)
    {
        _stream.OnTick(nowMs, activeMembers);
        Ingests?.OnTick(nowMs);
        Advance();
    }

    public void OnSlice(RangeSlice slice)
    {
        _stream.OnSlice(slice);
        Advance();
    }

    public void OnIngestAck(IngestAck ack)
    {
        Ingests?.OnAck(ack);
        Advance();
    }

    private bool IsSealed(int shard) => _placement.GetRole(shard) == ShardRole.Exporting;

    private void Advance()
    {
        while (_keysToRead.Count < MaxConcurrentGets && Ingests is not { HasCapacity: false } && _stream.TryTake(out var run))
            Copy(run);
        while (_getsInFlight < MaxConcurrentGets && _keysToRead.TryDequeue(out var key))
        {
            _getsInFlight++;
            Gets.Add(new ReReplicationGet(this, key));
        }
    }

    private void Copy(StreamRun run)
    {
        var locations = _placement.Map.Shards;
        var ingested = new List<IngestedRecord>();
        foreach (var (key, record, isDecided) in run.Records)
        {
            var shard = key.Shard(locations.Count);
            // Skip a tombstone only if a quorum has accepted it. Otherwise, another member may still have the old value.
            if (isDecided && (record.IsTombstone || !IsSealed(shard)))
                continue;
            if (Ingests?.Covers(locations[shard]) == true && _rules.Moves.CanIngest(record, isDecided))
                ingested.Add(new IngestedRecord(key, record));
            else
                _keysToRead.Enqueue(key);
        }
        Ingests?.Send(ingested);
    }

    private void OnGetCompleted(Key key, in OperationResult result)
    {
        _getsInFlight--;
        if (result.Kind != ResultKind.Done)
            _keysToRead.Enqueue(key);
        else if (_getsInFlight == MaxConcurrentGets / 2)
        {
            // Start more gets now, because waiting for the next tick would limit the rate. Only failed gets wait for a tick.
            Advance();
            GetsAdded?.Invoke(this);
        }
    }

    private sealed class ReReplicationGet(ReReplication reReplication, Key key) : PendingRequest(key, Operation.Get, GetTimeoutMs)
    {
        public override void Complete(in OperationResult result) => reReplication.OnGetCompleted(Key, result);
    }
}
