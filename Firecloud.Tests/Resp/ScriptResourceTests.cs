// Tests that the limits of a script count the memory and the time that it really takes.
using System.Diagnostics;
using System.Text;
using Firecloud.Actors.Settings;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Scripts;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Resp;

public sealed class ScriptResourceTests
{
    private const int MiB = 1 << 20;

    private static readonly ScriptSettings Settings = new(true, 1_000_000, 1000, 4 * MiB);

    // The script keeps every 50th string, which is less than a fifth of the limit, and then needs one large block.
    [Fact]
    public void Memory_limit_counts_the_gaps_between_the_objects_of_a_script()
    {
        const string Text = """
            local t = {}
            for i = 1, 3000 do t[i] = ('x'):rep(1000) end
            for i = 1, 3000 do t[i] = i % ARGV[1] == 0 and t[i] end
            return #('x'):rep(1e6)
            """;
        Assert.Equal(":1000000\r\n", Run(Text, "5000"));
        Assert.Matches("max-memory", Assert.Throws<ScriptStoppedException>(() => Run(Text, "50")).Message);
    }

    [Theory]
    [InlineData("local t = {} for i = 1, 1e5 do t[i] = i end")]
    [InlineData("local s = ('x'):rep(1e6) return {s, s, s}")]
    [InlineData("local s = ('x'):rep(1e5) redis.call('MGET', s, s, s, s, s, s, s, s, s, s, s, s, s, s, s, s, s, s, s, s)")]
    public void Script_is_charged_before_its_time_slice_ends_and_before_it_copies_arguments(string text)
    {
        using var interpreter = Start(text, meter: new Quota(MiB + (MiB / 2)));
        var allocatedBefore = GC.GetAllocatedBytesForCurrentThread();

        Assert.Throws<OperationCanceledException>(() =>
        {
            if (interpreter.Resume(Stopwatch.GetTimestamp() + (3600 * Stopwatch.Frequency)) == LuaStep.Call)
                interpreter.TakeCommand();
        });

        Assert.InRange(GC.GetAllocatedBytesForCurrentThread() - allocatedBefore, 0, MiB / 2);
    }

    [Fact]
    public async Task Script_whose_state_and_buffer_together_exceed_the_memory_of_all_clients_gets_an_error_and_is_not_evicted()
    {
        const string Text = "local t = {} for i = 1, 6 do t[i] = ('x'):rep(1e6) end return t";
        await using var cluster = await InProcessCluster.StartWithRespAsync("memory = 10 MiB", "", [1]);
        await using var client = await cluster.ConnectAsync();

        Assert.Matches("^-ERR .*max-memory", await client.ExecuteAsync("EVAL", Text, "0"));

        Assert.Equal(":4000000", await client.EvalAsync("return #('x'):rep(4e6)"));
    }

    [Fact]
    public void LuaInterpreter_returns_the_pages_of_a_script_when_it_is_reset()
    {
        using var interpreter = Start("local s = ('x'):rep(1e6) return {s, s, s}");
        Complete(interpreter);
        Assert.InRange(interpreter.MemoryBytes, 4_000_000, 8 * MiB);

        Assert.True(interpreter.TryReset());

        Assert.InRange(interpreter.MemoryBytes, 0, LuaInterpreter.MaxIdleBytes);
    }

    // Every time slice has already ended when it starts, so the script pauses whenever it looks at the clock.
    [Theory]
    [InlineData("table.insert(t, 1, 'new') return {#t, t[1], t[2], t[#t]}", "*4 :7001 $3 new :1 :7000")]
    [InlineData("return {table.remove(t, 1), #t, t[1], t[#t]}", "*4 :1 :6999 :2 :7000")]
    [InlineData("t[-5] = 5 table.insert(t, -99, 9) return {t[-99], t[-5] or 0, t[-4], t[1] or 0, t[2]}", "*5 :9 :0 :5 :0 :1")]
    [InlineData("return select('#', unpack(t))", ":7000")]
    public void Table_function_is_suspended_when_its_time_slice_ends(string text, string response)
    {
        // The call of redis.call separates the preparation from the part whose pauses are counted.
        using var interpreter = Start($"local t = {{}} for i = 1, 7000 do t[i] = i end redis.call('PING') {text}");
        Assert.Equal(LuaStep.Call, Complete(interpreter));
        interpreter.TakeCommand();
        interpreter.Buffer.Write(":1\r\n"u8);
        var largestCharge = 0L;
        for (var step = LuaStep.Paused; step != LuaStep.Done; )
        {
            var instructions = interpreter.Instructions;
            step = interpreter.Resume(sliceStartedAt: 0);
            largestCharge = Math.Max(largestCharge, interpreter.Instructions - instructions);
        }

        Assert.Equal(response, Encoding.ASCII.GetString(interpreter.Buffer.Span).ReplaceLineEndings(" ").Trim());
        Assert.InRange(largestCharge, 1, 1500);
    }

    [Fact]
    public void Script_may_move_more_table_elements_than_it_may_run_instructions() =>
        Assert.Equal(":1\r\n", Run("local t = {} for i = 1, 2000 do table.insert(t, 1, i) end return t[2000]"));

    [Fact]
    public void Unpack_one_is_charged_only_for_the_value_that_it_reads()
    {
        const string Text = """
            local packed, offset, count = cmsgpack.pack('0123456789'):rep(10000), 0, 0
            while offset ~= -1 do offset, count = cmsgpack.unpack_one(packed, offset), count + 1 end
            return count
            """;
        Assert.Equal(":10000\r\n", Run(Text));
    }

    [Fact]
    public async Task Script_gets_an_error_instead_of_an_eviction_when_it_needs_more_than_all_clients_may_use()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("memory = 8 MiB", 1);
        await using var client = await cluster.ConnectAsync();

        var response = await client.EvalAsync(AbusiveScripts.KeepScatteredStrings);

        Assert.Matches("^-ERR .* more than 7864320 bytes .*firecloud.resp.memory", response);
        Assert.Equal($"\"{new string('x', 200_000)}\"", await client.EvalAsync("return ('x'):rep(2e5)"));
    }

    [Fact]
    public async Task Waiting_script_is_charged_and_is_freed_as_soon_as_its_client_is_evicted()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync(RespFairnessTests.EndlessScripts, 1);
        await using var client = await cluster.ConnectAsync();
        Assert.Equal(":1", await client.EvalAsync("return 1"));
        var server = cluster.Resp(0);
        var account = server.Clients.Active.Single().Account;
        await client.SendAsync(RespClient.EncodeCommand("EVAL", "local s = ('x'):rep(2e6) while true do end", "0"));
        await Polling.UntilAsync(() => account.Usage > 2_000_000);
        using var occupation = await RespFairnessTests.OccupyAsync(server.Context.Work);
        await Polling.UntilAsync(() => server.Context.Work.Count == 1);
        var run = Assert.IsType<ScriptRun>(account.Reclaimable);
        Assert.InRange(run.InterpreterBytes, 1, account.Usage);

        account.Evict();

        Assert.Equal(0, run.InterpreterBytes);
    }

    private static LuaInterpreter Start(string text, string argument = "", IScriptMeter? meter = null)
    {
        var interpreter = new LuaInterpreter(Settings);
        interpreter.Start(Script.Parse(Encoding.ASCII.GetBytes(text)), [], [Encoding.ASCII.GetBytes(argument)], 2, meter);
        return interpreter;
    }

    private static string Run(string text, string argument = "")
    {
        using var interpreter = Start(text, argument);
        Complete(interpreter);
        return Encoding.ASCII.GetString(interpreter.Buffer.Span);
    }

    private static LuaStep Complete(LuaInterpreter interpreter)
    {
        var step = LuaStep.Paused;
        while (step == LuaStep.Paused)
            step = interpreter.Resume(Stopwatch.GetTimestamp());
        return step;
    }

    private sealed class Quota(long maxBytes) : IScriptMeter
    {
        public bool TryCharge(long interpreterBytes) => interpreterBytes <= maxBytes;
    }
}
