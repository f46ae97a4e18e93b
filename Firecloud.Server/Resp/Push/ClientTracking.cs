// Key changes are queued on arrival, and the connection decides between command batches which of them become invalidations. By
// then, the responses to all earlier reads have been written, so a key can safely leave the tracked set, and the versions of the
// connection's own writes are known.
//
// As in Redis, names are tracked regardless of their database, because an invalidation cannot identify one.
using System.Text;
using Firecloud.Client;
using Firecloud.Protocol.Model;
using Firecloud.Server.Limits;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Push;

/// <summary>Specifies the keys for which a client receives invalidations.</summary>
internal enum TrackingMode
{
    /// <summary>The keys that the client reads.</summary>
    Default,

    /// <summary>The keys that the client reads directly after CLIENT CACHING YES.</summary>
    OptIn,

    /// <summary>The keys that the client reads, except directly after CLIENT CACHING NO.</summary>
    OptOut,

    /// <summary>All keys with certain prefixes.</summary>
    Broadcast,
}

/// <summary>A store operation as seen by CLIENT TRACKING. Its result is available when the response is written.</summary>
internal interface ITrackedRequest
{
    Key Key { get; }

    Operation Operation { get; }

    OperationResult Result { get; }

    bool Applied { get; }
}

/// <summary>
/// The state of CLIENT TRACKING on one connection. Only the connection calls the members, except where a member is documented as
/// thread-safe.
/// </summary>
/// <param name="account">The memory account that is charged for the state.</param>
internal sealed class ClientTracking(ClientAccount account)
{
    // If the state exceeds this size in bytes, the client's entire cache is invalidated.
    private const long MaxBytes = 8 << 20;
    private const int EntryOverheadBytes = 100;
    private const int MaxOwnChanges = 1024;

    private readonly Lock _lock = new();
    private readonly HashSet<byte[]> _readKeys = new(BytesComparer.Instance);

    // The connection's writes in the current batch, and the recent changes that its earlier writes have made.
    private readonly List<ITrackedRequest> _ownWrites = [];
    private readonly HashSet<KeyChange> _ownChanges = [];
    private readonly Queue<KeyChange> _ownChangeOrder = [];

    // The keys that this client has deleted in a transaction and not used since. Such deletes have no known version. The client
    // already treats the keys as absent, so their delete events need no invalidation. These keys are also in _ownChangeOrder.
    private readonly HashSet<Key> _ownDeletes = [];
    private Dictionary<string, byte[]> _prefixes = [];
    private List<KeyChange> _changes = [];
    private bool _mustInvalidateAll;
    private long _bytes;
    private long _prefixBytes;

    public TrackingMode Mode { get; private set; }

    /// <summary>True if the client has asked not to be notified of its own writes.</summary>
    public bool IsNoLoop { get; private set; }

    /// <summary>True if the connection must call <see cref="ForgetOwnDeletes"/> for each response.</summary>
    public bool HasOwnDeletes => _ownDeletes.Count > 0;

    /// <summary>True if CLIENT CACHING applies to the next command or transaction.</summary>
    public bool HasCachingRequest { get; set; }

    /// <summary>Gets the key prefixes that must be watched. Outside broadcast mode, the only prefix is the empty one.</summary>
    public IReadOnlyCollection<string> Prefixes => _prefixes.Keys;

    /// <summary>Sets the options, and adds prefixes to those that are already tracked.</summary>
    public void Configure(TrackingMode mode, bool isNoLoop, IEnumerable<string> prefixes)
    {
        lock (_lock)
        {
            Mode = mode;
            IsNoLoop = isNoLoop;
            HasCachingRequest = false;
            _prefixes = _prefixes.Keys.Union(prefixes).ToDictionary(p => p, Encoding.UTF8.GetBytes);
            // Each prefix is stored as UTF-8 and as UTF-16.
            account.SetUsage(ref _prefixBytes, _prefixes.Values.Sum(p => (3L * p.Length) + EntryOverheadBytes));
        }
    }

    /// <summary>Releases all memory that is charged for the state, when tracking is disabled.</summary>
    public void Release()
    {
        lock (_lock)
        {
            InvalidateAll();
            account.SetUsage(ref _prefixBytes, 0);
        }
    }

    /// <summary>
    /// Consumes any pending CLIENT CACHING request, and returns true if the current command's keys must be tracked.
    /// </summary>
    public bool TakeCachingDecision()
    {
        var isCached = Mode switch
        {
            TrackingMode.OptIn => HasCachingRequest,
            TrackingMode.OptOut => !HasCachingRequest,
            _ => Mode == TrackingMode.Default,
        };
        HasCachingRequest = false;
        return isCached;
    }

    /// <summary>Records keys that the client is about to read.</summary>
    public void OnRead(IEnumerable<byte[]> keys)
    {
        lock (_lock)
        {
            foreach (var key in keys)
            {
                if (_readKeys.Add(key))
                    Charge(key.Length + EntryOverheadBytes);
            }
        }
    }

    /// <summary>Records a key that a script reads without having declared it. This method is thread-safe.</summary>
    /// <param name="key">The key.</param>
    /// <param name="isAlreadyRead">True if the value was read earlier, so that a change may have been missed.</param>
    public void OnUndeclaredRead(Key key, bool isAlreadyRead)
    {
        lock (_lock)
        {
            var name = DatabaseKeys.ToName(key.Bytes);
            if (isAlreadyRead && !_readKeys.Contains(name))
                AddChange(new KeyChange(key, RecordVersion.None, Exists: true));
            OnRead([name]);
        }
    }

    /// <summary>
    /// Records the writes that this client has committed in a transaction, so that their change events can be recognized as its
    /// own. An entry without a version represents a delete.
    /// </summary>
    public void OnCommitted(List<(Key Key, RecordVersion Version)> changes)
    {
        lock (_lock)
        {
            foreach (var (key, version) in changes)
            {
                var change = new KeyChange(key, version, Exists: !version.IsNone);
                // ForgetOwnDeletes receives names, so it could not end the suppression for a key of another database.
                var maySuppressDelete = IsNoLoop && !DatabaseKeys.Contains(key.Span);
                if (change.Exists ? _ownChanges.Add(change) : maySuppressDelete && _ownDeletes.Add(key))
                    Retain(change);
            }
        }
    }

    /// <summary>Stops suppressing delete events for the given keys, or for all keys if the argument is null.</summary>
    public void ForgetOwnDeletes(byte[][]? keys)
    {
        lock (_lock)
        {
            if (keys is null)
                _ownDeletes.Clear();
            foreach (var key in keys ?? [])
            {
                if (key.Length > 0)
                    _ownDeletes.Remove(new Key(key));
            }
        }
    }

    /// <summary>Remembers an operation of the current batch, so that its change can be recognized as the client's own.</summary>
    public void OnSubmitted(ITrackedRequest request)
    {
        // NOLOOP suppresses the invalidation for the client's own write, but a watch may merge another client's earlier write
        // into the same event. Suppressing that event is safe only if this client's write has replaced the whole value.
        if (IsNoLoop ? request.Operation is { Kind: OperationKind.Put } or { DeletesKey: true } : !request.Operation.IsRead)
            _ownWrites.Add(request);
    }

    /// <summary>
    /// Writes the invalidations for the keys that a command may have changed, whatever its outcome. Must be called directly
    /// before the response is written. The keys stay tracked, because a later command of the batch may have read them.
    /// </summary>
    /// <param name="writes">The keys of each writing command. A command without keys may have changed any key.</param>
    /// <param name="isTransaction">True if the response is that of EXEC.</param>
    /// <param name="writer">The writer for the client's connection.</param>
    public void WriteOwnInvalidations(IEnumerable<byte[]>[] writes, bool isTransaction, RespWriter writer)
    {
        if (_ownWrites.Count > 0)
        {
            lock (_lock)
                RecordOwnChanges();
        }
        if (IsNoLoop || writes.Length == 0)
            return;
        if (Array.Exists(writes, keys => !keys.Any()))
        {
            WriteInvalidation(writer, null);
            return;
        }
        foreach (var key in writes.SelectMany(keys => keys).Distinct(BytesComparer.Instance))
        {
            lock (_lock)
            {
                if (key.Length == 0 || !MayBeCached(key))
                    continue;
                // The response of a transaction can contain a value that the transaction then replaced, so the key is invalidated
                // again after the response.
                if (isTransaction)
                    AddChange(new KeyChange(new Key(key), RecordVersion.None, Exists: false));
            }
            WriteInvalidation(writer, key);
        }
    }

    /// <summary>Handles a watch event for a tracked key prefix. This method is thread-safe.</summary>
    /// <returns>True if the connection must call <see cref="WriteTo"/>.</returns>
    public bool OnWatchEvent(string prefix, in WatchEvent watchEvent)
    {
        lock (_lock)
        {
            if (!_prefixes.ContainsKey(prefix))
                return false;
            if (watchEvent.Kind == WatchEventKind.Gap)
                InvalidateAll();
            else if (Mode == TrackingMode.Broadcast || _readKeys.Contains(DatabaseKeys.ToName(watchEvent.Key.Bytes)))
                AddChange(new(new Key(watchEvent.Key.Bytes), watchEvent.Version, watchEvent.Kind == WatchEventKind.Set));
            return _mustInvalidateAll || _changes.Count > 0;
        }
    }

    /// <summary>
    /// Arranges for the client's entire cache to be invalidated, and releases the memory of the tracked keys. This method is
    /// thread-safe.
    /// </summary>
    public void InvalidateAll()
    {
        lock (_lock)
        {
            _mustInvalidateAll = true;
            _changes = [];
            _readKeys.Clear();
            _readKeys.TrimExcess();
            _ownChanges.Clear();
            _ownChanges.TrimExcess();
            _ownDeletes.Clear();
            _ownDeletes.TrimExcess();
            _ownChangeOrder.Clear();
            _ownChangeOrder.TrimExcess();
            account.SetUsage(ref _bytes, 0);
        }
    }

    /// <summary>Writes the queued invalidations. No command may be in flight.</summary>
    public void WriteTo(RespWriter writer)
    {
        foreach (var key in TakeInvalidations())
            WriteInvalidation(writer, key);
    }

    // Returns the keys to invalidate. A null key stands for all keys.
    private List<byte[]?> TakeInvalidations()
    {
        lock (_lock)
        {
            if (_mustInvalidateAll)
            {
                InvalidateAll();
                _mustInvalidateAll = false;
                return [null];
            }
            if (_changes.Count == 0)
                return [];
            var changes = _changes;
            var keys = new List<byte[]?>();
            _changes = [];
            foreach (var change in changes)
            {
                Charge(-change.SizeInBytes);
                if (_ownChanges.Contains(change) || (_ownDeletes.Remove(change.Key) && !change.Exists))
                    continue;
                var name = DatabaseKeys.ToName(change.Key.Bytes);
                if (_readKeys.Remove(name))
                    Charge(-name.Length - EntryOverheadBytes);
                else if (Mode != TrackingMode.Broadcast)
                    continue;
                keys.Add(name);
            }
            if (_readKeys.Capacity > Math.Max(ClientOverhead.SmallCapacity, 4 * _readKeys.Count))
                _readKeys.TrimExcess();
            return keys;
        }
    }

    private void RecordOwnChanges()
    {
        foreach (var write in _ownWrites)
        {
            var exists = !write.Result.Version.IsNone;
            var change = new KeyChange(write.Key, exists ? write.Result.Version : write.Result.Chosen, exists);
            if (write.Applied && !change.Version.IsNone && _ownChanges.Add(change))
                Retain(change);
        }
        _ownWrites.Clear();
        ClientOverhead.Trim(_ownWrites);
    }

    private void Retain(in KeyChange change)
    {
        _ownChangeOrder.Enqueue(change);
        Charge(change.SizeInBytes);
        if (_ownChangeOrder.Count <= MaxOwnChanges)
            return;
        var oldest = _ownChangeOrder.Dequeue();
        if (!_ownChanges.Remove(oldest))
            _ownDeletes.Remove(oldest.Key);
        Charge(-oldest.SizeInBytes);
    }

    private bool MayBeCached(byte[] key) =>
        _mustInvalidateAll
        || (Mode == TrackingMode.Broadcast ? _prefixes.Values.Any(p => key.AsSpan().StartsWith(p)) : _readKeys.Contains(key));

    private void AddChange(in KeyChange change)
    {
        if (_mustInvalidateAll)
            return;
        _changes.Add(change);
        Charge(change.SizeInBytes);
    }

    private void Charge(long bytes)
    {
        account.SetUsage(ref _bytes, _bytes + bytes);
        if (_bytes > MaxBytes)
            InvalidateAll();
    }

    // As in Redis, a null key invalidates all keys, and CLIENT REPLY OFF does not suppress the message.
    private static void WriteInvalidation(RespWriter writer, byte[]? key)
    {
        var wasMuted = writer.IsMuted;
        writer.IsMuted = false;
        writer.Push(2);
        writer.Bulk("invalidate");
        if (key is not null)
            writer.Array(1);
        writer.Bulk(key);
        writer.IsMuted = wasMuted;
    }

    private readonly record struct KeyChange(Key Key, RecordVersion Version, bool Exists)
    {
        public int SizeInBytes => Key.Length + EntryOverheadBytes;
    }
}
