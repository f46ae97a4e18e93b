// WatchReader.cs - the side of who watches: which question comes next, what has to be read, and what is news.
//
// WHY       A node tells what it has read, and who watches reads keys himself where he has missed something. Both reads may
//           pass each other: what a node tells a little later may be older than what was read here.
namespace Firecloud.Protocol;

/// <summary>Puts answers and own reads in order, so that no key goes back.</summary>
/// <param name="first">What is watched, and what is known already.</param>
/// <param name="rules">For tests; the protocol's where null.</param>
internal sealed class WatchReader(WatchQuestion first, Rules? rules = null)
{
    private const long UnsureMs = 5000; // a node's get ends before that

    private readonly Dictionary<Key, (EntryVersion Version, long AtMs)> _read = [];
    private long? _listedMs;

    /// <summary>What to ask next, once everything of the last answer is read.</summary>
    public WatchQuestion Question { get; private set; } = first;

    /// <summary>Whether any key may have been missed before this answer, so that all have to be read now.</summary>
    public bool MustList(WatchAnswer answer) =>
        answer is { Begins: true, Missed: null } && (rules ?? Rules.Protocol).ListsAfterBeginning(_listedMs is not null);

    /// <summary>Takes an answer.</summary>
    /// <param name="answer">The answer.</param>
    /// <param name="nowMs">Milliseconds of any clock that does not go back.</param>
    /// <returns>What to tell, and the keys to be read; what the answer says that he missed is among them.</returns>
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

    /// <summary>All keys were read, because some may have been missed.</summary>
    public void OnListed(long nowMs)
    {
        _listedMs = nowMs;
        _read.Clear();
    }

    /// <summary>A key was read.</summary>
    /// <param name="key">The key.</param>
    /// <param name="version">Of its value, or of what removed it.</param>
    /// <param name="nowMs">When.</param>
    public void OnRead(Key key, EntryVersion version, long nowMs) => _read[key] = (version, nowMs);
}
