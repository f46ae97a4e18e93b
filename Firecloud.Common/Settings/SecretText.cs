using System.Buffers.Text;
using System.Text.RegularExpressions;

namespace Firecloud.Common.Settings;

/// <summary>Recognizes the text of a secret.</summary>
internal static partial class SecretText
{
    /// <summary>The minimum number of random bytes that a secret must encode.</summary>
    public const int MinBytes = 32;

    /// <summary>
    /// Checks that a secret encodes at least 32 bytes in hexadecimal, base64 or base64url. Weak secrets are rejected because an
    /// attacker who captures one datagram can run an offline brute-force attack.
    /// </summary>
    /// <param name="secret">The secret to check.</param>
    /// <returns>The reason why the secret is weak, for use in an error message, or null if the secret is acceptable.</returns>
    public static string? FindWeakness(string secret)
    {
        ArgumentNullException.ThrowIfNull(secret);
        Span<byte> bytes = stackalloc byte[2 * MinBytes];
        var count = Decode(secret, ref bytes);
        if (count < MinBytes)
            return $"does not encode {MinBytes} random bytes";
        var seen = new HashSet<byte>();
        foreach (var b in bytes[..MinBytes])
            seen.Add(b);
        // 32 random bytes contain about 30 distinct values. Fewer than 12 distinct values are extremely unlikely.
        return seen.Count < 12 ? "is too repetitive to be random" : null;
    }

    /// <summary>
    /// Masks any text that looks like a secret or a hash. After a HOCON syntax error, a secret can end up in any setting's name
    /// or value, and from there in an error message.
    /// </summary>
    public static string Redact(string text) => SecretPattern().Replace(text, "***");

    [GeneratedRegex(@"pbkdf2\S*|(?=[a-z+/_-]*[A-Z0-9])[\w+/-]{22,}")]
    private static partial Regex SecretPattern();

    // Decodes a secret, copies its first bytes to the buffer and returns the total decoded length. Returns 0 if the encoding is
    // invalid.
    private static int Decode(string secret, ref Span<byte> bytes)
    {
        if (secret.Length > 4_096)
            return 0;
        byte[] decoded;
        if (secret.All(char.IsAsciiHexDigit))
        {
            // Try hexadecimal first, because hexadecimal text is also valid base64 and would then appear to contain more bytes.
            if (secret.Length % 2 != 0)
                return 0;
            decoded = Convert.FromHexString(secret);
        }
        else
        {
            var text = secret.TrimEnd('=').Replace('+', '-').Replace('/', '_');
            if (text.Any(char.IsWhiteSpace) || !Base64Url.IsValid(text))
                return 0;
            decoded = Base64Url.DecodeFromChars(text);
        }
        decoded.AsSpan(0, Math.Min(decoded.Length, bytes.Length)).CopyTo(bytes);
        return decoded.Length;
    }
}
