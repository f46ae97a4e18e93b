using System.Text.Json.Nodes;
using System.Text.RegularExpressions;
using Firecloud.Client;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Processes;

/// <summary>Runs the commands of deploy/firecloud-backup.service against a local restic repository.</summary>
[Trait("Category", "Extended")]
public sealed class ResticBackupTests : IDisposable
{
    private const string Upload = "firecloud backup - --restic -- restic";
    private const string UploadWithoutTag =
        "firecloud backup - -- restic backup --host firecloud --stdin --stdin-filename firecloud.backup";

    private readonly WorkDirectory _directory = new();

    // Keeps one snapshot instead of seven, so that few runs can displace one.
    private static string Service =>
        string.Join(
            '\n',
            File.ReadLines(Path.Combine(Command.Root, "deploy", "firecloud-backup.service"))
                .Where(line => line.StartsWith("ExecStart=", StringComparison.Ordinal))
                .Select(line =>
                    Regex.Replace(line, "^ExecStart=(/opt/firecloud/)?", "").Replace(" 7", " 1", StringComparison.Ordinal)
                )
        );

    public void Dispose() => _directory.Dispose();

    [ConditionalTheory(Needs.Restic)]
    [InlineData(Upload)]
    [InlineData(UploadWithoutTag)]
    public async Task Other_cluster_needs_a_takeover_and_never_displaces_the_snapshots_of_the_first(string firstUpload)
    {
        await using var first = await InProcessCluster.StartAsync([1]);
        await using var second = await InProcessCluster.StartAsync([1]);
        await using (var client = FirecloudClient.For(first.System(0)))
            await client.PutAsync("order", new string('x', 100_000));
        await RunAsync(0, first, $"restic init; {firstUpload}; {Service}");
        var before = await ListAsync(first);

        var refusal = await RunAsync(2, second, Service);
        Assert.Equal(before, await ListAsync(first));

        var owner = Regex.Match(refusal.Errors, @"--replaces \w+").Value;
        await RunAsync(0, second, $"firecloud backup - --restic {owner} -- restic; {Service}");
        var after = await ListAsync(first);
        Assert.Equal(before, after[..^1]);
    }

    [ConditionalFact(Needs.Restic)]
    public async Task Snapshot_without_a_tag_protects_the_repository_from_another_cluster()
    {
        await using var first = await InProcessCluster.StartAsync([1]);
        await using var second = await InProcessCluster.StartAsync([1]);
        await RunAsync(0, first, $"restic init; {UploadWithoutTag}");

        var refusal = await RunAsync(2, second, Upload);

        Assert.Contains("belongs to cluster", refusal.Errors, StringComparison.Ordinal);
    }

    [ConditionalFact(Needs.Restic)]
    public async Task Service_removes_the_lock_of_a_killed_prune_but_not_that_of_a_running_one()
    {
        // The prune cannot complete, because its output is a full pipe.
        const string StartPrune = """
            mkfifo output; exec 3<> output; dd if=/dev/zero of=output oflag=nonblock 2> /dev/null || true
            restic prune >&3 2>&3 & prune=$!
            until ls repository/locks | grep -qxE '.{64}'; do sleep 0.01; done
            """;
        await using var cluster = await InProcessCluster.StartAsync([1]);

        await RunAsync(
            0,
            cluster,
            $"""
            restic init
            {StartPrune}
            code=0; {Upload} || code=$?
            kill -KILL $prune; wait $prune || true
            test $code = 6
            {Service}
            """
        );

        Assert.Single(await ListAsync(cluster));
    }

    [ConditionalFact(Needs.Restic)]
    public async Task Backup_is_not_retried_after_a_missing_repository_or_a_wrong_password()
    {
        await using var cluster = await InProcessCluster.StartAsync([1]);

        var missing = await RunAsync(2, cluster, Upload);
        var wrong = await RunAsync(2, cluster, $"restic init; RESTIC_PASSWORD=wrong {Upload}");

        Assert.Contains("Check RESTIC_REPOSITORY", missing.Errors, StringComparison.Ordinal);
        Assert.Contains("Check RESTIC_PASSWORD", wrong.Errors, StringComparison.Ordinal);
    }

    private async Task<string[]> ListAsync(InProcessCluster cluster)
    {
        var run = await RunAsync(0, cluster, "restic snapshots --json");
        return [.. JsonNode.Parse(run.Output)!.AsArray().Select(snapshot => $"{snapshot!["id"]}")];
    }

    private async Task<ProcessResult> RunAsync(int exitCode, InProcessCluster cluster, string script)
    {
        var info = Command.Program("bash", "-ec", $"firecloud() {{ dotnet \"$0\" \"$@\"; }}\n{script}", Command.HostDll);
        info.Environment["TMPDIR"] = info.Environment["XDG_CACHE_HOME"] = info.WorkingDirectory = _directory.Path;
        info.Environment["FIRECLOUD_NODES"] = cluster.GetEndpoint(0);
        info.Environment["RESTIC_REPOSITORY"] = "repository";
        info.Environment["RESTIC_PASSWORD"] = "password";
        var result = await Command.RunAsync(info);
        Assert.True(result.ExitCode == exitCode, $"{script}: {result}");
        return result;
    }
}
