using Firecloud.Common.Primitives;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Watch;

/// <summary>
/// Holds the recent changes and the waiting requests for one watched key or prefix. A watcher that falls behind the buffered
/// changes must restart from its resume token.
/// </summary>
/// <param name="prefix">The prefix of the keys that the channel covers.</param>
/// <param name="id">A random non-zero channel ID.</param>
internal sealed class WatchChannel(byte[] prefix, ulong id)
{
    private const int MaxResponseBytes = 48 * 1024; // The approximate maximum size of the states in one response.

    private StateBuffer? _states; // Null while there are no states, because most of a node's many channels are quiet.

    public byte[] Prefix => prefix;

    /// <summary>
    /// Gets a value indicating whether the channel covers exactly one key instead of a prefix. See
    /// <see cref="WatchRequest.IsExactKey"/>.
    /// </summary>
    public bool IsExactKey { get; init; }

    /// <inheritdoc cref="WatchRequest.InAllDatabases"/>
    public bool InAllDatabases { get; init; }

    /// <summary>Gets the prefixes to which the channel is restricted. See <see cref="WatchRequest.Filter"/>.</summary>
    public byte[][] Filter { get; init; } = [];

    /// <summary>Gets the client that first requested the channel. The channel counts against the quota of that client.</summary>
    public Requester OpenedBy { get; init; }

    /// <summary>Gets the watched key, or null if the channel covers a prefix.</summary>
    public Key? ExactKey => IsExactKey ? new Key(prefix) : null;

    public ulong Id { get; private set; } = id;

    /// <inheritdoc cref="WatchResponse.Fingerprint"/>
    public ulong Fingerprint { get; set; }

    /// <summary>Gets the position in this channel that the next published key change will have.</summary>
    public long Next { get; private set; }

    /// <summary>Gets the estimated memory of the buffered states, in bytes.</summary>
    public long BufferedBytes => _states?.Bytes ?? 0;

    /// <summary>Gets the watch requests that are waiting for the next change to a watched key.</summary>
    public List<(Watcher Watcher, WatchRequest Request, long TimeoutAtMs)> Waiting { get; } = new(capacity: 1);

    /// <summary>Gets the watchers that are starting or resuming on this channel.</summary>
    public List<PendingWatchStart> PendingStarts { get; } = [];

    /// <summary>
    /// Gets or sets a value indicating whether any watcher has started on this channel and now expects to receive every change.
    /// </summary>
    public bool HasStartedWatchers { get; set; }

    /// <summary>
    /// Gets or sets the members whose logs were incomplete for a watcher before it resumed on this channel. They do not count
    /// toward the channel's watch quorum, even if this node has missed none of their entries.
    /// </summary>
    public MemberSet ExcludedMembers { get; set; }

    /// <summary>Gets a value indicating whether the channel has no pending requests.</summary>
    public bool IsUnused => Waiting.Count + PendingStarts.Count == 0;

    /// <summary>Gets a value indicating whether a watcher is starting, or has not received all published states.</summary>
    public bool HasWork => PendingStarts.Count > 0 || Waiting.Exists(w => w.Request.After < Next);

    /// <summary>Gets or sets a value indicating whether the channel is one of the <see cref="ActiveChannels"/>.</summary>
    public bool IsActive { get; set; }

    /// <summary>Gets or sets the time at which a timer will make the channel active, in milliseconds.</summary>
    public long TimerMs { get; set; } = long.MaxValue;

    /// <summary>Gets or sets a value indicating whether the change logs have been searched for the channel's keys.</summary>
    public bool HasReplayed { get; set; }

    /// <summary>Gets or sets the time of the last watch request plus its extra wait, in milliseconds.</summary>
    public long LastRequestMs { get; set; }

    /// <summary>
    /// Gets or sets the earliest time at which the channel may respond to its watchers again, in milliseconds. The delay grows
    /// with the number of watchers, so that each response carries more changes.
    /// </summary>
    public long NextResponseMs { get; set; }

    /// <summary>Returns true if changes of the key are published on this channel.</summary>
    public bool Covers(Key key)
    {
        var name = InAllDatabases ? DatabaseKeys.TrimPrefix(key.Span) : key.Span;
        var isSelected = IsExactKey ? name.SequenceEqual(prefix) : name.StartsWith(prefix) && !DatabaseKeys.Contains(name);
        return isSelected && CanPublish(key) && PassesFilter(name);
    }

    /// <summary>Returns true if a request selects the same keys as this channel.</summary>
    public bool Matches(WatchRequest request) =>
        IsExactKey == request.IsExactKey
        && InAllDatabases == request.InAllDatabases
        && prefix.AsSpan().SequenceEqual(request.Prefix)
        && Filter.SequenceEqual(request.Filter, BytesComparer.Instance);

    /// <summary>Returns true if a watcher can continue from the given channel ID and position.</summary>
    public bool CanContinueFrom(ulong channelId, long position) =>
        channelId == Id && position >= (_states?.First ?? Next) && position <= Next;

    /// <summary>Discards all buffered notifications. Call this method when changes may have been missed.</summary>
    /// <param name="newId">The new channel ID.</param>
    public void Reset(ulong newId)
    {
        Id = newId;
        _states = null;
        HasStartedWatchers = false;
        ExcludedMembers = MemberSet.Empty;
    }

    /// <summary>Publishes the new state of a key.</summary>
    /// <param name="state">The key's newest state.</param>
    /// <param name="maxBytes">The channel's size limit in bytes. The oldest states are discarded to stay within it.</param>
    public void Publish(in WatchedState state, long maxBytes)
    {
        _states ??= new StateBuffer(Next);
        _states.Add(state);
        Next++;
        Trim(maxBytes);
    }

    /// <summary>Discards the oldest states until they use at most <paramref name="maxBytes"/> bytes.</summary>
    public void Trim(long maxBytes)
    {
        _states?.Trim(maxBytes);
        if (_states is { IsEmpty: true })
            _states = null;
    }

    /// <summary>Frees the space of requests that have left, because only current requests count against the limits.</summary>
    public void TrimRequestLists()
    {
        if (Waiting.Capacity > 1 + (4 * Waiting.Count))
            Waiting.Capacity = Math.Max(1, Waiting.Count);
        if (PendingStarts.Capacity > 4 * PendingStarts.Count)
            PendingStarts.TrimExcess();
    }

    /// <summary>Returns the keys that were published at or after the given position.</summary>
    public MissedKeys KeysFrom(long position)
    {
        var keys = new MissedKeys();
        for (; position < Next; position++)
        {
            if (_states![position] is { } state)
                keys.Add(state.Key, mayBeDeleted: true); // The key has or had a record, unless its deletion was published.
        }
        return keys;
    }

    /// <summary>Creates a response with as many states from the given position onwards as fit into one message.</summary>
    /// <param name="position">The position of the first state to return.</param>
    /// <param name="token">
    /// The current resume token, which is included only if the response reaches the end of the buffer.
    /// </param>
    public WatchResponse CreateResponse(long position, WatchToken token)
    {
        Invariant.That(CanContinueFrom(Id, position));
        var states = new List<WatchedState>();
        var bytes = 0L;
        for (; position < Next && bytes <= MaxResponseBytes; position++)
        {
            if (_states![position] is not { } state)
                continue;
            states.Add(state);
            bytes += state.SizeInBytes;
        }
        return new WatchResponse(Id, position, position == Next ? token : null, IsNewChannel: false, null, states)
        {
            Fingerprint = Fingerprint,
        };
    }

    private bool PassesFilter(ReadOnlySpan<byte> name)
    {
        foreach (var allowed in Filter)
        {
            if (name.StartsWith(allowed))
                return true;
        }
        return Filter.Length == 0;
    }

    // Reserved keys are hidden from watchers. The exception is a watch of exactly one lock, which the lock's holder uses.
    private bool CanPublish(Key key) => !ReservedKeys.Contains(key) || (IsExactKey && LockNames.IsLockKey(key.Span));
}

/// <summary>A pending request to start a watch, or to resume a watch that was running on another node.</summary>
/// <param name="Watcher">The watcher that sent the request.</param>
/// <param name="Token">The watcher's resume token, or null if it has none.</param>
/// <param name="After">The channel's position when the request arrived.</param>
/// <param name="Nonce">
/// The number of the first change log poll sent after the request arrived. Responses to this or a later poll include all writes
/// that were logged before the request.
/// </param>
/// <param name="ReceivedMs">The time at which the request arrived, in milliseconds.</param>
internal sealed record PendingWatchStart(Watcher Watcher, WatchToken? Token, long After, ulong Nonce, long ReceivedMs)
{
    /// <summary>
    /// Gets or sets the changed keys that should be read and published before the watcher starts. Null until the members have
    /// responded to the change log polls.
    /// </summary>
    public List<PendingKey>? UnsettledKeys { get; set; }
}

/// <summary>The sender of a pending watch request.</summary>
/// <param name="ReplyTo">The destination of the response.</param>
/// <param name="From">The client whose quota the request counts against.</param>
internal readonly record struct Watcher(ReplyTarget ReplyTo, Requester From);
