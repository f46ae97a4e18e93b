using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using Org.BouncyCastle.X509;

namespace Firecloud.Server.Access;

/// <summary>An immutable set of certificate revocation lists (CRLs).</summary>
internal sealed class RevocationLists
{
    private const string Setting = "firecloud.security.tls.client-crl";

    private readonly RevocationList[] _lists;

    /// <param name="content">One or more CRLs in PEM or DER format.</param>
    /// <exception cref="CryptographicException">A list is malformed or unsupported, or a delta list lacks its base.</exception>
    public RevocationLists(byte[] content)
    {
        var parser = new X509CrlParser();
        var lists = PemFile.IsDer(content)
            ? parser.ReadCrls(content)
            : new PemFile(content).GetAll(PemFile.RevocationListLabel, "revocation list").Select(data => parser.ReadCrl(data));
        _lists = [.. lists.Select(list => new RevocationList(list))];
        if (Array.Find(_lists, list => list.IsDelta && !_lists.Any(other => other.IsBaseOf(list))) is { } delta)
        {
            throw new CryptographicException(
                $"A delta list of {delta.Issuer} lacks the complete list that it extends. Add the authority's current complete list."
            );
        }
    }

    /// <summary>Gets the earliest time at which a current list expires.</summary>
    public DateTimeOffset Expiry => _lists.GroupBy(list => list.Series).Min(GetExpiry);

    /// <summary>
    /// Checks a client certificate chain for revocation. Every list of an issuer counts, and an unexpired complete list must
    /// cover the client certificate.
    /// </summary>
    /// <param name="chain">The chain, up to and including its root.</param>
    /// <param name="validUntil">The expiry time of the chain.</param>
    public TrustDecision Check(IReadOnlyList<X509Certificate2> chain, DateTimeOffset validUntil)
    {
        var parser = new X509CertificateParser();
        for (var i = 0; i + 1 < chain.Count; i++)
        {
            var issuer = parser.ReadCertificate(chain[i + 1].RawData);
            var certificate = parser.ReadCertificate(chain[i].RawData);
            var lists = Array.FindAll(_lists, list => list.IsIssuedBy(issuer));
            if (lists.Any(list => list.Revokes(certificate)))
                return new TrustDecision($"the certificate {chain[i].Subject} has been revoked");
            var covering = Array.FindAll(lists, list => list.Covers(certificate));
            if (covering.Length == 0 && i > 0)
                continue;
            // The base of a delta list may belong to another authority with the same name.
            var isComplete =
                covering.Length > 0 && covering.All(list => !list.IsDelta || covering.Any(other => other.IsBaseOf(list)));
            if (!isComplete)
                return new TrustDecision($"{Setting} contains no revocation list from {issuer.SubjectDN} for {chain[i].Subject}");
            var expiry = covering.GroupBy(list => list.Series).Max(GetExpiry);
            if (expiry < TlsFiles.Now)
                return new TrustDecision($"the revocation list of {issuer.SubjectDN} expired at {expiry:u}; update {Setting}");
            if (expiry < validUntil)
                validUntil = expiry;
        }
        return new TrustDecision(null, validUntil);
    }

    // A series is current while its newest complete list is, and so is the newest delta list that has followed.
    private static DateTimeOffset GetExpiry(IEnumerable<RevocationList> series)
    {
        var newestFirst = series.OrderByDescending(list => list.IssuedAt).ThenByDescending(list => list.Expiry).ToList();
        var complete = newestFirst.First(list => !list.IsDelta);
        return newestFirst[0].Expiry < complete.Expiry ? newestFirst[0].Expiry : complete.Expiry;
    }
}
