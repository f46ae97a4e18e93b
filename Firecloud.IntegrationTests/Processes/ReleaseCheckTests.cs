using System.Diagnostics;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Processes;

/// <summary>Tests scripts/release-check.sh in a temporary repository whose checks are stubs.</summary>
[Trait("Category", "Extended")]
public sealed class ReleaseCheckTests : IDisposable
{
    // Each stub logs its name and first argument, and then runs the script of the same name in "hooks", if one exists.
    private const string CreateRepository = """
        mkdir -p .ci scripts docs bin hooks
        cp "$0"/scripts/{release-check,common,config}.sh scripts
        stub() { printf '#!/usr/bin/env bash\n%s\n' "$2" > "$1"; chmod +x "$1"; }
        check='name="${0##*/}"; echo $name $1 >> calls; echo "output of $name"; [[ ! -f hooks/$name ]] || source hooks/$name'
        for file in .ci/run scripts/{lab,upgrade-test,platform-test}.sh; do stub "$file" "$check"; done
        stub bin/dotnet '[[ $1 != --list-sdks ]] || exec echo 11.0.100; '"$check"
        stub bin/dpkg '[[ ! -f hooks/no-$2 ]]'
        stub bin/id 'echo 0'
        stub bin/micromamba true
        printf '%s\n' .firecloud calls hooks > .gitignore
        git init -q && git config user.name test && git config user.email test@example.com
        git add . && git commit -q -m first
        """;

    private static readonly string[] AllCalls =
    [
        "upgrade-test.sh",
        "dotnet test",
        "lab.sh mission",
        "platform-test.sh",
        "run",
        "lab.sh endurance",
    ];

    private readonly WorkDirectory _repository = new();

    private string Table => File.ReadAllText(PathOf(".firecloud/release/results.md"));

    public void Dispose() => _repository.Dispose();

    [ConditionalFact(Needs.Git)]
    public async Task Script_reuses_earlier_results_if_only_documentation_has_changed()
    {
        await RunAsync(CreateRepository);
        var first = await RunAsync("git rev-parse --short=8 HEAD");
        await AssertCallsAsync(AllCalls, exitCode: 0);

        var second = await RunAsync("touch docs/a.svg README.md; git add .; git commit -qm docs; git rev-parse --short=8 HEAD");
        await AssertCallsAsync([], exitCode: 0);
        Assert.StartsWith($"# Release checks of commit {second}", Table, StringComparison.Ordinal);
        Assert.Contains($"| ci | passed | {first} |", Table, StringComparison.Ordinal);

        await RunAsync("touch a.cs; git add .; git commit -qm code");
        await AssertCallsAsync(["upgrade-test.sh"], exitCode: 0, "upgrade");
        Assert.Contains("| ci | not run |", Table, StringComparison.Ordinal);
    }

    [ConditionalFact(Needs.Git)]
    public async Task Previous_release_is_the_latest_recorded_one_with_other_code()
    {
        const string Find = "source scripts/common.sh; previous_release";
        await RunAsync($"{CreateRepository}\nmkdir docs/reference; touch docs/reference/releases.md");
        Assert.Contains(
            "lists no earlier release",
            (await Command.RunAsync(CreateCommand(Find))).Errors,
            StringComparison.Ordinal
        );

        var first = await RunAsync("git rev-parse HEAD");
        var second = await RunAsync("touch a.cs; git add .; git commit -qm code; git rev-parse HEAD");
        await File.WriteAllTextAsync(PathOf("docs/reference/releases.md"), $"| 1.1.0 | `{second}` |\n| 1.0.0 | `{first}` |\n");
        Assert.Equal(first, await RunAsync(Find));
        Assert.Equal(second, await RunAsync($"echo >> a.cs; {Find}"));
    }

    [ConditionalFact(Needs.Git)]
    public async Task Script_continues_after_a_failed_check_and_repeats_it_only_on_request()
    {
        await RunAsync($"{CreateRepository}\necho 'exit 3' > hooks/dotnet");
        await AssertCallsAsync(AllCalls, exitCode: 1);
        await RunAsync("rm hooks/dotnet");
        await AssertCallsAsync([], exitCode: 1);
        await AssertCallsAsync(["dotnet test"], exitCode: 0, "power-loss");
        Assert.Matches(@"power-loss \| FAILED with exit code 3 .* output of dotnet .*\n\| power-loss \| passed", Table);
    }

    [ConditionalFact(Needs.Git, Needs.Setsid)]
    public async Task Interrupted_script_stops_its_processes_and_the_next_run_resumes_at_the_interrupted_check()
    {
        await RunAsync(CreateRepository);
        await File.WriteAllTextAsync(PathOf("hooks/lab.sh"), "setsid sh -c 'echo $$ > hooks/id; exec sleep 600' & wait");
        await using var script = ServerProcess.Start(CreateCommand("exec scripts/release-check.sh"));
        await Polling.UntilAsync(() => File.Exists(PathOf("hooks/id")) && new FileInfo(PathOf("hooks/id")).Length > 0);
        Assert.Equal(130, (await script.TerminateAsync()).ExitCode);
        await RunAsync("! grep -qs sleep /proc/$(< hooks/id)/cmdline && rm hooks/lab.sh");
        await AssertCallsAsync(AllCalls[2..], exitCode: 0);
    }

    [ConditionalTheory(Needs.Git)]
    [InlineData("touch a.cs", "The work tree has changes")]
    [InlineData("touch hooks/no-faketime", "apt-get install faketime")]
    [InlineData("echo 'echo >> .gitignore' > hooks/upgrade-test.sh", "The code changed during the check upgrade")]
    public async Task Script_records_no_result_if_it_cannot_check_the_commit(string change, string error)
    {
        await RunAsync($"{CreateRepository}\n{change}");
        var run = await Command.RunAsync(CreateCommand("scripts/release-check.sh"));
        Assert.Equal(1, run.ExitCode);
        Assert.Contains(error, run.Errors, StringComparison.Ordinal);
        await RunAsync("[[ ! -s .firecloud/release/history ]]");
    }

    private async Task AssertCallsAsync(string[] expected, int exitCode, string checks = "")
    {
        var run = await Command.RunAsync(CreateCommand($": > calls; scripts/release-check.sh {checks}"));
        Assert.True(run.ExitCode == exitCode, run.ToString());
        Assert.Equal(expected, await File.ReadAllLinesAsync(PathOf("calls")));
    }

    private async Task<string> RunAsync(string commands)
    {
        var run = await Command.RunAsync(CreateCommand(commands));
        Assert.True(run.ExitCode == 0, run.ToString());
        return run.Output.Trim();
    }

    private ProcessStartInfo CreateCommand(string commands)
    {
        var info = Command.Program("bash", "-ec", commands, Command.Root);
        info.WorkingDirectory = _repository.Path;
        info.Environment["PATH"] = $"{PathOf("bin")}:{Environment.GetEnvironmentVariable("PATH")}";
        info.Environment["GIT_CONFIG_GLOBAL"] = "/dev/null";
        return info;
    }

    private string PathOf(string file) => Path.Combine(_repository.Path, file);
}
