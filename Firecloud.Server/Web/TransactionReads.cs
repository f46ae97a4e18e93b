using Firecloud.Protocol.Model;

namespace Firecloud.Server.Web;

/// <summary>Measures the values that a transaction reads, and discards those for which there is no memory.</summary>
/// <param name="tryCharge">Receives the total size of the values in bytes, and returns false if they do not fit.</param>
internal sealed class TransactionReads(Func<long, bool> tryCharge)
{
    private readonly Dictionary<Key, int> _sizes = [];

    /// <summary>Gets the total size of the latest value of each key, including the discarded values, in bytes.</summary>
    public long Bytes { get; private set; }

    /// <summary>True if a value was discarded, so that the result of the transaction must not be used.</summary>
    public bool HasLostValue { get; private set; }

    /// <summary>
    /// Adds a read value to the total size, and replaces the value with an empty one once memory has run out. This method is
    /// thread-safe.
    /// </summary>
    public OperationResult OnRead(Key key, OperationResult result)
    {
        lock (_sizes)
        {
            var bytes = result.Value?.Length ?? 0;
            Bytes = Bytes + bytes - _sizes.GetValueOrDefault(key);
            _sizes[key] = bytes;
            HasLostValue = HasLostValue || !tryCharge(Bytes);
            return HasLostValue && result.Value is not null ? result with { Value = [] } : result;
        }
    }
}
