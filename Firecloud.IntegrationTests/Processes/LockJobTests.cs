using Firecloud.Client;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Processes;

/// <summary>
/// Checks that the lock command starts a program as a shell would, and holds the lock until all processes of the program have
/// exited.
/// </summary>
public sealed class LockJobTests(CliFixture cli) : IClassFixture<CliFixture>
{
    [Theory]
    [InlineData("TERM", 143)]
    [InlineData("HUP", 129)]
    [Trait("Category", "Extended")]
    public async Task Lock_is_not_released_until_a_signaled_child_process_finishes_its_cleanup(string signal, int code)
    {
        using var job = cli.Start(
            """
            echo 'trap "echo cleaning; read x; exit" TERM HUP; echo pid $$; for i in $(seq 40); do sleep 1; done' > step
            exec $FC lock cleanup -- sh -c 'sh step; true'
            """
        );
        var step = await job.ReadAfterAsync("pid ");
        await job.SignalAsync(signal);
        await job.ReadAfterAsync("cleaning");
        Assert.NotNull(await cli.Client.GetAsync(StoreKey.ForLock("cleanup")));
        await job.TypeAsync("\n");
        Assert.Equal(code, await job.ExitCodeAsync());
        Assert.False(IsRunning(step));
        Assert.Null(await cli.Client.GetAsync(StoreKey.ForLock("cleanup")));
    }

    [ConditionalFact(Needs.Setsid)]
    public async Task Lock_command_kills_the_leftover_processes_of_its_program_but_no_unrelated_process()
    {
        using var job = cli.Start(
            """
            cat <&0 > /dev/null & echo reader $!
            exec $FC lock leftover --grace 0 -- sh -c 'trap "" TERM; sleep 40 & a=$!; setsid sleep 40 & echo pids $a $!; exit 7'
            """
        );
        var reader = await job.ReadAfterAsync("reader ");
        var leftovers = (await job.ReadAfterAsync("pids ")).Split(' ');
        Assert.Equal(7, await job.ExitCodeAsync());
        Assert.DoesNotContain(leftovers, IsRunning);
        Assert.True(IsRunning(reader));
        await Command.RunAsync(Command.Kill(reader));
    }

    [ConditionalFact(Needs.Setsid)]
    public async Task Lock_command_kills_detached_child_processes_when_the_lock_is_lost()
    {
        using var job = cli.Start("exec $FC lock lost --lease 3 -- sh -c '(setsid sleep 40 & echo pid $!); sleep 40'");
        var orphan = await job.ReadAfterAsync("pid ");
        await cli.Client.DeleteAsync(StoreKey.ForLock("lost"));
        var code = await job.ExitCodeAsync();
        Assert.Equal((4, false), (code, IsRunning(orphan)));
    }

    [Fact]
    public async Task Lock_kills_the_running_program_when_the_firecloud_process_is_killed()
    {
        // Firecloud arms its watchdog just after it starts the program, and the test must not kill firecloud before then. The
        // program therefore suspends itself first. Firecloud resumes it only after arming the watchdog, so any output proves that
        // the watchdog is armed.
        using var job = cli.Start("exec $FC lock killed -- sh -c 'kill -TSTP $$; sleep 120 & echo pid $!; wait'");
        var step = await job.ReadAfterAsync("pid ");
        await job.SignalAsync("KILL");
        await Polling.UntilAsync(() => !IsRunning(step), "The program outlived the firecloud process.");
    }

    [Fact, Trait("Category", "Extended")]
    public async Task Lock_command_uses_shell_conventions_for_PATH_lookup_and_exit_codes()
    {
        var result = await cli.RunAsync(
            """
            echo 'echo local "$@"' > uname; cp uname only-here; cp uname plain; chmod +x uname only-here
            $FC lock path -- uname
            PATH=":$PATH" $FC lock path -- only-here; echo $?
            $FC lock path -- ./plain; echo $?
            $FC lock path -- ./only-here --help /h '' -- @plain --wait
            """
        );
        Assert.Equal("Linux\n127\n126\nlocal --help /h  -- @plain --wait\n", result.Output);
    }

    [Theory]
    [InlineData("$FC")]
    [InlineData("bash $SCRIPT")]
    [Trait("Category", "Extended")]
    public async Task Lock_command_passes_the_environment_and_resource_limits_to_its_program(string firecloud)
    {
        var info = cli.Script(
            $$"""
            umask 027; ulimit -Sn 500; trap '' USR1; exec 7< /dev/null
            export BINARY=$'\xff' root=mine FIRECLOUD_SERVERS=$FIRECLOUD_NODES
            node=$FIRECLOUD_NODES; unset FIRECLOUD_NODES
            echo 'umask; cat /proc/self/limits; grep -E "^Sig(Ign|Blk)" /proc/self/status
                # The .NET runtime briefly opens such files without O_CLOEXEC, so any child process can inherit one.
                find /proc/self/fd -type l ! -lname "/proc/*" ! -lname "/sys/*" ! -lname "*.dll" -printf "%f\n"
                env | grep -avE "^(_|SHLVL|FIRECLOUD_LOCK_TOKEN)=" | sort' > state
            bash state > direct
            {{firecloud}} lock state --node $node -- bash state > locked
            grep -c -a -e ^0027 -e ^root=mine direct; LC_ALL=C comm -3 --nocheck-order direct locked
            """
        );
        info.Environment["SCRIPT"] = Path.Combine(Command.Root, "scripts", "firecloud");
        info.Environment["FIRECLOUD_DLL"] = Command.HostDll;
        var result = await Command.RunAsync(info);
        Assert.True(result is { ExitCode: 0, Output: "2\n" }, $"{result}");
    }

    [ConditionalFact(Needs.Script)]
    public async Task Lock_command_preserves_terminal_input_and_Ctrl_C_handling()
    {
        using var terminal = cli.Start(
            """
            cat > caller <<'END'
            trap 'echo caller interrupted' INT
            $FC lock terminal -- sh -c 'echo reading; read a; echo "got $a"; read a'
            echo "code $?"; read b; echo "then $b"
            END
            SHELL=/bin/sh exec script -qec 'exec bash caller' /dev/null
            """
        );
        await terminal.ReadAfterAsync("reading");
        await terminal.TypeAsync("one\n");
        Assert.Equal("one", await terminal.ReadAfterAsync("got "));
        await terminal.TypeAsync("\u0003");
        await terminal.ReadAfterAsync("caller interrupted");
        Assert.Equal("130", await terminal.ReadAfterAsync("code "));
        await terminal.TypeAsync("two\n");
        Assert.Equal("two", await terminal.ReadAfterAsync("then "));
        Assert.Null(await cli.Client.GetAsync(StoreKey.ForLock("terminal")));
    }

    private static bool IsRunning(string pid)
    {
        try
        {
            return !File.ReadAllText($"/proc/{pid}/stat").Contains(") Z ", StringComparison.Ordinal);
        }
        catch (IOException)
        {
            return false;
        }
    }
}
