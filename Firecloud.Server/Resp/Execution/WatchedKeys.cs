using Firecloud.Actors.Settings;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Execution;

/// <summary>The keys that a client has watched with the Redis WATCH command. EXEC aborts if any of them has changed.</summary>
/// <param name="client">The client that is charged for the keys.</param>
internal sealed class WatchedKeys(IClientContext client)
{
    private const int EntryOverheadBytes = 300;

    // The state of each key when it was first watched, without its value.
    private readonly Dictionary<Key, OperationResult> _keys = [];
    private int _failedCount; // A WATCH counts as failed until its response is written.
    private long _bytes;

    /// <summary>Gets the watched keys.</summary>
    public IEnumerable<Key> Keys => _keys.Keys;

    /// <summary>True if a WATCH has failed, in which case EXEC aborts the transaction.</summary>
    public bool HasFailed => _failedCount > 0;

    /// <summary>Records a WATCH that was rejected before it read its keys.</summary>
    public void MarkFailed() => _failedCount++;

    /// <summary>
    /// Starts watching the keys of the given read requests. A key that is already watched keeps its original state.
    /// </summary>
    /// <returns>A delegate that records the state read for each key and writes the WATCH response.</returns>
    public ResponseWriter Add(RespRequest[] peeks)
    {
        _failedCount++;
        var count = _keys.Count + peeks.Count(peek => !_keys.ContainsKey(peek.Key));
        return writer =>
        {
            var error =
                count > Transaction.MaxKeys
                    ? $"ERR WATCH would watch {count} keys, but the limit is {Transaction.MaxKeys}. The next EXEC will abort unless you send UNWATCH first."
                    : Responses.FirstError(peeks);
            if (error is not null)
            {
                writer.Error(error);
                return;
            }
            _failedCount--;
            var added = peeks.Where(peek => _keys.TryAdd(peek.Key, peek.Result with { Value = null }));
            client.Account.SetUsage(ref _bytes, _bytes + added.Sum(peek => (long)peek.Key.Length + EntryOverheadBytes));
            writer.Ok();
        };
    }

    /// <summary>Returns true if a watched key has been written since its WATCH.</summary>
    public bool HasAnyChanged(Workspace workspace) => _keys.Any(watched => workspace.HasChangedSince(watched.Key, watched.Value));

    /// <summary>Returns true if the user has the right to read every watched key.</summary>
    public bool MayBeReadBy(Principal? user) =>
        Keys.All(key => AccessPolicy.Authorize(user, AccessLevel.Read, DatabaseKeys.ToName(key.Bytes)) == AccessDecision.Allowed);

    /// <summary>Releases the memory that is charged for the keys.</summary>
    public void Release() => client.Account.SetUsage(ref _bytes, 0);
}
