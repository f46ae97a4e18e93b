using Firecloud.Actors.Settings;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;
using Firecloud.Server.Resp.Connections;

namespace Firecloud.Server.Resp.Commands;

/// <summary>The keys that a client has watched with the Redis WATCH command. EXEC aborts if any of them has changed.</summary>
/// <param name="account">The memory account that is charged for the keys.</param>
internal sealed class WatchedKeys(ClientMemoryAccount account)
{
    private const int EntryOverheadBytes = 100;

    private readonly Dictionary<Key, RecordVersion> _versions = [];
    private long _bytes;

    /// <summary>Gets the watched keys.</summary>
    public IEnumerable<Key> Keys => _versions.Keys;

    /// <summary>True if a WATCH has failed, in which case EXEC aborts the transaction.</summary>
    public bool HasFailed { get; private set; }

    /// <summary>Watches the keys of completed gets. A key that is already watched keeps its first version.</summary>
    /// <returns>The error for the client, or null on success.</returns>
    public string? Add(RespRequest[] gets)
    {
        var count = _versions.Count + gets.Select(get => get.Key).Distinct().Count(key => !_versions.ContainsKey(key));
        var error =
            count > Transaction.MaxKeys
                ? $"ERR WATCH would watch {count} keys, but the limit is {Transaction.MaxKeys}. The next EXEC will abort unless you send UNWATCH first."
                : StringCommands.FirstError(gets);
        HasFailed |= error is not null;
        if (HasFailed)
            return error;
        var addedBytes = 0L;
        foreach (var get in gets)
        {
            if (_versions.TryAdd(get.Key, get.Result.Version))
                addedBytes += get.Key.Length + EntryOverheadBytes;
        }
        account.SetUsage(ref _bytes, _bytes + addedBytes);
        return null;
    }

    /// <summary>Returns true if the key is watched and a later read has found another version.</summary>
    public bool HasChanged(Key key, in OperationResult read) =>
        _versions.TryGetValue(key, out var version) && version != read.Version;

    /// <summary>Returns true if the user has the right to read every watched key.</summary>
    public bool MayBeReadBy(Principal? user) =>
        Keys.All(key => AccessPolicy.Authorize(user, AccessLevel.Read, key.Bytes) == AccessDecision.Allowed);

    /// <summary>Releases the memory that is charged for the keys.</summary>
    public void Release() => account.SetUsage(ref _bytes, 0);
}
