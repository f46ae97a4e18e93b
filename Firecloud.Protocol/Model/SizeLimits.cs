namespace Firecloud.Protocol;

/// <summary>The maximum sizes of the keys and values that clients may send.</summary>
/// <param name="Key">The maximum key length, in bytes.</param>
/// <param name="Value">The maximum value length, in bytes.</param>
public sealed record SizeLimits(int Key, int Value)
{
    /// <summary>
    /// Checks that a key is not reserved and that the key and value are within the limits. Returns an error message, or null if
    /// the request is valid.
    /// </summary>
    /// <param name="key">The key of the request.</param>
    /// <param name="value">The length of the value in bytes, or 0 if the request has no value.</param>
    public string? Violation(Key key, int value) =>
        ReservedKeys.Contains(key)
            ? "Keys that start with '\\0firecloud\\0' are reserved for internal use. Choose another key."
            : Violation(key.Length, value);

    /// <summary>
    /// Checks the key and value lengths against the limits. Returns an error message, or null if both are valid.
    /// </summary>
    /// <param name="key">The length of the key, in bytes.</param>
    /// <param name="value">The length of the value in bytes, or 0 if the request has no value.</param>
    public string? Violation(int key, int value) =>
        key == 0 ? "The key is empty. A key must have at least one byte."
        : key > Key ? $"The key has {key} bytes, but the limit is {Key} (firecloud.limits.key)."
        : value > Value
            ? $"The value has {value} bytes, but the limit is {Value} (firecloud.limits.value). Split the value, or raise the limit on every node."
        : null;
}
