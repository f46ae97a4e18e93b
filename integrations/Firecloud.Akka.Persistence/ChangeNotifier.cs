using System.Threading.Channels;
using Akka.Event;
using Firecloud.Client;

namespace Firecloud.Persistence;

/// <summary>
/// Notifies live queries when a key under the given prefix may have changed. All subscribers share one watch, because a node
/// limits the number of watches. This class is thread-safe.
/// </summary>
internal sealed class ChangeNotifier(IFirecloudClient client, string prefix, TimeSpan refreshInterval, ILoggingAdapter log)
{
    private readonly Dictionary<StoreKey, HashSet<Subscription>> _subscriptions = [];
    private CancellationTokenSource? _stopWatch;

    /// <summary>Subscribes to changes of a key until the subscription is disposed or the token is canceled.</summary>
    public Subscription Subscribe(StoreKey key, CancellationToken stop)
    {
        var subscription = new Subscription(refreshInterval, stop);
        lock (_subscriptions)
        {
            _subscriptions.TryAdd(key, []);
            _subscriptions[key].Add(subscription);
            if (_stopWatch is null)
            {
                _stopWatch = new();
                _ = WatchAsync(_stopWatch.Token);
            }
        }
        subscription.Ended.Register(() => Unsubscribe(key, subscription));
        return subscription;
    }

    private void Unsubscribe(StoreKey key, Subscription subscription)
    {
        lock (_subscriptions)
        {
            _subscriptions[key].Remove(subscription);
            if (_subscriptions[key].Count == 0)
                _subscriptions.Remove(key);
            if (_subscriptions.Count > 0)
                return;
            _ = _stopWatch!.CancelAsync();
            _stopWatch = null;
        }
    }

    private async Task WatchAsync(CancellationToken stop)
    {
        while (!stop.IsCancellationRequested)
        {
            try
            {
                await foreach (var change in client.WatchAsync(prefix, new WatchOptions { OnlyChanges = true }, stop))
                    Notify(change);
            }
            catch (FirecloudException e)
            {
                log.Warning(
                    "F407 The watch of {0} failed, so live queries poll every {1}. {2}",
                    prefix,
                    refreshInterval,
                    e.Message
                );
            }
            catch (ObjectDisposedException)
            {
                return;
            }
            await Task.Delay(refreshInterval, stop);
        }
    }

    private void Notify(WatchEvent change)
    {
        lock (_subscriptions)
        {
            var affected = change.Kind is WatchEventKind.CaughtUp or WatchEventKind.Gap
                ? _subscriptions.Values.SelectMany(each => each)
                : _subscriptions.GetValueOrDefault(change.Key);
            foreach (var subscription in affected ?? [])
                subscription.Notify();
        }
    }

    internal sealed class Subscription(TimeSpan refreshInterval, CancellationToken stop) : IDisposable
    {
        private readonly CancellationTokenSource _end = CancellationTokenSource.CreateLinkedTokenSource(stop);
        private readonly Channel<bool> _signal = Channel.CreateBounded<bool>(1);

        public CancellationToken Ended => _end.Token;

        public void Notify() => _signal.Writer.TryWrite(true);

        /// <summary>Waits until the key has changed since the previous call, or until the refresh interval has elapsed.</summary>
        public async Task WaitAsync()
        {
            using var timer = new Timer(_ => Notify(), null, refreshInterval, Timeout.InfiniteTimeSpan);
            await _signal.Reader.ReadAsync(Ended);
        }

        public void Dispose()
        {
            _end.Cancel();
            _end.Dispose();
        }
    }
}
