using System.Buffers;
using System.Text;

namespace Firecloud.Client;

/// <summary>
/// A key as a caller gives it, from text (as UTF-8) or bytes. One that is empty or too long is answered with a sentence.
/// </summary>
/// <param name="Bytes">The bytes.</param>
public readonly record struct StoreKey(byte[] Bytes)
{
    /// <summary>From text.</summary>
    public static implicit operator StoreKey(string text) => new(Encoding.UTF8.GetBytes(text));

    /// <summary>From bytes.</summary>
    public static implicit operator StoreKey(byte[] bytes) => new(bytes);

    /// <summary>The bytes as UTF-8 text.</summary>
    public string Text => Encoding.UTF8.GetString(Bytes ?? []);

    /// <summary>The same bytes.</summary>
    public bool Equals(StoreKey other) => Bytes.AsSpan().SequenceEqual(other.Bytes);

    /// <inheritdoc/>
    public override int GetHashCode()
    {
        var hash = new HashCode();
        hash.AddBytes(Bytes);
        return hash.ToHashCode();
    }

    /// <summary><see cref="Text"/>.</summary>
    public override string ToString() => Text;

    /// <summary>From text.</summary>
    public static StoreKey FromString(string text) => text;

    /// <summary>From bytes.</summary>
    public static StoreKey FromByteArray(byte[] bytes) => bytes;
}

/// <summary>A value, from text (as UTF-8) or bytes.</summary>
/// <param name="Bytes">The bytes.</param>
public readonly record struct StoreValue(byte[] Bytes)
{
    /// <summary>From text.</summary>
    public static implicit operator StoreValue(string text) => new(Encoding.UTF8.GetBytes(text));

    /// <summary>From bytes.</summary>
    /// <exception cref="ArgumentNullException">The array is null.</exception>
    public static implicit operator StoreValue(byte[] bytes)
    {
        ArgumentNullException.ThrowIfNull(bytes);
        return new StoreValue(bytes);
    }

    /// <summary>From bytes.</summary>
    public static implicit operator StoreValue(ReadOnlyMemory<byte> bytes) => new(bytes.ToArray());

    /// <summary>Converts text to an optional value. Null stays null, which means "no value".</summary>
    public static implicit operator StoreValue?(string? text) => text is null ? default(StoreValue?) : FromString(text);

    /// <summary>Converts bytes to an optional value. Null stays null, which means "no value".</summary>
    public static implicit operator StoreValue?(byte[]? bytes) => bytes is null ? default(StoreValue?) : new StoreValue(bytes);

    /// <summary>Converts bytes to an optional value.</summary>
    /// <exception cref="ArgumentException">
    /// <paramref name="bytes"/> is <c>default</c>. That value is ambiguous between "no value" and "an empty value", because C#
    /// converts the null in <c>condition ? null : memory</c> to it.
    /// </exception>
    public static implicit operator StoreValue?(ReadOnlyMemory<byte> bytes) => FromUnambiguous(bytes);

    /// <summary>From what is written.</summary>
    /// <param name="write">Writes the value, as serializers do.</param>
    public static StoreValue Written(Action<IBufferWriter<byte>> write)
    {
        var buffer = new ArrayBufferWriter<byte>();
        write(buffer);
        return new StoreValue(buffer.WrittenSpan.ToArray());
    }

    /// <summary>From text.</summary>
    public static StoreValue FromString(string text) => text;

    /// <summary>From bytes.</summary>
    public static StoreValue FromByteArray(byte[] bytes) => bytes;

    /// <summary>From bytes.</summary>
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
