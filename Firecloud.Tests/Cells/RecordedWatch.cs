using System.Collections.Concurrent;
using Firecloud.Client;
using Firecloud.TestSupport.Checker;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Cells;

/// <summary>Records the events of a watch in the background.</summary>
internal sealed class RecordedWatch : IAsyncDisposable
{
    private readonly ConcurrentQueue<(long At, WatchEvent Event)> _events = [];
    private readonly CancellationTokenSource _stop = new();
    private readonly Task _running;

    /// <param name="watch">The events of the watch.</param>
    /// <param name="clock">The recorder of the writers' history, or null if the events are not checked against one.</param>
    public RecordedWatch(IAsyncEnumerable<WatchEvent> watch, HistoryRecorder? clock = null) =>
        _running = Task.Run(async () =>
        {
            await foreach (var next in watch.WithCancellation(_stop.Token))
                _events.Enqueue((clock?.Now() ?? 0, next));
        });

    public IEnumerable<WatchEvent> Events => _events.Select(recorded => recorded.Event);

    public WatchObservation[] Observations =>
        [
            .. from recorded in _events
            let change = recorded.Event
            where change.Kind != WatchEventKind.CaughtUp
            select new WatchObservation(
                recorded.At,
                change.Kind == WatchEventKind.Gap ? null : change.Key.Text,
                change.Entry?.Text,
                change.Entry?.Version.ToHistoryVersion() ?? default
            ),
        ];

    public Task UntilCaughtUpAsync() => UntilAsync(() => Events.Any(e => e.Kind == WatchEventKind.CaughtUp), "CaughtUp");

    public Task UntilValueAsync(string value) => UntilAsync(() => Events.Any(e => e.Entry?.Text == value), $"the value {value}");

    public Task UntilAsync(Func<bool> condition, string description) =>
        Polling.UntilAsync(
            () =>
            {
                Assert.False(_running.IsCompleted, $"The watch has ended: {_running.Exception}");
                return condition();
            },
            description,
            timeoutSeconds: 20
        );

    public async ValueTask DisposeAsync()
    {
        await _stop.CancelAsync();
        await _running.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        _stop.Dispose();
    }
}
