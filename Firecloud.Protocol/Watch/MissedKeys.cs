using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Watch;

/// <summary>Collects the keys that a resuming watcher must read again, and whether each may have been deleted.</summary>
internal sealed class MissedKeys
{
    private const int MaxBytes = 1 << 20;
    private const int BytesPerKey = 20;

    private readonly Dictionary<Key, bool> _mayBeDeleted = [];

    /// <summary>Gets a value indicating whether the keys fit into one response.</summary>
    public bool FitIntoResponse => _mayBeDeleted.Keys.Sum(key => (long)key.Length + BytesPerKey) <= MaxBytes;

    public void Add(Key key, bool mayBeDeleted) => _mayBeDeleted[key] = mayBeDeleted || _mayBeDeleted.GetValueOrDefault(key);

    /// <summary>Returns a copy of a response that lists these keys.</summary>
    public WatchResponse AddTo(WatchResponse response)
    {
        List<Key> undeleted = [];
        List<Key> others = [];
        foreach (var (key, mayBeDeleted) in _mayBeDeleted)
            (mayBeDeleted ? others : undeleted).Add(key);
        return response with { Missed = [.. undeleted, .. others], UndeletedCount = undeleted.Count };
    }
}
