using System.Security.Cryptography.X509Certificates;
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
            return parse(File.ReadAllBytes(file));
        }
        catch (Exception e) when (e is not (ConfigurationException or OutOfMemoryException))
        {
            throw new ConfigurationException($"Cannot load firecloud.security.tls.{setting} = {file}: {e.Message}", e);
        }
    }

    /// <summary>Returns the time at which the first of the certificates expires.</summary>
    public static DateTimeOffset GetExpiry(IEnumerable<X509Certificate2> certificates) =>
        certificates.Min(certificate => certificate.NotAfter.ToUniversalTime());
}
