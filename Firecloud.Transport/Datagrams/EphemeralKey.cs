namespace Firecloud.Transport.Datagrams;

/// <summary>The public key in a handshake: a point on the curve P-256, with big-endian coordinates.</summary>
internal readonly record struct EphemeralKey(Bytes32 X, Bytes32 Y)
{
    public const int Size = 2 * Bytes32.Size;

    public static EphemeralKey From(ReadOnlySpan<byte> bytes) => new(Bytes32.From(bytes), Bytes32.From(bytes[Bytes32.Size..]));

    public void CopyTo(Span<byte> to)
    {
        X.CopyTo(to);
        Y.CopyTo(to[Bytes32.Size..]);
    }
}
