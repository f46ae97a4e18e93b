// Tests which client certificates the Redis protocol server accepts, and which permissions a certificate grants without a
// password.
using System.Net.Security;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using Akka.Configuration;
using Firecloud.Actors.Settings;
using Firecloud.Host.Resp;
using Xunit;

namespace Firecloud.Tests.Resp;

public sealed class RespTlsTests : IDisposable
{
    private const string ForServers = "1.3.6.1.5.5.7.3.1";
    private const string ForClients = "1.3.6.1.5.5.7.3.2";
    private const string AnonymousWrite = "firecloud.anonymous-access = write";

    private readonly string _folder = Directory.CreateTempSubdirectory("firecloud-").FullName;
    private readonly X509Certificate2 _authority = Authority("authority");

    private string KeyFile => Path.Combine(_folder, "server.key");

    private string RevokedFile => Path.Combine(_folder, "revoked.pem");

    public void Dispose()
    {
        _authority.Dispose();
        Directory.Delete(_folder, recursive: true);
    }

    [Fact]
    public async Task Only_clients_of_the_authority_get_in_and_are_no_administrators()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync(await TlsAsync(), AnonymousWrite, [2, 1]);
        Assert.True(cluster.Resp(0).TakesStrangers);
        using var known = Signed(_authority, "client");
        using var forClients = Signed(_authority, "client", ForClients);
        foreach (var own in new[] { known, forClients })
        {
            await using var client = await ConnectAsync(cluster, own);
            Assert.Equal("+OK", await client.AskAsync("SET", "k", "v"));
            Assert.Equal("\"v\"", await client.AskAsync("GET", "k"));
            Assert.Equal(
                $"-NOPERM User default has no permissions to run the 'flushall' command. {AccessPolicy.Remedy}",
                await client.AskAsync("FLUSHALL")
            );
            // AUTH accepts any password when no users are configured, but does not grant admin access.
            Assert.Equal("+OK", await client.AskAsync("AUTH", "default", "anything"));
            Assert.Equal(
                $"-NOPERM User default has no permissions to run the 'client|list' command. {AccessPolicy.Remedy}",
                await client.AskAsync("CLIENT", "LIST")
            );
        }
        using var stranger = Authority("stranger");
        using var unknown = Signed(stranger, "client");
        using var server = Signed(_authority, "localhost", ForServers);
        foreach (var own in new[] { unknown, server, null })
            await RefusedAsync(cluster, own);
    }

    [Fact]
    public async Task Who_is_on_the_list_of_revoked_certificates_stays_out()
    {
        using var known = Signed(_authority, "client");
        using var lost = Signed(_authority, "lost");
        await WriteListAsync(_authority, DateTimeOffset.UtcNow.AddDays(1));
        await using var cluster = await InProcessCluster.StartWithRespAsync(
            await TlsAsync($"client-crl = \"{RevokedFile}\""),
            AnonymousWrite,
            [2, 1]
        );
        await WorksAsync(cluster, known);
        await WorksAsync(cluster, lost);
        // The server reloads the revocation list when the file changes.
        await WriteListAsync(_authority, DateTimeOffset.UtcNow.AddDays(1), lost);
        await WorksAsync(cluster, known);
        await RefusedAsync(cluster, lost);
        // The server rejects all clients if the revocation list has expired or was signed by another CA with the same name,
        // because the revocation status is then unknown.
        await WriteListAsync(_authority, DateTimeOffset.UtcNow.AddMinutes(-1));
        await RefusedAsync(cluster, known);
        using var namesake = Authority("authority");
        await WriteListAsync(namesake, DateTimeOffset.UtcNow.AddDays(1));
        await RefusedAsync(cluster, known);
        await WriteListAsync(_authority, DateTimeOffset.UtcNow.AddDays(1));
        await WorksAsync(cluster, known);
    }

    [Fact]
    public async Task A_certificate_can_stand_for_a_user_and_the_right_admin_takes_the_password()
    {
        var hash = PasswordHash.Create("open sesame"u8.ToArray(), 1000);
        await using var cluster = await InProcessCluster.StartWithRespAsync(
            $"{await TlsAsync("subject-is-user = on")}\nusers = [\"boss {hash} admin\", \"app {hash} write app:\"]",
            2,
            1
        );
        using var app = Signed(_authority, "app");
        await using (var client = await ConnectAsync(cluster, app))
        {
            Assert.Equal("+OK", await client.AskAsync("SET", "app:k", "v"));
            Assert.Equal("-NOPERM No permissions to access a key", await client.AskAsync("SET", "k", "v"));
        }
        using var boss = Signed(_authority, "boss");
        await using (var client = await ConnectAsync(cluster, boss))
        {
            Assert.Equal("\"v\"", await client.AskAsync("GET", "app:k"));
            Assert.Equal("-NOPERM User boss has no permissions to run the 'flushall' command", await client.AskAsync("FLUSHALL"));
            Assert.Equal("+OK", await client.AskAsync("AUTH", "boss", "open sesame"));
            Assert.Equal("+OK", await client.AskAsync("FLUSHALL"));
        }
        using var nobody = Signed(_authority, "nobody");
        await using (var client = await ConnectAsync(cluster, nobody))
        {
            // Send AUTH and the commands that depend on it in the same pipeline. Commands that arrive during the password check
            // must not be lost.
            var answers = await client.PipelineAsync(
                ["GET", "app:k"],
                ["AUTH", "app", "open sesame"],
                ["SET", "app:k", "w"],
                ["GET", "app:k"]
            );
            Assert.Equal([$"-NOAUTH Authentication required. {AccessPolicy.Remedy}", "+OK", "+OK", "\"w\""], answers);
        }
    }

    [Fact]
    public async Task Listeners_close_established_connections_when_the_certificate_is_revoked()
    {
        using var known = Signed(_authority, "app");
        using var lost = Signed(_authority, "app");
        await WriteListAsync(_authority, DateTimeOffset.UtcNow.AddDays(1));
        // Access the revocation list through a symbolic link, as Kubernetes does for mounted files. The server must detect the
        // update although the link's own timestamp does not change.
        var link = File.CreateSymbolicLink(Path.Combine(_folder, "link.pem"), RevokedFile).FullName;
        var tls = await TlsAsync($"client-crl = \"{link}\", subject-is-user = on");
        await using var cluster = await InProcessCluster.StartWithRespAsync(
            $"{tls}\nusers = [\"app {PasswordHash.Create("open sesame"u8.ToArray(), 1000)} read\"]",
            "firecloud.http.listen = \"127.0.0.1:0\"",
            [1]
        );
        var web = await cluster.StartWebServerAsync(0);
        await using var kept = await ConnectAsync(cluster, known);
        await using var revoked = await ConnectAsync(cluster, lost);
        Assert.Equal("+PONG", await revoked.AskAsync("PING"));
        using var http = new HttpClient(new SocketsHttpHandler { SslOptions = OptionsFor(lost) });
        await using var watch = await http.GetStreamAsync($"https://{web.Address}/api/v1/watch");

        await WriteListAsync(_authority, DateTimeOffset.UtcNow.AddDays(1), lost);
        var timeout = TimeSpan.FromSeconds(10);
        Assert.Null(await revoked.ReadAsync().WaitAsync(timeout));
        await Assert.ThrowsAnyAsync<IOException>(() => watch.CopyToAsync(Stream.Null).WaitAsync(timeout));
        Assert.Equal("+PONG", await kept.AskAsync("PING"));

        await File.WriteAllTextAsync(RevokedFile, "");
        Assert.Null(await kept.ReadAsync().WaitAsync(timeout));
        await RefusedAsync(cluster, lost);
        File.Delete(RevokedFile);
        await RefusedAsync(cluster, lost);
    }

    [Fact]
    public async Task Client_certificate_grants_no_access_when_no_users_are_configured()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync(await TlsAsync("subject-is-user = on"), 1);
        using var app = Signed(_authority, "app");
        await using var client = await ConnectAsync(cluster, app);
        Assert.StartsWith("-NOAUTH", await client.AskAsync("GET", "k"), StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("server.pem", "certificate")]
    [InlineData("server.key", "certificate")]
    [InlineData("ca.pem", "client-ca")]
    [InlineData("revoked.pem", "client-crl")]
    public async Task RespTls_rejects_an_empty_or_missing_file(string name, string setting)
    {
        await WriteListAsync(_authority, DateTimeOffset.UtcNow.AddDays(1));
        var tls = await TlsAsync($"client-crl = \"{RevokedFile}\"");
        var text = $"firecloud {{\nmembers = [\"a:1\"], votes = [1], node = 0\nresp {{\n{tls}\n}}\n}}";
        var settings = NodeSettings.From(ConfigurationFactory.ParseString(text)).Resp;
        foreach (var damage in new Action<string>[] { file => File.WriteAllText(file, ""), File.Delete })
        {
            damage(Path.Combine(_folder, name));
            var error = Assert.Throws<RespStartException>(() => RespTls.Load(settings));
            Assert.Contains($"firecloud.resp.tls.{setting} = ", error.Message, StringComparison.Ordinal);
        }
    }

    [Fact]
    public async Task A_key_that_others_can_read_is_refused()
    {
        var text = $"firecloud {{\nmembers = [\"a:1\"], votes = [1], node = 0\nresp {{\n{await TlsAsync()}\n}}\n}}";
        var settings = NodeSettings.From(ConfigurationFactory.ParseString(text)).Resp;
        Assert.NotNull(RespTls.Load(settings));
        FileModes.Set(KeyFile, FileModes.OwnFile | UnixFileMode.OtherRead);
        var e = Assert.Throws<RespStartException>(() => RespTls.Load(settings));
        Assert.Contains(
            $"firecloud.resp.tls.key: other users can read or modify the file {KeyFile}. Restrict access with: chmod 600 {KeyFile}",
            e.Message,
            StringComparison.Ordinal
        );
    }

    // Writes the certificate, key and CA files, and returns the tls configuration section that refers to them.
    private async Task<string> TlsAsync(string more = "")
    {
        var (certificate, ca) = (Path.Combine(_folder, "server.pem"), Path.Combine(_folder, "ca.pem"));
        using var server = Signed(_authority, "localhost", ForServers);
        await File.WriteAllTextAsync(certificate, server.ExportCertificatePem());
        await File.WriteAllTextAsync(KeyFile, server.GetECDsaPrivateKey()!.ExportPkcs8PrivateKeyPem());
        FileModes.Set(KeyFile, FileModes.OwnFile);
        await File.WriteAllTextAsync(ca, _authority.ExportCertificatePem());
        return $"tls {{ certificate = \"{certificate}\", key = \"{KeyFile}\", client-ca = \"{ca}\"\n{more} }}";
    }

    private async Task WriteListAsync(X509Certificate2 authority, DateTimeOffset until, params X509Certificate2[] revoked)
    {
        var list = new CertificateRevocationListBuilder();
        foreach (var certificate in revoked)
            list.AddEntry(certificate);
        var text = PemEncoding.WriteString(
            "X509 CRL",
            list.Build(authority, 1, until, HashAlgorithmName.SHA256, thisUpdate: DateTimeOffset.UtcNow.AddHours(-1))
        );
        await File.WriteAllTextAsync(RevokedFile, text);
    }

    private static async Task WorksAsync(InProcessCluster cluster, X509Certificate2 own)
    {
        await using var client = await ConnectAsync(cluster, own);
        Assert.Equal("+PONG", await client.AskAsync("PING"));
    }

    // Also sends a command, because the server may reject the certificate either during or after the TLS handshake.
    private static Task<Exception> RefusedAsync(InProcessCluster cluster, X509Certificate2? own) =>
        Assert.ThrowsAnyAsync<Exception>(async () =>
        {
            await using var client = await ConnectAsync(cluster, own);
            await client.AskAsync("PING");
        });

    private static Task<RespTestClient> ConnectAsync(InProcessCluster cluster, X509Certificate2? own) =>
        RespTestClient.ConnectAsync(cluster.RespPort(), wrap: async stream =>
        {
            var secure = new SslStream(stream);
            await secure.AuthenticateAsClientAsync(OptionsFor(own));
            return secure;
        });

    private static SslClientAuthenticationOptions OptionsFor(X509Certificate2? own) =>
        new()
        {
            TargetHost = "localhost",
            ClientCertificates = own is null ? null : [own],
            RemoteCertificateValidationCallback = (_, certificate, _, _) => certificate?.Issuer == "CN=authority",
        };

    private static X509Certificate2 Authority(string name)
    {
        using var key = ECDsa.Create(ECCurve.NamedCurves.nistP256);
        var request = new CertificateRequest($"CN={name}", key, HashAlgorithmName.SHA256);
        request.CertificateExtensions.Add(new X509BasicConstraintsExtension(true, false, 0, true));
        request.CertificateExtensions.Add(new X509SubjectKeyIdentifierExtension(request.PublicKey, false));
        return request.CreateSelfSigned(DateTimeOffset.UtcNow.AddDays(-1), DateTimeOffset.UtcNow.AddDays(1));
    }

    private static X509Certificate2 Signed(X509Certificate2 authority, string name, string? purpose = null)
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
