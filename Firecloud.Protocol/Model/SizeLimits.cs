namespace Firecloud.Protocol.Model;

/// <summary>The maximum sizes of the keys and values that clients may send.</summary>
/// <param name="MaxKeyBytes">The maximum key length, in bytes.</param>
/// <param name="MaxValueBytes">The maximum value length, in bytes.</param>
public sealed record SizeLimits(int MaxKeyBytes, int MaxValueBytes)
{
    /// <summary>
    /// Checks that a key is not reserved and that the key and value are within the limits. Returns an error message, or null if
    /// the request is valid.
    /// </summary>
    /// <param name="key">The key of the request.</param>
    /// <param name="valueLength">The length of the value in bytes, or 0 if the request has no value.</param>
    public string? Validate(Key key, int valueLength) =>
        ReservedKeys.Contains(key)
            ? "Keys that start with '\\0firecloud\\0' are reserved for internal use. Choose another key."
            : Validate(key.Length, valueLength);

    /// <summary>
    /// Checks the key and value lengths against the limits. Returns an error message, or null if both are valid.
    /// </summary>
    /// <param name="key">The length of the key, in bytes.</param>
    /// <param name="valueLength">The length of the value in bytes, or 0 if the request has no value.</param>
    public string? Validate(int key, int valueLength) =>
        key == 0 ? "The key is empty. A key must have at least one byte."
        : key > MaxKeyBytes ? $"The key has {key} bytes, but the limit is {MaxKeyBytes} (firecloud.limits.key)."
        : valueLength > MaxValueBytes
            ? $"The value has {valueLength} bytes, but the limit is {MaxValueBytes} (firecloud.limits.value). Split the value, or raise the limit on every node."
        : null;
}
