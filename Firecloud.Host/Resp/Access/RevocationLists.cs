using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using Org.BouncyCastle.X509;

namespace Firecloud.Host.Resp;

/// <summary>
/// The lists of certificates that their authorities have taken back: a file, read again when it changes, as lists are renewed
/// every few days.
/// </summary>
/// <param name="file">One or more lists (CRL), PEM or DER.</param>
internal sealed class RevocationLists(string file)
{
    private readonly Lock _lock = new();
    private byte[] _content = [];
    private int _reloads;
    private IReadOnlyList<X509Crl> _lists = [];

    // X509Chain validates certificates against the system clock, so their revocation lists use the same clock.
    private static DateTime UtcNow => TimeProvider.System.GetUtcNow().UtcDateTime;

    /// <summary>
    /// Why a client's certificate is not taken, or null. The list of its authority has to be there, and be current.
    /// </summary>
    /// <param name="chain">The certificate, and those who signed each other.</param>
    /// <exception cref="CryptographicException">The file is none of lists.</exception>
    /// <exception cref="IOException">The file can't be read.</exception>
    /// <exception cref="UnauthorizedAccessException">The file can't be read.</exception>
    public string? WhyNot(X509ChainElementCollection chain)
    {
        var lists = Read();
        var parser = new X509CertificateParser();
        for (var i = 0; i + 1 < chain.Count; i++)
        {
            var certificate = parser.ReadCertificate(chain[i].Certificate.RawData);
            var issuer = parser.ReadCertificate(chain[i + 1].Certificate.RawData);
            var own = lists
                .Where(l => l.IssuerDN.Equivalent(issuer.SubjectDN) && l.IsSignatureValid(issuer.GetPublicKey()))
                .MaxBy(l => l.ThisUpdate);
            if (own is null && i == 0)
                return $"{file} holds no revocation list of its authority";
            if (own?.NextUpdate < UtcNow)
                return $"the revocation list of its authority has been out of date since {own.NextUpdate:u}; renew {file}";
            if (own?.IsRevoked(certificate) == true)
                return "it was revoked";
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

    /// <summary>Reads the file where it has changed.</summary>
    public IReadOnlyList<X509Crl> Read()
    {
        lock (_lock)
        {
            // Detect changes by comparing the content rather than the timestamp. If the file is a symbolic link, its timestamp
            // stays the same when its target changes.
            var content = File.ReadAllBytes(file);
            if (_lists.Count > 0 && content.AsSpan().SequenceEqual(_content))
                return _lists;
            try
            {
                _lists = [.. new X509CrlParser().ReadCrls(content)];
            }
            catch (Exception e) when (e is not (IOException or UnauthorizedAccessException))
            {
                throw new CryptographicException($"It can't be read as a revocation list: {e.Message}");
            }
            if (_lists.Count == 0)
                throw new CryptographicException("There is no revocation list in it.");
            (_content, _reloads) = (content, _reloads + 1);
            return _lists;
        }
    }
}
