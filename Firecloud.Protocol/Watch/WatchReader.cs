// The client side of a watch, which determines the next request, the keys to read and the changes to report.
//
// The node publishes the results of its reads, while the watcher reads keys itself after missing changes. These reads can race,
// so a state that the node publishes later may be older than the state that the watcher has already read.
namespace Firecloud.Protocol;

/// <summary>Orders a node's watch responses and the watcher's own reads, so that no key reverts to an older state.</summary>
/// <param name="first">The initial request, which specifies the watched keys and any resume token.</param>
/// <param name="rules">The protocol rules, which tests can override. Null selects the production rules.</param>
internal sealed class WatchReader(WatchQuestion first, Rules? rules = null)
{
    // A read on the node times out within this time, so an older state cannot arrive later than this.
    private const long UnsureMs = 5000;

    private readonly Dictionary<Key, (EntryVersion Version, long AtMs)> _read = [];
    private long? _listedMs;

    /// <summary>Gets the next request, which the caller sends after it has read all keys required by the last response.</summary>
    public WatchQuestion Question { get; private set; } = first;

    /// <summary>
    /// Returns true if changes of unknown keys may have been missed before this response, so that all watched keys must be read
    /// again.
    /// </summary>
    public bool MustList(WatchAnswer answer) =>
        answer is { Begins: true, Missed: null } && (rules ?? Rules.Protocol).ListsAfterBeginning(_listedMs is not null);

    /// <summary>Processes a watch response from the node.</summary>
    /// <param name="answer">The watch response.</param>
    /// <param name="nowMs">The current time of a monotonic clock, in milliseconds.</param>
    /// <returns>
    /// The states to report, and the keys that the caller must read, including those that the response lists as missed.
    /// </returns>
    public (IReadOnlyList<WatchedState> News, IReadOnlyList<Key> ToRead) Take(WatchAnswer answer, long nowMs)
    {
        Question = Question with { Channel = answer.Channel, After = answer.UpTo, Token = answer.Token ?? Question.Token };
        foreach (var (key, _) in _read.Where(r => nowMs - r.Value.AtMs > UnsureMs).ToArray())
            _read.Remove(key);
        var (news, toRead) = (new List<WatchedState>(), new List<Key>(answer.Missed ?? []));
        foreach (var state in answer.States)
        {
            var isRead = _read.TryGetValue(state.Key, out var read);
            var isOrdered = isRead && !state.Version.IsNone && !read.Version.IsNone;
            if (isOrdered && state.Version <= read.Version)
                continue;
            var isUnsure = !isOrdered && (isRead || nowMs - _listedMs <= UnsureMs);
            if (isUnsure || (state.IsThere && state.Value is null))
                toRead.Add(state.Key);
            else
                news.Add(state);
        }
        return (news, toRead);
    }

    /// <summary>Records that the caller has read all watched keys after a possible gap.</summary>
    public void OnListed(long nowMs)
    {
        _listedMs = nowMs;
        _read.Clear();
    }

    /// <summary>Records that the caller has read a key.</summary>
    /// <param name="key">The key that was read.</param>
    /// <param name="version">The version of the value, or of the write that deleted the value.</param>
    /// <param name="nowMs">The time of the read on a monotonic clock, in milliseconds.</param>
    public void OnRead(Key key, EntryVersion version, long nowMs) => _read[key] = (version, nowMs);
}
