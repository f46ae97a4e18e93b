using Firecloud.Transport;
using Xunit;

namespace Firecloud.IntegrationTests.Processes;

/// <summary>
/// Tests node and client processes that load their secret from a file that is named by an option or an environment variable.
/// </summary>
public sealed class SecretTests : IAsyncLifetime
{
    private const string Members = TestSecrets.Members;

    private readonly string _folder = Directory.CreateTempSubdirectory("firecloud-").FullName;
    private ProcessCluster _cluster = null!;
    private string[] _addresses = [];

    private string MembersFile => Path.Combine(_folder, "members");

    private string ClientsFile => Path.Combine(_folder, "clients");

    public async Task InitializeAsync()
    {
        await TestSecrets.WriteAsync(MembersFile, $"{Members}\n");
        _cluster = ProcessCluster.Create(
            new ProcessClusterOptions
            {
                Votes = [1, 1],
                OnDisk = true,
                Folder = _folder,
                Settings = "akka.remote.firecloud-udp.derived-client-secret = on",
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
        Directory.Delete(_folder, recursive: true);
    }

    [Fact]
    public async Task Nodes_and_clients_with_the_secret_work_together_and_others_are_refused()
    {
        // One node reads the name of the secret file from its arguments, and the other from its environment.
        _cluster.Start(0);
        _cluster.Start(1);
        var printed = await Command.RunAsync(Command.Host("client-secret", "--secret-file", MembersFile));
        Assert.True(printed is { ExitCode: 0, Errors: "" }, $"{printed}");
        Assert.Equal(Secrets.ForClients(Members), printed.Output.TrimEnd('\n'));
        Assert.Equal(printed, await Command.RunAsync(WithSecret(MembersFile, "client-secret")));
        await TestSecrets.WriteAsync(ClientsFile, printed.Output);
        Assert.Null(Secrets.Weakness((await Command.RunAsync(Command.Host("new-secret"))).Output.TrimEnd('\n')));

        // Retry the first put until the two nodes have bootstrapped the cluster, which requires that they share a secret.
        var put = await PutUntilDoneAsync();
        Assert.True(put is { ExitCode: 0, Output: "done\n" }, $"{put}\n{Logs}");
        var get = await Command.RunAsync(WithSecret(ClientsFile, "get", "k", "--node", _addresses[1]));
        Assert.True(get is { ExitCode: 0, Output: "v\n" }, $"{get}\n{Logs}");

        var orders = await Command.RunAsync(Command.Host("bootstrap", "--node", _addresses[0], "--secret-file", ClientsFile));
        Assert.Contains("Admin commands require the members' secret", $"{orders}", StringComparison.Ordinal);
        // The outcome is refused (exit code 3), because the client's read-only probe fails and the command is never sent.
        Assert.Equal(3, orders.ExitCode);
        await TestSecrets.WriteAsync(Path.Combine(_folder, "other"), TestSecrets.Other);
        foreach (var arguments in new string[][] { [], ["--secret-file", Path.Combine(_folder, "other")] })
        {
            var refused = await Command.RunAsync(
                Command.Host(["put", "k", "w", "--node", _addresses[0], "--timeout", "1000", .. arguments])
            );
            Assert.True(refused is { ExitCode: 3, Output: "" }, $"{refused}");
        }
        Assert.Equal("v\n", (await Command.RunAsync(WithSecret(ClientsFile, "get", "k", "--node", _addresses[0]))).Output);
        Assert.DoesNotContain(Members, Logs, StringComparison.Ordinal);
    }

    [Fact]
    public async Task A_secret_that_can_not_be_read_is_said_with_its_file()
    {
        var nowhere = Path.Combine(_folder, "nowhere");
        foreach (
            var info in new[]
            {
                Command.Host("--config", ConfigFile(0), "--secret-file", nowhere),
                WithSecret(nowhere, "--config", ConfigFile(0)),
                Command.Host("client-secret", "--secret-file", nowhere),
                WithSecret(nowhere, "client-secret"),
                Command.Host("get", "k", "--secret-file", nowhere),
                WithSecret(nowhere, "status"),
            }
        )
        {
            var bad = await Command.RunAsync(info);
            Assert.True(
                bad.ExitCode == 2 && bad.Errors.Contains($"cannot read the file {nowhere}", StringComparison.Ordinal),
                $"{bad}"
            );
        }
        // Commands must refuse to start while other users can read the secret file.
        var open = Path.Combine(_folder, "open");
        await File.WriteAllTextAsync(open, Members);
        FileModes.Set(open, FileModes.OwnFile | UnixFileMode.GroupRead | UnixFileMode.OtherRead);
        foreach (
            var info in new[]
            {
                Command.Host("--config", ConfigFile(0), "--secret-file", open),
                Command.Host("client-secret", "--secret-file", open),
            }
        )
        {
            var bad = await Command.RunAsync(info);
            Assert.True(bad.ExitCode == 2 && bad.Errors.Contains($"chmod 600 {open}", StringComparison.Ordinal), $"{bad}");
        }
        FileModes.Set(open, FileModes.OwnFile);
        Assert.Equal(0, (await Command.RunAsync(Command.Host("client-secret", "--secret-file", open))).ExitCode);
        var printed = await Command.RunAsync(Command.Host("new-secret"));
        Assert.True(printed.ExitCode == 0 && Secrets.Weakness(printed.Output.TrimEnd('\n')) is null, $"{printed}");
        var none = await Command.RunAsync(Command.Host("client-secret"));
        Assert.True(none.ExitCode == 2 && none.Errors.Contains("--secret-file FILE", StringComparison.Ordinal), $"{none}");
    }

    private string Logs => _cluster.Logs;

    private async Task<Finished> PutUntilDoneAsync()
    {
        Finished put;
        var end = DateTime.UtcNow + TimeSpan.FromSeconds(60);
        do put = await Command.RunAsync(Command.Host("put", "k", "v", "--node", _addresses[0], "--secret-file", ClientsFile));
        while (put.ExitCode != 0 && DateTime.UtcNow < end);
        return put;
    }

    private string ConfigFile(int node) => _cluster.ConfigFile(node);

    private static System.Diagnostics.ProcessStartInfo WithSecret(string file, params string[] arguments)
    {
        var info = Command.Host(arguments);
        info.Environment["FIRECLOUD_SECRET_FILE"] = file;
        return info;
    }
}
