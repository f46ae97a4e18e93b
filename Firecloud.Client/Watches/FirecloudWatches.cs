using System.Runtime.CompilerServices;
using Firecloud.Client.Calls;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Watch;
using Firecloud.Protocol.Wire;

namespace Firecloud.Client.Watches;

/// <summary>Runs watches. <see cref="IFirecloudClient.WatchAsync"/> describes the guarantees.</summary>
internal static class FirecloudWatches
{
    // How often a watch checks for a newer cluster map while the shards that the cells report do not match the client's map.
    private static readonly TimeSpan MapCheckInterval = TimeSpan.FromMilliseconds(50);

    // How often a watch checks for a newer cluster map in normal operation. Polling is needed because a cell that was removed
    // from the cluster cannot report that its shards have moved.
    private static readonly TimeSpan IdleMapCheckInterval = TimeSpan.FromSeconds(1);

    // The resume token of gap events and of the events that list existing keys. Resuming from this token always produces a gap
    // event, so a caller that was interrupted during the listing cannot silently miss keys.
    private static readonly string GapToken = WatchTokens.Format([new CellToken(0, WatchedShards.Unmoved, new WatchToken([]))]);

    public static IAsyncEnumerable<WatchEvent> WatchPrefixAsync(
        StoreOperations store,
        string prefix,
        WatchOptions? options,
        CancellationToken cancellationToken
    )
    {
        ArgumentNullException.ThrowIfNull(prefix);
        store.ThrowIfClosed();
        return RunAsync(store, new WatchRequest(StoreKey.FromString(prefix).Bytes, 0, 0, null), options, cancellationToken);
    }

    public static IAsyncEnumerable<WatchEvent> WatchKeyAsync(
        StoreOperations store,
        StoreKey key,
        WatchOptions? options,
        CancellationToken cancellationToken
    ) =>
        key.ValidationError is { } error
            ? throw new ArgumentException(error, nameof(key))
            : RunAsync(store, new WatchRequest(key.Bytes, 0, 0, null) { IsExactKey = true }, options, cancellationToken);

    public static async IAsyncEnumerable<WatchEvent> RunAsync(
        StoreOperations store,
        WatchRequest watchRequest,
        WatchOptions? options,
        [EnumeratorCancellation] CancellationToken cancellationToken
    )
    {
        // When the enumeration ends, for example because OnStall throws, this linked token cancels any request that is still in
        // flight.
        using var stop = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        var cells = new List<CellWatch>();
        try
        {
            var events = ReadEventsAsync(store, watchRequest, options ?? new WatchOptions(), cells, stop.Token);
            await foreach (var next in events.ConfigureAwait(false))
                yield return next;
        }
        finally
        {
            await stop.CancelAsync().ConfigureAwait(false);
            cells.ForEach(cell => cell.Dispose());
        }
    }

    /// <summary>Returns the resume token for the events delivered so far, or null if there is none.</summary>
    public static string? FormatToken(WatchCoverage coverage) =>
        coverage.CreateResumeToken() is { } parts ? WatchTokens.Format(parts) : null;

    private static async IAsyncEnumerable<WatchEvent> ReadEventsAsync(
        StoreOperations store,
        WatchRequest request,
        WatchOptions options,
        List<CellWatch> cells,
        [EnumeratorCancellation] CancellationToken stop
    )
    {
        request = request with { Filter = options.Scope?.GetWatchFilter(request.Prefix) ?? [] };
        var (resumeAfter, monitor) = (WatchTokens.Parse(options.ResumeAfter), new StallMonitor(store, request, options.OnStall));
        var seeds = new NodeFailover(store, cell: 0, WatchReads.AttemptTimeout);
        await monitor.WaitAsync(seeds.ConnectAsync(request, stop), () => seeds.LastError).ConfigureAwait(false);
        var coverage = new WatchCoverage(WatchedShards.GetKey(request), store.Nodes.Map, resumeAfter)
        {
            OnlyChanges = options.OnlyChanges,
        };
        var stalls = new PartialStalls(options.OnStall);
        options = options with { OnStall = stalls.OnStall };
        var isFirst = options.ResumeAfter is null;
        (TaskCompletionSource<bool> End, Task Monitor)? wait = null; // Reports a stall if resynchronization is delayed.
        var idleMapCheck = Task.CompletedTask;
        while (true)
        {
            FollowCells();
            var partialStall = stalls.Take();
            if (IsFullReadDue(isStalled: partialStall is not null))
            {
                wait?.End.SetResult(true);
                wait = null;
                await foreach (var next in ReadAllAsync().ConfigureAwait(false))
                    yield return next;
                isFirst = false;
                await ReportProgressAsync().ConfigureAwait(false);
            }
            if (partialStall is not null)
                yield return new WatchEvent(WatchEventKind.Gap, default, null) { Stall = partialStall };
            await WaitForStepAsync().ConfigureAwait(false);
            foreach (var cell in cells.FindAll(cell => cell.Step!.IsCompleted))
            {
                foreach (var next in await cell.EndStepAsync(coverage).ConfigureAwait(false))
                    yield return next;
                if (
                    options.ReportsPartialStalls
                    && coverage.IsConfirmed(cell.Cell)
                    && (options.OnlyChanges || coverage.HasStarted)
                )
                    stalls.OnServed();
                if (!coverage.NeedsFullRead)
                    await ReportProgressAsync().ConfigureAwait(false);
            }
        }

        // Postpone the listing of all keys while a cell is failing, because it would block the events of the other cells.
        bool IsFullReadDue(bool isStalled) =>
            coverage is { NeedsFullRead: true, IsCovered: true }
                ? options.OnlyChanges || !cells.Exists(cell => cell.IsFailing)
                : options.OnlyChanges && isStalled && coverage.HasUnreportedGap;

        void FollowCells()
        {
            coverage.SetMap(store.Nodes.Map);
            foreach (var cell in cells.FindAll(cell => !coverage.Cells.Contains(cell.Cell)))
            {
                cells.Remove(cell);
                cell.Dispose();
            }
            foreach (var cell in coverage.Cells.Where(id => !cells.Exists(cell => cell.Cell == id)))
                cells.Add(new CellWatch(store, cell, request with { Token = coverage.GetToken(cell) }, options, stop));
        }

        async IAsyncEnumerable<WatchEvent> ReadAllAsync()
        {
            var maySeeOlderStates = coverage.OnFullRead();
            cells.ForEach(cell => cell.OnFullRead(coverage));
            if (!isFirst)
                yield return new WatchEvent(WatchEventKind.Gap, default, null) { ResumeToken = GapToken };
            if (!options.OnlyChanges)
            {
                var listing = WatchReads.ListAsync(store, monitor, request, options.Scope, stop);
                await foreach (var (key, result) in listing.Where(read => read.Result.Value is not null).ConfigureAwait(false))
                    yield return WatchReads.CreateEvent(key, result) with
                    {
                        ResumeToken = GapToken,
                    };
            }
            if (maySeeOlderStates)
                cells.ForEach(cell => cell.OnListed());
            yield return new WatchEvent(WatchEventKind.CaughtUp, default, null) { ResumeToken = FormatToken(coverage) };
        }

        async Task WaitForStepAsync()
        {
            var steps = cells.ConvertAll(cell => cell.StartStep());
            // Wake up periodically to check the cluster map. With a single cell, only a response can reveal a shard move, so no
            // timer is needed.
            if (coverage.NeedsFullRead && (store.Nodes.HasOtherCells || coverage.HasConflict))
            {
                wait ??= StartWait();
                steps.AddRange(wait.Value.Monitor, Task.Delay(MapCheckInterval, CancellationToken.None));
            }
            else if (store.Nodes.HasOtherCells)
            {
                idleMapCheck = idleMapCheck.IsCompleted ? Task.Delay(IdleMapCheckInterval, CancellationToken.None) : idleMapCheck;
                steps.Add(idleMapCheck);
            }
            if (await Task.WhenAny(steps).ConfigureAwait(false) == wait?.Monitor)
                await wait.Value.Monitor.ConfigureAwait(false);
        }

        (TaskCompletionSource<bool>, Task) StartWait()
        {
            var end = new TaskCompletionSource<bool>();
            var stall = new StallMonitor(store, request, options.OnStall).WaitAsync(end.Task.WaitAsync(stop), () =>
                "A cell that serves watched keys is unavailable or has not received its shards. Run 'firecloud status'."
            );
            CellWatch.Abandon(stall);
            return (end, stall);
        }

        Task ReportProgressAsync() => options.OnProgress?.Invoke() ?? Task.CompletedTask;
    }
}
