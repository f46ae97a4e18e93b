using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Watch;

/// <summary>
/// Holds the recent states of a channel's keys, in order. Only the newest state of each key and the states that report
/// expirations are kept, so a slow watcher skips other intermediate states.
/// </summary>
internal sealed class StateBuffer
{
    private const int MaxEntries = 100_000;

    // The memory of the collections at their smallest capacity, in bytes.
    private const int EmptyBytes = 2000;

    // The estimated memory overhead of one entry, in bytes. The estimate assumes that the ring buffer is half empty on average.
    private const int EntryOverheadBytes = 200;

    private readonly RingBuffer<WatchedState?> _states = new();
    private readonly Dictionary<Key, long> _positionByKey = []; // Only for the states that a newer one may replace.
    private long _stateBytes;

    /// <param name="position">The position of the first state.</param>
    public StateBuffer(long position) => _states.Reset(position);

    /// <summary>Gets the position of the oldest retained state.</summary>
    public long First => _states.First;

    public bool IsEmpty => _states.Count == 0;

    /// <summary>Gets the estimated memory of this buffer, in bytes.</summary>
    public long Bytes => EmptyBytes + _stateBytes + (_states.Count * EntryOverheadBytes);

    /// <summary>Gets the state at a position, or null if a newer state of the same key has replaced it.</summary>
    public WatchedState? this[long position] => _states[position];

    /// <summary>Appends the new state of a key, replacing an earlier state that reports no expiration.</summary>
    public void Add(in WatchedState state)
    {
        if (_positionByKey.Remove(state.Key, out var oldPosition))
        {
            _stateBytes -= _states[oldPosition]!.Value.SizeInBytes;
            _states.Clear(oldPosition);
        }
        if (!ReportsExpiration(state))
            _positionByKey[state.Key] = _states.Next;
        _states.Add(state);
        _stateBytes += state.SizeInBytes;
    }

    /// <summary>Discards the oldest states until the buffer is empty or uses at most <paramref name="maxBytes"/> bytes.</summary>
    public void Trim(long maxBytes)
    {
        while (!IsEmpty && (Bytes > maxBytes || _states.Count > MaxEntries))
        {
            if (_states[_states.First] is { } oldest)
            {
                _stateBytes -= oldest.SizeInBytes;
                if (!ReportsExpiration(oldest))
                    _positionByKey.Remove(oldest.Key);
            }
            _states.RemoveFirst();
        }
        _states.TrimExcess();
        if (_positionByKey.Capacity > 16 + 4 * _positionByKey.Count)
            _positionByKey.TrimExcess();
    }

    private static bool ReportsExpiration(in WatchedState state) => state.HasExpired || state.SkippedExpirations > 0;
}
