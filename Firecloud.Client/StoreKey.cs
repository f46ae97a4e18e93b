using System.Buffers;
using System.Text;
using Firecloud.Protocol.Model;

namespace Firecloud.Client;

/// <summary>
/// A key, which converts implicitly from a string (encoded as UTF-8) or a byte array. An operation on a key that is empty or too
/// long is refused with an error message.
/// </summary>
/// <param name="Bytes">The bytes of the key.</param>
public readonly record struct StoreKey(byte[] Bytes)
{
    /// <summary>Converts a string to a key by encoding it as UTF-8.</summary>
    public static implicit operator StoreKey(string text) => new(Encoding.UTF8.GetBytes(text));

    /// <summary>Converts a byte array to a key without copying the array.</summary>
    public static implicit operator StoreKey(byte[] bytes) => new(bytes);

    /// <summary>Gets the key decoded as UTF-8 text.</summary>
    public string Text => Encoding.UTF8.GetString(Bytes ?? []);

    /// <summary>
    /// Gets a value indicating whether the key may be the key of a lock. Applications cannot set this property, so their data
    /// operations cannot reach a lock.
    /// </summary>
    internal bool AllowsLock { get; init; }

    /// <summary>Gets the reason why the client refuses this key without contacting a node, or null.</summary>
    internal string? ValidationError =>
        Bytes is not { Length: > 0 } ? "The key is empty. A key must have at least one byte."
        : !LockNames.IsLockKey(Bytes) ? null
        : !AllowsLock ? ReservedKeys.Error
        : LockNames.TrimPrefix(Bytes).IsEmpty ? LockNames.EmptyNameError
        : null;

    /// <summary>Returns true if both keys consist of the same bytes.</summary>
    public bool Equals(StoreKey other) => Bytes.AsSpan().SequenceEqual(other.Bytes);

    /// <inheritdoc/>
    public override int GetHashCode()
    {
        var hash = new HashCode();
        hash.AddBytes(Bytes);
        return hash.ToHashCode();
    }

    /// <summary>Returns the key decoded as UTF-8 text.</summary>
    public override string ToString() => Text;

    /// <summary>Creates a key from a string by encoding it as UTF-8.</summary>
    public static StoreKey FromString(string text) => text;

    /// <summary>Creates a key from a byte array without copying the array.</summary>
    public static StoreKey FromByteArray(byte[] bytes) => bytes;

    /// <summary>Returns the key that stores the lock with the given name.</summary>
    internal static StoreKey ForLock(StoreKey name) => new(LockNames.ToKey(name.Bytes)) { AllowsLock = true };
}

/// <summary>A value to write, which converts implicitly from a string (encoded as UTF-8) or from bytes.</summary>
/// <param name="Bytes">The bytes of the value.</param>
public readonly record struct StoreValue(byte[] Bytes)
{
    /// <summary>Converts a string to a value by encoding it as UTF-8.</summary>
    public static implicit operator StoreValue(string text) => new(Encoding.UTF8.GetBytes(text));

    /// <summary>Converts a byte array to a value without copying the array.</summary>
    /// <exception cref="ArgumentNullException">The array is null.</exception>
    public static implicit operator StoreValue(byte[] bytes)
    {
        ArgumentNullException.ThrowIfNull(bytes);
        return new StoreValue(bytes);
    }

    /// <summary>Converts a block of memory to a value by copying the bytes.</summary>
    public static implicit operator StoreValue(ReadOnlyMemory<byte> bytes) => new(bytes.ToArray());

    /// <summary>Converts a string to an optional value. A null string converts to null, which means "no value".</summary>
    public static implicit operator StoreValue?(string? text) => text is null ? default(StoreValue?) : FromString(text);

    /// <summary>Converts a byte array to an optional value. A null array converts to null, which means "no value".</summary>
    public static implicit operator StoreValue?(byte[]? bytes) => bytes is null ? default(StoreValue?) : new StoreValue(bytes);

    /// <summary>Converts a block of memory to an optional value by copying the bytes.</summary>
    /// <exception cref="ArgumentException">
    /// <paramref name="bytes"/> is <c>default</c>, which could mean either "no value" or "an empty value". The ambiguity arises
    /// because C# converts the null in <c>condition ? null : memory</c> to <c>default</c>.
    /// </exception>
    public static implicit operator StoreValue?(ReadOnlyMemory<byte> bytes) => FromUnambiguous(bytes);

    /// <summary>Creates a value from the bytes that a callback writes to a buffer.</summary>
    /// <param name="write">A callback that writes the bytes of the value, for example by calling a serializer.</param>
    public static StoreValue Written(Action<IBufferWriter<byte>> write)
    {
        var buffer = new ArrayBufferWriter<byte>();
        write(buffer);
        return new StoreValue(buffer.WrittenSpan.ToArray());
    }

    /// <summary>Creates a value from a string by encoding it as UTF-8.</summary>
    public static StoreValue FromString(string text) => text;

    /// <summary>Creates a value from a byte array without copying the array.</summary>
    public static StoreValue FromByteArray(byte[] bytes) => bytes;

    /// <summary>Creates a value from a block of memory by copying the bytes.</summary>
    public static StoreValue FromReadOnlyMemory(ReadOnlyMemory<byte> bytes) => bytes;

    private static StoreValue FromUnambiguous(ReadOnlyMemory<byte> bytes) =>
        bytes.Equals(ReadOnlyMemory<byte>.Empty)
            ? throw new ArgumentException(
                "A default ReadOnlyMemory<byte> is ambiguous here, because C# compiles 'condition ? null : memory' to it. "
                    + "Use default(StoreValue?) for no value, or an empty array for an empty value.",
                nameof(bytes)
            )
            : new StoreValue(bytes.ToArray());
}
