using Firecloud.Actors.Settings;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;
using Firecloud.Server.Resp.Connections;

namespace Firecloud.Server.Resp.Commands;

/// <summary>The state of one watched key.</summary>
internal sealed class WatchedKey
{
    /// <summary>Gets or sets the version that the first WATCH found, or null if that command has not completed.</summary>
    public RecordVersion? Version { get; set; }

    /// <summary>
    /// True if a later command of the connection has found or written a value. A missing key has no version, so only this flag
    /// shows that the client may have used a value that was created and deleted again.
    /// </summary>
    public bool WasFound { get; set; }
}

/// <summary>The keys that a client has watched with the Redis WATCH command. EXEC aborts if any of them has changed.</summary>
/// <param name="account">The memory account that is charged for the keys.</param>
internal sealed class WatchedKeys(ClientMemoryAccount account)
{
    private const int EntryOverheadBytes = 150;

    private readonly Dictionary<Key, WatchedKey> _keys = [];
    private long _bytes;

    /// <summary>Gets the watched keys.</summary>
    public IEnumerable<Key> Keys => _keys.Keys;

    /// <summary>True if a WATCH has failed, in which case EXEC aborts the transaction.</summary>
    public bool HasFailed { get; private set; }

    /// <summary>Watches the keys of planned gets. A key that is already watched keeps its first version.</summary>
    /// <returns>The response of WATCH, which records the versions that the gets have found.</returns>
    public ResponseWriter Add(RespRequest[] gets)
    {
        var count = _keys.Count + gets.Select(get => get.Key).Distinct().Count(key => !_keys.ContainsKey(key));
        if (count > Transaction.MaxKeys)
        {
            HasFailed = true;
            return writer =>
                writer.Error(
                    $"ERR WATCH would watch {count} keys, but the limit is {Transaction.MaxKeys}. The next EXEC will abort unless you send UNWATCH first."
                );
        }
        var addedBytes = 0L;
        foreach (var get in gets)
        {
            if (_keys.TryAdd(get.Key, new WatchedKey()))
                addedBytes += get.Key.Length + EntryOverheadBytes;
        }
        account.SetUsage(ref _bytes, _bytes + addedBytes);
        return writer =>
        {
            foreach (var get in gets)
                _keys[get.Key].Version ??= get.Result.Version;
            var error = StringCommands.FirstError(gets);
            HasFailed |= error is not null;
            if (error is null)
                writer.Ok();
            else
                writer.Error(error);
        };
    }

    /// <summary>Returns the state of a key, or null if the key is not watched.</summary>
    public WatchedKey? Find(Key key) => _keys.GetValueOrDefault(key);

    /// <summary>Returns true if the key is watched and has changed, given the result of a later read.</summary>
    public bool HasChanged(Key key, in OperationResult read) =>
        Find(key) is { Version: { } version } watched && (version != read.Version || (version.IsNone && watched.WasFound));

    /// <summary>Returns true if the user has the right to read every watched key.</summary>
    public bool MayBeReadBy(Principal? user) =>
        Keys.All(key => AccessPolicy.Authorize(user, AccessLevel.Read, key.Bytes) == AccessDecision.Allowed);

    /// <summary>Releases the memory that is charged for the keys.</summary>
    public void Release() => account.SetUsage(ref _bytes, 0);
}
