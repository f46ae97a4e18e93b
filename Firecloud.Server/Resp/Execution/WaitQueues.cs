// These queues only decide when a connection that is blocked in a command such as BLPOP retries its pop. A wrong element count
// can therefore delay a pop, but never loses an element. All waiters on a key share one read per change. See
// docs/internals/collections.md.
using System.Collections.Concurrent;
using System.Text.Unicode;
using Firecloud.Client;
using Firecloud.Common.Timing;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;
using Firecloud.Server.Resp.Push;

namespace Firecloud.Server.Resp.Execution;

/// <summary>The blocked connections of one user at one node, queued by key. The class is thread-safe.</summary>
/// <param name="server">The server of the connections.</param>
/// <param name="user">The user to whom the reads and watches are charged.</param>
internal sealed class WaitQueues(ServerContext server, string user)
{
    /// <summary>
    /// The maximum number of keys to watch. The local replica announces the changes of the others, and the rest of the user's
    /// watch quota is left for subscriptions.
    /// </summary>
    public const int MaxWatchedKeys = 64;

    /// <summary>The maximum number of unwatched keys to poll per tick.</summary>
    public const int MaxPollsPerTick = 128;

    public const int TickMs = 100;

    private const int BytesPerPoll = 8 * 1024;
    private const int TicksPerWatchedPoll = 10;

    // How long a watch outlives its last waiter. Job queue clients block on the same key again after each job or timeout.
    private const int WatchLingerMs = 5000;

    // How long an element stays reserved for a woken waiter. The limit is needed because that waiter may be stuck writing output.
    private const int ClaimMs = 1000;

    private readonly Lock _lock = new();
    private readonly Flow _flow = new(user);
    private readonly ConcurrentDictionary<Key, KeyQueue> _queues = [];
    private readonly List<KeyQueue> _watched = [];
    private readonly LinkedList<KeyQueue> _polled = [];
    private long _nextWatchMs = long.MinValue;
    private bool _isTicking;

    private long NowMs => server.Time.MonotonicMs();

    /// <summary>
    /// Returns true if a blocking pop should queue without trying first, because the keys are probably empty or earlier waiters
    /// will take all their elements.
    /// </summary>
    public bool ShouldQueue(Key[] keys)
    {
        lock (_lock)
        {
            return Array.Exists(keys, _queues.ContainsKey)
                && !Array.Exists(keys, key => _queues.TryGetValue(key, out var queue) && queue.Count > queue.Waiters.Count);
        }
    }

    /// <summary>Appends a waiter to the queues of its keys. A pop must then call <see cref="CheckAsync"/>.</summary>
    public void Add(Waiter waiter)
    {
        lock (_lock)
        {
            foreach (var key in waiter.Keys)
            {
                if (!_queues.TryGetValue(key, out var queue))
                {
                    queue = new KeyQueue(this, key, user);
                    _queues[key] = queue;
                    _polled.AddLast(queue.PollNode);
                    TryWatch(queue);
                }
                waiter.Nodes.Add(queue.Waiters.AddLast(waiter));
                if (waiter.Type != ValueKind.Stream)
                    continue;
                queue.HasHadReaders = true;
                Refresh(queue);
            }
            if (_isTicking)
                return;
            _isTicking = true;
            server.Node.StoredCollections.Stored += OnStored;
            _ = Task.Run(TickAsync);
        }
    }

    /// <summary>Removes a waiter from its queues, and offers any remaining elements to the next waiters.</summary>
    public void Remove(Waiter waiter)
    {
        lock (_lock)
        {
            foreach (var (key, node) in waiter.Keys.Zip(waiter.Nodes))
            {
                var queue = _queues[key];
                queue.Waiters.Remove(node);
                queue.LastUsedMs = NowMs;
                if (queue.Count > 0 && waiter.IsWoken)
                {
                    queue.Count--;
                    Refresh(queue);
                }
                else if (waiter.Group is not null)
                {
                    Refresh(queue);
                }
                RemoveIfUnused(queue);
            }
        }
    }

    /// <summary>Wakes the oldest other consumers of a waiter's group, for the entries that the waiter will not take.</summary>
    public void WakeConsumers(Waiter waiter, long count)
    {
        lock (_lock)
        {
            foreach (var node in waiter.Nodes)
            {
                var others = node.List!.Where(other =>
                    other != waiter && other.Group?.AsSpan().SequenceEqual(waiter.Group) == true
                );
                foreach (var other in others.Take(int.CreateSaturating(count)))
                    other.Wake(NowMs);
            }
        }
    }

    /// <summary>
    /// Reads a waiter's keys, and wakes waiters in queue order for the elements found. The waiter keeps its queue position.
    /// </summary>
    /// <returns>One result per key, with the element count in its Number property.</returns>
    public async Task<OperationResult[]> CheckAsync(Waiter waiter)
    {
        waiter.IsWoken = false;
        var account = waiter.Client.Account;
        var results = await ReadAsync(waiter.Keys, account.Flow).WaitAsync(account.Terminated);
        lock (_lock)
        {
            foreach (var (key, result) in waiter.Keys.Zip(results))
            {
                if (result.Kind == ResultKind.Done)
                    Offer(_queues[key], result);
            }
        }
        return results;
    }

    // Reduces a read result to its type and element count, so that no memory must be reserved for the value. A string or a
    // stream counts as one element.
    private static OperationResult Summarize(Key key, OperationResult result)
    {
        var count = result.Value is null ? 0L : 1;
        if (result is { Value: not null, ValueKind: not ValueKind.Stream } && ValueKinds.IsTree(result.ValueKind))
            count = TreeRoot.GetCount(result.Value);
        else if (result is { Value: not null, ValueKind: ValueKind.SortedSet })
            count = HashValue.CountFields(result.Value);
        return result with { Value = null, ValueKind = ValueKinds.ToType(result.ValueKind), Number = count };
    }

    private async Task<OperationResult[]> ReadAsync(Key[] keys, Flow flow)
    {
        var gets = Array.ConvertAll(keys, key => (key, Operation.Get));
        var phase = new Phase(gets, server.Node.Settings.RequestTimeoutMs) { Filter = Summarize };
        await server.Groups.SendAsync(phase, flow).ConfigureAwait(ConfigureAwaitOptions.ForceYielding);
        return phase.Results;
    }

    private void Offer(KeyQueue queue, in OperationResult state)
    {
        var remaining = state.ValueKind is ValueKind.List or ValueKind.SortedSet ? state.Number : 0;
        var nowMs = NowMs;
        queue.Count = remaining;
        queue.FailingSinceMs = null;
        for (var node = queue.Waiters.First; node is not null && remaining > 0; node = node.Next)
        {
            if (node.Value.Type != state.ValueKind)
                continue;
            node.Value.Wake(nowMs);
            remaining -= nowMs - node.Value.WokenMs < ClaimMs ? 1 : 0;
        }
        if (queue.HasHadReaders)
            OfferStream(queue, state.ValueKind == ValueKind.Stream ? state.Version : RecordVersion.None, nowMs);
    }

    // A change wakes every XREAD, but only the oldest consumer of each group. Only consumers react to the loss of the stream.
    private static void OfferStream(KeyQueue queue, RecordVersion version, long nowMs)
    {
        var servedGroups = new HashSet<byte[]>(BytesComparer.Instance);
        foreach (var waiter in queue.Waiters.Where(waiter => waiter.Type == ValueKind.Stream))
        {
            if (waiter.Group is null ? version == RecordVersion.None : servedGroups.Contains(waiter.Group))
                continue;
            waiter.WakeIfChanged(queue.Key, version, nowMs);
            var isStalled = waiter.IsWoken && nowMs - waiter.WokenMs >= ClaimMs;
            if (waiter.Group is not null && !isStalled)
                servedGroups.Add(waiter.Group);
        }
    }

    // Fails the waiters once reads have failed for a whole request timeout, so that the clients can try another node.
    private void OnReadFailed(KeyQueue queue)
    {
        if (NowMs - (queue.FailingSinceMs ??= NowMs) < server.Node.Settings.RequestTimeoutMs)
            return;
        foreach (var waiter in queue.Waiters)
            waiter.Fail();
        queue.FailingSinceMs = null;
    }

    private void OnStored(Key key)
    {
        if (_queues.TryGetValue(key, out var queue) && !queue.IsWatched)
            ThreadPool.UnsafeQueueUserWorkItem(Refresh, queue, preferLocal: false);
    }

    // Rereads the key. If a read is already in flight, the new read starts when that one completes.
    private void Refresh(KeyQueue queue)
    {
        lock (_lock)
        {
            queue.IsStale = queue.IsReading;
            if (queue.IsReading || queue.Waiters.Count == 0)
                return;
            queue.IsReading = true;
        }
        _ = Task.Run(async () =>
        {
            var result = (await ReadAsync([queue.Key], _flow))[0];
            lock (_lock)
            {
                if (result.Kind == ResultKind.Done)
                    Offer(queue, result);
                else
                    OnReadFailed(queue);
                queue.IsReading = false;
                if (queue.IsStale)
                    Refresh(queue);
            }
        });
    }

    private async Task TickAsync()
    {
        for (var tick = 1L; ; tick++)
        {
            await Task.Delay(TimeSpan.FromMilliseconds(TickMs), server.Time);
            lock (_lock)
            {
                Poll();
                // Poll watched keys occasionally too, because a stalled watch takes seconds to be detected.
                foreach (var queue in tick % TicksPerWatchedPoll == 0 ? _watched.ToArray() : [])
                {
                    if (queue.Waiters.Count == 0 && NowMs - queue.LastUsedMs >= WatchLingerMs)
                        StopWatch(queue);
                    Refresh(queue);
                }
                if (!_queues.IsEmpty)
                    continue;
                _isTicking = false;
                server.Node.StoredCollections.Stored -= OnStored;
                return;
            }
        }
    }

    private void Poll()
    {
        var budget = MaxPollsPerTick;
        for (var remaining = _polled.Count; remaining > 0 && budget > 0; remaining--)
        {
            var queue = _polled.First!.Value;
            _polled.RemoveFirst();
            _polled.AddLast(queue.PollNode);
            budget -= 1 + (server.Node.LargeValues.Get(queue.Key) / BytesPerPoll);
            Refresh(queue);
            TryWatch(queue);
        }
    }

    private void TryWatch(KeyQueue queue)
    {
        if (_watched.Count == MaxWatchedKeys || NowMs < _nextWatchMs || !Utf8.IsValid(queue.Key.Span))
            return;
        _polled.Remove(queue.PollNode);
        _watched.Add(queue);
        _ = Task.Run(async () =>
        {
            var error = await server.Watches.SubscribeAsync(queue, new HashSet<string> { KeyWatches.ForKey($"{queue.Key}") });
            lock (_lock)
            {
                if (error is not null)
                {
                    _nextWatchMs = NowMs + WatchLingerMs;
                    StopWatch(queue);
                }
                queue.IsWatched = queue.PollNode.List is null;
                Refresh(queue); // Reread the key, because it may have changed before the watch was established.
            }
        });
    }

    private void StopWatch(KeyQueue queue)
    {
        if (!_watched.Remove(queue))
            return;
        queue.IsWatched = false;
        _polled.AddLast(queue.PollNode);
        RemoveIfUnused(queue);
        server.Watches.UnsubscribeAll(queue);
    }

    private void RemoveIfUnused(KeyQueue queue)
    {
        if (queue.Waiters.Count > 0 || queue.PollNode.List is null)
            return;
        _polled.Remove(queue.PollNode);
        _queues.TryRemove(queue.Key, out _);
        queue.IsDisconnected = true;
    }

    private sealed class KeyQueue(WaitQueues queues, Key key, string user) : IKeySubscriber
    {
        public Key Key => key;

        public string User => user;

        public LinkedList<Waiter> Waiters { get; } = [];

        // This key's entry in the polling list. The entry is unlinked while the key has a watch.
        public LinkedListNode<KeyQueue> PollNode => field ??= new(this);

        // True once the key's watch reports its changes. The replica's thread reads this without the lock.
        public bool IsWatched { get; set; }

        // The estimated number of elements.
        public long Count { get; set; }

        // True once XREAD or XREADGROUP has waited for the key.
        public bool HasHadReaders { get; set; }

        public long LastUsedMs { get; set; }

        public long? FailingSinceMs { get; set; }

        public bool IsReading { get; set; }

        public bool IsStale { get; set; }

        public bool IsDisconnected { get; set; }

        public void OnWatchEvent(string prefix, in WatchEvent watchEvent)
        {
            if (watchEvent.Kind != WatchEventKind.Deleted || HasHadReaders)
                queues.Refresh(this);
        }

        // Nothing to do, because periodic polling makes up for a lost event.
        public void Disconnect(string reason) { }
    }
}

/// <summary>A blocking command in the <see cref="WaitQueues"/>.</summary>
/// <param name="call">The command.</param>
/// <param name="keys">The distinct keys for which the command waits.</param>
internal sealed class Waiter(CommandCall call, Key[] keys)
{
    private volatile bool _isWoken;
    private volatile bool _hasTimedOut;
    private volatile bool _hasFailed;
    private Dictionary<Key, RecordVersion>? _seenVersions;

    public IClientContext Client => call.Client;

    public Key[] Keys => keys;

    public ValueKind? Type { get; } = call.Spec.RequiredKind;

    /// <summary>Gets the consumer group of XREADGROUP, or null.</summary>
    public byte[]? Group { get; init; }

    /// <summary>Gets the waiter's position in the queue of each key. The list is empty until the waiter is queued.</summary>
    public List<LinkedListNode<Waiter>> Nodes { get; } = [];

    /// <summary>True if a key probably has an element for this waiter.</summary>
    public bool IsWoken
    {
        get => _isWoken;
        set => _isWoken = value;
    }

    public long WokenMs { get; private set; }

    public bool HasTimedOut => _hasTimedOut;

    /// <summary>True if the wait must end, because the keys cannot be read.</summary>
    public bool HasFailed => _hasFailed;

    public void Wake(long nowMs)
    {
        if (IsWoken)
            return;
        WokenMs = nowMs;
        IsWoken = true;
        Client.Wake();
    }

    /// <summary>Wakes the waiter unless this version of the key has already woken it.</summary>
    public void WakeIfChanged(Key key, RecordVersion version, long nowMs)
    {
        _seenVersions ??= [];
        if (!_seenVersions.TryGetValue(key, out var seen) || seen != version)
            Wake(nowMs);
        _seenVersions[key] = version;
    }

    public void TimeOut()
    {
        _hasTimedOut = true;
        Client.Wake();
    }

    public void Fail()
    {
        _hasFailed = true;
        Client.Wake();
    }
}
