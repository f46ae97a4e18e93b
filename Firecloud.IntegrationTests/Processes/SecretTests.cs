using Firecloud.Common.Settings;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Firecloud.TestSupport.Processes;
using Firecloud.Transport.Settings;
using Xunit;

namespace Firecloud.IntegrationTests.Processes;

/// <summary>
/// Tests node and client processes that load their secret from a file. A command-line option or an environment variable specifies
/// the file.
/// </summary>
[Trait("Category", "Extended")]
public sealed class SecretTests : IAsyncLifetime
{
    private const string MemberSecret = TestSecrets.Members;

    private readonly string _directory = Directory.CreateTempSubdirectory("firecloud-").FullName;
    private ProcessCluster _cluster = null!;
    private string[] _addresses = [];

    private string MembersFile => Path.Combine(_directory, "members");

    private string ClientsFile => Path.Combine(_directory, "clients");

    public async Task InitializeAsync()
    {
        await TestSecrets.WriteAsync(MembersFile, $"{MemberSecret}\n");
        _cluster = ProcessCluster.Create(
            new ProcessClusterOptions
            {
                Votes = [1, 1],
                OnDisk = true,
                RootDirectory = _directory,
                ClientSecret = MemberSecret,
                Settings = "firecloud.security.derived-client-secret = on\nfirecloud.security.users = [\"clients - write k\"]",
                WrapCommand = (node, _) =>
                    node == 0
                        ? Command.Host("--config", ConfigFile(0), "--secret-file", MembersFile)
                        : WithSecret(MembersFile, "--config", ConfigFile(1)),
            }
        );
        _addresses = _cluster.Addresses;
    }

    public async Task DisposeAsync()
    {
        await _cluster.DisposeAsync();
        Directory.Delete(_directory, recursive: true);
    }

    [Fact]
    public async Task Cluster_accepts_only_nodes_and_clients_that_have_the_secret()
    {
        // Node 0 gets the path of the secret file from --secret-file, and node 1 gets it from an environment variable.
        _cluster.Start(0);
        _cluster.Start(1);
        var printed = await Command.RunAsync(Command.Host("client-secret", "--secret-file", MembersFile));
        Assert.True(printed is { ExitCode: 0, Errors: "" }, $"{printed}");
        Assert.Equal(Secrets.DeriveClientSecret(MemberSecret), printed.Output.TrimEnd('\n'));
        Assert.Equal(printed, await Command.RunAsync(WithSecret(MembersFile, "client-secret")));
        await TestSecrets.WriteAsync(ClientsFile, printed.Output);
        Assert.Null(SecretText.FindWeakness((await Command.RunAsync(Command.Host("new-secret"))).Output.TrimEnd('\n')));

        // Retry the first put until the two nodes have bootstrapped the cluster. Bootstrapping succeeds only if both nodes loaded
        // the same secret.
        var put = await PutUntilDoneAsync();
        Assert.True(put is { ExitCode: 0, Output: "done\n" }, $"{put}\n{Logs}");
        var get = await Command.RunAsync(WithSecret(ClientsFile, "get", "k", "--node", _addresses[1]));
        Assert.True(get is { ExitCode: 0, Output: "v\n" }, $"{get}\n{Logs}");

        foreach (var command in new string[][] { ["get", "other"], ["scan", "other"], ["watch", "other"] })
        {
            var denied = await Command.RunAsync(WithSecret(ClientsFile, [.. command, "--node", _addresses[1]]));
            Assert.Contains("Permission denied", denied.Errors, StringComparison.Ordinal);
            Assert.Equal(3, denied.ExitCode);
        }

        var adminRun = await Command.RunAsync(Command.Host("bootstrap", "--node", _addresses[0], "--secret-file", ClientsFile));
        Assert.Contains("Admin commands require the members' secret", $"{adminRun}", StringComparison.Ordinal);
        // Expect exit code 3 (refused). The client sends a read-only probe before an admin command. The probe is rejected, so the
        // command is never sent.
        Assert.Equal(3, adminRun.ExitCode);
        await TestSecrets.WriteAsync(Path.Combine(_directory, "other"), TestSecrets.Other);
        foreach (var arguments in new string[][] { [], ["--secret-file", Path.Combine(_directory, "other")] })
        {
            var refused = await Command.RunAsync(
                Command.Host(["put", "k", "w", "--node", _addresses[0], "--timeout", "1000", .. arguments])
            );
            Assert.True(refused is { ExitCode: 3, Output: "" }, $"{refused}");
        }
        Assert.Equal("v\n", (await Command.RunAsync(WithSecret(ClientsFile, "get", "k", "--node", _addresses[0]))).Output);
        Assert.DoesNotContain(MemberSecret, Logs, StringComparison.Ordinal);
    }

    [Theory, InlineData("on", true), InlineData("off", false)]
    public async Task ClientSecret_prints_only_a_secret_that_the_configuration_accepts(string setting, bool isPrinted)
    {
        var file = $"{MembersFile}.conf";
        await TestSecrets.WriteAsync(
            file,
            $"firecloud.security {{ secrets = [\"{MemberSecret}\"], derived-client-secret = {setting} }}"
        );
        var run = await Command.RunAsync(Command.Host("client-secret", "--config", file));
        Assert.Equal((isPrinted, isPrinted), (run.ExitCode == 0, run.Output.Length > 0));
    }

    [Fact]
    public async Task Commands_exit_with_code_2_when_the_secret_file_is_missing_or_readable_by_others()
    {
        var missingFile = Path.Combine(_directory, "nowhere");
        foreach (
            var info in new[]
            {
                Command.Host("--config", ConfigFile(0), "--secret-file", missingFile),
                WithSecret(missingFile, "--config", ConfigFile(0)),
                Command.Host("client-secret", "--secret-file", missingFile),
                WithSecret(missingFile, "client-secret"),
                Command.Host("get", "k", "--secret-file", missingFile),
                WithSecret(missingFile, "status"),
            }
        )
        {
            var run = await Command.RunAsync(info);
            Assert.True(
                run.ExitCode == 2 && run.Errors.Contains($"cannot read the file {missingFile}", StringComparison.Ordinal),
                $"{run}"
            );
        }
        // Commands must refuse to start while other users can read the secret file.
        var exposedFile = Path.Combine(_directory, "open");
        await File.WriteAllTextAsync(exposedFile, MemberSecret);
        FileModes.Set(exposedFile, FileModes.OwnerOnlyFile | UnixFileMode.GroupRead | UnixFileMode.OtherRead);
        foreach (
            var info in new[]
            {
                Command.Host("--config", ConfigFile(0), "--secret-file", exposedFile),
                Command.Host("client-secret", "--secret-file", exposedFile),
            }
        )
        {
            var run = await Command.RunAsync(info);
            Assert.True(run.ExitCode == 2 && run.Errors.Contains($"chmod 600 {exposedFile}", StringComparison.Ordinal), $"{run}");
        }
        FileModes.Set(exposedFile, FileModes.OwnerOnlyFile);
        Assert.Equal(0, (await Command.RunAsync(Command.Host("client-secret", "--secret-file", exposedFile))).ExitCode);
        var printed = await Command.RunAsync(Command.Host("new-secret"));
        Assert.True(printed.ExitCode == 0 && SecretText.FindWeakness(printed.Output.TrimEnd('\n')) is null, $"{printed}");
        var withoutFile = await Command.RunAsync(Command.Host("client-secret"));
        Assert.True(
            withoutFile.ExitCode == 2 && withoutFile.Errors.Contains("--secret-file FILE", StringComparison.Ordinal),
            $"{withoutFile}"
        );
    }

    private string Logs => _cluster.Logs;

    private async Task<ProcessResult> PutUntilDoneAsync()
    {
        ProcessResult? put = null;
        string[] arguments = ["put", "k", "v", "--node", _addresses[0], "--secret-file", ClientsFile];
        await Polling.UntilAsync(
            async () => (put = await Command.RunAsync(Command.Host(arguments))).ExitCode == 0,
            () => $"{put}\n{Logs}"
        );
        return put!;
    }

    private string ConfigFile(int node) => _cluster.ConfigFile(node);

    private static System.Diagnostics.ProcessStartInfo WithSecret(string file, params string[] arguments)
    {
        var info = Command.Host(arguments);
        info.Environment["FIRECLOUD_SECRET_FILE"] = file;
        return info;
    }
}
