namespace Firecloud.Protocol.Model;

/// <summary>The state of one key in a range read, after merging the responses of a quorum of replicas.</summary>
/// <param name="Key">The key.</param>
/// <param name="Version">The version of the value as reported to clients.</param>
/// <param name="ExpiresAt">The expiration time in milliseconds since the Unix epoch, or 0 if the value never expires.</param>
/// <param name="Value">The value, or null if values were not requested or the value is unknown.</param>
/// <param name="IsDecided">
/// True if a quorum has accepted this version. If false, the caller must read the key separately to learn its current value.
/// </param>
internal readonly record struct MergedKey(Key Key, RecordVersion Version, long ExpiresAt, byte[]? Value, bool IsDecided)
{
    /// <summary>The duration of the value's lease or sliding expiration in milliseconds, or 0 if it has neither.</summary>
    public long LeaseMs { get; init; }

    /// <summary>Gets the data type of the value, which is known even if the value was not requested.</summary>
    public ValueKind ValueKind { get; init; }
}
