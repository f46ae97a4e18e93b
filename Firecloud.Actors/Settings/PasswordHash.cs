using System.Globalization;
using System.Security.Cryptography;
using System.Text;
using Akka.Configuration;

namespace Firecloud.Actors.Settings;

/// <summary>Represents a salted password hash that is computed with PBKDF2 and HMAC-SHA-256 (RFC 8018).</summary>
/// <remarks>
/// A chosen password needs many iterations, which slow down guessing. A generated password cannot be guessed, so it needs only
/// one. Only <see cref="Generate"/> creates such a hash, and it accepts no password.
/// </remarks>
internal sealed class PasswordHash
{
    /// <summary>The algorithm name, which is the prefix of every formatted hash.</summary>
    public const string Scheme = "pbkdf2-sha256";

    // Replaces the iteration count in a formatted hash, so that a low count alone never exempts a password from throttling.
    private const string GeneratedMarker = "generated";
    private const int GeneratedHexDigits = 32;
    private const int GeneratedIterations = 1;
    private const int Iterations = 600_000;
    private const int MaxIterations = 10_000_000;
    private const int SaltSize = 16;
    private const int HashSize = 32;

    private readonly int _iterations;
    private readonly byte[] _salt;
    private readonly byte[] _hash;

    private PasswordHash(int iterations, byte[] salt, byte[] hash)
    {
        _iterations = iterations;
        _salt = salt;
        _hash = hash;
    }

    /// <summary>Gets the salt in Base64, which identifies the hash and is independent of the password.</summary>
    public string Salt => Convert.ToBase64String(_salt);

    /// <summary>Gets a value indicating whether the password was generated, in which case a check takes microseconds.</summary>
    public bool IsGenerated { get; private init; }

    /// <summary>Generates a password of 128 random bits, and its hash.</summary>
    public static (string Password, PasswordHash Hash) Generate()
    {
        var password = RandomNumberGenerator.GetHexString(GeneratedHexDigits, lowercase: true);
        var salt = RandomNumberGenerator.GetBytes(SaltSize);
        var derived = Derive(Encoding.UTF8.GetBytes(password), salt, GeneratedIterations);
        return (password, new PasswordHash(GeneratedIterations, salt, derived) { IsGenerated = true });
    }

    /// <summary>Hashes a chosen password with a new random salt.</summary>
    /// <param name="password">The plaintext password.</param>
    public static PasswordHash Create(string password) => Create(Encoding.UTF8.GetBytes(password), Iterations);

    /// <summary>Hashes a password with a custom iteration count, so that tests can use a cheaper hash.</summary>
    internal static PasswordHash Create(byte[] password, int iterations)
    {
        var salt = RandomNumberGenerator.GetBytes(SaltSize);
        return new PasswordHash(iterations, salt, Derive(password, salt, iterations));
    }

    /// <summary>Parses a hash in the format that <see cref="ToString"/> produces.</summary>
    /// <param name="text">
    /// The text in the format <c>scheme:iterations:salt:hash</c>, with the salt and the hash in Base64.
    /// </param>
    /// <param name="hash">The parsed hash, or null if the text is not valid.</param>
    public static bool TryParse(string text, out PasswordHash? hash)
    {
        hash = null;
        var parts = text.Split(':');
        if (parts.Length != 4 || parts[0] != Scheme)
            return false;
        var isGenerated = parts[1] == GeneratedMarker;
        var iterations = GeneratedIterations;
        if (!isGenerated && !int.TryParse(parts[1], NumberStyles.None, CultureInfo.InvariantCulture, out iterations))
            return false;
        if (iterations is < 1 or > MaxIterations)
            return false;
        Span<byte> salt = stackalloc byte[64];
        Span<byte> derived = stackalloc byte[64];
        if (!Convert.TryFromBase64String(parts[2], salt, out var saltSize) || saltSize < 8)
            return false;
        if (!Convert.TryFromBase64String(parts[3], derived, out var hashSize) || hashSize != HashSize)
            return false;
        hash = new PasswordHash(iterations, salt[..saltSize].ToArray(), derived[..hashSize].ToArray())
        {
            IsGenerated = isGenerated,
        };
        return true;
    }

    /// <summary>Returns true if the password matches this hash. The check of a chosen password is slow by design.</summary>
    /// <remarks>Trailing zero bytes are rejected, because HMAC pads its key with zeros and would ignore them.</remarks>
    /// <param name="password">The UTF-8 bytes of the password to check.</param>
    public bool Matches(ReadOnlySpan<byte> password) =>
        CryptographicOperations.FixedTimeEquals(Derive(password, _salt, _iterations), _hash) && password is not [.., 0];

    /// <summary>Returns the hash in the format that is used in configuration files.</summary>
    public override string ToString()
    {
        var cost = IsGenerated ? GeneratedMarker : _iterations.ToString(CultureInfo.InvariantCulture);
        return $"{Scheme}:{cost}:{Salt}:{Convert.ToBase64String(_hash)}";
    }

    /// <exception cref="ConfigurationException">This system does not support the algorithm.</exception>
    public static void ThrowIfUnsupported() => _ = Generate();

    private static byte[] Derive(ReadOnlySpan<byte> password, byte[] salt, int iterations)
    {
        try
        {
            return Rfc2898DeriveBytes.Pbkdf2(password, salt, iterations, HashAlgorithmName.SHA256, HashSize);
        }
        catch (Exception e) when (e is CryptographicException or PlatformNotSupportedException)
        {
            throw new ConfigurationException(
                "The cryptography library of this system does not support PBKDF2 with SHA-256, which users and passwords need. "
                    + "Update the library, or use another system.",
                e
            );
        }
    }
}
