// Tests the inputs with which a script could evade a limit, delay other users or leave memory behind.
using System.Reflection;
using System.Runtime.CompilerServices;
using System.Text;
using Firecloud.Actors.Settings;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Scripts;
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

    [Theory]
    [InlineData("local _ = t.x")]
    [InlineData("t.x = 1")]
    public async Task Script_is_charged_instructions_for_each_link_of_a_metatable_chain(string access)
    {
        const string Chain = "local t = {} for i = 1, 90 do t = setmetatable({}, {__index = t, __newindex = t}) end ";
        await using var client = await fixture.ConnectAsync();
        Assert.Equal("nil", await client.EvalAsync(Chain + access));
        Assert.Matches("max-instructions", await client.EvalAsync($"{Chain} for i = 1, 10000 do {access} end"));
    }

    [Theory]
    [InlineData("0xe--\"\n")]
    [InlineData("0XE--'\n")]
    public void Translate_counts_the_branches_when_a_comment_follows_a_hexadecimal_number(string number) =>
        Assert.Contains("2049 uses", GetRefusal($"local a = {number} return a{Repeat(" or a", 2049)}"), StringComparison.Ordinal);

    [Theory]
    [InlineData("local a, b --[[=)]], c ")]
    [InlineData("return function(a, b, c) ")]
    [InlineData("for a, b, c in x do ")]
    public void Translate_refuses_a_script_when_it_declares_too_many_variables(string declaration)
    {
        Assert.Contains("but the limit is 2048. Use a table.", GetRefusal(Repeat(declaration, 683)), StringComparison.Ordinal);
        Script.Translate(Encoding.ASCII.GetBytes(Repeat(declaration, 400)));
    }

    [Theory]
    [InlineData("return 1", 1000, false)]
    [InlineData("return 1", 200_000, true)]
    [InlineData("ARGV[1]:rep(200)", 1000, true)]
    public void LuaInterpreter_reports_the_large_objects_of_the_current_run(string text, int argumentBytes, bool expected)
    {
        var script = Script.Translate(Encoding.ASCII.GetBytes(text));
        using var interpreter = new LuaInterpreter(Settings);
        interpreter.Start(script, [], [new byte[argumentBytes]], protocol: 2);
        while (interpreter.Resume() != LuaStep.Done) { }
        Assert.Equal(expected, interpreter.HasLargeObjects);
        Assert.True(interpreter.TryReset());
        interpreter.Start(script, [], [], protocol: 2);
        Assert.False(interpreter.HasLargeObjects);
    }

    [Fact]
    public void LuaInterpreter_leaves_no_managed_objects_when_it_is_disposed()
    {
        var thread = CreateAndDispose();
        GC.Collect();
        Assert.False(thread.IsAlive);

        [MethodImpl(MethodImplOptions.NoInlining)]
        static WeakReference CreateAndDispose()
        {
            using var interpreter = new LuaInterpreter(Settings);
            return new(
                typeof(LuaInterpreter).GetField("_thread", BindingFlags.Instance | BindingFlags.NonPublic)!.GetValue(interpreter)
            );
        }
    }

    [Fact]
    public async Task KeyCommitQueue_releases_a_waiting_transaction_when_its_connection_ends()
    {
        var (queue, key) = (fixture.Cluster.Resp(0).KeyCommits, new Key(Encoding.UTF8.GetBytes(NewKey())));
        var gate = new TaskCompletionSource<OperationResult?>(TaskCreationOptions.RunContinuationsAsynchronously);
        var blocker = queue.RunAsync(new Flow("boss"), key, true, (_, _, _) => new(gate.Task));
        using var termination = new CancellationTokenSource();
        var (waiting, arguments) = Enqueue();
        await termination.CancelAsync();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => waiting.WaitAsync(TimeSpan.FromSeconds(30)));
        // The wait must not block, because this code may be running on the stack of the method that has been canceled.
        await RespFairnessTests.UntilAsync(IsCollected);
        gate.SetResult(null);
        await blocker;

        bool IsCollected()
        {
            GC.Collect();
            return !arguments.IsAlive;
        }

        [MethodImpl(MethodImplOptions.NoInlining)]
        (Task, WeakReference) Enqueue()
        {
            var value = new byte[1000];
            return (
                queue.RunAsync(
                    new Flow("boss"),
                    key,
                    true,
                    (_, _, run) => new(run(key, Operation.Put(value))),
                    termination.Token
                ),
                new(value)
            );
        }
    }

    private static string Repeat(string text, int count) => string.Concat(Enumerable.Repeat(text, count));

    private static string GetRefusal(string script) =>
        Assert.Throws<ScriptStoppedException>(() => Script.Translate(Encoding.ASCII.GetBytes(script))).Message;
}
