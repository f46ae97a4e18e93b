namespace Firecloud.Client;

/// <summary>The size limits of a cluster. A request that exceeds a limit is refused.</summary>
/// <param name="maxKeyBytes">The maximum length of a key.</param>
/// <param name="maxValueBytes">The maximum length of a value.</param>
/// <param name="maxTransactionKeys">The maximum number of keys in a transaction.</param>
/// <param name="maxTransactionBytes">The maximum size of a transaction's writes.</param>
public sealed class FirecloudLimits(int maxKeyBytes, int maxValueBytes, int maxTransactionKeys, long maxTransactionBytes)
{
    /// <summary>Gets the maximum length of a key, which is the setting <c>firecloud.limits.key</c>.</summary>
    public int MaxKeyBytes => maxKeyBytes;

    /// <summary>Gets the maximum length of a value, which is the setting <c>firecloud.limits.value</c>.</summary>
    public int MaxValueBytes => maxValueBytes;

    /// <summary>Gets the maximum number of keys that a transaction reads or writes.</summary>
    public int MaxTransactionKeys => maxTransactionKeys;

    /// <summary>
    /// Gets the maximum size of a transaction's writes, including the keys and about 30 bytes for each key. The setting is
    /// <c>firecloud.limits.transaction</c>.
    /// </summary>
    public long MaxTransactionBytes => maxTransactionBytes;
}
