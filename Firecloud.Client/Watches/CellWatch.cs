using Firecloud.Client.Calls;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Watch;
using Firecloud.Transport.Timing;

namespace Firecloud.Client.Watches;

/// <summary>
/// The part of a watch that follows one cell. It runs one step at a time, which either waits for a response or reads the keys
/// that the last response named. The steps of different cells are independent, so an unavailable cell delays no other cell.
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
    private WatchEvent? _heldBack; // The last event carries the resume token, so it waits until no further event follows.
    private WatchToken? _token; // The token of the last response, until the response's events have been delivered.

    public CellWatch(StoreOperations store, int cell, WatchRequest request, WatchOptions options, CancellationToken stop)
    {
        (_store, Cell, _options, _reader) = (store, cell, options, new WatchReader(request));
        _nodes = new NodeFailover(store, cell, WatchReads.AttemptTimeout);
        _monitor = new StallMonitor(store, request, options.OnStall);
        _stop = CancellationTokenSource.CreateLinkedTokenSource(stop);
    }

    public int Cell { get; }

    /// <summary>Gets the running step, or null if <see cref="StartStep"/> must be called.</summary>
    public Task? Step => (Task?)_request ?? _read;

    /// <summary>Gets a value indicating whether the last request to the cell has failed.</summary>
    public bool IsFailing => _nodes.LastError.Length > 0;

    /// <summary>Starts the next step unless one is running, and returns the running step.</summary>
    public Task StartStep()
    {
        if (Step is not null)
            return Step;
        return _batches.TryDequeue(out var batch)
            ? _read = WatchReads.ReadAsync(_store, _monitor, batch, _stop.Token)
            : _request = RequestAsync();
    }

    /// <summary>Ends the completed step, and returns the events to deliver. An error of the step is rethrown.</summary>
    public async ValueTask<List<WatchEvent>> EndStepAsync(WatchCoverage coverage)
    {
        var (request, read, nowMs) = (_request, _read, _store.Time.MonotonicMs());
        (_request, _read) = (null, null);
        List<WatchEvent> events = _heldBack is { } first ? [first] : [];
        _heldBack = null;
        if (request is not null)
        {
            var (response, arrivedMs) = await request.ConfigureAwait(false);
            OnResponse(response, coverage, events, arrivedMs);
        }
        foreach (var (key, result) in read is null ? [] : await read.ConfigureAwait(false))
        {
            _reader.OnRead(key, result.Value is null ? result.Chosen : result.Version, nowMs);
            events.Add(WatchReads.CreateEvent(key, result));
        }
        if (_batches.Count == 0)
            AttachToken(coverage, events);
        else if (events.Count > 0)
        {
            _heldBack = events[^1];
            events.RemoveAt(events.Count - 1);
        }
        return events;
    }

    /// <summary>Discards the undelivered changes, because the watch is about to report a gap that covers them.</summary>
    public void OnFullRead(WatchCoverage coverage)
    {
        Abandon(_read);
        (_read, _heldBack, _token) = (null, null, null);
        _batches.Clear();
        if (_reader.NextRequest.Token is { } token)
            coverage.SetToken(Cell, token);
    }

    /// <inheritdoc cref="WatchReader.OnListed"/>
    public void OnListed() => _reader.OnListed(_store.Time.MonotonicMs());

    /// <summary>Cancels the running step.</summary>
    public void Dispose()
    {
        Abandon(Step);
        _stop.Cancel();
        _stop.Dispose();
    }

    /// <summary>Observes the error of a task, so that the application does not get an UnobservedTaskException event.</summary>
    internal static void Abandon(Task? task) => _ = task?.ContinueWith(t => t.Exception, TaskScheduler.Default);

    // Also returns the arrival time. A response that arrives during a listing of all keys is processed later, and only its
    // arrival time shows that it may be older than the listing.
    private async Task<(WatchResponse, long)> RequestAsync()
    {
        var request = _nodes.RequestAsync(_reader.NextRequest, _stop.Token);
        return (await _monitor.WaitAsync(request, () => _nodes.LastError).ConfigureAwait(false), _store.Time.MonotonicMs());
    }

    private void OnResponse(WatchResponse response, WatchCoverage coverage, List<WatchEvent> events, long arrivedMs)
    {
        var nowMs = _store.Time.MonotonicMs();
        var (changes, keysToRead) = coverage.ProcessResponse(Cell, _reader, response, arrivedMs, nowMs, _options.NeedsValue);
        if (response.States.Count == 0 && !coverage.IsConfirmed(Cell))
            _nodes.RefreshMap();
        events.AddRange(changes.Where(change => IsInScope(change.Key)).Select(WatchReads.CreateEvent));
        foreach (var batch in keysToRead.Where(IsInScope).Chunk(_options.ReadBatchSize))
            _batches.Enqueue(batch);
        _token = response.Token;

        bool IsInScope(Key key) => _options.Scope?.Contains(key) != false;
    }

    private void AttachToken(WatchCoverage coverage, List<WatchEvent> events)
    {
        if (_token is null)
            return;
        coverage.SetToken(Cell, _token);
        _token = null;
        if (events.Count > 0)
            events[^1] = events[^1] with { ResumeToken = FirecloudWatches.FormatToken(coverage) };
    }
}
