// ClientPushes.cs - what a client is told without having asked at that moment: keys that it may no longer cache (CLIENT
// TRACKING), and keys that have changed (SUBSCRIBE, FIRECLOUD.WATCH).
//
// THREADS  changes come on any thread; the connection writes them between two batches, so an answer that was read before a
//          change is written before that is told.
// MEMORY   what waits, and what the client is known to have read, has a bound and counts as held by the client. Beyond it a
//          client that caches is told to forget everything, and one that subscribes is cut off.
using System.Text;
using Firecloud.Client;
using Firecloud.Protocol;

namespace Firecloud.Host.Resp;

/// <summary>The messages for one client.</summary>
/// <param name="connection">The client's.</param>
/// <param name="wake">Lets the connection write, if it waits for commands.</param>
internal sealed class ClientPushes(RespConnection connection, Action wake) : IKeyFollower
{
    /// <summary>Channels and patterns that one client may subscribe to.</summary>
    public const int MostNames = 1024;

    private const long MostHeld = 8 << 20; // bytes of what waits, and of keys that were read, each
    private const int EachKey = 100; // bytes, besides its own

    private static readonly byte[] KeySpace = Encoding.ASCII.GetBytes(PushCommands.KeySpace);
    private static readonly byte[] KeyEvent = Encoding.ASCII.GetBytes(PushCommands.KeyEvent);

    private readonly Lock _lock = new();
    private readonly Queue<Answer> _waiting = [];
    private readonly HashSet<byte[]> _read = new(BytesComparer.Instance); // that it may cache

    // What it has subscribed to, with the prefix of the keys that this can be about.
    private readonly Dictionary<byte[], string> _channels = new(BytesComparer.Instance);
    private readonly Dictionary<byte[], string> _patterns = new(BytesComparer.Instance);
    private IReadOnlySet<string>? _cached; // prefixes of keys that it caches, read or not
    private bool _cachesWhatItReads;
    private string? _watched;
    private long _readBytes;
    private long _waitingBytes;
    private long _held; // as the connection's holder knows it

    /// <inheritdoc/>
    public bool HasLeft { get; private set; }

    /// <inheritdoc/>
    public string User => connection.Session.User?.Name ?? "";

    /// <summary>Channels and patterns that it has subscribed to.</summary>
    public int Subscriptions => _channels.Count + _patterns.Count;

    /// <summary>
    /// True if the client has a subscription or a watch. Such a client waits for notifications, so it is not idle even if it
    /// sends no commands.
    /// </summary>
    public bool IsListening => Subscriptions > 0 || _watched is not null;

    /// <summary>The keys that it has to be told of begin so.</summary>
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

    /// <summary>It caches nothing.</summary>
    public void CacheNothing()
    {
        lock (_lock)
        {
            (_cached, _cachesWhatItReads) = (null, false);
            ClearRead();
        }
    }

    /// <summary>It is told every change of keys with this prefix; null: of none.</summary>
    public void Watch(string? prefix)
    {
        lock (_lock)
            _watched = prefix;
    }

    /// <summary>The client is about to read keys, if this command does that.</summary>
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

    /// <summary>The client is another user from now on: what it caches may be what it will not be told of.</summary>
    public void OnOtherUser()
    {
        lock (_lock)
        {
            if (_cachesWhatItReads || _cached is not null)
                ForgetAll();
        }
    }

    /// <summary>Subscribes.</summary>
    /// <param name="channel">A channel or a pattern.</param>
    /// <param name="isPattern">Which.</param>
    /// <param name="prefix">Keys that it can be about begin so.</param>
    public void Subscribe(byte[] channel, bool isPattern, string prefix)
    {
        lock (_lock)
            Names(isPattern)[channel] = prefix;
    }

    /// <summary>Ends that.</summary>
    public void Unsubscribe(byte[] channel, bool isPattern)
    {
        lock (_lock)
            Names(isPattern).Remove(channel);
    }

    /// <summary>Channels, or patterns, as they are now.</summary>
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
        // Not here: its connection may go on serving it on this thread.
        if (hasSome)
            ThreadPool.UnsafeQueueUserWorkItem(static w => w(), wake, preferLocal: false);
    }

    /// <inheritdoc/>
    public void Disconnect(string reason) => connection.Abort(reason);

    /// <summary>Writes what waits.</summary>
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

    /// <summary>Ends everything that it is told, also what waits.</summary>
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

    /// <summary>The client has gone.</summary>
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
            Disconnect("Its subscriptions may have missed changes.");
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
            connection.Abort($"The client did not take {MostHeld} bytes of messages.");
    }

    private void ForgetAll()
    {
        ClearRead();
        if (Subscriptions == 0 && _watched is null)
            _waiting.Clear(); // they say less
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

    // As Redis has it: null stands for all keys.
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
