using Firecloud.Protocol.Model;

namespace Firecloud.Actors.Runtime;

/// <summary>
/// Announces the collections that the local replica writes. An announcement is only a hint, because the replica can miss a write
/// or store one that is never chosen.
/// </summary>
internal sealed class StoredCollections
{
    /// <summary>Occurs on the replica's thread, which a handler must not block.</summary>
    public event Action<Key>? Stored;

    public void Report(Key key) => Stored?.Invoke(key);
}
