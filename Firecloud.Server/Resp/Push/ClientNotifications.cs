// Push messages are the messages that the server sends to a client unsolicited: cache invalidations (CLIENT TRACKING), key
// change notifications (SUBSCRIBE, FIRECLOUD.WATCH) and published messages (see ChannelHub).
//
// Changes arrive on any thread. The connection writes push messages only between batches, so a value that was read before a
// change is always written before the notification of that change.
//
// Handling an event takes bounded time. Pattern matching does not, so it runs from a queue of its own and is charged to the
// connection's user. The subscriptions and both queues are bounded and count toward the client's memory usage. A subscriber that
// exceeds a bound is disconnected. Encoding the messages is charged to the connection like encoding responses.
using System.Text;
using Firecloud.Client;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.PubSub;
using Firecloud.Server.Limits;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Push;

/// <summary>Holds the subscriptions, the tracking state and the queued push messages of one client.</summary>
/// <param name="client">The client's connection.</param>
/// <param name="hub">The subscriptions to published messages.</param>
/// <param name="watches">The subscriptions to key changes.</param>
/// <param name="wake">Wakes the connection if it is waiting for input, so that it writes the queued messages.</param>
/// <param name="flushIfFull">Sends the output if enough of it has been written.</param>
internal sealed class ClientNotifications(
    IPushClient client,
    ChannelHub hub,
    KeyWatches watches,
    Action wake,
    Func<ValueTask> flushIfFull
) : IKeySubscriber
{
    // The maximum number of channels and patterns of one client. A SignalR server needs a channel for each of its own clients.
    private const int MaxSubscriptions = 100_000;

    // The per-client limit that applies separately to pattern subscriptions and to key change subscriptions.
    private const int MaxExpensiveSubscriptions = 1024;

    // Larger push messages are encoded on the work queue. Up to this size, encoding takes tens of microseconds at most, even for
    // a hash with many small fields.
    private const int MaxInlinePushBytes = 2048;

    // The maximum total size of the queued messages, in bytes.
    private const long MaxBufferedBytes = 8 << 20;
    private const int EntryOverheadBytes = 100; // The estimated overhead of a subscription or queued message, in bytes.
    private const int MaxIdleCapacity = 64; // The number of message slots that an empty queue may keep.

    private readonly Lock _lock = new();
    private readonly ClientSubscriptions _subscriptions = new(hub);

    // Maps each subscribed channel or pattern that receives key changes to the common prefix of the keys that it covers.
    private readonly Dictionary<byte[], string> _channels = new(BytesComparer.Instance);
    private readonly Dictionary<byte[], string> _patterns = new(BytesComparer.Instance);

    // The events that have not been matched against the patterns yet, or null if the client has never used a pattern.
    private DeliveryQueue<(string Prefix, byte[] Key, byte[] Name)>? _unmatched;
    private ILookup<string, byte[]>? _patternsByPrefix; // Null if the patterns have changed since the last event.
    private Queue<(ResponseWriter Write, long Bytes)> _pendingMessages = [];
    private volatile ClientTracking? _tracking;
    private volatile string? _watchedPrefix;
    private volatile int _watchedDatabase;
    private long _subscriptionBytes;
    private long _pendingBytes;
    private long _accountedBytes; // The number of bytes last reported to the connection's memory account.
    private int _isWakePending;

    /// <inheritdoc/>
    public bool IsDisconnected { get; private set; }

    /// <inheritdoc/>
    public string User => client.User?.Name ?? "";

    /// <summary>Gets the number of channels and patterns that the client has subscribed to.</summary>
    public int SubscriptionCount => _subscriptions.Count;

    /// <summary>Gets the number of patterns that the client has subscribed to.</summary>
    public int PatternCount => _subscriptions.PatternCount;

    /// <summary>Gets the number of shard channels that the client has subscribed to.</summary>
    public int ShardChannelCount => _subscriptions.ShardChannelCount;

    /// <summary>Gets the state of client-side caching, or null if tracking is off.</summary>
    public ClientTracking? Tracking => _tracking;

    /// <summary>
    /// True if the client has a subscription, a watch or tracking. Such a client waits for notifications, so it is not idle even
    /// if it sends no commands.
    /// </summary>
    public bool IsListening => SubscriptionCount > 0 || _watchedPrefix is not null || _tracking is not null;

    /// <summary>True if the connection must await <see cref="WriteAsync"/> before it writes the next response.</summary>
    public bool MustPrecedeResponse { get; set; }

    /// <summary>Gets the key prefixes that must be watched on behalf of this client.</summary>
    public IReadOnlySet<string> Prefixes
    {
        get
        {
            lock (_lock)
            {
                var prefixes = _channels.Values.Concat(_patterns.Values).Concat(_tracking?.Prefixes ?? []).ToHashSet();
                if (_watchedPrefix is not null)
                    prefixes.Add(_watchedPrefix);
                return prefixes;
            }
        }
    }

    /// <summary>Enables tracking for client-side caching, or changes its options and adds prefixes if it is enabled.</summary>
    public void EnableTracking(TrackingMode mode, bool isNoLoop, IEnumerable<string> prefixes) =>
        (_tracking ??= new ClientTracking(client.Account)).Configure(mode, isNoLoop, prefixes);

    /// <summary>Disables tracking and discards the set of tracked keys.</summary>
    public void DisableTracking()
    {
        _tracking?.Release();
        _tracking = null;
    }

    /// <summary>Sets the key prefix of the client's FIRECLOUD.WATCH. Null stops the watch.</summary>
    public void Watch(string? prefix, int database = 0)
    {
        lock (_lock)
        {
            _watchedDatabase = database;
            _watchedPrefix = prefix;
        }
    }

    /// <summary>
    /// Invalidates the client's entire cache when the connection switches users. The new user may lack access to the cached keys,
    /// and would then miss their invalidations.
    /// </summary>
    public void OnUserChanged() => _tracking?.InvalidateAll();

    /// <summary>Returns an error if further subscriptions would exceed a limit, and null otherwise.</summary>
    /// <param name="added">The number of further subscriptions.</param>
    /// <param name="isPattern">True if they are patterns.</param>
    /// <param name="addedForKeys">The number of them that receive key changes.</param>
    public string? ValidateCount(int added, bool isPattern, int addedForKeys) =>
        SubscriptionCount + added > MaxSubscriptions
        || (isPattern && PatternCount + added > MaxExpensiveSubscriptions)
        || _channels.Count + _patterns.Count + addedForKeys > MaxExpensiveSubscriptions
            ? $"ERR A client can have at most {MaxSubscriptions} subscriptions, including at most {MaxExpensiveSubscriptions} "
                + $"patterns and {MaxExpensiveSubscriptions} subscriptions to key changes. Use several connections."
            : null;

    /// <summary>Subscribes the client to a channel or pattern.</summary>
    /// <param name="channel">The channel name or pattern.</param>
    /// <param name="isPattern">True if the name is a pattern, false if it is a channel.</param>
    /// <param name="prefix">The common prefix of the keys that the subscription covers, or null if it covers none.</param>
    public void Subscribe(byte[] channel, bool isPattern, string? prefix)
    {
        lock (_lock)
        {
            if (IsDisconnected)
                return;
            _subscriptions.Add(new Subscription(this, client.User!, channel, isPattern));
            if (prefix is not null && GetSubscriptionMap(isPattern).TryAdd(channel, prefix))
                OnSubscriptionsChanged(GetSubscriptionBytes(channel, prefix));
            UpdateMemoryUsage();
        }
    }

    /// <summary>Unsubscribes the client from a channel or pattern.</summary>
    public void Unsubscribe(byte[] channel, bool isPattern)
    {
        lock (_lock)
        {
            _subscriptions.Remove(channel, isPattern);
            if (GetSubscriptionMap(isPattern).Remove(channel, out var prefix))
                OnSubscriptionsChanged(-GetSubscriptionBytes(channel, prefix));
            UpdateMemoryUsage();
        }
    }

    /// <summary>Returns a snapshot of the subscribed channels or patterns.</summary>
    public byte[][] GetSubscriptions(bool isPattern)
    {
        lock (_lock)
            return _subscriptions.GetNames(isPattern);
    }

    /// <summary>Queues a published message that matches a subscription.</summary>
    /// <returns>
    /// False if the client has unsubscribed, is closing, or has switched to a user who may not read the channel.
    /// </returns>
    public bool OnMessage(Subscription subscription, ChannelMessage message)
    {
        var (channel, payload) = message;
        var pattern = subscription.IsPattern ? subscription.Name : null;
        lock (_lock)
        {
            if (subscription.HasEnded || client.IsAborted || !CanSee(ChannelNames.FromInternal(channel)))
                return false;
            Enqueue(CreatePubSubMessage(pattern, channel, payload), (pattern?.Length ?? 0) + channel.Length + payload.Length);
            UpdateMemoryUsage();
            return true;
        }
    }

    /// <summary>Queues a message of the server for each matching subscription, regardless of the user's key prefixes.</summary>
    public void Announce(ChannelMessage message)
    {
        var (channel, payload) = message;
        lock (_lock)
        {
            foreach (var subscription in _subscriptions.FindAnnounced(channel))
            {
                var pattern = subscription.IsPattern ? subscription.Name : null;
                Enqueue(CreatePubSubMessage(pattern, channel, payload), subscription.Name.Length + message.Size);
            }
            UpdateMemoryUsage();
        }
    }

    /// <summary>Disconnects the client, because published messages for one of its subscriptions were discarded.</summary>
    public void OnMessagesLost(Subscription subscription, string reason)
    {
        if (!subscription.HasEnded && !client.IsAborted)
            Disconnect(reason);
    }

    /// <inheritdoc/>
    public bool NeedsValue(string prefix, byte[] key) => IsWatched(prefix, key) && CanSee(DatabaseKeys.ToName(key));

    /// <inheritdoc/>
    public void OnWatchEvent(string prefix, in WatchEvent watchEvent)
    {
        var isGap = watchEvent.Kind == WatchEventKind.Gap;
        if (client.IsAborted || !(isGap || CanSee(DatabaseKeys.ToName(watchEvent.Key.Bytes))))
            return;
        if (_tracking?.OnWatchEvent(prefix, watchEvent) == true)
            Wake();
        lock (_lock)
        {
            if (isGap)
                OnGap(prefix, isDelay: watchEvent.Stall is not null);
            else
                OnChange(prefix, watchEvent.Key.Bytes, watchEvent);
            UpdateMemoryUsage();
        }
    }

    /// <inheritdoc/>
    public void Disconnect(string reason) => client.Abort(reason);

    /// <summary>
    /// Writes the queued push messages. Call this method only while no command is in flight. The caller may resume on the work
    /// queue's thread.
    /// </summary>
    /// <exception cref="OperationCanceledException">The client has disconnected or stopped reading.</exception>
    public ValueTask WriteAsync(RespWriter writer, int protocol)
    {
        // CLIENT REPLY OFF suppresses only responses and not notifications. The next response mutes the writer again.
        writer.Protocol = protocol;
        writer.IsMuted = false;
        MustPrecedeResponse = false;
        var isWoken = Volatile.Read(ref _isWakePending) != 0 && Interlocked.Exchange(ref _isWakePending, 0) != 0;
        if (isWoken)
            return WriteQueuedAsync(writer);
        _tracking?.WriteTo(writer);
        return default;
    }

    /// <summary>Removes all subscriptions, tracking and watches, and discards the queued messages.</summary>
    public void Reset()
    {
        DisableTracking();
        lock (_lock)
        {
            _watchedPrefix = null;
            _pendingMessages = [];
            _pendingBytes = 0;
            _subscriptions.Clear();
            _channels.Clear();
            _patterns.Clear();
            _unmatched?.Clear();
            OnSubscriptionsChanged(-_subscriptionBytes);
        }
        watches.UnsubscribeAll(this);
    }

    /// <summary>Marks the client as disconnected, and stops the work that is queued for it.</summary>
    public void MarkDisconnected()
    {
        IsDisconnected = true;
        Reset();
    }

    // A message is dequeued only after the wait for processor time, so that it counts toward the buffer limits until then.
    private async ValueTask WriteQueuedAsync(RespWriter writer)
    {
        if (_tracking is { } tracking)
        {
            using (await client.Account.BeginStepAsync())
                tracking.WriteTo(writer);
        }
        int count;
        lock (_lock)
            count = _pendingMessages.Count;
        for (; count > 0; count--)
        {
            (ResponseWriter Write, long Bytes) message;
            lock (_lock)
                _pendingMessages.TryPeek(out message);
            var mustWait = message.Bytes > MaxInlinePushBytes && !client.Account.Budget.Work.IsCurrentThread;
            var step = await client.Account.BeginStepAsync(mustWait ? StepCost.High : StepCost.Normal);
            lock (_lock)
            {
                if (!_pendingMessages.TryDequeue(out message))
                    return;
                _pendingBytes -= message.Bytes + EntryOverheadBytes;
                if (_pendingMessages.Count == 0 && _pendingMessages.Capacity > MaxIdleCapacity)
                    _pendingMessages = [];
                UpdateMemoryUsage();
            }
            message.Write(writer);
            step.End(); // Charge the full encoding time. Only responses get a discount, because the store throttles them.
            await flushIfFull();
        }
    }

    private static long GetSubscriptionBytes(byte[] channel, string prefix) =>
        channel.Length + (prefix.Length * sizeof(char)) + EntryOverheadBytes;

    private bool IsWatched(string prefix, byte[] key) =>
        _watchedPrefix == prefix && DatabaseKeys.GetNumber(key) == _watchedDatabase;

    private bool CanSee(byte[] key) => client.User?.CanSeeKey(key) == true;

    private Dictionary<byte[], string> GetSubscriptionMap(bool isPattern) => isPattern ? _patterns : _channels;

    private void OnSubscriptionsChanged(long addedBytes)
    {
        _subscriptionBytes += addedBytes;
        _patternsByPrefix = null;
        ClientOverhead.Trim(_channels);
        ClientOverhead.Trim(_patterns);
        UpdateMemoryUsage();
    }

    private void OnGap(string prefix, bool isDelay)
    {
        if (_watchedPrefix == prefix)
            Enqueue(CreateWatchMessage(UserFeed.Gap), 0);
        // Redis pub/sub cannot report missed changes, so disconnect the subscriber, which then assumes a loss and subscribes
        // again. Changes that are only delayed by a stalled cell (replica group) need no disconnect, because they are either
        // delivered when the cell recovers or reported by another gap event.
        if (!isDelay && (_channels.ContainsValue(prefix) || _patterns.ContainsValue(prefix)))
            Disconnect("The client may have missed key change notifications and must reconnect and subscribe again.");
    }

    private void OnChange(string prefix, byte[] key, in WatchEvent watchEvent)
    {
        // Skip events whose value was omitted. They predate this client's watch, because that watch always requests values.
        if (IsWatched(prefix, key) && !watchEvent.IsValueOmitted)
            Enqueue(CreateWatchMessage(watchEvent), key.Length + (watchEvent.Entry?.StoredBytes.Length ?? 0));
        if (_channels.Count + _patterns.Count == 0)
            return;
        for (var i = 0; i < watchEvent.SkippedExpirations; i++)
            PublishKeyEvent(prefix, key, KeyEvents.Expired);
        PublishKeyEvent(prefix, key, KeyEvents.GetName(watchEvent));
    }

    private void PublishKeyEvent(string prefix, byte[] key, byte[] name)
    {
        if (_channels.Count > 0)
        {
            foreach (var (channel, message) in GetPublications(key, name))
            {
                if (_channels.GetValueOrDefault(channel) == prefix)
                    Enqueue(CreatePubSubMessage(null, channel, message), channel.Length + message.Length);
            }
        }
        if (_patterns.Count == 0)
            return;
        _unmatched ??= new(client.Account.Budget.Work, User, e => MatchPatterns(e.Prefix, e.Key, e.Name));
        if (_unmatched.Add((prefix, key, name), key.Length).Count > 0)
            Disconnect(
                $"Matching the client's {_patterns.Count} patterns is more than {_unmatched.MaxDelay.TotalSeconds} s or "
                    + $"{DeliveryQueue<byte>.MaxBytes} bytes behind the changes. Use fewer or simpler patterns."
            );
    }

    private static (byte[] Channel, byte[] Message)[] GetPublications(byte[] key, byte[] eventName)
    {
        var database = DatabaseKeys.GetNumber(key);
        var name = DatabaseKeys.ToName(key);
        return
        [
            ([.. ChannelNames.KeySpaces[database], .. name], eventName),
            ([.. ChannelNames.KeyEventPrefixes[database], .. eventName], name),
        ];
    }

    // Matches one pattern per step. The matching runs outside the lock, so that it never blocks the connection.
    private IEnumerator<bool> MatchPatterns(string prefix, byte[] key, byte[] eventName)
    {
        IEnumerable<byte[]> patterns;
        lock (_lock)
        {
            patterns = (_patternsByPrefix ??= _patterns.ToLookup(p => p.Value, p => p.Key))[prefix];
            UpdateMemoryUsage();
        }
        foreach (var (channel, message) in GetPublications(key, eventName))
        {
            foreach (var pattern in patterns)
            {
                if (IsDisconnected)
                    yield break;
                if (Glob.Matches(pattern, channel))
                    PublishMatch(pattern, channel, message, key);
                yield return true;
            }
        }
    }

    // The client may have unsubscribed or switched users while the event was waiting.
    private void PublishMatch(byte[] pattern, byte[] channel, byte[] message, byte[] key)
    {
        lock (_lock)
        {
            if (_patterns.ContainsKey(pattern) && CanSee(DatabaseKeys.ToName(key)))
                Enqueue(CreatePubSubMessage(pattern, channel, message), pattern.Length + channel.Length + message.Length);
            UpdateMemoryUsage();
        }
    }

    private void Enqueue(ResponseWriter message, long bytes)
    {
        // An empty queue accepts a message of any size, because the configured maximum value size may exceed the buffer limit.
        if (_pendingBytes > 0 && _pendingBytes + bytes + EntryOverheadBytes > MaxBufferedBytes)
        {
            Disconnect($"The client is not reading its push messages, and more than {MaxBufferedBytes} bytes are queued.");
            return;
        }
        _pendingBytes += bytes + EntryOverheadBytes;
        _pendingMessages.Enqueue((message, bytes));
        Wake();
    }

    // Wakes the connection from the thread pool. A direct call could run the connection's code on the delivery thread.
    private void Wake()
    {
        if (Interlocked.Exchange(ref _isWakePending, 1) == 0)
            ThreadPool.UnsafeQueueUserWorkItem(static w => w(), wake, preferLocal: false);
    }

    private void UpdateMemoryUsage() =>
        client.Account.SetUsage(
            ref _accountedBytes,
            _subscriptions.Bytes + _subscriptionBytes + _pendingBytes + (_unmatched?.Bytes ?? 0)
        );

    private static ResponseWriter CreatePubSubMessage(byte[]? pattern, byte[] channel, byte[] message) =>
        writer =>
        {
            writer.Push(pattern is null ? 3 : 4);
            var kind = ChannelNames.IsSharded(channel) ? "smessage" : "message";
            writer.Bulk(pattern is null ? kind : "pmessage");
            if (pattern is not null)
                writer.Bulk(pattern.AsSpan());
            writer.Bulk(ChannelNames.FromInternal(channel).AsSpan());
            writer.Bulk(message.AsSpan());
        };

    private static ResponseWriter CreateWatchMessage(WatchEvent watchEvent) =>
        writer =>
        {
            writer.Push(watchEvent.Key.Bytes is null ? 2 : 4);
            writer.Bulk("firecloud.watch");
            writer.Bulk(Encoding.ASCII.GetBytes(watchEvent.Kind.ToString().ToLowerInvariant()).AsSpan());
            if (watchEvent.Key.Bytes is null)
                return;
            writer.Bulk(DatabaseKeys.TrimPrefix(watchEvent.Key.Bytes));
            if (watchEvent.Entry is { } entry)
                CollectionResponses.WriteValue(writer, entry.StoredBytes.Span, entry.ValueKind);
            else
                writer.Null();
        };
}
