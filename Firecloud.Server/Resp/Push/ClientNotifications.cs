// Push messages are the messages that the server sends to a client unsolicited: cache invalidations (CLIENT TRACKING) and key
// change notifications (SUBSCRIBE, FIRECLOUD.WATCH).
//
// Changes arrive on any thread. The connection writes push messages only between batches, so a value that was read before a
// change is always written before the notification of that change.
//
// The queued messages and the set of tracked keys are bounded, and both count toward the client's memory usage. If a bound is
// exceeded, a tracking client receives an invalidation of its entire cache, and a subscriber is disconnected.
using System.Text;
using Firecloud.Client;
using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Commands;
using Firecloud.Server.Resp.Connections;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Push;

/// <summary>Holds the subscriptions, the tracking state and the queued push messages of one client.</summary>
/// <param name="connection">The client's connection.</param>
/// <param name="wake">
/// A callback that wakes the connection if it is waiting for input, so that it writes the queued messages.
/// </param>
internal sealed class ClientNotifications(RespConnection connection, Action wake) : IKeySubscriber
{
    /// <summary>The maximum number of channels and patterns that one client can subscribe to.</summary>
    public const int MaxSubscriptions = 1024;

    // The maximum total size of the queued messages, in bytes. The tracked keys have a separate limit of the same size.
    private const long MaxBufferedBytes = 8 << 20;
    private const int EntryOverheadBytes = 100; // The estimated overhead of a tracked key or queued message, in bytes.

    private static readonly byte[] KeySpace = Encoding.ASCII.GetBytes(PushCommands.KeySpace);
    private static readonly byte[] KeyEvent = Encoding.ASCII.GetBytes(PushCommands.KeyEvent);

    private readonly Lock _lock = new();
    private readonly Queue<ResponseWriter> _pendingMessages = [];

    // The keys that the client has read and may have cached.
    private readonly HashSet<byte[]> _trackedKeys = new(BytesComparer.Instance);

    // Maps each subscribed channel or pattern to the common prefix of the keys that it covers.
    private readonly Dictionary<byte[], string> _channels = new(BytesComparer.Instance);
    private readonly Dictionary<byte[], string> _patterns = new(BytesComparer.Instance);

    // The key prefixes that are tracked in broadcast mode, or null if that mode is off.
    private IReadOnlySet<string>? _broadcastPrefixes;
    private bool _tracksReadKeys;
    private string? _watchedPrefix;
    private long _trackedKeyBytes;
    private long _pendingBytes;
    private long _accountedBytes; // The number of bytes last reported to the connection's memory account.

    /// <inheritdoc/>
    public bool IsDisconnected { get; private set; }

    /// <inheritdoc/>
    public string User => connection.Session.User?.Name ?? "";

    /// <summary>Gets the number of channels and patterns that the client has subscribed to.</summary>
    public int SubscriptionCount => _channels.Count + _patterns.Count;

    /// <summary>
    /// True if the client has a subscription or a watch. Such a client waits for notifications, so it is not idle even if it
    /// sends no commands.
    /// </summary>
    public bool IsListening => SubscriptionCount > 0 || _watchedPrefix is not null;

    /// <summary>Gets the key prefixes that must be watched on behalf of this client.</summary>
    public IReadOnlySet<string> Prefixes
    {
        get
        {
            lock (_lock)
            {
                var prefixes = _channels
                    .Values.Concat(_patterns.Values)
                    .Concat(_broadcastPrefixes ?? new HashSet<string>())
                    .ToHashSet();
                if (_tracksReadKeys)
                    prefixes.Add("");
                if (_watchedPrefix is not null)
                    prefixes.Add(_watchedPrefix);
                return prefixes;
            }
        }
    }

    /// <summary>Returns true if tracking can be enabled in the given mode. The mode cannot change while tracking is on.</summary>
    public bool CanEnableTracking(bool isBroadcast) => isBroadcast ? !_tracksReadKeys : _broadcastPrefixes is null;

    /// <summary>
    /// Enables tracking for client-side caching. If broadcast tracking is already enabled, adds the given prefixes to it.
    /// </summary>
    /// <param name="prefixes">The prefixes for broadcast mode, or null to track the keys that the client reads.</param>
    public void EnableTracking(IReadOnlySet<string>? prefixes)
    {
        lock (_lock)
            (_broadcastPrefixes, _tracksReadKeys) = (
                prefixes?.Union(_broadcastPrefixes ?? prefixes).ToHashSet(),
                prefixes is null
            );
    }

    /// <summary>Disables tracking and discards the set of tracked keys.</summary>
    public void DisableTracking()
    {
        lock (_lock)
        {
            (_broadcastPrefixes, _tracksReadKeys) = (null, false);
            ClearTrackedKeys();
        }
    }

    /// <summary>Sets the key prefix of the client's FIRECLOUD.WATCH. Null stops the watch.</summary>
    public void Watch(string? prefix)
    {
        lock (_lock)
            _watchedPrefix = prefix;
    }

    /// <summary>
    /// Records the keys that a read-only command is about to read, so that the client is notified when they change. Does nothing
    /// unless the client has enabled tracking of reads.
    /// </summary>
    public void TrackReads(CommandSpec spec, byte[][] arguments)
    {
        if (!_tracksReadKeys || !spec.Flags.HasFlag(CommandFlags.ReadOnly))
            return;
        lock (_lock)
        {
            foreach (var key in spec.Keys.GetKeys(arguments))
            {
                if (_trackedKeys.Add(key))
                    _trackedKeyBytes += key.Length + EntryOverheadBytes;
            }
            if (_trackedKeyBytes > MaxBufferedBytes)
                InvalidateAll();
            UpdateMemoryUsage();
        }
    }

    /// <summary>
    /// Invalidates the client's entire cache when the connection switches users. The new user may lack access to the cached keys,
    /// and would then miss their invalidations.
    /// </summary>
    public void OnUserChanged()
    {
        lock (_lock)
        {
            if (_tracksReadKeys || _broadcastPrefixes is not null)
                InvalidateAll();
        }
    }

    /// <summary>Subscribes the client to a channel or pattern.</summary>
    /// <param name="channel">The channel name or pattern.</param>
    /// <param name="isPattern">True if the name is a pattern, false if it is a channel.</param>
    /// <param name="prefix">The common prefix of the keys that the subscription covers.</param>
    public void Subscribe(byte[] channel, bool isPattern, string prefix)
    {
        lock (_lock)
            GetSubscriptionMap(isPattern)[channel] = prefix;
    }

    /// <summary>Unsubscribes the client from a channel or pattern.</summary>
    public void Unsubscribe(byte[] channel, bool isPattern)
    {
        lock (_lock)
            GetSubscriptionMap(isPattern).Remove(channel);
    }

    /// <summary>Returns a snapshot of the subscribed channels or patterns.</summary>
    public byte[][] GetSubscriptions(bool isPattern)
    {
        lock (_lock)
            return [.. GetSubscriptionMap(isPattern).Keys];
    }

    /// <inheritdoc/>
    public void OnWatchEvent(string prefix, in WatchEvent watchEvent)
    {
        bool hasPendingMessages;
        lock (_lock)
        {
            if (watchEvent.Kind == WatchEventKind.Gap)
                OnGap(prefix);
            else if (watchEvent.Key.Bytes is { } key && connection.Session.User?.CanSeeKey(key) == true)
                OnChange(prefix, key, watchEvent);
            hasPendingMessages = _pendingMessages.Count > 0;
            UpdateMemoryUsage();
        }
        // Wake the connection from the thread pool. A direct call could run the connection's code on the thread that delivers
        // watch events.
        if (hasPendingMessages)
            ThreadPool.UnsafeQueueUserWorkItem(static w => w(), wake, preferLocal: false);
    }

    /// <inheritdoc/>
    public void Disconnect(string reason) => connection.Abort(reason);

    /// <summary>Writes all queued push messages to the client.</summary>
    public void WriteTo(RespWriter writer)
    {
        if (_pendingMessages.Count == 0)
            return;
        lock (_lock)
        {
            // Unmute the writer temporarily, because CLIENT REPLY OFF suppresses only responses and not notifications.
            var wasMuted = writer.IsMuted;
            writer.IsMuted = false;
            while (_pendingMessages.TryDequeue(out var message))
                message(writer);
            writer.IsMuted = wasMuted;
            _pendingBytes = 0;
            UpdateMemoryUsage();
        }
    }

    /// <summary>Removes all subscriptions, tracking and watches, and discards the queued messages.</summary>
    public void Reset()
    {
        lock (_lock)
        {
            (_broadcastPrefixes, _tracksReadKeys, _watchedPrefix, _pendingBytes) = (null, false, null, 0);
            _channels.Clear();
            _patterns.Clear();
            _pendingMessages.Clear();
            ClearTrackedKeys();
        }
    }

    /// <summary>Marks the client as disconnected.</summary>
    public void MarkDisconnected() => IsDisconnected = true;

    private Dictionary<byte[], string> GetSubscriptionMap(bool isPattern) => isPattern ? _patterns : _channels;

    private void OnGap(string prefix)
    {
        if ((_tracksReadKeys && prefix.Length == 0) || _broadcastPrefixes?.Contains(prefix) == true)
            InvalidateAll();
        if (_watchedPrefix == prefix)
            Enqueue(CreateWatchMessage(new WatchEvent(WatchEventKind.Gap, default, null)), 0);
        // Redis pub/sub has no message that reports missed changes, so disconnect the subscriber instead. Redis clients assume
        // that they have missed messages after a lost connection, and subscribe again.
        if (_channels.ContainsValue(prefix) || _patterns.ContainsValue(prefix))
            Disconnect("The client may have missed key change notifications and must reconnect and subscribe again.");
    }

    private void OnChange(string prefix, byte[] key, in WatchEvent watchEvent)
    {
        var wasRead = _tracksReadKeys && prefix.Length == 0 && _trackedKeys.Remove(key);
        if (wasRead)
            _trackedKeyBytes -= key.Length + EntryOverheadBytes;
        if (wasRead || _broadcastPrefixes?.Contains(prefix) == true)
            Enqueue(CreateInvalidation(key), key.Length);
        if (_watchedPrefix == prefix)
            Enqueue(CreateWatchMessage(watchEvent), key.Length + (watchEvent.Entry?.Value.Length ?? 0));
        if (SubscriptionCount == 0)
            return;
        var eventName = watchEvent.Kind == WatchEventKind.Set ? "set"u8.ToArray() : "del"u8.ToArray();
        Publish(prefix, [.. KeySpace, .. key], eventName);
        Publish(prefix, [.. KeyEvent, .. eventName], key);
    }

    private void Publish(string prefix, byte[] channel, byte[] message)
    {
        if (_channels.TryGetValue(channel, out var channelPrefix) && channelPrefix == prefix)
            Enqueue(CreatePubSubMessage(null, channel, message), channel.Length + message.Length);
        foreach (var (pattern, patternPrefix) in _patterns)
        {
            if (patternPrefix == prefix && Glob.Matches(pattern, channel))
                Enqueue(CreatePubSubMessage(pattern, channel, message), channel.Length + message.Length);
        }
    }

    private void Enqueue(ResponseWriter message, long bytes)
    {
        _pendingBytes += bytes + EntryOverheadBytes;
        if (_pendingBytes <= MaxBufferedBytes)
            _pendingMessages.Enqueue(message);
        else if (SubscriptionCount == 0 && _watchedPrefix is null)
            InvalidateAll();
        else
            connection.Abort($"The client is not reading its push messages, and more than {MaxBufferedBytes} bytes are queued.");
    }

    private void InvalidateAll()
    {
        ClearTrackedKeys();
        if (SubscriptionCount == 0 && _watchedPrefix is null)
            _pendingMessages.Clear(); // Invalidating all keys supersedes the queued invalidations.
        _pendingMessages.Enqueue(CreateInvalidation(null));
        _pendingBytes = _pendingMessages.Count * EntryOverheadBytes;
    }

    private void ClearTrackedKeys()
    {
        _trackedKeys.Clear();
        _trackedKeyBytes = 0;
        UpdateMemoryUsage();
    }

    private void UpdateMemoryUsage()
    {
        var totalBytes = _trackedKeyBytes + _pendingBytes;
        _ = connection.MemoryAccount.Adjust(_accountedBytes, totalBytes);
        _accountedBytes = totalBytes;
    }

    // Creates an invalidation message. As in Redis, a null key invalidates all keys.
    private static ResponseWriter CreateInvalidation(byte[]? key) =>
        writer =>
        {
            writer.Push(2);
            writer.Bulk("invalidate");
            if (key is null)
            {
                writer.Null();
                return;
            }
            writer.Array(1);
            writer.Bulk(key.AsSpan());
        };

    private static ResponseWriter CreatePubSubMessage(byte[]? pattern, byte[] channel, byte[] message) =>
        writer =>
        {
            writer.Push(pattern is null ? 3 : 4);
            writer.Bulk(pattern is null ? "message" : "pmessage");
            if (pattern is not null)
                writer.Bulk(pattern.AsSpan());
            writer.Bulk(channel.AsSpan());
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
            writer.Bulk(watchEvent.Key.Bytes.AsSpan());
            if (watchEvent.Entry is not { Type: EntryType.Hash } hash)
            {
                writer.Bulk(watchEvent.Entry?.Value.ToArray());
                return;
            }
            var fields = hash.GetFields();
            writer.Map(fields.Count);
            foreach (var (name, value) in fields)
            {
                writer.Bulk(name.Bytes.AsSpan());
                writer.Bulk(value.Bytes.AsSpan());
            }
        };
}
