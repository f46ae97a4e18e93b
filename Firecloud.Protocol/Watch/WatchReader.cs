// The client side of a watch, which determines the next request, the keys to read and the changes to report.
//
// The node publishes the results of its reads, while the watcher reads keys itself after missing changes. These reads can race,
// so a state that the node publishes later may be older than the state that the watcher has already read.
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Watch;

/// <summary>
/// Merges the key changes that a node reports with the results of the watcher's own reads, so that the watcher never sees a key
/// go back to an older state.
/// </summary>
/// <param name="initialRequest">The initial request, which specifies the watched keys and any resume token.</param>
internal sealed class WatchReader(WatchRequest initialRequest)
{
    // How long a watcher can still receive an older state of a key after reading that key itself, in milliseconds. The value is
    // an upper bound on the duration of the reads from which the node produces its notifications.
    private const long RaceWindowMs = 5000;

    private readonly Dictionary<Key, (RecordVersion Version, long AtMs)> _recentReads = [];

    // The expirations that the node has reported, less those that the watcher has. A read of the watcher can make it negative.
    private readonly Dictionary<Key, int> _unreportedExpirations = [];
    private HashSet<Key>? _undeleted; // See WatchResponse.UndeletedCount.
    private long? _listedMs;

    /// <summary>Gets the next request, which the caller sends after it has read all keys required by the last response.</summary>
    public WatchRequest NextRequest { get; private set; } = initialRequest;

    /// <summary>
    /// Returns true if all watched keys must be read again, because changes may have been missed and the response does not list
    /// the affected keys.
    /// </summary>
    public static bool RequiresFullRead(WatchResponse response) => response is { IsNewChannel: true, Missed: null };

    /// <summary>Processes a watch response from the node.</summary>
    /// <param name="response">The watch response.</param>
    /// <param name="nowMs">The time at which the response arrived, on a monotonic clock in milliseconds.</param>
    /// <param name="needsValue">
    /// A function that returns false if a key's large value is not needed. The state is then reported without its value.
    /// </param>
    /// <returns>The states to report to the application, and the keys that the caller must read itself.</returns>
    public (IReadOnlyList<WatchedState> Changes, IReadOnlyList<Key> KeysToRead) ProcessResponse(
        WatchResponse response,
        long nowMs,
        Func<Key, bool>? needsValue = null
    )
    {
        NextRequest = NextRequest with
        {
            Channel = response.Channel,
            After = response.UpTo,
            Token = response.Token ?? NextRequest.Token,
        };
        foreach (var (key, _) in _recentReads.Where(r => nowMs - r.Value.AtMs > RaceWindowMs).ToArray())
            _recentReads.Remove(key);
        foreach (var (key, _) in _unreportedExpirations.Where(u => u.Value > 0 || !_recentReads.ContainsKey(u.Key)).ToArray())
            _unreportedExpirations.Remove(key);
        _undeleted = response.UndeletedCount > 0 ? response.Missed?.Take(response.UndeletedCount).ToHashSet() : null;
        var changes = new List<WatchedState>();
        var keysToRead = new List<Key>(response.Missed ?? []);
        foreach (var state in response.States)
        {
            var wasRead = _recentReads.TryGetValue(state.Key, out var read);
            var isComparable = wasRead && !state.Version.IsNone && !read.Version.IsNone;
            var isOutdated = isComparable && state.Version <= read.Version;
            // The expirations of a state that is outdated or read again are reported with the key's current state.
            var unreported = AddExpirations(state.Key, state.SkippedExpirations + (state.HasExpired ? 1 : 0));
            if (isOutdated && unreported <= 0)
                continue;
            var mayBeStale = isOutdated || (!isComparable && (wasRead || nowMs - _listedMs <= RaceWindowMs));
            if (mayBeStale || (state.Exists && state.Value is null && needsValue?.Invoke(state.Key) != false))
                keysToRead.Add(state.Key);
            else
                changes.Add(state with { SkippedExpirations = TakeSkippedExpirations(state.Key, state.HasExpired) });
        }
        return (changes, keysToRead);
    }

    /// <summary>Records that the caller has read all watched keys, so that notifications in flight may be outdated.</summary>
    public void OnListed(long nowMs)
    {
        _listedMs = nowMs;
        _recentReads.Clear();
    }

    /// <summary>
    /// Returns true if the caller must not report the result of its read, because it preceded the write that creates the key. The
    /// node reports that write when it is chosen.
    /// </summary>
    public bool IsBeingCreated(Key key, in OperationResult result) =>
        result is { Value: null, Chosen.IsNone: true } && _undeleted?.Contains(key) == true;

    /// <summary>Records that the caller has read a key.</summary>
    /// <param name="key">The key that was read.</param>
    /// <param name="result">The result of the read.</param>
    /// <param name="nowMs">The time of the read on a monotonic clock, in milliseconds.</param>
    /// <returns>The number of expirations that the caller must report before the result.</returns>
    public int OnRead(Key key, in OperationResult result, long nowMs)
    {
        _recentReads[key] = (result.Value is null ? result.Chosen : result.Version, nowMs);
        return TakeSkippedExpirations(key, result.HasExpired);
    }

    private int TakeSkippedExpirations(Key key, bool reportsExpiration)
    {
        var skipped = Math.Max(0, AddExpirations(key, reportsExpiration ? -1 : 0));
        AddExpirations(key, -skipped);
        return skipped;
    }

    private int AddExpirations(Key key, int count)
    {
        _unreportedExpirations.Remove(key, out var total);
        total += count;
        if (total != 0)
            _unreportedExpirations[key] = total;
        return total;
    }
}
