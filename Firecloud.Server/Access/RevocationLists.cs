using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using Org.BouncyCastle.X509;

namespace Firecloud.Server.Access;

/// <summary>An immutable set of certificate revocation lists (CRLs).</summary>
internal sealed class RevocationLists
{
    private const string Setting = "firecloud.security.tls.client-crl";

    private readonly X509Crl[] _lists;

    /// <param name="content">One or more CRLs in PEM or DER format.</param>
    public RevocationLists(byte[] content)
    {
        _lists = [.. new X509CrlParser().ReadCrls(content)];
        if (_lists.Length == 0)
            throw new CryptographicException("The file contains no revocation list.");
    }

    /// <summary>Gets the earliest time at which any issuer's revocation lists have all expired.</summary>
    public DateTimeOffset Expiry => _lists.GroupBy(list => list.IssuerDN.ToString()).Min(lists => lists.Max(GetExpiry));

    /// <summary>
    /// Checks a client certificate chain for revocation. The client certificate's issuer must have an unexpired CRL.
    /// </summary>
    /// <param name="chain">The chain, up to and including its root.</param>
    /// <param name="validUntil">The expiry time of the chain.</param>
    public TrustDecision Check(IReadOnlyList<X509Certificate2> chain, DateTimeOffset validUntil)
    {
        var parser = new X509CertificateParser();
        for (var i = 0; i + 1 < chain.Count; i++)
        {
            var issuer = parser.ReadCertificate(chain[i + 1].RawData);
            var list = _lists
                .Where(l => l.IssuerDN.Equivalent(issuer.SubjectDN) && l.IsSignatureValid(issuer.GetPublicKey()))
                .MaxBy(l => l.ThisUpdate);
            if (list is null && i == 0)
                return new TrustDecision($"{Setting} contains no revocation list from {issuer.SubjectDN}");
            if (list is null)
                continue;
            var expiry = GetExpiry(list);
            if (expiry < TlsFiles.Now)
                return new TrustDecision($"the revocation list of {issuer.SubjectDN} expired at {expiry:u}; update {Setting}");
            if (list.IsRevoked(parser.ReadCertificate(chain[i].RawData)))
                return new TrustDecision($"the certificate {chain[i].Subject} has been revoked");
            if (expiry < validUntil)
                validUntil = expiry;
        }
        return new TrustDecision(null, validUntil);
    }

    private static DateTimeOffset GetExpiry(X509Crl list) =>
        list.NextUpdate is { } time ? new DateTimeOffset(time.Ticks, TimeSpan.Zero) : DateTimeOffset.MaxValue;
}
