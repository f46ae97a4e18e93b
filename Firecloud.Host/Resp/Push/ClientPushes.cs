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
using Firecloud.Protocol;

namespace Firecloud.Host.Resp;

/// <summary>Holds the subscriptions, the tracking state and the queued push messages of one client.</summary>
/// <param name="connection">The client's connection.</param>
/// <param name="wake">
/// A callback that wakes the connection if it is waiting for input, so that it writes the queued messages.
/// </param>
internal sealed class ClientPushes(RespConnection connection, Action wake) : IKeyFollower
{
    /// <summary>The maximum number of channels and patterns that one client can subscribe to.</summary>
    public const int MostNames = 1024;

    // The limit in bytes, which applies separately to the queued messages and to the tracked keys.
    private const long MostHeld = 8 << 20;
    private const int EachKey = 100; // The estimated overhead of a tracked key or queued message, in bytes.

    private static readonly byte[] KeySpace = Encoding.ASCII.GetBytes(PushCommands.KeySpace);
    private static readonly byte[] KeyEvent = Encoding.ASCII.GetBytes(PushCommands.KeyEvent);

    private readonly Lock _lock = new();
    private readonly Queue<Answer> _waiting = [];
    // The keys that the client has read and may have cached.
    private readonly HashSet<byte[]> _read = new(BytesComparer.Instance);

    // Maps each subscribed channel or pattern to the prefix of the keys that it can report on.
    private readonly Dictionary<byte[], string> _channels = new(BytesComparer.Instance);
    private readonly Dictionary<byte[], string> _patterns = new(BytesComparer.Instance);
    // The key prefixes that are tracked in broadcast mode, or null if that mode is off.
    private IReadOnlySet<string>? _cached;
    private bool _cachesWhatItReads;
    private string? _watched;
    private long _readBytes;
    private long _waitingBytes;
    private long _held; // The number of bytes last reported to the connection's memory account.

    /// <inheritdoc/>
    public bool HasLeft { get; private set; }

    /// <inheritdoc/>
    public string User => connection.Session.User?.Name ?? "";

    /// <summary>Gets the number of channels and patterns that the client has subscribed to.</summary>
    public int Subscriptions => _channels.Count + _patterns.Count;

    /// <summary>
    /// True if the client has a subscription or a watch. Such a client waits for notifications, so it is not idle even if it
    /// sends no commands.
    /// </summary>
    public bool IsListening => Subscriptions > 0 || _watched is not null;

    /// <summary>Gets the key prefixes that must be watched on behalf of this client.</summary>
    public IReadOnlySet<string> Prefixes
    {
        get
        {
            lock (_lock)
            {
                var prefixes = _channels.Values.Concat(_patterns.Values).Concat(_cached ?? new HashSet<string>()).ToHashSet();
                if (_cachesWhatItReads)
                    prefixes.Add("");
                if (_watched is not null)
                    prefixes.Add(_watched);
                return prefixes;
            }
        }
    }

    /// <summary>Returns true if tracking can be enabled in the given mode. The mode cannot change while tracking is on.</summary>
    public bool CanCache(bool isBroadcast) => isBroadcast ? !_cachesWhatItReads : _cached is null;

    /// <summary>Enables tracking, or adds prefixes to it.</summary>
    /// <param name="prefixes">The prefixes for broadcast mode, or null to track the keys that the client reads.</param>
    public void Cache(IReadOnlySet<string>? prefixes)
    {
        lock (_lock)
            (_cached, _cachesWhatItReads) = (prefixes?.Union(_cached ?? prefixes).ToHashSet(), prefixes is null);
    }

    /// <summary>Disables tracking and discards the set of tracked keys.</summary>
    public void CacheNothing()
    {
        lock (_lock)
        {
            (_cached, _cachesWhatItReads) = (null, false);
            ClearRead();
        }
    }

    /// <summary>Sets the key prefix of the client's FIRECLOUD.WATCH. Null stops the watch.</summary>
    public void Watch(string? prefix)
    {
        lock (_lock)
            _watched = prefix;
    }

    /// <summary>Records the keys of a read-only command before it runs, if the client tracks the keys that it reads.</summary>
    public void OnReading(CommandSpec spec, byte[][] arguments)
    {
        if (!_cachesWhatItReads || !spec.Flags.HasFlag(CommandFlags.ReadOnly))
            return;
        lock (_lock)
        {
            foreach (var key in spec.Keys.Of(arguments))
            {
                if (_read.Add(key))
                    _readBytes += key.Length + EachKey;
            }
            if (_readBytes > MostHeld)
                ForgetAll();
            Hold();
        }
    }

    /// <summary>
    /// Invalidates the client's entire cache after the connection switches users, because the new user may not be notified about
    /// keys that the previous user cached.
    /// </summary>
    public void OnOtherUser()
    {
        lock (_lock)
        {
            if (_cachesWhatItReads || _cached is not null)
                ForgetAll();
        }
    }

    /// <summary>Subscribes the client to a channel or pattern.</summary>
    /// <param name="channel">The channel name or pattern.</param>
    /// <param name="isPattern">True if the name is a pattern, false if it is a channel.</param>
    /// <param name="prefix">The prefix of the keys that the subscription can report on.</param>
    public void Subscribe(byte[] channel, bool isPattern, string prefix)
    {
        lock (_lock)
            Names(isPattern)[channel] = prefix;
    }

    /// <summary>Unsubscribes the client from a channel or pattern.</summary>
    public void Unsubscribe(byte[] channel, bool isPattern)
    {
        lock (_lock)
            Names(isPattern).Remove(channel);
    }

    /// <summary>Returns a snapshot of the subscribed channels or patterns.</summary>
    public byte[][] NamesOf(bool isPattern)
    {
        lock (_lock)
            return [.. Names(isPattern).Keys];
    }

    /// <inheritdoc/>
    public void OnTold(string prefix, in WatchEvent told)
    {
        bool hasSome;
        lock (_lock)
        {
            if (told.Kind == WatchEventKind.Gap)
                OnGap(prefix);
            else if (told.Key.Bytes is { } key && connection.Session.User?.MayName(key) == true)
                OnChange(prefix, key, told);
            hasSome = _waiting.Count > 0;
            Hold();
        }
        // Wake the connection from the thread pool, because otherwise it could continue to run inline on the watch's thread.
        if (hasSome)
            ThreadPool.UnsafeQueueUserWorkItem(static w => w(), wake, preferLocal: false);
    }

    /// <inheritdoc/>
    public void Disconnect(string reason) => connection.Abort(reason);

    /// <summary>Writes all queued push messages to the client.</summary>
    public void WriteTo(RespWriter writer)
    {
        if (_waiting.Count == 0)
            return;
        lock (_lock)
        {
            // Unmute the writer temporarily, because CLIENT REPLY OFF suppresses only responses and not notifications.
            var wasMuted = writer.IsMuted;
            writer.IsMuted = false;
            while (_waiting.TryDequeue(out var message))
                message(writer);
            writer.IsMuted = wasMuted;
            _waitingBytes = 0;
            Hold();
        }
    }

    /// <summary>Removes all subscriptions, tracking and watches, and discards the queued messages.</summary>
    public void End()
    {
        lock (_lock)
        {
            (_cached, _cachesWhatItReads, _watched, _waitingBytes) = (null, false, null, 0);
            _channels.Clear();
            _patterns.Clear();
            _waiting.Clear();
            ClearRead();
        }
    }

    /// <summary>Marks the client as disconnected.</summary>
    public void Leave() => HasLeft = true;

    private Dictionary<byte[], string> Names(bool isPattern) => isPattern ? _patterns : _channels;

    private void OnGap(string prefix)
    {
        if ((_cachesWhatItReads && prefix.Length == 0) || _cached?.Contains(prefix) == true)
            ForgetAll();
        if (_watched == prefix)
            Add(Watched(new WatchEvent(WatchEventKind.Gap, default, null)), 0);
        // Redis pub/sub has no message that reports missed changes, so disconnect the subscriber instead. Redis clients assume
        // that they have missed messages after a lost connection, and subscribe again.
        if (_channels.ContainsValue(prefix) || _patterns.ContainsValue(prefix))
            Disconnect("The client's subscriptions may have missed changes.");
    }

    private void OnChange(string prefix, byte[] key, in WatchEvent told)
    {
        var wasRead = _cachesWhatItReads && prefix.Length == 0 && _read.Remove(key);
        if (wasRead)
            _readBytes -= key.Length + EachKey;
        if (wasRead || _cached?.Contains(prefix) == true)
            Add(Invalidate(key), key.Length);
        if (_watched == prefix)
            Add(Watched(told), key.Length + (told.Entry?.Value.Length ?? 0));
        if (Subscriptions == 0)
            return;
        var what = told.Kind == WatchEventKind.Set ? "set"u8.ToArray() : "del"u8.ToArray();
        Publish(prefix, [.. KeySpace, .. key], what);
        Publish(prefix, [.. KeyEvent, .. what], key);
    }

    private void Publish(string prefix, byte[] channel, byte[] message)
    {
        if (_channels.TryGetValue(channel, out var its) && its == prefix)
            Add(Message(null, channel, message), channel.Length + message.Length);
        foreach (var (pattern, of) in _patterns)
        {
            if (of == prefix && Glob.Matches(pattern, channel))
                Add(Message(pattern, channel, message), channel.Length + message.Length);
        }
    }

    private void Add(Answer message, long bytes)
    {
        _waitingBytes += bytes + EachKey;
        if (_waitingBytes <= MostHeld)
            _waiting.Enqueue(message);
        else if (Subscriptions == 0 && _watched is null)
            ForgetAll();
        else
            connection.Abort($"The client is not reading its push messages, and more than {MostHeld} bytes are queued.");
    }

    private void ForgetAll()
    {
        ClearRead();
        if (Subscriptions == 0 && _watched is null)
            _waiting.Clear(); // Invalidating all keys supersedes the queued invalidations.
        _waiting.Enqueue(Invalidate(null));
        _waitingBytes = _waiting.Count * EachKey;
    }

    private void ClearRead()
    {
        _read.Clear();
        _readBytes = 0;
        Hold();
    }

    private void Hold()
    {
        var now = _readBytes + _waitingBytes;
        _ = connection.Holder.Change(_held, now);
        _held = now;
    }

    // Creates an invalidation message. As in Redis, a null key invalidates all keys.
    private static Answer Invalidate(byte[]? key) =>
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

    private static Answer Message(byte[]? pattern, byte[] channel, byte[] message) =>
        writer =>
        {
            writer.Push(pattern is null ? 3 : 4);
            writer.Bulk(pattern is null ? "message" : "pmessage");
            if (pattern is not null)
                writer.Bulk(pattern.AsSpan());
            writer.Bulk(channel.AsSpan());
            writer.Bulk(message.AsSpan());
        };

    private static Answer Watched(WatchEvent told) =>
        writer =>
        {
            writer.Push(told.Key.Bytes is null ? 2 : 4);
            writer.Bulk("firecloud.watch");
            writer.Bulk(Encoding.ASCII.GetBytes(told.Kind.ToString().ToLowerInvariant()).AsSpan());
            if (told.Key.Bytes is null)
                return;
            writer.Bulk(told.Key.Bytes.AsSpan());
            writer.Bulk(told.Entry?.Value.ToArray());
        };
}
