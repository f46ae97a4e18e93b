using System.Collections.Concurrent;
using System.Text;
using Firecloud.Client;
using Firecloud.Client.Calls;
using Firecloud.Client.Watches;
using Firecloud.Common.Timing;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Watch;
using Firecloud.Server.Access;
using Firecloud.Server.Limits;

namespace Firecloud.Server.Resp.Push;

/// <summary>
/// Receives the change events for a set of key prefixes. Callbacks can run on any thread and must return within a bounded time.
/// Events arrive one at a time.
/// </summary>
internal interface IKeySubscriber
{
    /// <summary>True if the subscriber has disconnected, in which case it cannot subscribe to more prefixes.</summary>
    bool IsDisconnected { get; }

    /// <summary>Gets the name of the subscriber's user. All connections of a user share one quota of watched prefixes.</summary>
    string User { get; }

    /// <summary>Returns true if the subscriber needs the new value of a changed key.</summary>
    /// <param name="prefix">The key prefix of the watch that reports the change.</param>
    /// <param name="key">The changed key.</param>
    bool NeedsValue(string prefix, byte[] key) => false;

    /// <summary>Handles a watch event, which reports a changed key or a gap in which changes may have been missed.</summary>
    /// <param name="prefix">The key prefix of the watch that produced the event.</param>
    /// <param name="watchEvent">The watch event.</param>
    void OnWatchEvent(string prefix, in WatchEvent watchEvent);

    /// <summary>Closes the subscriber's connection because an event could not be delivered.</summary>
    /// <param name="reason">The reason, for the log.</param>
    void Disconnect(string reason);
}

/// <summary>
/// Manages the key watches of one Redis protocol server. All clients that subscribe to the same prefix share a single watch,
/// which covers the names with that prefix in every database. Events contain stored keys.
/// </summary>
/// <param name="store">
/// The operations that run the watches. They use the local node, and fall back to other nodes while it is unavailable.
/// </param>
/// <param name="work">The queue that divides the time for delivering notifications among the users.</param>
/// <param name="time">
/// The clock that measures how long a prefix still counts against a user's quota after its watch has ended.
/// </param>
/// <param name="maxPrefixes">The number of prefixes that all users together can watch.</param>
/// <param name="warn">A callback that logs the reason why a watch failed.</param>
internal sealed class KeyWatches(
    StoreOperations store,
    FairWorkQueue work,
    TimeProvider time,
    int maxPrefixes,
    Action<string>? warn = null
) : IDisposable
{
    private const int MaxPrefixesPerClient = 64;

    // A leading marker that turns a watch prefix into an exact key. It is an unpaired surrogate, so it cannot occur at the start
    // of a real prefix that was decoded from UTF-8.
    private const char ExactKeyMarker = '\uDC00';
    private static readonly TimeSpan RetryDelay = TimeSpan.FromSeconds(1);

    // Make a stalled watch fail, so that its subscribers learn that they may have missed changes. Otherwise, the clients of a
    // partitioned node would keep using stale cache entries.
    private static readonly WatchOptions Options = new()
    {
        OnlyChanges = true,
        OnStall = WatchOptions.FailOnStall,
        ReportsPartialStalls = true,
    };

    private readonly Lock _lock = new();
    private readonly Dictionary<string, KeyWatch> _byPrefix = [];

    // For each subscriber, maps each watched prefix to the user whose quota is charged for it.
    private readonly Dictionary<IKeySubscriber, Dictionary<string, Requester>> _prefixesBySubscriber = [];
    private readonly UserPrefixQuota _quota = new(maxPrefixes);
    private readonly Dictionary<string, UserFeed> _feedsByUser = [];
    private readonly CancellationTokenSource _stopping = new();

    /// <summary>
    /// Gets whether each user has enabled keyspace events with CONFIG SET. Only then do the user's new subscriptions to a pattern
    /// such as * receive them, as in Redis.
    /// </summary>
    public ConcurrentDictionary<string, bool> AreEventsEnabledByUser { get; } = [];

    /// <summary>
    /// Returns a special prefix that matches only a stored key. Unlike a prefix watch, a watch on one key needs only the cell
    /// (replica group) that stores the key.
    /// </summary>
    public static string ForKey(string key) =>
        StoreKey.FromByteArray(DatabaseKeys.ToName(Encoding.UTF8.GetBytes(key))).ValidationError is null
            ? ExactKeyMarker + key
            : key;

    /// <summary>
    /// Subscribes to additional key prefixes and waits until their watches are established. Afterwards, the caller must call
    /// <see cref="Retain"/> to release any prefixes that the subscriber does not need.
    /// </summary>
    /// <param name="subscriber">The subscriber that receives the events.</param>
    /// <param name="prefixes">The key prefixes to add.</param>
    /// <returns>
    /// Null on success, or the error for the client. After a successful call, the subscriber receives every subsequent change, or
    /// an event that reports that changes may have been missed.
    /// </returns>
    public async Task<string?> SubscribeAsync(IKeySubscriber subscriber, IReadOnlySet<string> prefixes)
    {
        Task<string?>[] established;
        lock (_lock)
        {
            if (subscriber.IsDisconnected)
                return "ERR The connection is closed.";
            var ownedPrefixes = _prefixesBySubscriber.GetValueOrDefault(subscriber) ?? [];
            string[] added = [.. prefixes.Where(p => !ownedPrefixes.ContainsKey(p))];
            var count = ownedPrefixes.Count + added.Length;
            if (count > MaxPrefixesPerClient)
                return $"ERR This client would watch {count} prefixes; the limit is {MaxPrefixesPerClient}. Use fewer, shorter key prefixes.";
            var user = new Requester(subscriber.User, null, IsTrusted: false);
            if (_quota.Acquire(user, added, time.MonotonicMs()) is { } reason)
                return $"ERR {reason}";
            _prefixesBySubscriber[subscriber] = ownedPrefixes;
            if (!_feedsByUser.TryGetValue(subscriber.User, out var feed))
            {
                feed = new UserFeed(work, subscriber.User);
                _feedsByUser[subscriber.User] = feed;
            }
            foreach (var prefix in added)
            {
                ownedPrefixes[prefix] = user;
                if (!_byPrefix.TryGetValue(prefix, out var watch))
                {
                    watch = new KeyWatch(store, prefix, warn, _stopping.Token);
                    _byPrefix[prefix] = watch;
                }
                watch.Add(subscriber, feed);
            }
            established = [.. prefixes.Select(p => _byPrefix[p].Established)];
        }
        return (await Task.WhenAll(established)).FirstOrDefault(e => e is not null) is { } error
            ? $"NOQUORUM This node cannot watch these keys now; retry later or use another node. {ClientWarnings.Sanitize(error)}"
            : null;
    }

    /// <summary>Unsubscribes a subscriber from all key prefixes that it watches.</summary>
    public void UnsubscribeAll(IKeySubscriber subscriber) => Retain(subscriber, new HashSet<string>());

    /// <summary>Unsubscribes a subscriber from all key prefixes except the given ones.</summary>
    public void Retain(IKeySubscriber subscriber, IReadOnlySet<string> prefixes)
    {
        lock (_lock)
        {
            if (!_prefixesBySubscriber.TryGetValue(subscriber, out var ownedPrefixes))
                return;
            foreach (var (prefix, user) in ownedPrefixes.Where(t => !prefixes.Contains(t.Key)).ToArray())
            {
                ownedPrefixes.Remove(prefix);
                _quota.Release(user, [prefix], time.MonotonicMs());
                var watch = _byPrefix[prefix];
                if (watch.Remove(subscriber))
                    continue;
                _byPrefix.Remove(prefix);
                watch.Stop();
            }
            if (ownedPrefixes.Count == 0)
                _prefixesBySubscriber.Remove(subscriber);
        }
    }

    public void Dispose()
    {
        _stopping.Cancel();
        _stopping.Dispose();
    }

    private sealed class KeyWatch
    {
        private readonly string _prefix;
        private readonly CancellationTokenSource _cancellation;
        private volatile TaskCompletionSource<string?> _attempt = NewAttempt();
        private volatile SubscriberGroup[] _groups = [];

        public KeyWatch(StoreOperations store, string prefix, Action<string>? warn, CancellationToken stopping)
        {
            _prefix = prefix;
            _cancellation = CancellationTokenSource.CreateLinkedTokenSource(stopping);
            _ = RunAsync(store, warn, _cancellation.Token);
        }

        /// <summary>
        /// Gets a task that completes when the current attempt to establish the watch ends. The result is null on success, or an
        /// error message on failure.
        /// </summary>
        public Task<string?> Established => _attempt.Task;

        public void Add(IKeySubscriber subscriber, UserFeed feed)
        {
            if (Array.Find(_groups, g => g.Feed == feed) is not { } group)
            {
                group = new SubscriberGroup(_prefix, feed);
                _groups = [.. _groups, group];
            }
            group.Subscribers = [.. group.Subscribers, subscriber];
        }

        /// <returns>True if the watch still has subscribers.</returns>
        public bool Remove(IKeySubscriber subscriber)
        {
            foreach (var group in _groups)
                group.Subscribers = Array.FindAll(group.Subscribers, s => s != subscriber);
            _groups = Array.FindAll(_groups, g => g.Subscribers.Length > 0);
            return _groups.Length > 0;
        }

        public void Stop()
        {
            _cancellation.Cancel();
            _cancellation.Dispose();
        }

        private static TaskCompletionSource<string?> NewAttempt() => new(TaskCreationOptions.RunContinuationsAsynchronously);

#pragma warning disable CA1031 // Catch all exceptions: if the loop ended, subscribed clients would silently miss changes.
        // Runs the watch until it is stopped. After each failure, notifies the subscribers that they may have missed changes and
        // restarts the watch.
        private async Task RunAsync(StoreOperations store, Action<string>? warn, CancellationToken stop)
        {
            var options = Options with { NeedsValue = NeedsValue };
            for (var hasFailed = false; !stop.IsCancellationRequested; hasFailed = true)
            {
                try
                {
                    var events = _prefix is [ExactKeyMarker, .. var key]
                        ? FirecloudWatches.WatchKeyAsync(store, StoreKey.FromStored(Encoding.UTF8.GetBytes(key)), options, stop)
                        : FirecloudWatches.RunAsync(
                            store,
                            new(Encoding.UTF8.GetBytes(_prefix), 0, 0, null) { InAllDatabases = true },
                            options,
                            stop
                        );
                    await foreach (var watchEvent in events)
                    {
                        // The watch has recovered from a failure. Notify the subscribers again that they may have missed changes,
                        // because they may have cached more keys since the failure was first reported.
                        if (hasFailed)
                            Notify(UserFeed.Gap);
                        hasFailed = false;
                        if (watchEvent.Stall is { } stall)
                            warn?.Invoke(stall);
                        if (watchEvent.Kind == WatchEventKind.CaughtUp)
                            _attempt.TrySetResult(null);
                        else
                            Notify(watchEvent);
                    }
                }
                catch (Exception e)
                {
                    Interlocked.Exchange(ref _attempt, NewAttempt()).TrySetResult(e.Message);
                    Notify(UserFeed.Gap);
                    if (!stop.IsCancellationRequested)
                        warn?.Invoke(e.Message);
                    await Task.Delay(RetryDelay, stop).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
                }
            }
            _attempt.TrySetResult("The watch was stopped.");
        }
#pragma warning restore CA1031

        private bool NeedsValue(Key key) =>
            Array.Exists(_groups, group => Array.Exists(group.Subscribers, s => s.NeedsValue(_prefix, key.Bytes)));

        private void Notify(in WatchEvent watchEvent)
        {
            foreach (var group in _groups)
                group.Feed.Post(group, watchEvent);
        }
    }
}
