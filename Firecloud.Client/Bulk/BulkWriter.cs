using Firecloud.Common.Timing;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Streaming;

namespace Firecloud.Client.Bulk;

/// <summary>Submits writes of distinct keys together, and returns one result for each write.</summary>
internal delegate Task<OperationResult[]> BatchSender(IReadOnlyList<(StoreKey Key, Operation Operation)> writes);

/// <summary>
/// Sends the writes of a restore, an import, a prefix deletion or a call with many keys in batches. If a key occurs more than
/// once, its last write wins.
/// </summary>
/// <remarks>
/// A large batch costs less per key, but other clients' requests wait behind it. A <see cref="BulkWindow"/> therefore
/// limits the batches, which also shrink while the cluster throttles bulk writes in favor of other clients.
/// </remarks>
/// <param name="send">The function that submits a batch.</param>
/// <param name="isRetried">Selects the failures after which a write is retried.</param>
/// <param name="step">The progress tracker that counts the completed writes.</param>
internal sealed class BulkWriter(BatchSender send, Predicate<OperationResult> isRetried, ProgressStep step)
{
    /// <summary>
    /// The maximum number of writes in flight, counted from the oldest incomplete write to the latest one sent.
    /// </summary>
    public const int MaxWritesInFlight = MaxBatchesInFlight * MaxBatchCost / WriteOverhead;

    private const int MaxBatchesInFlight = 2;

    // The cost of a write is its size in bytes plus this overhead. A batch is full once its total cost reaches the limit.
    private const int WriteOverhead = 1024;
    private const int MinBatchCost = 32 << 10;
    private const int MaxBatchCost = 1 << 20;

    private const double GrowthFactor = 1.25;

    private static readonly TimeSpan RetryDelay = TimeSpan.FromMilliseconds(50);

    private static readonly OperationResult Unordered = OperationResult.Unknown(
        "The key occurs more than once, and an earlier write with an unknown outcome could replace its last value."
    );

    // The keys for which a write had an unknown outcome. That write can still take effect, even after a retry has succeeded.
    private readonly HashSet<Key> _unknownKeys = [];
    private readonly Queue<(Batch Batch, Task<long> EndedMs)> _inFlight = new();
    private readonly BulkWindow _window = new();
    private Batch _next = new();
    private double _costLimit = MinBatchCost;
    private volatile bool _isStopped;

    public TimeProvider Time { get; init; } = TimeProvider.System;

    /// <summary>Gets or sets the time for which a batch is retried while none of its writes succeeds.</summary>
    public TimeSpan RetryTimeout { get; set; } = TimeSpan.FromSeconds(60);

    /// <summary>Gets a value indicating whether all writes form one batch, because they are too few to need pacing.</summary>
    public bool IsSingleBatch { get; init; }

    /// <summary>Gets the function that returns the size of the value that an operation writes, in bytes.</summary>
    public Func<Operation, long> GetValueBytes { get; init; } = operation => operation.Value?.Length ?? 0;

    /// <summary>Gets the writes that failed and are not retried. No batch is sent after the first failure.</summary>
    public List<(StoreKey Key, OperationResult Result)> Failures { get; } = [];

    /// <summary>Sends all writes, stopping at the first failure. No batch is in flight when the task completes.</summary>
    /// <remarks>
    /// If enumerating the writes throws, the earlier writes are completed first. If one of them fails, that failure is reported
    /// instead of the exception.
    /// </remarks>
    public async Task RunAsync(IAsyncEnumerable<(Key Key, Operation Operation)> writes)
    {
        var source = writes.GetAsyncEnumerator();
        var read = Task.FromResult(false);
        try
        {
            while (!_isStopped)
            {
                read = source.MoveNextAsync().AsTask();
                // While waiting for a slow source, such as a pipe, send the buffered writes even if the batch is not full.
                while (!read.IsCompleted && SendIfIdle() is { } oldest)
                {
                    if (await Task.WhenAny(read, oldest).ConfigureAwait(false) == oldest)
                        await CompleteOldestAsync().ConfigureAwait(false);
                }
                await ((Task)read).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
                if (!read.IsCompletedSuccessfully || !await read.ConfigureAwait(false))
                    break;
                _next.Add(source.Current.Key, source.Current.Operation, GetValueBytes(source.Current.Operation));
                _next.Allowance = _window.GetAllowance(Time.MonotonicMs());
                var canGrow = _next.Cost < _costLimit && _next.MessageBytes < _next.Allowance.Bytes / MaxBatchesInFlight;
                if (canGrow || IsSingleBatch)
                    continue;
                while (_inFlight.Count == MaxBatchesInFlight || _inFlight.Any(sent => sent.Batch.Overlaps(_next)))
                    await CompleteOldestAsync().ConfigureAwait(false);
                SendNext();
            }
            while (SendIfIdle() is not null)
                await CompleteOldestAsync().ConfigureAwait(false);
            if (Failures.Count == 0)
                await read.ConfigureAwait(false);
        }
        finally
        {
            _isStopped = true;
            Task[] pending = [read, .. _inFlight.Select(sent => sent.EndedMs)];
            await Task.WhenAll(pending).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            await source.DisposeAsync().ConfigureAwait(false);
        }
    }

    // Sends the partially filled batch if no batch is in flight, and returns the task of the oldest batch in flight.
    private Task<long>? SendIfIdle()
    {
        if (_inFlight.Count == 0)
            SendNext();
        return _inFlight.TryPeek(out var oldest) ? oldest.EndedMs : null;
    }

    private void SendNext()
    {
        if (_isStopped || _next.Count == 0)
            return;
        foreach (var key in _next.Writes.Keys.Where(_unknownKeys.Contains))
            Failures.Add((new StoreKey(key.Bytes), Unordered));
        _isStopped = Failures.Count > 0;
        if (_isStopped)
            return;
        _next.Allowance = _next.Allowance with { StartedMs = Time.MonotonicMs() };
        _next.BytesInFlight = _next.MessageBytes + _inFlight.Sum(sent => sent.Batch.MessageBytes);
        _inFlight.Enqueue((_next, WriteAsync(_next)));
        _next = new Batch();
    }

    private async Task CompleteOldestAsync()
    {
        var (batch, running) = _inFlight.Dequeue();
        var endedMs = await running.ConfigureAwait(false);
        _window.OnResponse(batch.Allowance, batch.BytesInFlight, endedMs);
        if (batch.IsThrottled)
            _costLimit = Math.Max(_costLimit / GrowthFactor, MinBatchCost);
        else
            _costLimit = Math.Clamp(batch.Cost * GrowthFactor, _costLimit, MaxBatchCost);
        _unknownKeys.UnionWith(batch.UnknownKeys);
        Failures.AddRange(batch.Failures);
        _isStopped = Failures.Count > 0;
        step.Add(batch.Count - batch.Failures.Count, batch.Bytes);
    }

    // Returns the time at which the last result arrived, in milliseconds.
    private async Task<long> WriteAsync(Batch batch)
    {
        var pending = batch.Writes.Select(write => (Key: StoreKey.FromStored(write.Key.Bytes), Operation: write.Value)).ToList();
        for (var progressed = Time.GetTimestamp(); ; await Task.Delay(RetryDelay, Time).ConfigureAwait(false))
        {
            var results = await send(pending).ConfigureAwait(false);
            batch.IsThrottled = Array.Exists(results, result => result.Backpressure is not null);
            var failed = Enumerable.Range(0, results.Length).Where(i => results[i].Kind != ResultKind.Done).ToList();
            foreach (var i in failed.Where(i => results[i].Kind == ResultKind.Unknown))
                batch.UnknownKeys.Add(new Key(pending[i].Key.Bytes));
            if (failed.Count < results.Length)
                progressed = Time.GetTimestamp();
            var mayRetry = !_isStopped && Time.GetElapsedTime(progressed) < RetryTimeout;
            if (failed.Count == 0 || !mayRetry || failed.Exists(i => !isRetried(results[i])))
            {
                batch.Failures.AddRange(failed.OrderBy(i => isRetried(results[i])).Select(i => (pending[i].Key, results[i])));
                return Time.MonotonicMs();
            }
            pending = failed.ConvertAll(i => pending[i]);
        }
    }

    // The writes in flight can be applied in any order, so they must all have different keys.
    private sealed class Batch
    {
        public Dictionary<Key, Operation> Writes { get; } = [];

        public List<(StoreKey Key, OperationResult Result)> Failures { get; } = [];

        public HashSet<Key> UnknownKeys { get; } = [];

        // The number of writes added to the batch, including those superseded by a later write to the same key.
        public int Count { get; private set; }

        public bool IsThrottled { get; set; }

        public long Bytes { get; private set; }

        public long Cost => Bytes + (Count * WriteOverhead);

        public long MessageBytes => Bytes + (Count * Batching.ItemOverheadBytes);

        public BulkAllowance Allowance { get; set; }

        // The size of this batch and of those that were in flight when it was sent.
        public long BytesInFlight { get; set; }

        public void Add(Key key, Operation operation, long valueBytes)
        {
            Writes[key] = operation;
            Count++;
            Bytes += key.Length + valueBytes;
        }

        public bool Overlaps(Batch other) => Writes.Keys.Any(other.Writes.ContainsKey);
    }
}
