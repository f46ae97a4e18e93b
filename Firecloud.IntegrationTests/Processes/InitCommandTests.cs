using System.Security.Cryptography.X509Certificates;
using System.Text;
using Firecloud.Actors.Settings;
using Firecloud.Common.Settings;
using Firecloud.Host.Settings;
using Firecloud.Server.Access;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Firecloud.TestSupport.Processes;
using Firecloud.Transport.Settings;
using Xunit;

namespace Firecloud.IntegrationTests.Processes;

/// <summary>Tests the <c>firecloud init</c> command and shell completion.</summary>
[Trait("Category", "Extended")]
public sealed class InitCommandTests : IDisposable
{
    private readonly string _directory = Directory.CreateTempSubdirectory("firecloud-").FullName;

    public void Dispose() => Directory.Delete(_directory, recursive: true);

    [Fact]
    public async Task Init_writes_settings_for_each_machine_and_one_shared_secret()
    {
        var directory = Path.Combine(_directory, "cluster");
        var run = await Command.RunAsync(Command.Host("init", directory, "a", "b:1", "c", "d"));
        Assert.True(run.ExitCode == 0, $"{run}");
        var secrets = new HashSet<string>();
        foreach (
            var (host, node, address) in new[] { ("a", 0, "a:8808"), ("b", 1, "b:1"), ("c", 2, "c:8808"), ("d", 3, "d:8808") }
        )
        {
            var settings = NodeSettings.From(ConfigFiles.Read(Path.Combine(directory, host, "firecloud.conf")));
            Assert.Equal((node, address, 3), (settings.Self, $"{settings.Address}", settings.Configuration.Votes.Quorum));
            var password = (await File.ReadAllTextAsync(Path.Combine(directory, host, "admin-password"))).Trim();
            Assert.Equal(["admin", "prometheus", "backup", "app"], settings.Security.Users.Select(user => user.Name));
            var admin = settings.Security.Users[0];
            Assert.True(settings.Security.Users[2].IsBackupUser);
            Assert.Equal(
                ("admin", AccessLevel.Admin, AccessLevel.None),
                (admin.Name, admin.Level, settings.Access.Anonymous.Level)
            );
            Assert.True(admin.Passwords[0].IsGenerated);
            Assert.True(admin.Passwords[0].Matches(Encoding.UTF8.GetBytes(password)));
            secrets.Add((await File.ReadAllTextAsync(Path.Combine(directory, host, "secret"))).Trim());
        }
        Assert.Null(SecretText.FindWeakness(Assert.Single(secrets)));
    }

    [Fact]
    public async Task Init_writes_a_certificate_and_credentials_that_match_the_configuration()
    {
        var init = Command.Host(
            "init",
            _directory,
            "127.0.0.2",
            "--user",
            "shop read shop:",
            "--tls-name",
            "db.example.com",
            "--tls-name",
            "*.db.example.org",
            "--backup-repository",
            "/r",
            "--backup-variable",
            "TOKEN"
        );
        init.Environment["TOKEN"] = "a $b";
        var run = await Command.RunAsync(init);
        Assert.True(run.ExitCode == 0, $"{run}");
        var config = ConfigFiles.Read($"{_directory}/127.0.0.2/firecloud.conf");
        var security = NodeSettings.From(config).Security;

        var shop = security.Users.Single(user => user.Name == "shop");
        Assert.Equal((AccessLevel.Read, "shop:"), (shop.Level, Assert.Single(shop.Prefixes)));
        Assert.True(shop.Passwords[0].Matches(await File.ReadAllBytesAsync($"{_directory}/shop-password")));
        Assert.Equal(2, Secrets.Read(config)!.Clients.Count);
        Assert.Matches(
            @"^FIRECLOUD_NODES='127.0.0.2:8808'\nRESTIC_REPOSITORY='/r'\nRESTIC_PASSWORD='.{43}'\nTOKEN='a \$b'\n$",
            await File.ReadAllTextAsync($"{_directory}/backup-environment")
        );
        var first = LoadTrustedCertificate();
        Assert.True(first.MatchesHostname("db.example.com"));
        Assert.True(first.MatchesHostname("a.db.example.org"));

        Assert.Equal(0, (await Command.RunAsync(Command.Host("new-certificate", _directory, "127.0.0.2"))).ExitCode);
        Assert.NotEqual(first.Thumbprint, LoadTrustedCertificate().Thumbprint);

        X509Certificate2 LoadTrustedCertificate()
        {
            using var tls = ServerTls.Load(security)!;
            using var chain = new X509Chain();
            chain.ChainPolicy.TrustMode = X509ChainTrustMode.CustomRootTrust;
            chain.ChainPolicy.RevocationMode = X509RevocationMode.NoCheck;
            chain.ChainPolicy.CustomTrustStore.ImportFromPemFile($"{_directory}/ca.crt");
            var certificate = tls.Certificate.TargetCertificate;
            Assert.True(chain.Build(certificate));
            Assert.True(certificate.MatchesHostname("127.0.0.2"));
            return certificate;
        }
    }

    [Theory]
    [InlineData("x,y,y,z", 0, "^$")]
    [InlineData("x,y,z,x", 0, "no quorum remains if zone 'x' fails")]
    [InlineData("x,y,z", 2, "List 4, one for each machine")]
    [InlineData("x,y,y,z/1", 2, "'z/1' is not a valid name")]
    public async Task Init_sets_the_zones_and_warns_if_one_holds_the_quorum(string zones, int exitCode, string errors)
    {
        var run = await Command.RunAsync(Command.Host("init", _directory, "a", "b", "c", "d", "--zones", zones));

        Assert.Equal(exitCode, run.ExitCode);
        Assert.Matches(errors, run.Errors);
        var configs = Directory.GetDirectories(_directory).Order().Select(d => ConfigFiles.Read($"{d}/firecloud.conf"));
        Assert.Equal(exitCode == 0 ? zones : "", string.Join(',', configs.Select(c => NodeSettings.From(c).Control.Zone)));
    }

    [Theory]
    [InlineData("--data", "/var/lib/firecloud/a", "^$")]
    [InlineData("--data", "/mnt/disk/a", "systemctl edit firecloud'")]
    [InlineData("--backup-repository", "/mnt/backups", "systemctl edit firecloud-backup'")]
    [InlineData("--backup-repository", "sftp:host:/backups", "/etc/firecloud-backup/.ssh")]
    public async Task Init_prints_the_steps_that_the_systemd_sandbox_requires(string option, string value, string errors)
    {
        var run = await Command.RunAsync(Command.Host("init", _directory, "a", option, value));
        Assert.Equal(0, run.ExitCode);
        Assert.Matches(errors, run.Errors);
    }

    [Fact]
    public async Task Init_gives_the_nodes_of_one_machine_their_own_ports_and_directories()
    {
        var run = await Command.RunAsync(
            Command.Host("init", _directory, "127.0.0.1", "127.0.0.2", "localhost:8909", "--data", "/data")
        );
        Assert.True(run.ExitCode == 0, $"{run}");
        var configs = Directory.GetDirectories(_directory).Select(d => ConfigFiles.Read($"{d}/firecloud.conf")).ToList();
        foreach (var listener in new[] { "http", "resp", "resp.sentinel", "resp.cluster" })
            Assert.Equal(3, configs.DistinctBy(c => c.GetString($"firecloud.{listener}.listen").Split(':')[1]).Count());
        Assert.Equal([8908, 8910, 8911], configs.Select(c => NodeSettings.From(c).Control.Port).Order());
        Assert.Equal(3, configs.DistinctBy(c => NodeSettings.From(c).Storage.DataDirectory).Count());
        Assert.All(configs, c => Assert.NotNull(Secrets.Read(c)));
    }

    [Fact]
    public async Task Init_and_the_production_template_use_the_ports_that_the_deployment_guide_lists()
    {
        var run = await Command.RunAsync(Command.Host("init", _directory, "a", "b", "c", "d"));
        Assert.True(run.ExitCode == 0, $"{run}");
        var guide = await File.ReadAllTextAsync(Path.Combine(Command.Root, "docs", "operations", "deployment.md"));
        var generated = Directory.GetDirectories(_directory).Select(d => ConfigFiles.Read($"{d}/firecloud.conf")).ToList();

        foreach (var config in generated.Append(ConfigFiles.Read(Path.Combine(Command.Root, "hocon", "production.conf"))))
        {
            var settings = NodeSettings.From(config);
            AssertListed($"{settings.Address.Port} | UDP | `members`");
            AssertListed($"{settings.Control.Port} | UDP | `control.port`");
        }
        foreach (var config in generated)
        {
            foreach (var setting in new[] { "http.listen", "resp.listen", "resp.sentinel.listen", "resp.cluster.listen" })
                AssertListed($"{config.GetString($"firecloud.{setting}").Split(':')[1]} | TCP | `{setting}`");
        }

        void AssertListed(string row) => Assert.Contains($"\n| {row}", guide, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Status_ignores_a_former_member_that_the_configuration_still_lists()
    {
        await using var cluster = await InProcessCluster.StartAsync([1]);
        var file = Path.Combine(_directory, "firecloud.conf");
        await File.WriteAllTextAsync(file, $"firecloud.members = [\"127.0.0.1:1\", \"{cluster.GetEndpoint(0)}\"]");
        var run = await Command.RunAsync(Command.Host("status", "--config", file));
        Assert.True(run.ExitCode == 0, $"{run}");
    }

    [Theory]
    [InlineData("is not empty", "{0}", "a")]
    [InlineData("is specified more than once", "{0}/new", "a", "a:8808")]
    [InlineData("does not encode 32 random bytes", "{0}/new", "a", "--secret-file", "{0}/weak")]
    [InlineData("has an invalid port. Specify a port from 1 to 65535", "{0}/new", "a:b")]
    [InlineData("is not a pattern", "{0}/new", "a", "--user", "shop write shop:*")]
    [InlineData("takes one value, but 'read' follows it", "{0}/new", "a", "--user", "shop", "read")]
    [InlineData("is not a valid host name", "{0}/new", "a", "--tls-name", "*.*.example.com")]
    [InlineData("name only one access level", "{0}/new", "a", "--user", "shop read write")]
    [InlineData("must be an absolute path", "{0}/new", "a", "--backup-repository", "https://s3.example.com/b")]
    [InlineData("is reserved or appears twice", "{0}/new", "a", "--user", "backup")]
    [InlineData("start with a name", "{0}/new", "a", "--user", "../shop")]
    [InlineData("without these quotes", "{0}/new", "a", "--data", "'/data'")]
    [InlineData("the variable is not set", "{0}/new", "a", "--backup-repository", "/r", "--backup-variable", "UNSET_IN_TEST")]
    [InlineData("'../b' is not a valid host name or IP address", "{0}/new", "../b")]
    public async Task Init_rejects_invalid_arguments_and_writes_no_files(string error, params string[] arguments)
    {
        var weak = Path.Combine(_directory, "weak");
        await TestSecrets.WriteAsync(weak, "password");
        var run = await Command.RunAsync(
            Command.Host(["init", .. arguments.Select(a => a.Replace("{0}", _directory, StringComparison.Ordinal))])
        );
        Assert.Equal(2, run.ExitCode);
        Assert.Contains(error, run.Errors, StringComparison.Ordinal);
        Assert.False(Directory.Exists(Path.Combine(_directory, "new")));
    }

    [Fact]
    public async Task Init_writes_all_files_even_if_standard_output_is_not_writable()
    {
        const string Script = """dotnet "$0" init "$1" a b c > /dev/full""";
        var run = await Command.RunAsync(Command.Program("bash", "-c", Script, Command.HostDll, _directory));
        Assert.Equal((6, 31), (run.ExitCode, Directory.GetFiles(_directory, "*", SearchOption.AllDirectories).Length));
    }

    [Fact]
    public async Task Init_leaves_no_files_when_one_directory_cannot_be_created()
    {
        // Make init fail on the third directory. Its name consists of this valid host name and the port, and exceeds the maximum
        // file name length.
        var host = string.Join('.', Enumerable.Repeat(new string('x', 62), 4));
        var run = await Command.RunAsync(Command.Host("init", _directory, "a:1", "a:2", $"{host}:12345"));
        Assert.True(run.ExitCode == 2 && run.Errors.Contains("too long", StringComparison.Ordinal), $"{run}");
        Assert.Empty(Directory.GetFileSystemEntries(_directory));
    }

    [Fact]
    public async Task Bash_completes_commands_and_options()
    {
        const string CompletionScript = """
            firecloud() { dotnet "$0" "$@"; }
            eval "$(firecloud completion bash)"
            for line in "firecloud stat" "firecloud put --tim"; do
                COMP_LINE="$line" COMP_POINT=${#line} COMP_WORDS=($line)
                COMP_CWORD=$((${#COMP_WORDS[@]} - 1))
                _firecloud
                echo "${COMPREPLY[@]}"
            done
            """;
        var run = await Command.RunAsync(Command.Program("bash", "-c", CompletionScript, Command.HostDll));
        Assert.Equal("status\n--timeout\n", run.Output);
    }
}
