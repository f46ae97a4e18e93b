// Copies the chosen values of moving shards to the target cell's replicas (see "Ingesting records" in docs/internals/cells.md).
//
// An Ingest message is complete when a quorum has acknowledged it, but the send window advances only when every responsive
// replica has done so. Otherwise, the slowest replica would miss most of the records and would have to repair them afterwards.
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Protocol.Safety;

namespace Firecloud.Protocol.Cluster;

/// <summary>
/// Sends records to the target cell of a shard move, and retransmits them until a quorum has synced them to disk.
/// </summary>
/// <param name="map">The source cell's copy of the cluster map.</param>
/// <param name="move">The cluster map entry of the moving shards, which specifies the target cell and the move's epoch.</param>
/// <param name="random">Generates the first nonce, so that acknowledgements meant for an earlier sender do not match.</param>
/// <param name="rules">The protocol rules.</param>
internal sealed class IngestSender(ClusterMap map, ShardLocation move, Random random, Rules rules)
{
    /// <summary>
    /// The approximate maximum size of an Ingest message, chosen so that a replica can store it in a few milliseconds.
    /// </summary>
    public const int MaxIngestBytes = 48 << 10;

    /// <summary>
    /// How long the send window may stall waiting for slow replicas, provided that a quorum has acknowledged its oldest message.
    /// </summary>
    public const int StragglerTimeoutMs = 2000;

    private const int MaxWindowBytes = 1 << 20;
    private const int RetryIntervalMs = 500;
    private const int MaxRetryIntervalMs = 4000;

    // The first retry is early, because the first Ingest usually arrives just before the target cell is ready to import.
    private const int FirstRetryIntervalMs = 20;

    private readonly Queue<PendingIngest> _window = new();
    private readonly ulong _firstNonce = (ulong)random.NextInt64();
    private Configuration _target = map.FindCell(move.Cell)!.Configuration;
    private MemberSet _stragglers;
    private ulong _sentCount;
    private int _minRetryIntervalMs = FirstRetryIntervalMs;
    private long _nowMs;
    private long _progressMs;
    private long _retryAtMs;
    private long _probeAtMs;

    /// <summary>Gets the messages that the caller must send to the target cell's replicas.</summary>
    public List<(Member[] To, Ingest Ingest)> Outbox { get; } = [];

    /// <summary>Gets a value indicating whether the send window has space for another batch of records.</summary>
    public bool HasCapacity => _window.Count < IngestQueue.MaxLength / 2 && _window.Sum(sent => sent.Bytes) < MaxWindowBytes;

    /// <summary>Gets a value indicating whether a quorum of the target cell has synced all sent records to disk.</summary>
    public bool IsDone => _window.All(sent => sent.HasQuorum);

    /// <summary>Returns true if a shard at the given location belongs to this move.</summary>
    public bool Covers(ShardLocation location) => (location.Cell, location.Epoch) == (move.Cell, move.Epoch);

    /// <summary>Updates the target cell's member list from a newer cluster map.</summary>
    public void OnMapChanged(ClusterMap newest) => _target = newest.FindCell(move.Cell)!.Configuration;

    /// <summary>Sends one batch of records. The caller must not change the list afterwards.</summary>
    public void Send(IReadOnlyList<IngestedRecord> records)
    {
        if (_window.Count == 0)
            OnProgress();
        foreach (var part in Batching.Split(records, MaxIngestBytes, GetSize))
        {
            var ingest = new Ingest(map.ClusterId, move.Epoch, _firstNonce + _sentCount++, part);
            _window.Enqueue(new PendingIngest(ingest, part.Sum(GetSize)));
            // Send to lagging replicas only occasionally, as a probe, so that messages do not queue up for them.
            var isProbe = _nowMs >= _probeAtMs;
            if (isProbe)
                _probeAtMs = _nowMs + RetryIntervalMs;
            Transmit(ingest, except: isProbe ? [] : _stragglers);
        }
    }

    /// <summary>Retransmits the unacknowledged messages if the send window has stalled.</summary>
    /// <param name="nowMs">The current time of a monotonic clock, in milliseconds.</param>
    public void OnTick(long nowMs)
    {
        _nowMs = nowMs;
        if (nowMs - _progressMs >= StragglerTimeoutMs && _window.TryPeek(out var oldest) && oldest.HasQuorum)
        {
            _stragglers |= _target.Votes.AllMembers - oldest.Responded;
            AdvanceWindow();
        }
        if (nowMs < _retryAtMs)
            return;
        _retryAtMs = nowMs + Math.Clamp(nowMs - _progressMs, _minRetryIntervalMs, MaxRetryIntervalMs);
        // If a message has not reached a quorum, resend it even to the replicas that acknowledged it, because their
        // acknowledgements may be from an earlier epoch or incarnation.
        foreach (var sent in _window)
            Transmit(sent.Ingest, except: sent.HasQuorum ? sent.Responded | _stragglers : []);
    }

    public void OnAck(IngestAck ack)
    {
        if (unchecked(ack.Nonce - _firstNonce) >= _sentCount)
            return;
        _stragglers = _stragglers.Without(ack.From);
        if (_window.FirstOrDefault(sent => sent.Ingest.Nonce == ack.Nonce) is not { } pending)
            return;
        var isRepeated = pending.Responded.Contains(ack.From);
        pending.Add(ack, rules);
        if (pending.HasQuorum)
            _minRetryIntervalMs = RetryIntervalMs;
        if (!isRepeated)
            OnProgress();
        AdvanceWindow();
    }

    private static int GetSize(IngestedRecord item) =>
        item.Key.Length + (item.Record.Value?.Length ?? 0) + (item.Record.Previous?.Length ?? 0);

    private void OnProgress()
    {
        _progressMs = _nowMs;
        _retryAtMs = _nowMs + _minRetryIntervalMs;
    }

    private void AdvanceWindow()
    {
        var awaited = _target.Votes.AllMembers - _stragglers;
        while (_window.TryPeek(out var oldest) && oldest.HasQuorum && (awaited - oldest.Responded).IsEmpty)
            _window.Dequeue();
    }

    private void Transmit(Ingest ingest, MemberSet except)
    {
        if (_target.Votes.AllMembers - except is { IsEmpty: false } members)
            Outbox.Add(([.. members.Select(member => _target.Members[member])], ingest));
    }

    private sealed class PendingIngest(Ingest ingest, int bytes)
    {
        private readonly IngestAck?[] _acks = new IngestAck?[Votes.MaxMembers];

        public Ingest Ingest => ingest;

        public int Bytes => bytes;

        public MemberSet Responded { get; private set; }

        public bool HasQuorum { get; private set; }

        public void Add(IngestAck ack, Rules rules)
        {
            _acks[ack.From] = ack;
            Responded = Responded.With(ack.From);
            var tally = new Tally();
            foreach (var other in _acks)
            {
                if (other?.Epoch == ack.Epoch)
                    tally.Add(other.From, other.CrashVector);
            }
            HasQuorum |= rules.Moves.IsIngested(ack.Votes, tally.GetCountedMembers(ack.Votes, rules));
        }
    }
}
