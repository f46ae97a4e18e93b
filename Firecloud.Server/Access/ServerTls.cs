using System.Collections.Concurrent;
using System.Net.Security;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using Akka.Configuration;
using Firecloud.Actors.Settings;
using Firecloud.Transport.Settings;
using Microsoft.AspNetCore.Server.Kestrel.Https;

namespace Firecloud.Server.Access;

/// <summary>Holds the server's TLS certificate and validates client certificates.</summary>
internal sealed class ServerTls
{
    // The OID id-kp-clientAuth, defined in RFC 5280, section 4.2.1.12.
    private const string ClientAuthOid = "1.3.6.1.5.5.7.3.2";
    private const string CommonNameOid = "2.5.4.3";

    private readonly X509Certificate2 _certificate;
    private readonly X509Certificate2Collection? _clientCa;
    private readonly RevocationLists? _revocationLists;

    // Caches the intermediate CA certificates that clients present. Clients send them only during the handshake, but
    // RevocationMonitor needs them later to revalidate established connections.
    private readonly ConcurrentDictionary<string, X509Certificate2> _intermediates = new();

    private ServerTls(X509Certificate2 certificate, X509Certificate2Collection? clientCa, RevocationLists? revocationLists) =>
        (_certificate, _clientCa, _revocationLists) = (certificate, clientCa, revocationLists);

    /// <summary>True if clients must present a certificate.</summary>
    public bool RequiresClientCertificate => _clientCa is not null;

    /// <summary>True if revocation lists are configured.</summary>
    public bool ChecksRevocation => _revocationLists is not null;

    /// <summary>Loads the certificate files that the settings specify. Returns null if TLS is not configured.</summary>
    /// <exception cref="ConfigurationException">A configured file is missing, unreadable or invalid.</exception>
    public static ServerTls? Load(SecuritySettings settings)
    {
        if (settings.Certificate.Length == 0)
            return null;
        var certificate = Read("certificate", settings.Certificate, () =>
            X509Certificate2.CreateFromPemFile(settings.Certificate, settings.CertificateKey)
        );
        if (Read("key", settings.CertificateKey, () => SecretFile.GetPermissionError(settings.CertificateKey)) is { } exposed)
        {
            throw new ConfigurationException($"firecloud.security.tls.key: {exposed}");
        }
        if (settings.ClientCa.Length == 0)
            return new ServerTls(certificate, null, null);
        var roots = Read("client-ca", settings.ClientCa, () =>
        {
            var certificates = new X509Certificate2Collection();
            certificates.ImportFromPemFile(settings.ClientCa);
            return certificates.Count > 0 ? certificates : throw new CryptographicException("The file contains no certificate.");
        });
        var revocationLists = settings.ClientCrl.Length > 0 ? new RevocationLists(settings.ClientCrl) : null;
        if (revocationLists is not null)
            Read("client-crl", settings.ClientCrl, revocationLists.Read);
        return new ServerTls(certificate, roots, revocationLists);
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

    /// <summary>Creates the TLS options for a Kestrel listener.</summary>
    /// <param name="onRejected">A callback that receives an error message when a client certificate is rejected.</param>
    public HttpsConnectionAdapterOptions CreateKestrelOptions(Action<string> onRejected) =>
        new()
        {
            ServerCertificate = _certificate,
            ClientCertificateMode = RequiresClientCertificate
                ? ClientCertificateMode.RequireCertificate
                : ClientCertificateMode.NoCertificate,
            ClientCertificateValidation = (certificate, chain, errors) =>
            {
                var reason = errors.HasFlag(SslPolicyErrors.RemoteCertificateNotAvailable)
                    ? "the client did not present a certificate"
                    : Validate(certificate, chain);
                if (reason is not null)
                    onRejected($"Rejected the certificate {certificate.Subject} of a Redis protocol client: {reason}");
                return reason is null;
            },
        };

    /// <summary>
    /// Returns a value that changes whenever the certificate revocation lists change or expire, or null if they cannot be read.
    /// </summary>
    public (int Reloads, int Expired)? RevocationVersion()
    {
        try
        {
            return _revocationLists?.Version();
        }
        catch (Exception e) when (IsUnusableFile(e))
        {
            return null;
        }
    }

    /// <summary>Returns the reason why a client certificate is rejected, or null if it is accepted.</summary>
    /// <param name="certificate">The client's certificate.</param>
    /// <param name="presentedChain">The chain from the handshake, or null for an established connection.</param>
    public string? Validate(X509Certificate2 certificate, X509Chain? presentedChain)
    {
        using var chain = new X509Chain();
        chain.ChainPolicy.TrustMode = X509ChainTrustMode.CustomRootTrust;
        chain.ChainPolicy.CustomTrustStore.AddRange(_clientCa!);
        // Disable the built-in revocation check, which uses the network. Revocation is checked against a local file instead.
        chain.ChainPolicy.RevocationMode = X509RevocationMode.NoCheck;
        // Require client authentication usage, so that a server certificate is rejected.
        chain.ChainPolicy.ApplicationPolicy.Add(new Oid(ClientAuthOid));
        chain.ChainPolicy.ExtraStore.AddRange(presentedChain?.ChainPolicy.ExtraStore ?? [.. _intermediates.Values]);
        try
        {
            if (!chain.Build(certificate))
                return string.Join(" ", chain.ChainStatus.Select(s => s.StatusInformation.Trim()));
            foreach (var issuer in chain.ChainElements.Skip(1).SkipLast(1).Select(element => element.Certificate))
                _intermediates.GetOrAdd(
                    issuer.Thumbprint,
                    (_, data) => X509CertificateLoader.LoadCertificate(data),
                    issuer.RawData
                );
            return _revocationLists?.GetRejectionReason(chain.ChainElements);
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            // Treat any exception as a rejection of the certificate. RevocationMonitor calls this method from a timer, where an
            // unhandled exception would end the process.
            return $"the revocation lists cannot be read (firecloud.security.tls.client-crl): {e.Message}";
        }
    }

    private static bool IsUnusableFile(Exception e) =>
        e is CryptographicException or IOException or UnauthorizedAccessException or ArgumentException;

    private static T Read<T>(string key, string file, Func<T> read)
    {
        try
        {
            return read();
        }
        catch (Exception e) when (IsUnusableFile(e))
        {
            throw new ConfigurationException(
                $"Cannot load firecloud.security.tls.{key} = {file}: {e.Message} Specify a valid PEM file.",
                e
            );
        }
    }
}
