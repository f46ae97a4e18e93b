// A 32-byte value type for coordinates and hashes, so that handshake fields need no array allocations.
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;

namespace Firecloud.Transport.Datagrams;

[InlineArray(Size)]
internal struct Bytes32 : IEquatable<Bytes32>
{
    public const int Size = 32;

    private byte _first;

    /// <summary>Creates a value from the first 32 bytes of a span.</summary>
    public static Bytes32 From(ReadOnlySpan<byte> bytes)
    {
        Bytes32 value = default;
        bytes[..Size].CopyTo(value);
        return value;
    }

    public readonly void CopyTo(Span<byte> to) => MemoryMarshal.CreateReadOnlySpan(in _first, Size).CopyTo(to);

    public readonly bool Equals(Bytes32 other) =>
        MemoryMarshal.CreateReadOnlySpan(in _first, Size).SequenceEqual(MemoryMarshal.CreateReadOnlySpan(in other._first, Size));

    public override readonly bool Equals(object? obj) => obj is Bytes32 other && Equals(other);

    public override readonly int GetHashCode() => MemoryMarshal.Read<int>(MemoryMarshal.CreateReadOnlySpan(in _first, Size));
}
