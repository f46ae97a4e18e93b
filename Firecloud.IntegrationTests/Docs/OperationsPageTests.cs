using System.Text.RegularExpressions;
using Firecloud.IntegrationTests.Lab;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.IntegrationTests.Docs;

/// <summary>Runs the setup commands in docs/operations.md as written against four simulated machines.</summary>
public sealed partial class OperationsPageTests(ITestOutputHelper output) : IDisposable
{
    private readonly string _folder = Directory.CreateTempSubdirectory("firecloud-machines-").FullName;

    public void Dispose() => Directory.Delete(_folder, recursive: true);

    [LabFact]
    public async Task Four_machines_are_set_up_as_the_page_says()
    {
        var page = await File.ReadAllTextAsync(Path.Combine(Command.Root, "docs", "operations.md"));
        var steps = page[page.IndexOf("## 1. ", StringComparison.Ordinal)..page.IndexOf("## 6. ", StringComparison.Ordinal)];
        // Redirect the documented build/ output to a temporary directory, so that the test does not write into the repository.
        var blocks = Block()
            .Matches(steps)
            .Select(m => m.Groups[1].Value.Replace("build/", $"{_folder}/", StringComparison.Ordinal))
            .ToList();
        Assert.Equal(5, blocks.Count);
        var look = blocks[4].Split('\n');
        var status = Assert.Single(look, l => l.EndsWith(" status", StringComparison.Ordinal));

        // The solution build has already run the analyzers. With the analyzers disabled, this build can reuse the output of
        // scripts/test.sh.
        Succeeded(await DotnetSdk.RunInRepositoryAsync(Command.Program("env", "RunAnalyzers=false", "bash", "-ec", blocks[0])));
        var script = Path.Combine(_folder, "script");
        await File.WriteAllTextAsync(
            script,
            $"""
            {string.Concat(blocks[1..4])}
            {look[0]}
            for i in $(seq 60); do {status} --timeout 1000 > /dev/null && break; sleep 0.5; done
            {string.Join('\n', look[1..])}
            """
        );
        var machines = Path.Combine(Command.Root, "Firecloud.IntegrationTests", "Docs", "four-machines.sh");
        var said = Succeeded(await DotnetSdk.RunAsync(Command.Program("env", "-C", Command.Root, machines, script)));
        Assert.Matches(@"10\.0\.0\.1:8808 +voting, serving +5 \(quorum: 3\)", said);
        Assert.EndsWith("done\nhello\n", said, StringComparison.Ordinal);
    }

    private string Succeeded(Finished run)
    {
        output.WriteLine($"{run}");
        Assert.True(run.ExitCode == 0, $"{run}");
        return run.Output;
    }

    [GeneratedRegex("```\n(.*?)```", RegexOptions.Singleline)]
    private static partial Regex Block();
}
