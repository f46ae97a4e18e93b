using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Messages;

/// <summary>
/// The rights that a node reports to a client, so that the client can refuse a transaction before it locks any key. The nodes
/// still authorize every request.
/// </summary>
/// <param name="IsReadOnly">True if the client may read keys but not write them.</param>
/// <param name="Prefixes">The prefixes of the keys and lock names that the client may use. An empty list allows all.</param>
internal sealed record ClientRights(bool IsReadOnly, IReadOnlyList<byte[]> Prefixes)
{
    /// <summary>The rights of a client that has no known restriction.</summary>
    public static readonly ClientRights Unrestricted = new(IsReadOnly: false, []);

    /// <summary>
    /// Returns true if a key starts with an allowed prefix. For a key that stores a lock, the lock name is checked.
    /// </summary>
    public bool Covers(ReadOnlySpan<byte> key)
    {
        for (var i = 0; i < Prefixes.Count; i++)
        {
            if (KeyNames.Get(key).StartsWith(Prefixes[i]))
                return true;
        }
        return Prefixes.Count == 0;
    }
}
