using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using System.Text;
using Firecloud.Server.Access;
using Firecloud.TestSupport.Data;
using Org.BouncyCastle.Asn1;
using Org.BouncyCastle.Asn1.X509;
using Org.BouncyCastle.Crypto.Operators;
using Org.BouncyCastle.Math;
using Org.BouncyCastle.Security;
using Org.BouncyCastle.X509;
using Xunit;

namespace Firecloud.Tests.Security;

/// <summary>Verifies that every list in a file counts, or that the file is refused.</summary>
public sealed class RevocationListsTests : IDisposable
{
    private const string Url = "http://pki.invalid";
    private const string Revoked = "the certificate CN=retired has been revoked";

    private readonly TestPki _pki = new(Url);
    private readonly X509Certificate2 _current;
    private readonly X509Certificate2 _retired;

    public RevocationListsTests()
    {
        _current = _pki.IssueClient("current").Certificate;
        _retired = _pki.IssueClient("retired").Certificate;
    }

    public void Dispose() => _pki.Dispose();

    [Fact]
    public void Check_rejects_a_certificate_that_any_list_of_its_issuer_names()
    {
        string[] files =
        [
            CreateList(1, _retired) + CreateList(2, null, Delta(1)),
            CreateList(2, _retired, Delta(1)) + CreateList(1, null),
            CreateList(1, _retired, Partition("crl")) + CreateList(2, null, Partition("other")),
            $"\uFEFF{CreateList(1, _retired)}\uFEFF{CreateList(2, null)}",
            CreateList(2, null).TrimEnd() + CreateList(1, _retired),
        ];
        Assert.All(files, file => Assert.Equal((null, Revoked), (Check(file, _current), Check(file, _retired))));
    }

    [Fact]
    public void Check_rejects_a_certificate_that_no_current_complete_list_covers()
    {
        var authorities = new IssuingDistributionPoint(null, false, onlyContainsCACerts: true, null, false, false);
        var onlyAuthorities = CreateList(1, null, (X509Extensions.IssuingDistributionPoint, authorities));
        Assert.Contains("no revocation list", Check(onlyAuthorities, _current), StringComparison.Ordinal);
        Assert.Contains("no revocation list", Check(CreateList(1, null, Partition("other")), _current), StringComparison.Ordinal);
        var expiredBase = CreateList(1, null, isExpired: true) + CreateList(2, null, Delta(1));
        Assert.Contains("expired", Check(expiredBase, _current), StringComparison.Ordinal);
        var expiredDelta = CreateList(1, null) + CreateList(2, null, Delta(1), isExpired: true);
        Assert.Contains("expired", Check(expiredDelta, _current), StringComparison.Ordinal);
        Assert.Null(Check(expiredDelta + CreateList(3, null), _current));
    }

    [Fact]
    public void RevocationLists_refuses_a_file_that_may_omit_revocations()
    {
        var indirect = new IssuingDistributionPoint(null, false, false, null, indirectCRL: true, false);
        (string File, string Error)[] cases =
        [
            (CreateList(2, null, Delta(1)), "lacks the complete list"),
            (CreateList(1, null) + CreateList(3, null, Delta(2)), "lacks the complete list"),
            (CreateList(1, null, (X509Extensions.IssuingDistributionPoint, indirect)), "is indirect"),
            (CreateList(1, null, (new DerObjectIdentifier("2.999.1"), DerNull.Instance)), "unknown critical extension"),
            (CreateList(1, null) + CreateList(2, _retired).Insert(40, "!"), "Block 2 of the file is malformed"),
        ];
        foreach (var (file, error) in cases)
            Assert.Contains(
                error,
                Assert.Throws<CryptographicException>(() => Check(file, _current)).Message,
                StringComparison.Ordinal
            );
    }

    [Fact]
    public void RevocationLists_reads_joined_DER_lists()
    {
        string[] lists = [CreateList(2, null), CreateList(1, _retired)];
        var der = lists.SelectMany(list => Convert.FromBase64String(list[PemEncoding.Find(list).Base64Data]));
        Assert.Equal(Revoked, new RevocationLists([.. der]).Check([_retired, _pki.ClientCa], DateTimeOffset.MaxValue).Rejection);
    }

    private static (DerObjectIdentifier, Asn1Encodable) Delta(int baseNumber) =>
        (X509Extensions.DeltaCrlIndicator, new CrlNumber(BigInteger.ValueOf(baseNumber)));

    private static (DerObjectIdentifier, Asn1Encodable) Partition(string name)
    {
        var point = new DistributionPointName(
            new GeneralNames(new GeneralName(GeneralName.UniformResourceIdentifier, $"{Url}/{name}"))
        );
        return (X509Extensions.IssuingDistributionPoint, new IssuingDistributionPoint(point, false, false, null, false, false));
    }

    private string? Check(string file, X509Certificate2 client) =>
        new RevocationLists(Encoding.UTF8.GetBytes(file))
            .Check([client, _pki.ClientCa, _pki.Root], DateTimeOffset.MaxValue)
            .Rejection;

    // A list with a higher number is newer.
    private string CreateList(
        int number,
        X509Certificate2? revoked,
        (DerObjectIdentifier Id, Asn1Encodable Value)? extension = null,
        bool isExpired = false
    )
    {
        var issuedAt = DateTime.UtcNow.AddHours(number - 10);
        var list = new X509V2CrlGenerator();
        list.SetIssuerDN(new X509CertificateParser().ReadCertificate(_pki.ClientCa.RawData).SubjectDN);
        list.SetThisUpdate(issuedAt);
        list.SetNextUpdate(issuedAt.AddHours(isExpired ? 1 : 48));
        list.AddExtension(X509Extensions.CrlNumber, critical: false, new CrlNumber(BigInteger.ValueOf(number)));
        if (extension is var (id, value))
            list.AddExtension(id, critical: true, value);
        if (revoked is not null)
            list.AddCrlEntry(new BigInteger(revoked.SerialNumberBytes.ToArray()), issuedAt, CrlReason.KeyCompromise);
        using var key = _pki.ClientCa.GetECDsaPrivateKey()!;
        var signer = new Asn1SignatureFactory("SHA256withECDSA", PrivateKeyFactory.CreateKey(key.ExportPkcs8PrivateKey()));
        return PemEncoding.WriteString("X509 CRL", list.Generate(signer).GetEncoded()) + "\n";
    }
}
