using System.Net.Security;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using Akka.Configuration;
using Firecloud.Actors.Node;
using Firecloud.Actors.Settings;
using Firecloud.Common.Runtime;
using Firecloud.Common.Settings;
using Firecloud.Protocol.Cluster;

namespace Firecloud.Server.Access;

/// <summary>Holds the node's current TLS certificate and its rules for client certificates. Any thread can read them.</summary>
internal sealed class ServerTls : IDisposable
{
    // The OID id-kp-serverAuth, defined in RFC 5280, section 4.2.1.12.
    private const string ServerAuthOid = "1.3.6.1.5.5.7.3.1";
    private const string CommonNameOid = "2.5.4.3";

    private volatile SslStreamCertificateContext _certificate;
    private volatile ClientTrust? _clients;
    private IDisposable? _registration;

    private ServerTls(SecuritySettings settings)
    {
        _certificate = ReadCertificate(settings);
        _clients = ReadTrust(settings);
    }

    /// <summary>Gets the server certificate with its key and its intermediate certificates.</summary>
    public SslStreamCertificateContext Certificate => _certificate;

    /// <summary>Gets the rules for client certificates, or null if clients need no certificate.</summary>
    public ClientTrust? Clients => _clients;

    /// <summary>True if clients must present a certificate.</summary>
    public bool RequiresClientCertificate => _clients is not null;

    /// <summary>Gets the expiry times of the loaded certificates and revocation lists.</summary>
    public TlsStatus Status =>
        new(
            GetExpiry(_certificate).ToUnixTimeMilliseconds(),
            _clients is { } clients ? TlsFiles.GetExpiry(clients.Authorities).ToUnixTimeMilliseconds() : null,
            _clients?.Revocations?.Expiry.ToUnixTimeMilliseconds()
        );

    /// <summary>Loads the certificate files that the settings specify. Returns null if TLS is not configured.</summary>
    /// <exception cref="ConfigurationException">A configured file is missing, unreadable or invalid.</exception>
    public static ServerTls? Load(SecuritySettings settings) => settings.Certificate.Length == 0 ? null : new ServerTls(settings);

    /// <summary>Loads a node's TLS files, and reloads them on every settings reload until the result is disposed.</summary>
    /// <inheritdoc cref="Load"/>
    public static ServerTls? LoadAndFollow(FirecloudNode node) =>
        LoadAndFollow(node.Reloader, status => node.Counters.Tls = status);

    /// <summary>
    /// Loads the TLS files, and reloads them on every settings reload until the result is disposed. The callback receives the
    /// expiry times after each load.
    /// </summary>
    /// <inheritdoc cref="Load"/>
    public static ServerTls? LoadAndFollow(SettingsReloader reloader, Action<TlsStatus> onLoaded)
    {
        if (Load(reloader.Security) is not { } tls)
            return null;
        onLoaded(tls.Status);
        tls._registration = reloader.Register((settings, _) => tls.PrepareReload(settings, onLoaded));
        return tls;
    }

    /// <summary>
    /// Returns the common name of the certificate's subject, or null if the subject does not have exactly one common name.
    /// </summary>
    public static string? GetCommonName(X509Certificate2 certificate)
    {
        var names = certificate
            .SubjectName.EnumerateRelativeDistinguishedNames()
            .Where(n => !n.HasMultipleElements && n.GetSingleElementType().Value == CommonNameOid)
            .ToList();
        return names.Count == 1 ? names[0].GetSingleElementValue() : null;
    }

    public void Dispose() => _registration?.Dispose();

    private Action PrepareReload(SecuritySettings settings, Action<TlsStatus> onLoaded)
    {
        using var next = new ServerTls(settings);
        var certificate = next.Certificate;
        var clients = next.Clients;
        var status = next.Status;
        // Reject an expired certificate only if the current one is still valid. Otherwise, an expiry would block the reload of
        // other credentials.
        if (GetExpiry(certificate) < TlsFiles.Now && GetExpiry(_certificate) >= TlsFiles.Now)
        {
            throw new ConfigurationException(
                $"firecloud.security.tls.certificate = {settings.Certificate} expired at {GetExpiry(certificate):u}. Renew the certificate."
            );
        }
        return () =>
        {
            _certificate = certificate;
            _clients = clients;
            onLoaded(status);
        };
    }

    private static DateTimeOffset GetExpiry(SslStreamCertificateContext certificate) =>
        TlsFiles.GetExpiry([certificate.TargetCertificate, .. certificate.IntermediateCertificates]);

    private static SslStreamCertificateContext ReadCertificate(SecuritySettings settings)
    {
        var chain = TlsFiles.Read("certificate", settings.Certificate, ParseChain);
        return TlsFiles.Read("key", settings.CertificateKey, key =>
        {
            if (SecretFile.GetPermissionError(settings.CertificateKey) is { } exposed)
                throw new ConfigurationException($"firecloud.security.tls.key: {exposed}");
            var certificate = AttachKey(chain, new PemFile(key).GetPrivateKey(), settings.Certificate);
            if (!Platform.UsesLinuxApis)
            {
                // TLS on Windows cannot use an ephemeral private key. Reimporting the certificate persists the key.
                using var ephemeral = certificate;
                certificate = X509CertificateLoader.LoadPkcs12(ephemeral.Export(X509ContentType.Pkcs12), password: null);
            }
            // An online context would download missing issuers and OCSP responses.
            return SslStreamCertificateContext.Create(certificate, [.. chain.Skip(1)], offline: true);
        });
    }

    private static X509Certificate2 AttachKey(X509Certificate2Collection chain, string key, string certificateFile)
    {
        if (TryAttachKey(chain[0], key) is { } certificate)
            return certificate;
        using var later = chain.Skip(1).Select(other => TryAttachKey(other, key)).FirstOrDefault(other => other is not null);
        throw new CryptographicException(
            later is null
                ? $"The key does not belong to the certificate {chain[0].Subject} in {certificateFile}. Specify the key with which that certificate was requested."
                : $"The key belongs to {later.Subject}, which is not the first certificate in {certificateFile}. Put the server certificate first, and specify its key."
        );
    }

    private static X509Certificate2? TryAttachKey(X509Certificate2 certificate, string key)
    {
        try
        {
            return X509Certificate2.CreateFromPem(certificate.ExportCertificatePem(), key);
        }
        catch (Exception e) when (e is CryptographicException or ArgumentException)
        {
            return null;
        }
    }

    private static X509Certificate2Collection ParseChain(byte[] content)
    {
        var chain = new PemFile(content).GetCertificates();
        var first = chain[0];
        if (chain.Skip(1).FirstOrDefault(other => other.Issuer == first.Subject && other.Subject != first.Subject) is { } issued)
        {
            throw new CryptographicException(
                $"The chain is in reverse order: {first.Subject} has issued {issued.Subject}. Put the server certificate first."
            );
        }
        return chain[0].Extensions.OfType<X509EnhancedKeyUsageExtension>().Any(e => e.EnhancedKeyUsages[ServerAuthOid] is null)
            ? throw new CryptographicException($"The extended key usage of {chain[0].Subject} does not include serverAuth.")
            : chain;
    }

    private static ClientTrust? ReadTrust(SecuritySettings settings) =>
        settings.ClientCa.Length == 0
            ? null
            : new ClientTrust(
                TlsFiles.Read("client-ca", settings.ClientCa, content =>
                    ClientTrust.ParseAuthorities(content, settings.ClientCa == settings.ClientCrl)
                ),
                settings.ClientCrl.Length == 0
                    ? null
                    : TlsFiles.Read("client-crl", settings.ClientCrl, content => new RevocationLists(content))
            );
}
