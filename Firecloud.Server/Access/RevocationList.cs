using System.Security.Cryptography;
using Org.BouncyCastle.Asn1;
using Org.BouncyCastle.Asn1.X509;
using Org.BouncyCastle.Math;
using Org.BouncyCastle.X509;
using Org.BouncyCastle.X509.Extension;

namespace Firecloud.Server.Access;

/// <summary>One certificate revocation list (CRL), with the extensions that define its scope (RFC 5280, section 5.2).</summary>
internal sealed class RevocationList
{
    private static readonly string[] KnownExtensions =
    [
        X509Extensions.AuthorityKeyIdentifier.Id,
        X509Extensions.CrlNumber.Id,
        X509Extensions.DeltaCrlIndicator.Id,
        X509Extensions.IssuingDistributionPoint.Id,
    ];

    private readonly X509Crl _list;
    private readonly IssuingDistributionPoint? _scope;

    /// <exception cref="CryptographicException">The node cannot determine which certificates the list covers.</exception>
    public RevocationList(X509Crl list)
    {
        _list = list;
        _scope = IssuingDistributionPoint.GetInstance(GetExtension(list, X509Extensions.IssuingDistributionPoint));
        Number = DerInteger.GetInstance(GetExtension(list, X509Extensions.CrlNumber))?.Value;
        BaseNumber = DerInteger.GetInstance(GetExtension(list, X509Extensions.DeltaCrlIndicator))?.Value;
        const string Remedy = "Specify the complete list that the authority signs for its own certificates.";
        if (_scope is { IsIndirectCrl: true } or { OnlySomeReasons: not null } or { OnlyContainsAttributeCerts: true })
        {
            throw new CryptographicException(
                $"A revocation list of {Issuer} is indirect, or covers only some reasons or attribute certificates. {Remedy}"
            );
        }
        if (list.GetCriticalExtensionOids()?.Except(KnownExtensions).FirstOrDefault() is { } unknown)
            throw new CryptographicException(
                $"A revocation list of {Issuer} has the unknown critical extension {unknown}. {Remedy}"
            );
    }

    /// <summary>Gets the name of the issuer.</summary>
    public X509Name Issuer => _list.IssuerDN;

    /// <summary>Gets the time at which the list was issued.</summary>
    public DateTime IssuedAt => _list.ThisUpdate;

    /// <summary>Gets the time at which the list must be replaced.</summary>
    public DateTimeOffset Expiry =>
        _list.NextUpdate is { } time ? new DateTimeOffset(time.Ticks, TimeSpan.Zero) : DateTimeOffset.MaxValue;

    /// <summary>Gets a value indicating whether the list names only the revocations since an earlier complete list.</summary>
    public bool IsDelta => BaseNumber is not null;

    /// <summary>Gets a key that is equal for the lists with the same issuer and the same scope.</summary>
    public string Series => $"{Issuer} {Convert.ToHexString(_scope?.GetDerEncoded() ?? [])}";

    private BigInteger? Number { get; }

    private BigInteger? BaseNumber { get; }

    /// <summary>Returns true if this is a complete list that contains all revocations that a delta list omits.</summary>
    public bool IsBaseOf(RevocationList delta) => !IsDelta && Series == delta.Series && Number?.CompareTo(delta.BaseNumber) >= 0;

    /// <summary>Returns true if the authority has signed the list.</summary>
    public bool IsIssuedBy(X509Certificate authority) =>
        Issuer.Equivalent(authority.SubjectDN) && _list.IsSignatureValid(authority.GetPublicKey());

    /// <summary>Returns true if the list names a certificate of its issuer.</summary>
    public bool Revokes(X509Certificate certificate) => _list.IsRevoked(certificate);

    /// <summary>Returns true if a certificate of the issuer is within the scope of the list.</summary>
    public bool Covers(X509Certificate certificate)
    {
        if (_scope is null)
            return true;
        var isAuthority = certificate.GetBasicConstraints() >= 0;
        if (isAuthority ? _scope.OnlyContainsUserCerts : _scope.OnlyContainsCACerts)
            return false;
        if (_scope.DistributionPoint is not { } partition)
            return true;
        var points = CrlDistPoint.GetInstance(GetExtension(certificate, X509Extensions.CrlDistributionPoints));
        var names = points?.GetDistributionPoints().SelectMany(point => GetNames(point.DistributionPointName)) ?? [];
        return names.Append(new GeneralName(Issuer)).Intersect(GetNames(partition)).Any();
    }

    private static Asn1Encodable[] GetNames(DistributionPointName? point) =>
        point switch
        {
            null => [],
            { Name: GeneralNames names } => [.. names.GetNames()],
            _ => [point.Name],
        };

    private static Asn1Object? GetExtension(IX509Extension owner, DerObjectIdentifier id) =>
        owner.GetExtensionValue(id) is { } value ? X509ExtensionUtilities.FromExtensionValue(value) : null;
}
