// Unoptimized reference implementations of HKDF-SHA256 (RFC 5869) and AES-256-GCM (NIST SP 800-38D), built from HMAC and single
// AES blocks. Tests compare the production code against them.
using System.Buffers.Binary;
using System.Security.Cryptography;

namespace Firecloud.Tests.Transport.Sealing;

internal static class ReferenceCrypto
{
    public static byte[] Extract(byte[] salt, byte[] secret) => HMACSHA256.HashData(salt, secret);

    public static byte[] Expand(byte[] root, byte[] info, int length)
    {
        var (output, last) = (new List<byte>(), Array.Empty<byte>());
        for (byte i = 1; output.Count < length; i++)
            output.AddRange(last = HMACSHA256.HashData(root, (byte[])[.. last, .. info, i]));
        return [.. output.Take(length)];
    }

    /// <summary>Encrypts the text with AES-256-GCM.</summary>
    /// <returns>The ciphertext, and the authentication tag over <paramref name="associatedData"/> and the ciphertext.</returns>
    public static (byte[] Text, byte[] Tag) Gcm(byte[] key, byte[] nonce, byte[] associatedData, byte[] text)
    {
        using var aes = Aes.Create();
        aes.Key = key;
        byte[] EncryptBlock(byte[] block) => aes.EncryptEcb(block, PaddingMode.None);
        byte[] EncryptCounter(uint i)
        {
            byte[] block = [.. nonce, 0, 0, 0, 0];
            BinaryPrimitives.WriteUInt32BigEndian(block.AsSpan(12), i);
            return EncryptBlock(block);
        }
        var encrypted = text.Select((b, i) => (byte)(b ^ EncryptCounter((uint)(2 + (i / 16)))[i % 16])).ToArray();
        var hash = UInt128.Zero;
        var h = BinaryPrimitives.ReadUInt128BigEndian(EncryptBlock(new byte[16]));
        foreach (var part in (byte[][])[associatedData, encrypted])
        {
            foreach (var chunk in part.Chunk(16))
                hash = Multiply(hash ^ BinaryPrimitives.ReadUInt128BigEndian([.. chunk, .. new byte[16 - chunk.Length]]), h);
        }
        hash = Multiply(hash ^ new UInt128((ulong)associatedData.Length * 8, (ulong)encrypted.Length * 8), h);
        var tag = new byte[16];
        BinaryPrimitives.WriteUInt128BigEndian(tag, hash ^ BinaryPrimitives.ReadUInt128BigEndian(EncryptCounter(1)));
        return (encrypted, tag);
    }

    // Multiplies two elements of GF(2^128) in the bit order of GCM, where the most significant bit is the coefficient of x^0.
    private static UInt128 Multiply(UInt128 x, UInt128 y)
    {
        var product = UInt128.Zero;
        for (var i = 127; i >= 0; i--)
        {
            if ((x >> i & 1) == 1)
                product ^= y;
            y = (y & 1) == 0 ? y >> 1 : y >> 1 ^ (UInt128)0xE1 << 120;
        }
        return product;
    }
}
