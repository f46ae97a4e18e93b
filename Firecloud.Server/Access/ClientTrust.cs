using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;

namespace Firecloud.Server.Access;

/// <summary>The result of the validation of a client certificate.</summary>
/// <param name="Rejection">The reason why the certificate is rejected, or null if it is accepted.</param>
/// <param name="ValidUntil">The time at which a certificate or a revocation list of an accepted chain expires.</param>
internal readonly record struct TrustDecision(string? Rejection, DateTimeOffset ValidUntil = default);

/// <summary>Validates client certificates against fixed authorities and revocation lists, without using the network.</summary>
/// <param name="Authorities">The trusted root certificates and any known intermediate certificates.</param>
/// <param name="Revocations">The revocation lists, or null if revocation is not checked.</param>
internal sealed record ClientTrust(X509Certificate2Collection Authorities, RevocationLists? Revocations)
{
    // The OID id-kp-clientAuth, defined in RFC 5280, section 4.2.1.12.
    private const string ClientAuthOid = "1.3.6.1.5.5.7.3.2";

    /// <summary>Parses the certificates of the authorities, which must include a root.</summary>
    /// <param name="content">The content of the <c>client-ca</c> file.</param>
    /// <param name="isRevocationFile">Whether <c>client-crl</c> names the same file.</param>
    public static X509Certificate2Collection ParseAuthorities(byte[] content, bool isRevocationFile)
    {
        var file = new PemFile(content);
        var authorities = file.GetCertificates();
        if (file.Contains(PemFile.RevocationListLabel) && !isRevocationFile)
        {
            throw new CryptographicException(
                "The file contains a revocation list, which would be ignored. Move the list to the file that tls.client-crl names."
            );
        }
        return authorities.Any(authority => authority.Subject == authority.Issuer)
            ? authorities
            : throw new CryptographicException($"The file contains no root certificate. Add {authorities[^1].Issuer}.");
    }

    /// <summary>Creates the policy for building one chain.</summary>
    public X509ChainPolicy CreatePolicy()
    {
        var policy = new X509ChainPolicy
        {
            TrustMode = X509ChainTrustMode.CustomRootTrust,
            // The URLs in a certificate come from an unauthenticated client, and a download would block a thread.
            DisableCertificateDownloads = true,
            RevocationMode = X509RevocationMode.NoCheck,
            ApplicationPolicy = { new Oid(ClientAuthOid) },
        };
        policy.CustomTrustStore.AddRange(Authorities);
        return policy;
    }

    /// <summary>Checks a chain that was built with <see cref="CreatePolicy"/>.</summary>
    public TrustDecision Check(X509Chain chain, bool isValid)
    {
        if (!isValid)
            return new TrustDecision(string.Join("; ", chain.ChainStatus.Select(status => status.StatusInformation.Trim())));
        var certificates = chain.ChainElements.Select(element => element.Certificate).ToList();
        var expiry = TlsFiles.GetExpiry(certificates);
        return Revocations?.Check(certificates, expiry) ?? new TrustDecision(null, expiry);
    }

    /// <summary>Validates a chain in PEM format that starts with the client certificate. This method does not throw.</summary>
    public TrustDecision Validate(string chainPem)
    {
        using var chain = new X509Chain { ChainPolicy = CreatePolicy() };
        try
        {
            chain.ChainPolicy.ExtraStore.ImportFromPem(chainPem);
            return Check(chain, chain.Build(chain.ChainPolicy.ExtraStore[0]));
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            return new TrustDecision(e.Message);
        }
    }
}
