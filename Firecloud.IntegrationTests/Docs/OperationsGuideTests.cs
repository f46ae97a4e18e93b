using System.Text.RegularExpressions;
using Firecloud.TestSupport.Processes;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.IntegrationTests.Docs;

/// <summary>Runs the setup commands from docs/operations/deployment.md on four simulated machines.</summary>
public sealed partial class OperationsGuideTests(ITestOutputHelper output) : IDisposable
{
    private readonly string _directory = Directory.CreateTempSubdirectory("firecloud-machines-").FullName;

    public void Dispose() => Directory.Delete(_directory, recursive: true);

    [ConditionalFact(Needs.NetworkNamespaces, Needs.OpenSsl)]
    public async Task Documented_setup_commands_produce_a_working_cluster_on_four_machines()
    {
        var page = await File.ReadAllTextAsync(Path.Combine(Command.Root, "docs", "operations", "deployment.md"));
        var steps = page[page.IndexOf("## 1. ", StringComparison.Ordinal)..page.IndexOf("## 7. ", StringComparison.Ordinal)];
        // Redirect the documented build/ output to a temporary directory, so that the test does not write into the repository.
        var blocks = CodeBlock()
            .Matches(steps)
            .Select(m => m.Groups[1].Value.Replace("build/", $"{_directory}/", StringComparison.Ordinal))
            .ToList();
        Assert.Equal(7, blocks.Count);
        var verifyCommands = blocks[^1].Split('\n');
        var status = Assert.Single(verifyCommands, l => l.EndsWith(" status", StringComparison.Ordinal));

        // Disable the analyzers so that this build can reuse the build output of scripts/test.sh. The solution build already runs
        // the analyzers.
        AssertSucceeded(
            await DotnetSdk.RunInRepositoryAsync(Command.Program("env", "RunAnalyzers=false", "bash", "-ec", blocks[0]))
        );
        var script = Path.Combine(_directory, "script");
        await File.WriteAllTextAsync(
            script,
            $"""
            {string.Concat(blocks[1..^1])}
            {verifyCommands[0]}
            for i in $(seq 60); do {status} --timeout 1000 > /dev/null && break; sleep 0.5; done
            {string.Join('\n', verifyCommands[1..])}
            """
        );
        var machines = Path.Combine(Command.Root, "Firecloud.IntegrationTests", "Docs", "four-machines.sh");
        var printed = AssertSucceeded(await DotnetSdk.RunAsync(Command.Program("env", "-C", Command.Root, machines, script)));
        Assert.Matches(@"10\.0\.0\.1:8808 +voting, serving +5 \(quorum: 3\)", printed);
        Assert.EndsWith("done\nhello\n", printed, StringComparison.Ordinal);
    }

    private string AssertSucceeded(ProcessResult run)
    {
        output.WriteLine($"{run}");
        Assert.True(run.ExitCode == 0, $"{run}");
        return run.Output;
    }

    [GeneratedRegex("```\n(.*?)```", RegexOptions.Singleline)]
    private static partial Regex CodeBlock();
}
