using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using System.Text;
using Akka.Configuration;
using Firecloud.Actors.Settings;
using Firecloud.Server.Access;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Security;

/// <summary>Verifies that each mistake with a TLS file has its own message.</summary>
public sealed class TlsFilesTests : IDisposable
{
    private readonly TestPki _pki = new();
    private readonly TestIdentity _server;

    public TlsFilesTests() => _server = _pki.IssueServer();

    public void Dispose() => _pki.Dispose();

    [Fact]
    public void Load_names_the_mistake()
    {
        using var key = _server.Certificate.GetECDsaPrivateKey()!;
        var encryption = new PbeParameters(PbeEncryptionAlgorithm.Aes128Cbc, HashAlgorithmName.SHA256, 1);
        var keyText = key.ExportECPrivateKeyPem();
        var chain = File.ReadAllText(_server.ChainFile);

        AssertRefused(_server.KeyFile, key.ExportEncryptedPkcs8PrivateKeyPem("sesame", encryption), "is encrypted");
        AssertRefused(_server.KeyFile, keyText.Insert(keyText.IndexOf('\n'), "\nProc-Type: 4,ENCRYPTED\n"), "is encrypted");
        AssertRefused(_server.KeyFile, File.ReadAllText(_pki.IssueClient().KeyFile), "does not belong to the certificate");
        AssertRefused(_server.KeyFile, key.ExportSubjectPublicKeyInfoPem(), "but only: PUBLIC KEY");
        AssertRefused(_server.KeyFile, chain, "but only: CERTIFICATE");
        AssertRefused(_server.ChainFile, keyText, "but only: EC PRIVATE KEY");
        AssertRefused(_server.ChainFile, TestPki.ToPem(_pki.Root, _pki.ServerCa, _server.Certificate), "reverse order");
        AssertRefused(_server.ChainFile, TestPki.ToPem(_pki.Root, _server.Certificate), "not the first certificate");
        AssertRefused(_server.ChainFile, chain[..^50], "truncated");
        AssertRefused(_server.ChainFile, _server.Certificate.RawData, "binary");
        var withList = TestPki.ToPem(_pki.Root) + TestPki.CreateCrl(_pki.Root, DateTimeOffset.UtcNow.AddDays(1));
        AssertRefused(_pki.RootFile, withList, "revocation list, which would be ignored");
    }

    [Theory, InlineData("utf-8"), InlineData("utf-16"), InlineData("utf-16BE")]
    public void Load_reads_files_with_a_byte_order_mark_and_Windows_line_breaks(string encoding)
    {
        foreach (var file in new[] { _server.ChainFile, _server.KeyFile, _pki.RootFile })
            File.WriteAllText(file, File.ReadAllText(file).ReplaceLineEndings("\r\n"), Encoding.GetEncoding(encoding));

        using var tls = Load();

        Assert.Equal(_server.Certificate.RawData, tls.Certificate.TargetCertificate.RawData);
        Assert.Equal(_pki.Root.RawData, Assert.Single(tls.Clients!.Authorities).RawData);
    }

    private void AssertRefused(string file, string content, string cause) =>
        AssertRefused(file, Encoding.UTF8.GetBytes(content), cause);

    private void AssertRefused(string file, byte[] content, string cause)
    {
        var original = File.ReadAllBytes(file);
        File.WriteAllBytes(file, content);
        var message = Assert.Throws<ConfigurationException>(Load).Message;
        Assert.Contains(file, message, StringComparison.Ordinal);
        Assert.Contains(cause, message, StringComparison.Ordinal);
        File.WriteAllBytes(file, original);
    }

    private ServerTls Load()
    {
        var settings =
            "firecloud { members = [\"a:1\"], votes = [1], node = 0 }\n"
            + _pki.GetSettings(_server, requiresClientCertificate: true);
        return ServerTls.Load(NodeSettings.From(TestSecrets.AddIfMissing(settings)).Security)!;
    }
}
