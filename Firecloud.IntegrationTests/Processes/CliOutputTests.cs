using System.Text.Json.Nodes;
using Xunit;

namespace Firecloud.IntegrationTests.Processes;

/// <summary>Checks that client commands exit cleanly, and that stored keys and values cannot inject output lines.</summary>
public sealed class CliOutputTests(CliFixture cli) : IClassFixture<CliFixture>
{
    [Theory]
    [InlineData("INT", 130)]
    [InlineData("HUP", 129)]
    public async Task Watch_escapes_control_characters_and_exits_silently_on_a_signal(string signal, int code)
    {
        await cli.Client.PutAsync("watched\tkey", "a\ndeleted\tother\u001b[2J\\");
        using var watch = cli.Start("exec $FC watch watched");
        var line = await watch.ReadAfterAsync("set\t");
        await watch.SignalAsync(signal);
        Assert.Equal((code, ""), (await watch.ExitCodeAsync(), await watch.ErrorsAsync()));
        Assert.Equal(@"watched\tkey" + '\t' + @"a\ndeleted\tother\x1b[2J\\", line);
    }

    [Fact]
    public async Task Get_command_saves_a_startup_profile_and_prints_the_same_result_when_reusing_it()
    {
        await cli.Client.PutAsync("profiled", "v");
        var result = await cli.RunAsync("export XDG_CACHE_HOME=$PWD; $FC get profiled && $FC get profiled && ls firecloud");
        // The .NET runtime does not record a startup JIT profile on a single-core machine.
        var files = Environment.ProcessorCount > 1 ? "get.profile\n" : "";
        Assert.Equal((0, $"v\nv\n{files}", ""), (result.ExitCode, result.Output, result.Errors));
    }

    [Fact]
    public async Task Watch_command_prints_events_as_JSON_until_its_output_pipe_is_closed()
    {
        await cli.Client.PutAsync((byte[])[.. "json"u8, 0xFF], "a\nb");
        var result = await cli.RunAsync("$FC watch json --json | head -n 2; exit ${PIPESTATUS[0]}");
        Assert.True(result.ExitCode == 6, $"{result}");
        var lines = result.Output.Split('\n');
        var set = JsonNode.Parse(lines[0])!;
        Assert.Equal(("set", "anNvbv8=", "a\nb"), ((string)set["event"]!, (string)set["keyBase64"]!, (string)set["value"]!));
        Assert.Equal("""{"event":"caughtup"}""", lines[1]);
    }

    [Fact]
    public async Task Scan_and_cas_commands_escape_special_characters_in_their_output()
    {
        await cli.Client.PutAsync("scan\nkey", new byte[] { 0xFF, (byte)'\n' });
        var result = await cli.RunAsync(
            "$FC scan scan --values; $FC cas $'scan\\nkey' x --absent; $FC scan scan --values --json"
        );
        var lines = result.Output.Split('\n');
        Assert.Equal([@"scan\nkey" + '\t' + @"\xff\n", @"not swapped; current value: \xff\n"], lines[..2]);
        Assert.StartsWith("""{"key":"scan\nkey","valueBase64":"/wo=","version":""", lines[2], StringComparison.Ordinal);
    }

    [Fact, Trait("Category", "Extended")]
    public async Task Restore_rejects_a_pipe_as_the_backup_file()
    {
        var result = await cli.RunAsync("$FC backup a.backup && $FC restore --overwrite <(cat a.backup)");
        Assert.True(result.ExitCode == 2 && result.Errors.Contains("not a regular file", StringComparison.Ordinal), $"{result}");
    }

    [Fact]
    public async Task Status_command_prints_one_JSON_array_per_line_in_watch_mode()
    {
        // Skip the lines that report the node as unresponsive, because the first status query can time out on a busy machine.
        var result = await cli.RunAsync("$FC status --watch --json | grep -v -m 1 unresponsive");
        Assert.Equal("voting", (string)JsonNode.Parse(result.Output)![0]!["state"]!);
    }

    [Fact]
    public async Task Put_does_not_treat_a_value_as_a_help_option()
    {
        var result = await cli.RunAsync("$FC put help /h; $FC put help -h; echo $?");
        Assert.Equal("done\n2\n", result.Output);
        Assert.Equal("/h", (await cli.Client.GetAsync("help"))!.Text);
    }

    [Fact]
    public async Task Put_exits_silently_on_SIGTERM_while_reading_standard_input()
    {
        using var put = cli.Start("exec $FC put blocked --stdin");
        // The input exceeds the pipe's capacity, so this write completes only after the command has started reading.
        await put.TypeAsync(new string('x', 200_000));
        await put.SignalAsync("TERM");
        Assert.Equal((143, ""), (await put.ExitCodeAsync(), await put.ErrorsAsync()));
        Assert.Null(await cli.Client.GetAsync("blocked"));
    }
}
