using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using Org.BouncyCastle.X509;

namespace Firecloud.Server.Access;

/// <summary>
/// Checks certificates against the certificate revocation lists (CRLs) in a file. The file is reloaded when it changes, because
/// CRLs are typically reissued every few days.
/// </summary>
/// <param name="file">The path of a file that contains one or more CRLs in PEM or DER format.</param>
internal sealed class RevocationLists(string file)
{
    private readonly Lock _lock = new();
    private byte[] _content = [];
    private int _reloads;
    private IReadOnlyList<X509Crl> _lists = [];

    // Use the system clock to check whether a revocation list has expired, because X509Chain uses that clock for certificates.
    private static DateTime UtcNow => TimeProvider.System.GetUtcNow().UtcDateTime;

    /// <summary>
    /// Returns the reason why a client certificate is rejected, or null if it is accepted. The file must contain an unexpired CRL
    /// from the certificate's issuer.
    /// </summary>
    /// <param name="chain">The certificate chain, starting with the client certificate.</param>
    /// <exception cref="CryptographicException">The file contains no valid CRL.</exception>
    /// <exception cref="IOException">The file cannot be read.</exception>
    /// <exception cref="UnauthorizedAccessException">The process has no permission to read the file.</exception>
    public string? GetRejectionReason(X509ChainElementCollection chain)
    {
        var lists = Read();
        var parser = new X509CertificateParser();
        for (var i = 0; i + 1 < chain.Count; i++)
        {
            var certificate = parser.ReadCertificate(chain[i].Certificate.RawData);
            var issuer = parser.ReadCertificate(chain[i + 1].Certificate.RawData);
            var issuerList = lists
                .Where(l => l.IssuerDN.Equivalent(issuer.SubjectDN) && l.IsSignatureValid(issuer.GetPublicKey()))
                .MaxBy(l => l.ThisUpdate);
            if (issuerList is null && i == 0)
                return $"{file} contains no revocation list from the certificate's issuer";
            if (issuerList?.NextUpdate < UtcNow)
                return $"the issuer's revocation list expired at {issuerList.NextUpdate:u}; update {file}";
            if (issuerList?.IsRevoked(certificate) == true)
                return "the certificate has been revoked";
        }
        return null;
    }

    /// <summary>Returns a value that changes whenever the file changes or one of its lists expires.</summary>
    public (int Reloads, int Expired) Version()
    {
        lock (_lock)
        {
            var expired = Read().Count(list => list.NextUpdate < UtcNow);
            return (_reloads, expired);
        }
    }

    /// <summary>Returns the revocation lists, and parses the file again if its content has changed.</summary>
    public IReadOnlyList<X509Crl> Read()
    {
        lock (_lock)
        {
            // Compare the file's content to detect changes. The timestamp is unreliable, because a symbolic link keeps its
            // timestamp when the target file changes.
            var content = File.ReadAllBytes(file);
            if (_lists.Count > 0 && content.AsSpan().SequenceEqual(_content))
                return _lists;
            try
            {
                _lists = [.. new X509CrlParser().ReadCrls(content)];
            }
            catch (Exception e) when (e is not (IOException or UnauthorizedAccessException))
            {
                throw new CryptographicException($"The file is not a valid revocation list: {e.Message}");
            }
            if (_lists.Count == 0)
                throw new CryptographicException("The file contains no revocation list.");
            (_content, _reloads) = (content, _reloads + 1);
            return _lists;
        }
    }
}
