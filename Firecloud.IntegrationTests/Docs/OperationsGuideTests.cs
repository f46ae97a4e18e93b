using System.Text.RegularExpressions;
using Firecloud.TestSupport.Processes;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.IntegrationTests.Docs;

/// <summary>Runs the setup commands from docs/operations/deployment.md on four simulated machines.</summary>
[Trait("Category", "Extended")]
public sealed partial class OperationsGuideTests(ITestOutputHelper output) : IDisposable
{
    private const string Bucket = "s3:https://s3.example.com/BUCKET";
    private const string LocalRepository = "/var/lib/restic";

    private readonly string _directory = Directory.CreateTempSubdirectory("firecloud-machines-").FullName;

    public void Dispose() => Directory.Delete(_directory, recursive: true);

    [ConditionalFact(
        Needs.NetworkNamespaces,
        Needs.Unshare,
        Needs.DeploymentTools,
        Needs.OpenSsl,
        Needs.Redis,
        Needs.Restic,
        Needs.PythonRedis
    )]
    public async Task Documented_deployment_serves_every_call_during_rotations_and_rolling_restarts()
    {
        var page = await File.ReadAllTextAsync(Path.Combine(Command.Root, "docs", "operations", "deployment.md"));
        var steps = page[page.IndexOf("## 1. ", StringComparison.Ordinal)..page.IndexOf("## Ports", StringComparison.Ordinal)];
        var blocks = CodeBlock().Matches(steps).Select(m => RedirectOutput(m.Groups[1].Value)).ToList();
        Assert.Equal(9, blocks.Count);
        var verifyCommands = blocks[4].Split('\n');
        var status = Assert.Single(verifyCommands, l => l.EndsWith(" status", StringComparison.Ordinal));

        AssertSucceeded(await DotnetSdk.RunInRepositoryAsync(Command.Program("bash", "-ec", blocks[0])));
        foreach (var file in new[] { "LICENSE", "THIRD-PARTY-NOTICES", "THIRD-PARTY-NOTICES.Microsoft.NETCore.App.txt" })
            Assert.True(File.Exists(Path.Combine(_directory, "firecloud", file)), $"The archive lacks {file}.");
        var scripts = Path.Combine(Command.Root, "Firecloud.IntegrationTests", "Docs");
        var script = Path.Combine(_directory, "script");
        await File.WriteAllTextAsync(
            script,
            $"""
            export AWS_ACCESS_KEY_ID=unused AWS_SECRET_ACCESS_KEY=unused
            {string.Concat(blocks[1..4]).Replace(Bucket, LocalRepository, StringComparison.Ordinal)}
            {verifyCommands[0]}
            for i in $(seq 60); do {status} --timeout 1000 > /dev/null && break; sleep 0.5; done
            {string.Join('\n', verifyCommands[1..])}
            {blocks[5]}
            {blocks[6].Replace(
                "restic init",
                $"restic init && chown -R firecloud-backup {LocalRepository}",
                StringComparison.Ordinal
            )}
            echo "Through Redis: $({blocks[7]})"
            renew_certificates() ({blocks[8]})
            {RedirectOutput(await File.ReadAllTextAsync(Path.Combine(scripts, "rotate-under-load.sh")))}
            """
        );
        var machines = Path.Combine(scripts, "four-machines.sh");
        var printed = AssertSucceeded(await DotnetSdk.RunAsync(Command.Program("env", "-C", Command.Root, machines, script)));
        Assert.Matches(@"10\.0\.0\.1:8808 +voting, serving +5 \(quorum: 3\)", printed);
        Assert.Contains("done\nhello\n", printed, StringComparison.Ordinal);
        Assert.NotEmpty(await File.ReadAllTextAsync(Path.Combine(_directory, "cluster", "10.0.0.4", "cluster-id")));
        Assert.Matches(@"snapshot \w+ saved", printed);
        Assert.Contains("Through Redis: PONG\n", printed, StringComparison.Ordinal);
        Assert.EndsWith("After the rotations: hello\n", printed, StringComparison.Ordinal);
    }

    // The test must not write into the repository.
    private string RedirectOutput(string commands) => commands.Replace("build/", $"{_directory}/", StringComparison.Ordinal);

    private string AssertSucceeded(ProcessResult run)
    {
        output.WriteLine($"{run}");
        Assert.True(run.ExitCode == 0, $"{run}");
        return run.Output;
    }

    [GeneratedRegex("```\n(.*?)```", RegexOptions.Singleline)]
    private static partial Regex CodeBlock();
}
