using Firecloud.Client.Calls;
using Firecloud.Common.Timing;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Watch;

namespace Firecloud.Client.Watches;

/// <summary>
/// Receives a watch's changes from one cell (replica group). It runs one step at a time: either a long poll for changes, or a
/// read of the keys that the last poll reported as changed. Each cell has its own instance, so an unavailable cell does not delay
/// the others.
/// </summary>
internal sealed class CellWatch : IDisposable
{
    private readonly StoreOperations _store;
    private readonly WatchOptions _options;
    private readonly WatchReader _reader;
    private readonly NodeFailover _nodes;
    private readonly StallMonitor _monitor;
    private readonly CancellationTokenSource _stop;
    private readonly Queue<Key[]> _batches = [];
    private Task<(WatchResponse Response, long ArrivedMs)>? _request;
    private Task<List<(Key Key, OperationResult Result)>>? _read;
    private WatchEvent? _heldBack; // The latest event, withheld because a response's final event must carry the resume token.
    private WatchToken? _token; // The last response's resume token, kept until that response's events are delivered.
    private int _extraWaitMs;

    public CellWatch(StoreOperations store, int cell, WatchRequest request, WatchOptions options, CancellationToken stop)
    {
        _store = store;
        Cell = cell;
        _options = options;
        _reader = new WatchReader(request);
        _nodes = new NodeFailover(store, cell, WatchReads.AttemptTimeout);
        _monitor = new StallMonitor(store, request, options.OnStall);
        _stop = CancellationTokenSource.CreateLinkedTokenSource(stop);
    }

    public int Cell { get; }

    /// <summary>Gets the current long poll or key read, or null if <see cref="StartStep"/> must be called.</summary>
    public Task? Step => (Task?)_request ?? _read;

    /// <summary>Gets a value indicating whether the last request to the cell has failed.</summary>
    public bool IsFailing => _nodes.LastError.Length > 0;

    /// <summary>Gets a value indicating whether all events of the cell's first response have been returned.</summary>
    public bool HasCaughtUp { get; private set; }

    /// <summary>Starts the next long poll or key read unless one is in progress, and returns its task.</summary>
    public Task StartStep()
    {
        if (Step is not null)
            return Step;
        if (_batches.TryDequeue(out var batch))
        {
            _read = WatchReads.ReadAsync(_store, _monitor, batch, _stop.Token);
            return _read;
        }
        _request = RequestAsync();
        return _request;
    }

    /// <summary>
    /// Processes the completed long poll or key read, and returns the events to deliver. Rethrows the exception if it failed.
    /// </summary>
    public async ValueTask<List<WatchEvent>> EndStepAsync(WatchCoverage coverage, ResumeTokens tokens)
    {
        var request = _request;
        var read = _read;
        var nowMs = _store.Time.MonotonicMs();
        _request = null;
        _read = null;
        List<WatchEvent> events = _heldBack is { } first ? [first] : [];
        _heldBack = null;
        if (request is not null)
        {
            var (response, arrivedMs) = await request.ConfigureAwait(false);
            OnResponse(response, coverage, events, arrivedMs);
        }
        foreach (var (key, result) in read is null ? [] : await read.ConfigureAwait(false))
        {
            var skippedExpirations = _reader.OnRead(key, result, nowMs);
            if (!_reader.IsBeingCreated(key, result))
                events.Add(WatchReads.CreateEvent(key, result) with { SkippedExpirations = skippedExpirations });
        }
        if (_batches.Count == 0)
        {
            HasCaughtUp = true;
            AttachToken(coverage, tokens, events);
        }
        else if (events.Count > 0)
        {
            _heldBack = events[^1];
            events.RemoveAt(events.Count - 1);
        }
        return events;
    }

    /// <summary>
    /// Discards the undelivered changes before the watch resynchronizes. The application receives a Gap event in their place.
    /// </summary>
    public void OnFullRead(WatchCoverage coverage)
    {
        _read?.Abandon();
        _read = null;
        _heldBack = null;
        _token = null;
        _batches.Clear();
        if (_reader.NextRequest.Token is { } token)
            coverage.SetToken(Cell, token);
    }

    /// <inheritdoc cref="WatchReader.OnListed"/>
    public void OnListed() => _reader.OnListed(_store.Time.MonotonicMs());

    /// <summary>Cancels the long poll or key read that is in progress.</summary>
    public void Dispose()
    {
        Step?.Abandon();
        _stop.Cancel();
        _stop.Dispose();
    }

    // Long-polls the cell, and returns the response with its arrival time. If the watch is listing all keys, the response is
    // processed only afterwards, and the arrival time reveals that its changes may be older than the listed values.
    private async Task<(WatchResponse, long)> RequestAsync()
    {
        var request = _reader.NextRequest with { ExtraWaitMs = _extraWaitMs };
        // An extended poll is not a stall, so the monitor starts only when that poll has failed.
        var response =
            _extraWaitMs > 0
                ? await _nodes.PollAsync(request, _stop.Token).ConfigureAwait(false)
                : _nodes.RequestAsync(request, _stop.Token);
        return (await _monitor.WaitAsync(response, () => _nodes.LastError).ConfigureAwait(false), _store.Time.MonotonicMs());
    }

    private void OnResponse(WatchResponse response, WatchCoverage coverage, List<WatchEvent> events, long arrivedMs)
    {
        var nowMs = _store.Time.MonotonicMs();
        var (changes, keysToRead) = coverage.ProcessResponse(Cell, _reader, response, arrivedMs, nowMs, _options.NeedsValue);
        if (response.States.Count == 0 && !coverage.IsConfirmed(Cell))
            _nodes.RefreshMap();
        events.AddRange(changes.Where(change => IsInScope(change.Key)).Select(WatchReads.CreateEvent));
        foreach (var batch in keysToRead.Distinct().Where(IsInScope).Chunk(_options.ReadBatchSize))
            _batches.Enqueue(batch);
        _token = response.Token;
        _extraWaitMs = _options.MayWaitLonger && !coverage.HasConflict ? response.ExtraWaitMs : 0;

        bool IsInScope(Key key) => _options.Scope?.Contains(key) != false;
    }

    private void AttachToken(WatchCoverage coverage, ResumeTokens tokens, List<WatchEvent> events)
    {
        if (_token is null)
            return;
        coverage.SetToken(Cell, _token);
        _token = null;
        if (events.Count > 0)
            events[^1] = events[^1] with { ResumeToken = tokens.Issue() };
    }
}
