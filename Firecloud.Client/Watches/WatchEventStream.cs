using Firecloud.Client.Calls;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Watch;

namespace Firecloud.Client.Watches;

/// <summary>
/// Merges a watch's events from several cells. Lists the existing keys when the watch starts or may have missed events.
/// </summary>
internal sealed class WatchEventStream : IDisposable
{
    // How often a watch checks for a newer cluster map while the shards that the cells report do not match the client's map.
    private static readonly TimeSpan MapCheckInterval = TimeSpan.FromMilliseconds(50);

    // How often a watch checks for a newer cluster map in normal operation. Polling is needed because a cell that was removed
    // from the cluster cannot report that its shards have moved.
    private static readonly TimeSpan IdleMapCheckInterval = TimeSpan.FromSeconds(1);

    private readonly StoreOperations _store;
    private readonly WatchRequest _request;
    private readonly WatchOptions _options;
    private readonly WatchCoverage _coverage;
    private readonly ResumeTokens _tokens;
    private readonly StallMonitor _monitor;
    private readonly PartialStalls _stalls;
    private readonly CancellationToken _stop;
    private readonly List<CellWatch> _cells = [];
    private bool _hasCaughtUp;
    private (TaskCompletionSource<bool> End, Task Monitor)? _wait; // Reports a stall if resynchronization is delayed.
    private Task _idleMapCheck = Task.CompletedTask;

    public WatchEventStream(
        StoreOperations store,
        WatchRequest request,
        WatchOptions options,
        WatchCoverage coverage,
        StallMonitor monitor,
        CancellationToken stop
    )
    {
        _store = store;
        _request = request;
        _stalls = new PartialStalls(options.OnStall);
        _options = options with { OnStall = _stalls.OnStall, MayWaitLonger = options.OnStall is null };
        _coverage = coverage;
        _tokens = new ResumeTokens(request, coverage);
        _monitor = monitor;
        _stop = stop;
    }

    public async IAsyncEnumerable<WatchEvent> ReadEventsAsync()
    {
        while (true)
        {
            FollowCells();
            var partialStall = _stalls.Take();
            if (IsFullReadDue(isStalled: partialStall is not null))
            {
                _wait?.End.SetResult(true);
                _wait = null;
                await foreach (var next in ReadAllAsync().ConfigureAwait(false))
                    yield return next;
                await ReportProgressAsync().ConfigureAwait(false);
            }
            if (partialStall is not null)
                yield return new WatchEvent(WatchEventKind.Gap, default, null) { Stall = partialStall };
            await WaitForStepAsync().ConfigureAwait(false);
            foreach (var cell in _cells.FindAll(cell => cell.Step!.IsCompleted))
            {
                foreach (var next in await cell.EndStepAsync(_coverage, _tokens).ConfigureAwait(false))
                    yield return next;
                if (_options.ReportsPartialStalls && IsServing(cell))
                    _stalls.OnServed();
                if (!_coverage.NeedsFullRead)
                    await ReportProgressAsync().ConfigureAwait(false);
            }
            if (IsCaughtUpDue())
                yield return CatchUp(onlyRenewsToken: _hasCaughtUp);
        }
    }

    public void Dispose() => _cells.ForEach(cell => cell.Dispose());

    private bool IsServing(CellWatch cell) => _coverage.IsConfirmed(cell.Cell) && (_options.OnlyChanges || _coverage.HasStarted);

    // Postpone the listing of all keys while a cell is failing, because it would block the events of the other cells.
    private bool IsFullReadDue(bool isStalled) =>
        _coverage is { NeedsFullRead: true, IsCovered: true }
            ? _options.OnlyChanges || !_cells.Exists(cell => cell.IsFailing)
            : _options.OnlyChanges && isStalled && _coverage.HasUnreportedGap;

    // A resumed watch catches up without a listing. A quiet watch repeats the event, because only an event can carry a token.
    private bool IsCaughtUpDue() =>
        _hasCaughtUp
            ? _options.IsResumable && _tokens.IsOutdated
            : !_coverage.NeedsFullRead && _cells.TrueForAll(cell => cell.HasCaughtUp);

    private WatchEvent CatchUp(bool onlyRenewsToken)
    {
        _hasCaughtUp = true;
        return new WatchEvent(WatchEventKind.CaughtUp, default, null)
        {
            ResumeToken = _tokens.Issue(),
            OnlyRenewsToken = onlyRenewsToken,
        };
    }

    private void FollowCells()
    {
        _coverage.SetMap(_store.Nodes.Map);
        foreach (var cell in _cells.FindAll(cell => !_coverage.Cells.Contains(cell.Cell)))
        {
            _cells.Remove(cell);
            cell.Dispose();
        }
        foreach (var cell in _coverage.Cells.Where(id => !_cells.Exists(cell => cell.Cell == id)))
            _cells.Add(new CellWatch(_store, cell, _request with { Token = _coverage.GetToken(cell) }, _options, _stop));
    }

    private async IAsyncEnumerable<WatchEvent> ReadAllAsync()
    {
        var maySeeOlderStates = _coverage.OnFullRead();
        _cells.ForEach(cell => cell.OnFullRead(_coverage));
        if (_hasCaughtUp || _options.ResumeAfter is not null)
            yield return new WatchEvent(WatchEventKind.Gap, default, null) { ResumeToken = _tokens.Gap };
        if (!_options.OnlyChanges)
        {
            var listing = WatchReads.ListAsync(_store, _monitor, _request, _options.Scope, _stop);
            await foreach (var (key, result) in listing.Where(read => read.Result.Value is not null).ConfigureAwait(false))
                yield return WatchReads.CreateEvent(key, result) with
                {
                    ResumeToken = _tokens.Gap,
                };
        }
        if (maySeeOlderStates)
            _cells.ForEach(cell => cell.OnListed());
        yield return CatchUp(onlyRenewsToken: false);
    }

    private async Task WaitForStepAsync()
    {
        var steps = _cells.ConvertAll(cell => cell.StartStep());
        // Poll the cluster map to detect shard moves. A client that knows only one cell does not poll until a response
        // indicates that a shard has moved.
        if (_coverage.NeedsFullRead && (_store.Nodes.HasOtherCells || _coverage.HasConflict))
        {
            _wait ??= StartWait();
            steps.AddRange(_wait.Value.Monitor, Task.Delay(MapCheckInterval, CancellationToken.None));
        }
        else if (_store.Nodes.HasOtherCells)
        {
            if (_idleMapCheck.IsCompleted)
                _idleMapCheck = Task.Delay(IdleMapCheckInterval, CancellationToken.None);
            steps.Add(_idleMapCheck);
        }
        if (await Task.WhenAny(steps).ConfigureAwait(false) == _wait?.Monitor)
            await _wait.Value.Monitor.ConfigureAwait(false);
    }

    private (TaskCompletionSource<bool>, Task) StartWait()
    {
        var end = new TaskCompletionSource<bool>();
        var stall = new StallMonitor(_store, _request, _options.OnStall).WaitAsync(end.Task.WaitAsync(_stop), () =>
            "A cell that serves watched keys is unavailable or has not received its shards. Run 'firecloud status'."
        );
        stall.Abandon();
        return (end, stall);
    }

    private Task ReportProgressAsync() => _options.OnProgress?.Invoke() ?? Task.CompletedTask;
}
