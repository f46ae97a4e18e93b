using System.Net;
using System.Net.Security;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using Firecloud.Common.Settings;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Processes;

namespace Firecloud.TestSupport.Data;

/// <summary>A certificate with its private key, and the PEM files that contain them.</summary>
/// <param name="Certificate">The certificate and its key.</param>
/// <param name="Issuer">The intermediate CA that issued the certificate.</param>
/// <param name="ChainFile">The path of the file with the certificate and its issuer.</param>
/// <param name="KeyFile">The path of the file with the private key.</param>
internal sealed record TestIdentity(X509Certificate2 Certificate, X509Certificate2 Issuer, string ChainFile, string KeyFile);

/// <summary>
/// A three-level public key infrastructure in a temporary directory: a root CA, one intermediate CA each for servers and for
/// clients, and their certificates. Issuing a certificate again under the same name replaces its files, as a renewal does.
/// </summary>
internal sealed class TestPki : IDisposable
{
    private const string ServerAuthOid = "1.3.6.1.5.5.7.3.1";
    private const string ClientAuthOid = "1.3.6.1.5.5.7.3.2";

    private readonly WorkDirectory _directory = new();
    private readonly DateTimeOffset _createdAt = DateTimeOffset.UtcNow;
    private readonly string? _downloadUrl;

    /// <param name="downloadUrl">
    /// The URL to embed in all certificates as the issuer, OCSP and revocation list location, or null for none.
    /// </param>
    public TestPki(string? downloadUrl = null)
    {
        _downloadUrl = downloadUrl;
        X509Extension[] authority =
        [
            X509BasicConstraintsExtension.CreateForCertificateAuthority(),
            new X509KeyUsageExtension(X509KeyUsageFlags.KeyCertSign | X509KeyUsageFlags.CrlSign, critical: true),
        ];
        Root = Create("root", null, _createdAt.AddYears(10), authority);
        ServerCa = Create("servers", Root, _createdAt.AddYears(5), authority);
        ClientCa = Create("clients", Root, _createdAt.AddYears(5), authority);
        RootFile = Write("root.crt", ToPem(Root));
    }

    public X509Certificate2 Root { get; }

    public X509Certificate2 ServerCa { get; }

    public X509Certificate2 ClientCa { get; }

    /// <summary>Gets the path of the PEM file with the root certificate.</summary>
    public string RootFile { get; }

    public static string ToPem(params X509Certificate2[] certificates) =>
        string.Concat(certificates.Select(certificate => certificate.ExportCertificatePem() + "\n"));

    /// <summary>Returns a revocation list in PEM format.</summary>
    public static string CreateCrl(X509Certificate2 authority, DateTimeOffset nextUpdate, params X509Certificate2[] revoked)
    {
        var list = new CertificateRevocationListBuilder();
        foreach (var certificate in revoked)
            list.AddEntry(certificate);
        var der = list.Build(authority, 1, nextUpdate, HashAlgorithmName.SHA256, thisUpdate: DateTimeOffset.UtcNow.AddHours(-1));
        return PemEncoding.WriteString("X509 CRL", der) + "\n";
    }

    /// <summary>Issues a server certificate for localhost, 127.0.0.1 and the given name, which may be an IP address.</summary>
    public TestIdentity IssueServer(string name = "server", DateTimeOffset? notAfter = null, params string[] aliases)
    {
        var names = new SubjectAlternativeNameBuilder();
        foreach (var host in (string[])["localhost", "127.0.0.1", name, .. aliases])
        {
            if (IPAddress.TryParse(host, out var address))
                names.AddIpAddress(address);
            else
                names.AddDnsName(host);
        }
        return Issue(name, ServerCa, notAfter, ServerAuthOid, names.Build());
    }

    /// <summary>Issues a client certificate with the given common name.</summary>
    public TestIdentity IssueClient(string name = "client", DateTimeOffset? notAfter = null) =>
        Issue(name, ClientCa, notAfter, ClientAuthOid);

    /// <summary>Returns the HOCON settings of a node that uses a server certificate.</summary>
    public string GetSettings(TestIdentity server, bool requiresClientCertificate = false) =>
        $"""
            firecloud.security.tls.certificate = {Hocon.Quote(server.ChainFile)}
            firecloud.security.tls.key = {Hocon.Quote(server.KeyFile)}
            firecloud.security.tls.client-ca = {Hocon.Quote(requiresClientCertificate ? RootFile : "")}

            """;

    /// <summary>Returns TLS client options that trust only the test root CA and disable certificate downloads.</summary>
    public SslClientAuthenticationOptions CreateClientOptions(TestIdentity? client = null) =>
        new()
        {
            TargetHost = "localhost",
            AllowTlsResume = false,
            ClientCertificateContext = client is null
                ? null
                : SslStreamCertificateContext.Create(client.Certificate, [client.Issuer], offline: true),
            CertificateChainPolicy = new X509ChainPolicy
            {
                TrustMode = X509ChainTrustMode.CustomRootTrust,
                CustomTrustStore = { Root },
                RevocationMode = X509RevocationMode.NoCheck,
                DisableCertificateDownloads = true,
            },
        };

    public HttpClient CreateHttpClient(TestIdentity? client = null) =>
        new(new SocketsHttpHandler { SslOptions = CreateClientOptions(client), UseProxy = false });

    /// <summary>Opens a Redis protocol connection over TLS to a local port.</summary>
    public Task<RespTestClient> ConnectAsync(int port, TestIdentity? client = null) =>
        RespTestClient.ConnectAsync(port, wrapStream: stream => AuthenticateAsync(stream, client));

    /// <summary>Performs the client's handshake on a stream, and returns the resulting <see cref="SslStream"/>.</summary>
    public async Task<Stream> AuthenticateAsync(Stream stream, TestIdentity? client = null)
    {
        var secure = new SslStream(stream);
        await secure.AuthenticateAsClientAsync(CreateClientOptions(client));
        return secure;
    }

    /// <summary>Atomically creates or replaces a private file in the temporary directory, and returns its path.</summary>
    public string Write(string name, string text)
    {
        var path = Path.Combine(_directory.Path, name);
        File.WriteAllText($"{path}.new", text);
        if (!OperatingSystem.IsWindows())
            FileModes.Set($"{path}.new", FileModes.OwnerOnlyFile);
        File.Move($"{path}.new", path, overwrite: true);
        return path;
    }

    public void Dispose() => _directory.Dispose();

    private TestIdentity Issue(
        string name,
        X509Certificate2 issuer,
        DateTimeOffset? notAfter,
        string usageOid,
        params X509Extension[] extensions
    )
    {
        var usage = new X509EnhancedKeyUsageExtension([new Oid(usageOid)], critical: false);
        var certificate = Create(name, issuer, notAfter ?? _createdAt.AddYears(1), [usage, .. extensions]);
        using var key = certificate.GetECDsaPrivateKey()!;
        var keyFile = Write($"{name}.key", key.ExportPkcs8PrivateKeyPem());
        return new TestIdentity(certificate, issuer, Write($"{name}.crt", ToPem(certificate, issuer)), keyFile);
    }

    private X509Certificate2 Create(string name, X509Certificate2? issuer, DateTimeOffset notAfter, X509Extension[] extensions)
    {
        using var key = ECDsa.Create(ECCurve.NamedCurves.nistP256);
        var request = new CertificateRequest($"CN={name}", key, HashAlgorithmName.SHA256);
        var (all, notBefore) = (request.CertificateExtensions, _createdAt.AddDays(-1));
        Array.ForEach(extensions, all.Add);
        all.Add(new X509SubjectKeyIdentifierExtension(request.PublicKey, critical: false));
        if (issuer is null)
            return request.CreateSelfSigned(notBefore, notAfter);
        all.Add(X509AuthorityKeyIdentifierExtension.CreateFromCertificate(issuer, true, includeIssuerAndSerial: false));
        if (_downloadUrl is not null)
        {
            all.Add(new X509AuthorityInformationAccessExtension([$"{_downloadUrl}/ocsp"], [$"{_downloadUrl}/issuer"]));
            all.Add(CertificateRevocationListBuilder.BuildCrlDistributionPointExtension([$"{_downloadUrl}/crl"]));
        }
        using var certificate = request.Create(issuer, notBefore, notAfter, RandomNumberGenerator.GetBytes(8));
        return certificate.CopyWithPrivateKey(key);
    }
}
