// Tests malicious Lua scripts and inputs that try to evade a limit, delay other users or leak memory.
using System.Buffers;
using System.Diagnostics;
using System.Runtime.CompilerServices;
using System.Text;
using Firecloud.Actors.Settings;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;
using Firecloud.Server.Resp.Scripts;
using MessagePack;
using Xunit;
using static Firecloud.Tests.Resp.ScriptServerFixture;

namespace Firecloud.Tests.Resp;

[Collection(nameof(ScriptServers))]
public sealed class ScriptAbuseTests(ScriptServerFixture fixture)
{
    private static readonly ScriptSettings Settings = new(true, 10_000, 1000, 4 << 20);

    [Theory]
    [InlineData("f()")]
    [InlineData("pcall(f)")]
    public async Task Script_writes_nothing_when_a_library_function_cannot_grow_the_stack(string call)
    {
        const string Setup = "redis.call('SET', KEYS[1], 1) local function f(...) return 1 + f(unpack({}, 1, 7999)) end ";
        await using var client = await fixture.ConnectAsync();
        var key = NewKey();
        Assert.Matches("max-memory.* Nothing was written", await client.EvalAsync(Setup + call, key));
        Assert.Equal("nil", await client.ExecuteAsync("GET", key));
    }

    [Fact]
    public void Script_stays_within_its_memory_limit_while_it_unpacks_a_map_with_integer_keys()
    {
        const int Count = 300_000;
        var map = new ArrayBufferWriter<byte>();
        var writer = new MessagePackWriter(map);
        writer.WriteMapHeader(Count);
        for (var key = 1; key <= Count; key++)
        {
            writer.Write(key);
            writer.Write(true);
        }
        writer.Flush();
        using var interpreter = new LuaInterpreter(Settings with { MaxInstructions = int.MaxValue });
        interpreter.Start(Script.Parse("cmsgpack.unpack(ARGV[1])"u8.ToArray()), [], [map.WrittenSpan.ToArray()], protocol: 2);

        var error = Assert.Throws<ScriptStoppedException>(() =>
        {
            while (interpreter.Resume(Stopwatch.GetTimestamp()) != LuaStep.Done) { }
        });

        Assert.Contains("max-memory", error.Message, StringComparison.Ordinal);
        Assert.InRange(interpreter.MemoryBytes - interpreter.Buffer.Capacity, 0, Settings.MaxMemoryBytes);
    }

    [Theory]
    [InlineData("local _ = t.x")]
    [InlineData("t.x = 1")]
    public async Task Instruction_limit_counts_each_step_through_a_Lua_metatable_chain(string access)
    {
        const string Chain = "local t = {} for i = 1, 90 do t = setmetatable({}, {__index = t, __newindex = t}) end ";
        await using var client = await fixture.ConnectAsync();
        Assert.Equal("nil", await client.EvalAsync(Chain + access));
        Assert.Matches("max-instructions", await client.EvalAsync($"{Chain} for i = 1, 10000 do {access} end"));
    }

    [Theory]
    [InlineData("0xe--\"\n")]
    [InlineData("0XE--'\n")]
    public void Lua_branch_limit_applies_even_when_a_comment_follows_a_hex_number(string number) =>
        Assert.Contains("2049 uses", GetRefusal($"local a = {number} return a{Repeat(" or a", 2049)}"), StringComparison.Ordinal);

    [Theory]
    [InlineData("local a, b --[[=)]], c ")]
    [InlineData("return function(a, b, c) ")]
    [InlineData("for a, b, c in x do ")]
    public void Lua_script_is_rejected_when_it_declares_too_many_variables(string declaration)
    {
        Assert.Contains("but the limit is 2048. Use a table.", GetRefusal(Repeat(declaration, 683)), StringComparison.Ordinal);
        Script.Parse(Encoding.ASCII.GetBytes(Repeat(declaration, 400)));
    }

    [Theory]
    [InlineData("return 1", 1000, false)]
    [InlineData("return 1", 200_000, true)]
    [InlineData("ARGV[1]:rep(200)", 1000, true)]
    public void LuaInterpreter_reports_the_large_objects_of_the_current_run(string text, int argumentBytes, bool expected)
    {
        var script = Script.Parse(Encoding.ASCII.GetBytes(text));
        using var interpreter = new LuaInterpreter(Settings);
        interpreter.Start(script, [], [new byte[argumentBytes]], protocol: 2);
        while (interpreter.Resume(sliceStartedAt: 0) != LuaStep.Done) { }
        Assert.Equal(expected, interpreter.HasLargeObjects);
        Assert.True(interpreter.TryReset());
        interpreter.Start(script, [], [], protocol: 2);
        Assert.False(interpreter.HasLargeObjects);
    }

    [Fact]
    public async Task LuaInterpreter_survives_garbage_collections_during_its_callbacks()
    {
        using var interpreter = new LuaInterpreter(Settings with { MaxInstructions = int.MaxValue });
        interpreter.Start(Script.Parse("while true do local _ = {math.abs(1)} end"u8.ToArray()), [], [], protocol: 2);
        var collections = Task.Factory.StartNew(
            () => Enumerable.Range(0, 100).ToList().ForEach(_ => GC.Collect(0)),
            CancellationToken.None,
            TaskCreationOptions.LongRunning,
            TaskScheduler.Default
        );
        while (!collections.IsCompleted)
            Assert.Equal(LuaStep.Paused, interpreter.Resume(Stopwatch.GetTimestamp()));
        await collections;
    }

    [Theory]
    [InlineData("return #cjson.encode(cjson.decode('[' .. ('1.5,'):rep(20000) .. '1]'))", ":80003\r\n")]
    [InlineData("return select(2, ('a'):rep(50000):gsub('.', '%0b'))", ":50000\r\n")]
    [InlineData("return (pcall(cjson.decode, '[' .. ('1,'):rep(20000)))", "$-1\r\n")]
    public void Library_function_that_outlasts_its_time_slice_is_suspended_and_gives_the_same_result(string text, string response)
    {
        using var interpreter = new LuaInterpreter(Settings with { MaxInstructions = 1_000_000 });
        interpreter.Start(Script.Parse(Encoding.ASCII.GetBytes(text)), [], [], protocol: 2);
        var pauses = 0;
        while (interpreter.Resume(sliceStartedAt: 0) != LuaStep.Done)
            pauses++;
        Assert.Equal(response, Encoding.ASCII.GetString(interpreter.Buffer.Span));
        Assert.InRange(pauses, 50, 5000);
    }

    [Fact]
    public void LuaInterpreter_leaves_no_managed_objects_when_it_is_disposed()
    {
        var interpreter = CreateAndDispose();
        GC.Collect();
        Assert.False(interpreter.IsAlive);

        [MethodImpl(MethodImplOptions.NoInlining)]
        static WeakReference CreateAndDispose()
        {
            using var disposed = new LuaInterpreter(Settings);
            return new(disposed);
        }
    }

    [Fact]
    public void GroupQueue_releases_the_commands_of_a_waiting_pipeline_when_its_connection_ends()
    {
        var queue = new GroupQueue(new TransactionContext(() => 0, () => 0, () => new SizeLimits(100, 100), () => null), 1000);
        Assert.NotNull(queue.Add(CreatePipeline(out _)));
        var waiting = CreatePipeline(out var command);
        Assert.Null(queue.Add(waiting));
        waiting.Cancel();
        GC.Collect();
        Assert.False(command.IsAlive);
        GC.KeepAlive(queue);

        [MethodImpl(MethodImplOptions.NoInlining)]
        static Pipeline CreatePipeline(out WeakReference command)
        {
            var created = new AtomicCommand { Keys = { new KeyUse(new Key("k"), MayWrite: true, NeedsValue: true) } };
            command = new WeakReference(created);
            return new IdlePipeline(created);
        }
    }

    private static string Repeat(string text, int count) => string.Concat(Enumerable.Repeat(text, count));

    private static string GetRefusal(string script) =>
        Assert.Throws<ScriptStoppedException>(() => Script.Parse(Encoding.ASCII.GetBytes(script))).Message;

    private sealed class IdlePipeline(AtomicCommand command) : Pipeline([command], priority: 1)
    {
        public override void Complete() => Assert.Fail("The pipeline has not run.");
    }
}
