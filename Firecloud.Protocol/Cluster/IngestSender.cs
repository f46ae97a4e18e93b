// Copies the chosen values of moving shards to the target cell's replicas (see "Ingesting records" in docs/internals/cells.md).
//
// An Ingest message is complete when a quorum has acknowledged it, but the send window advances only when every responsive
// replica has done so. Otherwise, the slowest replica would miss most of the records and would have to repair them afterwards.
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Protocol.Safety;
using Firecloud.Protocol.Streaming;

namespace Firecloud.Protocol.Cluster;

/// <summary>
/// Sends records to the target cell of a shard move, and retransmits them until a quorum has synced them to disk.
/// </summary>
/// <param name="map">The source cell's copy of the cluster map.</param>
/// <param name="move">The cluster map entry of the moving shards, which specifies the target cell and the move's epoch.</param>
/// <param name="random">Generates the first nonce, so that acknowledgements meant for an earlier sender do not match.</param>
/// <param name="rules">The protocol rules.</param>
/// <param name="readClockMs">See <see cref="StreamLimits.NowMs"/>.</param>
internal sealed class IngestSender(ClusterMap map, ShardLocation move, Random random, Rules rules, Func<long> readClockMs)
{
    /// <summary>
    /// The approximate maximum size of an Ingest message, chosen so that a replica can store it in a few milliseconds.
    /// </summary>
    public const int MaxIngestBytes = 48 << 10;

    /// <summary>
    /// How long the send window may stall waiting for slow replicas, provided that a quorum has acknowledged its oldest message.
    /// </summary>
    public const int StragglerTimeoutMs = 2000;

    private const int MinMessagesPerWindow = 4;
    private const int RetryIntervalMs = 500;
    private const int MaxRetryIntervalMs = BulkWindow.MaxTimeoutFactor * RetryIntervalMs;

    // The first retry is early, because the first Ingest usually arrives just before the target cell is ready to import.
    private const int FirstRetryIntervalMs = 20;

    private readonly Queue<IngestedRecord> _unsent = new();
    private readonly Queue<PendingIngest> _window = new();
    private readonly BulkWindow _limit = new();
    private readonly ulong _firstNonce = (ulong)random.NextInt64();
    private Configuration _target = map.FindCell(move.Cell)!.Configuration;
    private MemberSet _stragglers;
    private ulong _sentCount;
    private bool _hasReachedQuorum;
    private long _nowMs;
    private long _progressMs;
    private long _retryAtMs;
    private long _probeAtMs;

    /// <summary>Gets the messages that the caller must send to the target cell's replicas.</summary>
    public List<(Member[] To, Ingest Ingest)> Outbox { get; } = [];

    /// <summary>Gets a value indicating whether the send window has space for another batch of records.</summary>
    public bool HasCapacity => _unsent.Count == 0 && !IsWindowFull;

    /// <summary>Gets a value indicating whether a quorum of the target cell has synced all sent records to disk.</summary>
    public bool IsDone => _unsent.Count == 0 && _window.All(sent => sent.HasQuorum);

    private bool IsWindowFull => _window.Count >= IngestQueue.MaxLength / 2;

    private int MinRetryIntervalMs => _hasReachedQuorum ? _limit.GetTimeoutMs(RetryIntervalMs) : FirstRetryIntervalMs;

    /// <summary>Returns true if a shard at the given location belongs to this move.</summary>
    public bool Covers(ShardLocation location) => (location.Cell, location.Epoch) == (move.Cell, move.Epoch);

    /// <summary>Updates the target cell's member list from a newer cluster map.</summary>
    public void OnMapChanged(ClusterMap newest) => _target = newest.FindCell(move.Cell)!.Configuration;

    /// <summary>Sends one batch of records, as fast as the send window allows.</summary>
    public void Send(IReadOnlyList<IngestedRecord> records)
    {
        _nowMs = Math.Max(_nowMs, readClockMs());
        foreach (var record in records)
            _unsent.Enqueue(record);
        FillWindow();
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
        _retryAtMs = nowMs + Math.Clamp(nowMs - _progressMs, MinRetryIntervalMs, MaxRetryIntervalMs);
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
        _nowMs = Math.Max(_nowMs, readClockMs());
        var isRepeated = pending.Responded.Contains(ack.From);
        pending.Add(ack, rules);
        _hasReachedQuorum |= pending.HasQuorum;
        if (!isRepeated)
            OnProgress();
        AdvanceWindow();
    }

    private static int GetSize(IngestedRecord item) => Batching.SizeOf(item.Key, item.Record);

    private void OnProgress()
    {
        _progressMs = _nowMs;
        _retryAtMs = _nowMs + MinRetryIntervalMs;
    }

    private void AdvanceWindow()
    {
        var awaited = _target.Votes.AllMembers - _stragglers;
        while (_window.TryPeek(out var oldest) && oldest.HasQuorum && (awaited - oldest.Responded).IsEmpty)
        {
            _window.Dequeue();
            _limit.OnResponse(oldest.Allowance, oldest.BytesInFlight, _nowMs);
        }
        FillWindow();
    }

    private void FillWindow()
    {
        if (_window.Count == 0)
            OnProgress();
        var allowance = _limit.GetAllowance(_nowMs);
        var maxBytes = Math.Clamp(allowance.Bytes / MinMessagesPerWindow, BulkWindow.MinBytes, MaxIngestBytes);
        var bytesInFlight = _window.Sum(sent => sent.Bytes);
        while (!IsWindowFull && _unsent.TryPeek(out var first))
        {
            if (bytesInFlight > 0 && bytesInFlight + Math.Max(maxBytes, GetSize(first)) > allowance.Bytes)
                return;
            var (records, bytes) = TakeUnsent(maxBytes);
            bytesInFlight += bytes;
            var ingest = new Ingest(map.ClusterId, move.Epoch, _firstNonce + _sentCount++, records);
            _window.Enqueue(new PendingIngest(ingest, bytes) { Allowance = allowance, BytesInFlight = bytesInFlight });
            // Send to lagging replicas only occasionally, as a probe, so that messages do not queue up for them.
            var isProbe = _nowMs >= _probeAtMs;
            if (isProbe)
                _probeAtMs = _nowMs + RetryIntervalMs;
            Transmit(ingest, except: isProbe ? [] : _stragglers);
        }
    }

    private (List<IngestedRecord> Records, int Bytes) TakeUnsent(int maxBytes)
    {
        var records = new List<IngestedRecord>();
        var bytes = 0;
        while (_unsent.TryPeek(out var next) && (bytes == 0 || bytes + GetSize(next) <= maxBytes))
        {
            records.Add(_unsent.Dequeue());
            bytes += GetSize(next);
        }
        return (records, bytes);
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

        public BulkAllowance Allowance { get; init; }

        // The size of the send window just after this message was added.
        public int BytesInFlight { get; init; }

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
