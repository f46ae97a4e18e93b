using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;
using Firecloud.Server.Resp.Connections;
using Firecloud.Server.Shared;

namespace Firecloud.Server.Resp.Commands;

/// <summary>
/// The keys of a Redis transaction. The set evaluates operations on them and bounds the memory of their values.
/// </summary>
internal sealed class TransactionKeySet
{
    private readonly RespServer _server;
    private readonly Dictionary<Key, Entry> _entries = [];

    /// <param name="server">The server that runs the transaction.</param>
    /// <param name="uses">
    /// The uses of the keys, which the caller has validated and authorized. A key can have several uses.
    /// </param>
    /// <param name="tryCharge">
    /// Receives the total size of the needed values in bytes, and returns false if they do not fit.
    /// </param>
    public TransactionKeySet(
        RespServer server,
        IEnumerable<(Key Key, bool MayWrite, bool NeedsValue)> uses,
        Func<long, bool> tryCharge
    )
    {
        (_server, Reads) = (server, new TransactionReads(tryCharge));
        foreach (var (key, mayWrite, needsValue) in uses)
        {
            if (!_entries.TryGetValue(key, out var entry))
                _entries[key] = entry = new Entry { Key = new TransactionKey(key, mayWrite) };
            else if (mayWrite && !entry.Key.MayWrite)
                entry.Key = new TransactionKey(key, mayWrite);
            entry.NeedsValue |= needsValue;
        }
        Keys = [.. _entries.Values.Select(entry => entry.Key)];
    }

    /// <summary>Gets the distinct keys.</summary>
    public TransactionKey[] Keys { get; }

    /// <summary>Gets the values that have been read and are needed.</summary>
    public TransactionReads Reads { get; }

    /// <summary>Gets the size of the values that the current evaluation has written, in bytes.</summary>
    public long WrittenBytes { get; private set; }

    /// <summary>Returns the size of the needed values that are known to be large, in bytes.</summary>
    public long EstimateReadBytes() =>
        _entries.Values.Where(entry => entry.NeedsValue).Sum(entry => (long)_server.Node.LargeValues.Get(entry.Key.Key));

    /// <summary>Charges a value that has been read, or replaces it with an empty one. This method is thread-safe.</summary>
    public OperationResult OnRead(Key key, OperationResult result) =>
        _entries[key].NeedsValue ? Reads.OnRead(key, result)
        : result.Value is null ? result
        : result with { Value = [] };

    /// <summary>Forgets the writes of the previous attempt.</summary>
    public void BeginEvaluation()
    {
        WrittenBytes = 0;
        foreach (var entry in _entries.Values)
            entry.WrittenBytes = 0;
    }

    /// <summary>Applies an operation to the transaction's copy of a key.</summary>
    public OperationResult Run(Key key, Operation operation)
    {
        var entry = _entries[key];
        var result = entry.Key.Run(operation, _server.Node.Settings.Limits.MaxValueBytes);
        if (!operation.IsGet)
        {
            var bytes = entry.Key.Write?.Value?.Length ?? 0;
            (WrittenBytes, entry.WrittenBytes) = (WrittenBytes + bytes - entry.WrittenBytes, bytes);
        }
        return result;
    }

    private sealed class Entry
    {
        public required TransactionKey Key { get; set; }

        public bool NeedsValue { get; set; }

        public int WrittenBytes { get; set; }
    }
}
