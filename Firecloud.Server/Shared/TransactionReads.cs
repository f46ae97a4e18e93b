using Firecloud.Protocol.Model;

namespace Firecloud.Server.Web;

/// <summary>Measures the values that a transaction reads, and discards those for which no memory is reserved.</summary>
/// <param name="maxBytes">The memory that is reserved for the values, in bytes.</param>
internal sealed class TxnReads(long maxBytes)
{
    private readonly Dictionary<Key, int> _sizes = [];

    /// <summary>Gets the total size of the latest value of each key, including the discarded values, in bytes.</summary>
    public long Bytes { get; private set; }

    /// <summary>True if a value was discarded, so that the result of the transaction must not be used.</summary>
    public bool HasLostValue { get; private set; }

    /// <summary>Counts a value that has been read, or replaces it with an empty one. This method is thread-safe.</summary>
    public OperationResult OnRead(Key key, OperationResult result)
    {
        lock (_sizes)
        {
            var bytes = result.Value?.Length ?? 0;
            (Bytes, _sizes[key]) = (Bytes + bytes - _sizes.GetValueOrDefault(key), bytes);
            HasLostValue |= Bytes > maxBytes;
            return HasLostValue && result.Value is not null ? result with { Value = [] } : result;
        }
    }
}
