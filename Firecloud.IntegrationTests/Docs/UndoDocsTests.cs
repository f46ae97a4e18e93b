using Firecloud.Actors.Settings;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Docs;

/// <summary>
/// Runs the "Undo a deletion" commands from docs/operations/backups.md with the permissions of the user that the deployment guide
/// creates.
/// </summary>
[Trait("Category", "Extended")]
public sealed class UndoDocsTests
{
    [ConditionalFact(Needs.Redis)]
    public async Task Documented_commands_return_the_deleted_jobs_to_a_queue_that_has_new_jobs()
    {
        var (password, hash) = PasswordHash.Generate();
        await using var cluster = await InProcessCluster.StartWithRespAsync($"users = [\"app {hash} write app:\"]", 1);
        await using var redis = await cluster.ConnectAsync();
        await redis.ExecuteAsync("AUTH", "app", password);
        using var directory = new WorkDirectory();
        await TestSecrets.WriteAsync(Path.Combine(directory.Path, "secret"), TestSecrets.Members);
        var page = await File.ReadAllTextAsync(Path.Combine(Command.Root, "docs", "operations", "backups.md"));
        var blocks = page.Split("## Undo a deletion")[1].Split("```");
        string[] jobs = [.. Enumerable.Range(0, 300).Select(i => $"{i}".PadLeft(100, 'j'))];
        await redis.ExecuteAsync(["LPUSH", "app:jobs:mail", .. jobs]);
        Assert.Contains("Total: 1 key, ", await RunAsync(0, "firecloud usage 'app:jobs:*'"), StringComparison.Ordinal);
        await RunAsync(0, "firecloud backup ./FILE.backup; firecloud delete-prefix app:jobs:");
        await redis.ExecuteAsync("LPUSH", "app:jobs:mail", "new");

        var advice = await RunAsync(7, blocks[1]);
        Assert.Matches("(?s)^different\tapp:jobs:mail\t.*--add-prefix", advice);
        Assert.DoesNotContain("--overwrite", advice, StringComparison.Ordinal);
        await RunAsync(0, blocks[3]);

        Assert.Equal($"[\"new\", \"{string.Join("\", \"", jobs)}\"]", await redis.ExecuteAsync("RPOP", "app:jobs:mail", "1000"));
        Assert.Equal("[]", await redis.ExecuteAsync("KEYS", "*"));

        async Task<string> RunAsync(int exitCode, string commands)
        {
            var script = $$"""
                firecloud() { dotnet "$0" "$@" --secret-file secret --node {{cluster.GetEndpoint(0)}}; }
                redis-cli() { REDISCLI_AUTH='{{password}}' command redis-cli --user app -p {{cluster.RespPort()}} "$@"; }
                {{commands.Replace(" FILE ", " FILE.backup ", StringComparison.Ordinal)}}
                """;
            var run = await Command.RunAsync(
                Command.Program("env", "-C", directory.Path, "bash", "-ec", script, Command.HostDll)
            );
            Assert.True(run.ExitCode == exitCode, $"{commands}: {run}");
            return run.Output;
        }
    }
}
