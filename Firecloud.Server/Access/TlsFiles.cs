using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using System.Text;
using Akka.Configuration;

namespace Firecloud.Server.Access;

/// <summary>Reads the files of <c>firecloud.security.tls</c>.</summary>
internal static class TlsFiles
{
    /// <summary>Gets the time of the system clock, which <see cref="X509Chain"/> also uses to check validity periods.</summary>
    public static DateTimeOffset Now => TimeProvider.System.GetUtcNow();

    /// <summary>Reads and parses the file that a setting names.</summary>
    /// <exception cref="ConfigurationException">The file is missing, unreadable or invalid.</exception>
    public static T Read<T>(string setting, string file, Func<byte[], T> parse)
    {
        try
        {
            var content = File.ReadAllBytes(file);
            // Reject an incomplete PEM block, because the parsers would silently skip that intermediate certificate or CA.
            return content.AsSpan().Count("-----BEGIN"u8) == content.AsSpan().Count("-----END"u8)
                ? parse(content)
                : throw new CryptographicException("The file is truncated.");
        }
        catch (Exception e) when (e is not (ConfigurationException or OutOfMemoryException))
        {
            throw new ConfigurationException(
                $"Cannot load firecloud.security.tls.{setting} = {file}: {e.Message} Specify a valid PEM file.",
                e
            );
        }
    }

    /// <summary>Parses one or more certificates in PEM format.</summary>
    public static X509Certificate2Collection ParseCertificates(byte[] content)
    {
        var certificates = new X509Certificate2Collection();
        certificates.ImportFromPem(Decode(content));
        if (certificates.Count < content.AsSpan().Count("-----BEGIN CERTIFICATE-----"u8))
            throw new CryptographicException("The file contains a malformed certificate.");
        return certificates.Count > 0 ? certificates : throw new CryptographicException("The file contains no certificate.");
    }

    /// <summary>Returns the text of a file without its byte order mark.</summary>
    public static string Decode(byte[] content) => Encoding.UTF8.GetString(content).TrimStart('\uFEFF');

    /// <summary>Returns the time at which the first of the certificates expires.</summary>
    public static DateTimeOffset GetExpiry(IEnumerable<X509Certificate2> certificates) =>
        certificates.Min(certificate => certificate.NotAfter.ToUniversalTime());
}
