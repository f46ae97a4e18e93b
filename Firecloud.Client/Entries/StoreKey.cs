using System.Buffers;
using System.Text;
using System.Text.Json.Serialization;
using Firecloud.Protocol.Model;

namespace Firecloud.Client;

/// <summary>A key, lock name, hash field name or set member, which converts implicitly from a string or a byte array.</summary>
/// <param name="Bytes">The bytes of the key.</param>
[JsonConverter(typeof(StoreKeyJsonConverter))]
public readonly record struct StoreKey(byte[] Bytes)
{
    // The default encoding replaces unpaired surrogates, which would map different strings to the same key.
    private static readonly UTF8Encoding StrictUtf8 = new(encoderShouldEmitUTF8Identifier: false, throwOnInvalidBytes: true);

    /// <summary>Gets the key decoded as UTF-8 text.</summary>
    public string Text => Encoding.UTF8.GetString(Bytes ?? []);

    /// <summary>
    /// Gets a value indicating whether the key may belong to a lock, a B-tree page or a database other than 0. The property is
    /// internal, so that applications cannot access those keys.
    /// </summary>
    internal bool IsInternal { get; init; }

    /// <summary>Gets the reason why the client refuses this key without contacting a node, or null.</summary>
    internal string? ValidationError =>
        Bytes is not { Length: > 0 } ? SizeLimits.EmptyKeyError
        : DatabaseKeys.Contains(LockNames.TrimPrefix(Bytes)) && !IsInternal ? DatabaseKeys.Error
        : !LockNames.BelongsToLock(Bytes) && !PageKeys.Contains(Bytes) ? null
        : !IsInternal ? ReservedKeys.Error
        : LockNames.TrimPrefix(Bytes).IsEmpty ? LockNames.EmptyNameError
        : null;

    /// <summary>Converts a string to a key by encoding it as UTF-8.</summary>
    /// <exception cref="ArgumentException">The string is null or contains an unpaired surrogate.</exception>
    public static implicit operator StoreKey(string key) =>
        new(StrictUtf8.GetBytes(key ?? throw new ArgumentNullException(nameof(key))));

    /// <summary>Converts a byte array to a key without copying the array.</summary>
    /// <exception cref="ArgumentNullException">The array is null.</exception>
    public static implicit operator StoreKey(byte[] key) => new(key ?? throw new ArgumentNullException(nameof(key)));

    /// <summary>Converts a span, such as a UTF-8 literal, to a key by copying the bytes.</summary>
    public static implicit operator StoreKey(ReadOnlySpan<byte> key) => new(key.ToArray());

    /// <inheritdoc cref="op_Implicit(string)"/>
    public static StoreKey FromString(string key) => key;

    /// <inheritdoc cref="op_Implicit(byte[])"/>
    public static StoreKey FromByteArray(byte[] key) => key;

    /// <summary>Returns true if both keys consist of the same bytes.</summary>
    /// <param name="other">The key to compare with.</param>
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

    /// <summary>Returns a copy that later changes of the caller's array do not affect.</summary>
    internal StoreKey Copy() => this with { Bytes = [.. RequireBytes()] };

    /// <summary>Returns the bytes, or throws if the key is empty.</summary>
    internal byte[] RequireBytes(string parameterName = "key") =>
        Bytes is { Length: > 0 } ? Bytes : throw new ArgumentException(SizeLimits.EmptyKeyError, parameterName);

    /// <summary>Returns a copy of a data key, or throws if the key is empty or reserved.</summary>
    internal Key CopyToKey(string parameterName = "key") =>
        ReservedKeys.Contains(RequireBytes())
            ? throw new ArgumentException(ReservedKeys.Error, parameterName)
            : new Key([.. Bytes]);

    /// <summary>Wraps a stored data key of any database.</summary>
    internal static StoreKey FromStored(byte[] key) => new(key) { IsInternal = DatabaseKeys.Contains(key) };

    /// <summary>Returns the key that stores the lock with the given name.</summary>
    internal static StoreKey ForLock(StoreKey name) =>
        new(LockNames.ToKey(name.Bytes)) { IsInternal = name.IsInternal || !DatabaseKeys.Contains(name.Bytes) };
}

/// <summary>A value, which converts implicitly from a string or from bytes. A value may be empty, but not null.</summary>
/// <param name="Bytes">The bytes of the value.</param>
[JsonConverter(typeof(StoreValueJsonConverter))]
public readonly record struct StoreValue(byte[] Bytes)
{
    /// <summary>Gets the value decoded as UTF-8 text.</summary>
    public string Text => Encoding.UTF8.GetString(Bytes ?? []);

    /// <summary>Converts a string to a value by encoding it as UTF-8.</summary>
    /// <exception cref="ArgumentNullException">The string is null.</exception>
    public static implicit operator StoreValue(string value) => new(Encoding.UTF8.GetBytes(value ?? throw CreateNullError()));

    /// <summary>Converts a byte array to a value without copying the array.</summary>
    /// <exception cref="ArgumentNullException">The array is null.</exception>
    public static implicit operator StoreValue(byte[] value) => new(value ?? throw CreateNullError());

    /// <summary>Converts a block of memory to a value by copying the bytes.</summary>
    /// <exception cref="ArgumentNullException">
    /// The memory is <c>default</c>, which is what C# makes of the null in <c>condition ? null : memory</c>. Use
    /// <see cref="FromReadOnlyMemory"/> to treat default memory as an empty value.
    /// </exception>
    public static implicit operator StoreValue(ReadOnlyMemory<byte> value) =>
        value.Equals(default(ReadOnlyMemory<byte>)) ? throw CreateNullError() : FromReadOnlyMemory(value);

    /// <inheritdoc cref="op_Implicit(ReadOnlyMemory{byte})"/>
    public static implicit operator StoreValue(Memory<byte> value) => (ReadOnlyMemory<byte>)value;

    /// <summary>Converts a span, such as a UTF-8 literal, to a value by copying the bytes.</summary>
    public static implicit operator StoreValue(ReadOnlySpan<byte> value) => new(value.ToArray());

    /// <summary>Creates a value from the bytes that a callback writes to a buffer.</summary>
    /// <param name="write">A callback that writes the bytes of the value, for example by calling a serializer.</param>
    /// <exception cref="ArgumentNullException">The callback is null.</exception>
    public static StoreValue Create(Action<IBufferWriter<byte>> write)
    {
        ArgumentNullException.ThrowIfNull(write);
        var buffer = new ArrayBufferWriter<byte>();
        write(buffer);
        return buffer.WrittenMemory;
    }

    /// <inheritdoc cref="op_Implicit(string)"/>
    public static StoreValue FromString(string value) => value;

    /// <inheritdoc cref="op_Implicit(byte[])"/>
    public static StoreValue FromByteArray(byte[] value) => value;

    /// <summary>Creates a value from a block of memory, which may be empty, by copying the bytes.</summary>
    public static StoreValue FromReadOnlyMemory(ReadOnlyMemory<byte> value) => new(value.ToArray());

    /// <summary>Returns true if both values consist of the same bytes.</summary>
    /// <param name="other">The value to compare with.</param>
    public bool Equals(StoreValue other) => Bytes.AsSpan().SequenceEqual(other.Bytes);

    /// <inheritdoc/>
    public override int GetHashCode() => new StoreKey(Bytes).GetHashCode();

    /// <summary>Returns the value decoded as UTF-8 text.</summary>
    public override string ToString() => Text;

    /// <summary>Returns a copy of the bytes, or throws if this is the default value, whose array is null.</summary>
    internal byte[] CopyBytes() => [.. Bytes ?? throw CreateNullError()];

    private static ArgumentNullException CreateNullError(string parameterName = "value") =>
        new(
            parameterName,
            "A value must not be null. Delete the key to remove its value, or pass an empty array to store an empty value."
        );
}
