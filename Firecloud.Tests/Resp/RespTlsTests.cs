// Tests which client certificates the Redis protocol server accepts, and which permissions a certificate grants without a
// password.
using System.Net.Security;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using Akka.Configuration;
using Firecloud.Actors.Settings;
using Firecloud.Common.Settings;
using Firecloud.Server.Access;
using Firecloud.Tests.Security;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.Tests.Resp;

public sealed class RespTlsTests : IDisposable
{
    private const string ServerAuthenticationOid = "1.3.6.1.5.5.7.3.1";
    private const string ClientAuthenticationOid = "1.3.6.1.5.5.7.3.2";
    private const string AnonymousWrite = "firecloud.security.anonymous-access = write";

    private readonly CertificateRejections _rejections = new();
    private readonly string _directory = Directory.CreateTempSubdirectory("firecloud-").FullName;
    private readonly X509Certificate2 _authority = CreateAuthority("authority");

    private string KeyFile => Path.Combine(_directory, "server.key");

    private string RevocationListFile => Path.Combine(_directory, "revoked.pem");

    public void Dispose()
    {
        _authority.Dispose();
        Directory.Delete(_directory, recursive: true);
    }

    [Fact]
    public async Task Server_trusts_only_client_certificates_from_the_configured_CA()
    {
        await using var cluster = await _rejections.StartNodeAsync(await CreateTlsConfigAsync(), AnonymousWrite);
        Assert.True(cluster.Resp(0).Admission.AcceptsRemoteClients);
        using var trusted = IssueCertificate(_authority, "client");
        using var forClients = IssueCertificate(_authority, "client", ClientAuthenticationOid);
        foreach (var clientCertificate in new[] { trusted, forClients })
        {
            await using var client = await ConnectAsync(cluster, clientCertificate);
            Assert.Equal("+OK", await client.ExecuteAsync("SET", "k", "v"));
            Assert.Equal("\"v\"", await client.ExecuteAsync("GET", "k"));
            Assert.Equal(
                $"-NOPERM User default has no permissions to run the 'flushall' command. {AccessPolicy.Remedy}",
                await client.ExecuteAsync("FLUSHALL")
            );
            // When no users are configured, AUTH succeeds with any password but does not grant admin access.
            Assert.Equal("+OK", await client.ExecuteAsync("AUTH", "default", "anything"));
            Assert.Equal(
                $"-NOPERM User default has no permissions to run the 'client|list' command. {AccessPolicy.Remedy}",
                await client.ExecuteAsync("CLIENT", "LIST")
            );
        }
        using var untrustedAuthority = CreateAuthority("stranger");
        using var untrusted = IssueCertificate(untrustedAuthority, "client");
        using var server = IssueCertificate(_authority, "localhost", ServerAuthenticationOid);
        await AssertRejectedAsync(cluster, untrusted, CertificateRejections.UnknownIssuer);
        await AssertRejectedAsync(cluster, server, "invalid policy");
        await AssertRejectedAsync(cluster, null, "the client presented none");
    }

    [Fact]
    public async Task Server_completes_a_pipeline_larger_than_the_socket_buffers_and_releases_the_connection_on_reset()
    {
        await using var cluster = await _rejections.StartNodeAsync(await CreateTlsConfigAsync(), AnonymousWrite);
        using var certificate = IssueCertificate(_authority, "client");
        await using var client = await ConnectAsync(cluster, certificate);
        // Send enough data to fill the kernel's socket buffers in both directions.
        var values = Enumerable.Range(0, 100).Select(i => $"{i}{new string('v', 100_000)}").ToArray();
        var responses = await client.PipelineAsync([.. values.Select(value => new[] { "ECHO", value })]);
        Assert.Equal(values.Select(value => $"\"{value}\""), responses);
        client.Socket.Close(timeout: 0);
        await Polling.UntilAsync(() => cluster.Resp(0).Clients.Count == 0);
    }

    [Fact]
    public async Task Server_rejects_a_client_certificate_that_is_on_the_revocation_list()
    {
        using var trusted = IssueCertificate(_authority, "client");
        using var compromised = IssueCertificate(_authority, "lost");
        await WriteRevocationListAsync(_authority, DateTimeOffset.UtcNow.AddDays(1));
        await using var cluster = await _rejections.StartNodeAsync(
            await CreateTlsConfigAsync($"client-crl = {Hocon.Quote(RevocationListFile)}"),
            AnonymousWrite
        );
        await AssertAcceptedAsync(cluster, trusted);
        await AssertAcceptedAsync(cluster, compromised);
        await WriteRevocationListAsync(_authority, DateTimeOffset.UtcNow.AddDays(1), compromised);
        Assert.Null(cluster.Node(0).Reloader.Reload());
        await AssertAcceptedAsync(cluster, trusted);
        await AssertRejectedAsync(cluster, compromised, CertificateRejections.Revoked);
        // The server rejects all clients when it cannot trust the revocation list. Test an expired list first, and then a list
        // signed by a different CA with the same name.
        await WriteRevocationListAsync(_authority, DateTimeOffset.UtcNow.AddMinutes(-1));
        Assert.Null(cluster.Node(0).Reloader.Reload());
        await AssertRejectedAsync(cluster, trusted, "the revocation list of CN=authority expired");
        using var impostorAuthority = CreateAuthority("authority");
        await WriteRevocationListAsync(impostorAuthority, DateTimeOffset.UtcNow.AddDays(1));
        Assert.Null(cluster.Node(0).Reloader.Reload());
        await AssertRejectedAsync(cluster, trusted, "contains no revocation list from CN=authority");
        await WriteRevocationListAsync(_authority, DateTimeOffset.UtcNow.AddDays(1));
        Assert.Null(cluster.Node(0).Reloader.Reload());
        await AssertAcceptedAsync(cluster, trusted);
    }

    [Fact]
    public async Task Client_certificate_authenticates_a_user_but_admin_access_requires_the_password()
    {
        var hash = PasswordHash.Create("open sesame"u8.ToArray(), 1000);
        await using var cluster = await InProcessCluster.StartWithRespAsync(
            $"{await CreateTlsConfigAsync("subject-is-user = on")}\nusers = [\"boss {hash} admin\", \"app {hash} write app:\"]",
            2,
            1
        );
        using var app = IssueCertificate(_authority, "app");
        await using (var client = await ConnectAsync(cluster, app))
        {
            Assert.Equal("+OK", await client.ExecuteAsync("SET", "app:k", "v"));
            Assert.Equal("-NOPERM No permissions to access a key", await client.ExecuteAsync("SET", "k", "v"));
        }
        using var admin = IssueCertificate(_authority, "boss");
        await using (var client = await ConnectAsync(cluster, admin))
        {
            Assert.Equal("\"v\"", await client.ExecuteAsync("GET", "app:k"));
            Assert.Equal(
                "-NOPERM User boss has no permissions to run the 'flushall' command",
                await client.ExecuteAsync("FLUSHALL")
            );
            Assert.Equal("+OK", await client.ExecuteAsync("AUTH", "boss", "open sesame"));
            Assert.Equal("+OK", await client.ExecuteAsync("FLUSHALL"));
        }
        using var unknownUser = IssueCertificate(_authority, "nobody");
        await using (var client = await ConnectAsync(cluster, unknownUser))
        {
            // Send AUTH and the commands that depend on it in the same pipeline. Commands that arrive during the password check
            // must not be lost.
            var responses = await client.PipelineAsync(
                ["GET", "app:k"],
                ["AUTH", "app", "open sesame"],
                ["SET", "app:k", "w"],
                ["GET", "app:k"]
            );
            Assert.Equal([$"-NOAUTH Authentication required. {AccessPolicy.Remedy}", "+OK", "+OK", "\"w\""], responses);
        }
    }

    [UnixFact("symbolic links")]
    public async Task Listeners_close_established_connections_when_the_certificate_is_revoked()
    {
        using var trusted = IssueCertificate(_authority, "app");
        using var compromised = IssueCertificate(_authority, "app");
        await WriteRevocationListAsync(_authority, DateTimeOffset.UtcNow.AddDays(1));
        // Access the revocation list through a symbolic link, as Kubernetes does for mounted files. The server must detect the
        // update although the link's own timestamp does not change.
        var link = File.CreateSymbolicLink(Path.Combine(_directory, "link.pem"), RevocationListFile).FullName;
        var tls = await CreateTlsConfigAsync($"client-crl = {Hocon.Quote(link)}, subject-is-user = on");
        await using var cluster = await InProcessCluster.StartWithRespAsync(
            $"{tls}\nusers = [\"app {PasswordHash.Create("open sesame"u8.ToArray(), 1000)} read\"]",
            "firecloud.http.listen = \"127.0.0.1:0\"",
            [1]
        );
        var web = await cluster.StartWebServerAsync(0);
        await using var unaffected = await ConnectAsync(cluster, trusted);
        await using var revoked = await ConnectAsync(cluster, compromised);
        Assert.Equal("+PONG", await revoked.ExecuteAsync("PING"));
        using var http = new HttpClient(new SocketsHttpHandler { SslOptions = OptionsFor(compromised) });
        await using var watch = await http.GetStreamAsync($"https://{web.Address}/api/v1/watch");

        await WriteRevocationListAsync(_authority, DateTimeOffset.UtcNow.AddDays(1), compromised);
        var timeout = TimeSpan.FromSeconds(10);
        Assert.Null(await revoked.ReadAsync().WaitAsync(timeout));
        await Assert.ThrowsAnyAsync<IOException>(() => watch.CopyToAsync(Stream.Null).WaitAsync(timeout));
        Assert.Equal("+PONG", await unaffected.ExecuteAsync("PING"));
    }

    [Fact]
    public async Task Client_certificate_grants_no_access_when_no_users_are_configured()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync(
            await CreateTlsConfigAsync("subject-is-user = on"),
            1
        );
        using var app = IssueCertificate(_authority, "app");
        await using var client = await ConnectAsync(cluster, app);
        Assert.StartsWith("-NOAUTH", await client.ExecuteAsync("GET", "k"), StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("server.pem", "certificate")]
    [InlineData("server.key", "key")]
    [InlineData("ca.pem", "client-ca")]
    [InlineData("revoked.pem", "client-crl")]
    public async Task ServerTls_rejects_an_empty_or_missing_file(string name, string setting)
    {
        await WriteRevocationListAsync(_authority, DateTimeOffset.UtcNow.AddDays(1));
        var tls = await CreateTlsConfigAsync($"client-crl = {Hocon.Quote(RevocationListFile)}");
        var text = $"firecloud {{\nmembers = [\"a:1\"], votes = [1], node = 0\nsecurity {{\n{tls}\n}}\n}}";
        var settings = NodeSettings.From(ConfigurationFactory.ParseString(TestSecrets.AddIfMissing(text))).Security;
        foreach (var breakFile in new Action<string>[] { file => File.WriteAllText(file, ""), File.Delete })
        {
            breakFile(Path.Combine(_directory, name));
            var error = Assert.Throws<ConfigurationException>(() => ServerTls.Load(settings));
            Assert.Contains($"firecloud.security.tls.{setting} = ", error.Message, StringComparison.Ordinal);
        }
    }

    [UnixFact("file modes")]
    public async Task ServerTls_rejects_a_private_key_file_that_other_users_can_read()
    {
        var text =
            $"firecloud {{\nmembers = [\"a:1\"], votes = [1], node = 0\nsecurity {{\n{await CreateTlsConfigAsync()}\n}}\n}}";
        var settings = NodeSettings.From(ConfigurationFactory.ParseString(TestSecrets.AddIfMissing(text))).Security;
        Assert.NotNull(ServerTls.Load(settings));
        FileModes.Set(KeyFile, FileModes.OwnerOnlyFile | UnixFileMode.OtherRead);
        var e = Assert.Throws<ConfigurationException>(() => ServerTls.Load(settings));
        Assert.Contains(
            $"firecloud.security.tls.key: other users can read or modify the file {KeyFile}. Restrict access with: chmod 600 {KeyFile}",
            e.Message,
            StringComparison.Ordinal
        );
    }

    // Writes the certificate, key and CA files, and returns the tls configuration section that refers to them.
    private async Task<string> CreateTlsConfigAsync(string extraSettings = "")
    {
        var (certificate, ca) = (Path.Combine(_directory, "server.pem"), Path.Combine(_directory, "ca.pem"));
        using var server = IssueCertificate(_authority, "localhost", ServerAuthenticationOid);
        await File.WriteAllTextAsync(certificate, server.ExportCertificatePem());
        await File.WriteAllTextAsync(KeyFile, server.GetECDsaPrivateKey()!.ExportPkcs8PrivateKeyPem());
        if (!OperatingSystem.IsWindows())
            FileModes.Set(KeyFile, FileModes.OwnerOnlyFile);
        await File.WriteAllTextAsync(ca, _authority.ExportCertificatePem());
        return $"tls {{ certificate = {Hocon.Quote(certificate)}, key = {Hocon.Quote(KeyFile)}, client-ca = {Hocon.Quote(ca)}\n{extraSettings} }}";
    }

    private async Task WriteRevocationListAsync(
        X509Certificate2 authority,
        DateTimeOffset nextUpdate,
        params X509Certificate2[] revoked
    )
    {
        var list = new CertificateRevocationListBuilder();
        foreach (var certificate in revoked)
            list.AddEntry(certificate);
        var text = PemEncoding.WriteString(
            "X509 CRL",
            list.Build(authority, 1, nextUpdate, HashAlgorithmName.SHA256, thisUpdate: DateTimeOffset.UtcNow.AddHours(-1))
        );
        await File.WriteAllTextAsync(RevocationListFile, text);
    }

    private static async Task AssertAcceptedAsync(InProcessCluster cluster, X509Certificate2 clientCertificate)
    {
        await using var client = await ConnectAsync(cluster, clientCertificate);
        Assert.Equal("+PONG", await client.ExecuteAsync("PING"));
    }

    private Task AssertRejectedAsync(InProcessCluster cluster, X509Certificate2? clientCertificate, string reason) =>
        _rejections.AssertRejectedAsync(reason, () => ConnectAsync(cluster, clientCertificate));

    private static Task<RespTestClient> ConnectAsync(InProcessCluster cluster, X509Certificate2? clientCertificate) =>
        RespTestClient.ConnectAsync(cluster.RespPort(), wrapStream: async stream =>
        {
            var secure = new SslStream(stream);
            await secure.AuthenticateAsClientAsync(OptionsFor(clientCertificate));
            return secure;
        });

    private static SslClientAuthenticationOptions OptionsFor(X509Certificate2? clientCertificate) =>
        new()
        {
            TargetHost = "localhost",
            ClientCertificates = clientCertificate is null ? null : [clientCertificate],
            RemoteCertificateValidationCallback = (_, certificate, _, _) => certificate?.Issuer == "CN=authority",
        };

    private static X509Certificate2 CreateAuthority(string name)
    {
        using var key = ECDsa.Create(ECCurve.NamedCurves.nistP256);
        var request = new CertificateRequest($"CN={name}", key, HashAlgorithmName.SHA256);
        request.CertificateExtensions.Add(new X509BasicConstraintsExtension(true, false, 0, true));
        request.CertificateExtensions.Add(new X509SubjectKeyIdentifierExtension(request.PublicKey, false));
        return request.CreateSelfSigned(DateTimeOffset.UtcNow.AddDays(-1), DateTimeOffset.UtcNow.AddDays(1));
    }

    private static X509Certificate2 IssueCertificate(X509Certificate2 authority, string name, string? purpose = null)
    {
        using var key = ECDsa.Create(ECCurve.NamedCurves.nistP256);
        var request = new CertificateRequest($"CN={name}", key, HashAlgorithmName.SHA256);
        if (purpose is not null)
            request.CertificateExtensions.Add(new X509EnhancedKeyUsageExtension([new Oid(purpose)], false));
        using var certificate = request.Create(
            authority,
            DateTimeOffset.UtcNow.AddHours(-1),
            DateTimeOffset.UtcNow.AddHours(1),
            RandomNumberGenerator.GetBytes(8)
        );
        using var pair = certificate.CopyWithPrivateKey(key);
        return X509CertificateLoader.LoadPkcs12(pair.Export(X509ContentType.Pkcs12), null, X509KeyStorageFlags.Exportable);
    }
}
