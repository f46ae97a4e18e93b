using System.Globalization;
using System.Security.Cryptography;
using System.Text.Json.Nodes;
using System.Text.RegularExpressions;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Processes;

/// <summary>Runs deploy/firecloud-backup.service and the commands of docs/operations/backups.md against an S3 server.</summary>
[Trait("Category", "Extended")]
public sealed class OffsiteBackupTests : IDisposable
{
    private const string Key = "name-of-a-confidential-key";

    private readonly WorkDirectory _directory = new();
    private readonly int[] _httpPorts = FreePorts.Tcp(4);

    public void Dispose() => _directory.Dispose();

    [ConditionalFact(Needs.Restic, Needs.SeaweedFs)]
    public async Task Scheduled_backup_is_encrypted_counts_only_if_uploaded_and_restores_after_the_loss_of_all_machines()
    {
        await using var s3 = new S3Server(_directory.CreateSubdirectory("s3"));
        await using var cluster = await StartClusterAsync();
        // Random bytes would appear unchanged even in a compressed object.
        var value = RandomNumberGenerator.GetBytes(300_000);
        await cluster.Client.PutAsync(Key, value);
        await TestSecrets.WriteAsync(Path.Combine(_directory.Path, "secret"), TestSecrets.Clients);
        await s3.UntilReadyAsync();
        WriteEnvironment(cluster, s3, S3Server.Writer);
        await RunAsync(0, ReadCommands("restic init"));

        Assert.Equal(0, await ReadMetricAsync());
        await RunAsync(0, ReadUnit());
        var savedAt = await ReadMetricAsync();
        Assert.NotEqual(0, savedAt);
        var objects = await s3.ReadObjectsAsync();
        Assert.InRange(objects.Sum(each => each.Length), value.Length, 2 * value.Length);
        Assert.DoesNotContain(objects, each => each.AsSpan().IndexOf(value.AsSpan(1000, 32)) >= 0);
        Assert.DoesNotContain(objects, each => each.AsSpan().IndexOf("confidential"u8) >= 0);

        await Polling.UntilAsync(() => DateTimeOffset.UtcNow.ToUnixTimeSeconds() > savedAt);
        WriteEnvironment(cluster, s3, S3Server.Reader);
        await RunAsync(6, ReadUnit());
        Assert.Equal(savedAt, await ReadMetricAsync());

        await cluster.DisconnectAsync();
        await cluster.KillAllAsync();
        Directory.Delete(Path.Combine(_directory.Path, "cache"), recursive: true);
        for (var node = 0; node < cluster.Count; node++)
        {
            Directory.Delete(cluster.GetDataDirectory(node), recursive: true);
            cluster.Start(node);
        }
        await cluster.UntilReadyAsync();
        Assert.Null(await cluster.Client.GetAsync(Key));
        WriteEnvironment(cluster, s3, S3Server.Writer);
        var restore = ReadCommands("| firecloud restore - --config");
        await RunAsync(0, restore.Replace("/etc/firecloud/firecloud.conf", cluster.ConfigFile(0), StringComparison.Ordinal));
        Assert.Equal(value, (await cluster.Client.GetAsync(Key))!.Value.ToArray());
        var snapshots = await RunAsync(0, "set -a; . ./environment; restic snapshots --json");
        var tag = $"{Assert.Single(JsonNode.Parse(snapshots.Output)!.AsArray())!["tags"]![0]}";

        await RunAsync(2, ReadUnit());
        await RunAsync(0, ReadCommands("--replaces").Replace("OLD_ID", tag.Split('=')[1], StringComparison.Ordinal));
        await RunAsync(0, ReadUnit());
    }

    // Returns the code block that contains a text.
    private static string ReadCommands(string text) =>
        File.ReadAllText(Path.Combine(Command.Root, "docs", "operations", "backups.md"))
            .Split("```")
            .Where((_, i) => i % 2 == 1)
            .Single(block => block.Contains(text, StringComparison.Ordinal));

    // Converts the service to a script, which also stops at the first command that fails.
    private static string ReadUnit()
    {
        var unit = File.ReadLines(Path.Combine(Command.Root, "deploy", "firecloud-backup.service"))
            .Select(line => line.Split('=', 2))
            .ToLookup(pair => pair[0], pair => pair[^1]);
        return string.Join(
            '\n',
            ["set -a", .. unit["Environment"], $". {unit["EnvironmentFile"].Single()}", .. unit["ExecStart"]]
        );
    }

    private Task<ProcessCluster> StartClusterAsync() =>
        ProcessCluster.StartAsync(
            new ProcessClusterOptions
            {
                OnDisk = true,
                ClientSecret = TestSecrets.Members,
                Settings = $$"""
                firecloud.security {
                  secrets = ["{{TestSecrets.Members}}"]
                  client-secrets = [{ name = backup, secret = "{{TestSecrets.Clients}}" }]
                  users = ["backup - backup"]
                  anonymous-access = status
                }
                """,
                WrapCommand = (node, command) =>
                    command.WithEnvironment([new("FIRECLOUD__HTTP__LISTEN", $"127.0.0.1:{_httpPorts[node]}")]),
            }
        );

    // Writes the documented environment file with this test's values.
    private void WriteEnvironment(ProcessCluster cluster, S3Server s3, string accessKey)
    {
        var text = ReadCommands("RESTIC_REPOSITORY=");
        text = Regex.Replace(text, "(?<=FIRECLOUD_NODES=).*", string.Join(',', cluster.Addresses));
        text = Regex.Replace(text, "(?<=RESTIC_REPOSITORY=s3:).*", s3.BucketUrl);
        text = Regex.Replace(text, "(?<=AWS_[A-Z_]+=).*", accessKey);
        File.WriteAllText(Path.Combine(_directory.Path, "environment"), text);
    }

    private async Task<long> ReadMetricAsync()
    {
        using var http = new HttpClient();
        var match = Match.Empty;
        await Polling.UntilAsync(async () =>
        {
            var metrics = await http.GetStringAsync($"http://127.0.0.1:{_httpPorts[0]}/metrics");
            match = Regex.Match(metrics, @"\nfirecloud_backup_last_success_timestamp_seconds\S* (\d+)");
            return match.Success;
        });
        return long.Parse(match.Groups[1].Value, CultureInfo.InvariantCulture);
    }

    private async Task<ProcessResult> RunAsync(int exitCode, string script)
    {
        script = script
            .Replace("/opt/firecloud/firecloud", "firecloud", StringComparison.Ordinal)
            .Replace("/etc/firecloud-backup", _directory.Path, StringComparison.Ordinal)
            .Replace("/var/cache/firecloud-backup", $"{_directory.Path}/cache", StringComparison.Ordinal)
            .Replace("/var/tmp", _directory.Path, StringComparison.Ordinal);
        var info = Command.Program("bash", "-ec", $"firecloud() {{ dotnet \"$0\" \"$@\"; }}\n{script}", Command.HostDll);
        info.Environment["XDG_CACHE_HOME"] = info.WorkingDirectory = _directory.Path;
        var result = await Command.RunAsync(info);
        Assert.True(result.ExitCode == exitCode, $"{script}: {result}");
        return result;
    }
}
