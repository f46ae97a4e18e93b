using System.Net;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using Akka.Configuration;
using Firecloud.Common.Files;
using Firecloud.Server.Access;

namespace Firecloud.Host.Commands.Node;

/// <summary>The private certificate authority of a cluster, which issues the server certificates of its machines.</summary>
internal sealed class CertificateAuthority : IDisposable
{
    private const string CertificateFile = "ca.crt";
    private const string KeyFile = "ca.key";
    private const string ServerAuthOid = "1.3.6.1.5.5.7.3.1";
    private const int AuthorityYears = 10;

    // Apple's systems reject a server certificate that is valid for more than 825 days.
    private const int ServerDays = 820;

    private readonly X509Certificate2 _root;

    private CertificateAuthority(X509Certificate2 root) => _root = root;

    // A certificate is valid from the previous day, so that a client with a slow clock accepts it.
    private static DateTimeOffset ValidFrom => TlsFiles.Now.AddDays(-1);

    /// <summary>Creates an authority, and saves its certificate and its key in a directory.</summary>
    public static CertificateAuthority Create(string directory)
    {
        using var key = ECDsa.Create(ECCurve.NamedCurves.nistP256);
        // The random suffix lets a client trust the authorities of several clusters.
        var request = CreateRequest($"Firecloud CA {RandomNumberGenerator.GetHexString(8)}", key);
        request.CertificateExtensions.Add(X509BasicConstraintsExtension.CreateForCertificateAuthority(pathLengthConstraint: 0));
        request.CertificateExtensions.Add(
            new X509KeyUsageExtension(X509KeyUsageFlags.KeyCertSign | X509KeyUsageFlags.CrlSign, critical: true)
        );
        var root = request.CreateSelfSigned(ValidFrom, ValidFrom.AddYears(AuthorityYears));
        DurableFiles.Write(Path.Combine(directory, KeyFile), key.ExportPkcs8PrivateKeyPem() + "\n");
        DurableFiles.Write(Path.Combine(directory, CertificateFile), root.ExportCertificatePem() + "\n");
        return new CertificateAuthority(root);
    }

    /// <summary>Loads the authority that <see cref="Create"/> has saved in a directory.</summary>
    /// <exception cref="ConfigurationException">The files are missing or invalid, or the authority has expired.</exception>
    public static CertificateAuthority Load(string directory)
    {
        try
        {
            var root = X509Certificate2.CreateFromPemFile(
                Path.Combine(directory, CertificateFile),
                Path.Combine(directory, KeyFile)
            );
            return root.NotAfter > TlsFiles.Now
                ? new CertificateAuthority(root)
                : throw new CryptographicException($"The authority expired at {root.NotAfter.ToUniversalTime():u}.");
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or CryptographicException or ArgumentException)
        {
            throw new ConfigurationException(
                $"Cannot load {CertificateFile} and {KeyFile} from {directory}: {e.Message} Specify the directory that 'firecloud init' has written."
            );
        }
    }

    /// <summary>Writes a new key and its certificate to the files tls.key and tls.crt in a directory.</summary>
    /// <param name="directory">The directory, which must exist.</param>
    /// <param name="hosts">The host names and IP addresses under which clients reach the machine, apart from loopback.</param>
    public void Issue(string directory, IReadOnlyList<string> hosts)
    {
        var names = new SubjectAlternativeNameBuilder();
        foreach (var host in hosts.Select(name => name.TrimEnd('.')).Union(["localhost", "127.0.0.1", "[::1]"]))
        {
            if (IPAddress.TryParse(host, out var address))
                names.AddIpAddress(address);
            else
                names.AddDnsName(host);
        }
        using var key = ECDsa.Create(ECCurve.NamedCurves.nistP256);
        var request = CreateRequest("Firecloud node", key);
        var extensions = request.CertificateExtensions;
        extensions.Add(names.Build());
        extensions.Add(X509BasicConstraintsExtension.CreateForEndEntity());
        extensions.Add(new X509KeyUsageExtension(X509KeyUsageFlags.DigitalSignature, critical: true));
        extensions.Add(new X509EnhancedKeyUsageExtension([new Oid(ServerAuthOid)], critical: false));
        extensions.Add(X509AuthorityKeyIdentifierExtension.CreateFromCertificate(_root, true, includeIssuerAndSerial: false));
        DateTimeOffset[] starts = [ValidFrom, _root.NotBefore];
        DateTimeOffset[] ends = [ValidFrom.AddDays(ServerDays), _root.NotAfter];
        using var certificate = request.Create(_root, starts.Max(), ends.Min(), RandomNumberGenerator.GetBytes(16));
        DurableFiles.Write(Path.Combine(directory, "tls.key"), key.ExportPkcs8PrivateKeyPem() + "\n");
        DurableFiles.Write(Path.Combine(directory, "tls.crt"), certificate.ExportCertificatePem() + "\n");
    }

    public void Dispose() => _root.Dispose();

    private static CertificateRequest CreateRequest(string commonName, ECDsa key)
    {
        var request = new CertificateRequest($"CN={commonName}", key, HashAlgorithmName.SHA256);
        request.CertificateExtensions.Add(new X509SubjectKeyIdentifierExtension(request.PublicKey, critical: false));
        return request;
    }
}
