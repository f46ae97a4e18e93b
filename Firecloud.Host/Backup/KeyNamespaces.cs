using Firecloud.Protocol.Model;

namespace Firecloud.Host.Backup;

/// <summary>
/// Estimates whether a new key in a cluster belongs to the application whose keys are being copied, from the part of its name up
/// to the first colon or slash. The estimate can only stop a copy, and never selects a key to write or delete.
/// </summary>
internal sealed class KeyNamespaces
{
    private readonly HashSet<Key> _copied = [];
    private readonly HashSet<Key> _foreign = [];

    public void AddCopied(Key key) => _copied.Add(GetNamespace(key));

    public void AddForeign(Key key) => _foreign.Add(GetNamespace(key));

    /// <summary>Returns true if no other application has keys, or if only copied keys share the key's namespace.</summary>
    public bool BelongsToSource(Key key) =>
        _foreign.Count == 0 || (_copied.Contains(GetNamespace(key)) && !_foreign.Contains(GetNamespace(key)));

    private static Key GetNamespace(Key key)
    {
        var name = DatabaseKeys.TrimPrefix(key.Span);
        var length = key.Length - name.Length + name.IndexOfAny(":/"u8) + 1;
        return KeyState.ToKey(key.Bytes[..length]);
    }
}
