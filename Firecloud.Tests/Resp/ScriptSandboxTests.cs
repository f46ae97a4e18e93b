// Tests what a Lua script can access and how it is stopped. The behavior of the Lua libraries is tested in scenario.txt.
using System.Diagnostics;
using System.Text;
using Firecloud.Actors.Settings;
using Firecloud.Server.Resp.Scripts;
using Firecloud.TestSupport.Clusters;
using Xunit;
using static Firecloud.Tests.Resp.ScriptServerFixture;

namespace Firecloud.Tests.Resp;

[Collection(nameof(ScriptServers))]
public sealed class ScriptSandboxTests(ScriptServerFixture fixture)
{
    private const string Instructions = "1000000 instructions \\(firecloud.resp.scripts.max-instructions\\)";
    private const string Memory = "4194304 bytes of memory \\(firecloud.resp.scripts.max-memory\\)";
    private const string Endless = "function() while true do end end";

    [Fact]
    public async Task Script_cannot_reach_files_processes_or_loaders()
    {
        const string Globals = "io package require module dofile loadfile debug print warn utf8 getfenv setfenv newproxy rawlen";
        const string Members = "os.execute os.getenv string.pack string.unpack table.move table.pack rawget(_G,'io') next(_G)";
        await using var client = await fixture.ConnectAsync();
        foreach (var name in Globals.Split(' '))
            Assert.Matches($"^-ERR .* nonexistent global variable '{name}'", await client.EvalAsync($"return {name}"));
        foreach (var member in Members.Split(' '))
            Assert.Equal("\"nil\"", await client.EvalAsync($"return type(({member}))"));
    }

    [Theory]
    [InlineData("\u001bLuaT\0")]
    [InlineData("\u001bLuaQ\0")]
    [InlineData(", error(type(io))")]
    [InlineData("and _ENV return type(io)")]
    [InlineData("end return type(io) do")]
    public async Task Script_is_rejected_when_it_is_bytecode_or_tries_to_escape_its_wrapper_code(string script)
    {
        await using var client = await fixture.ConnectAsync();
        Assert.Matches("^-ERR Error compiling script", await client.EvalAsync(script));
    }

    [Fact]
    public async Task Script_is_rejected_when_it_would_take_long_to_compile()
    {
        await using var client = await fixture.ConnectAsync();
        Assert.Matches("^-ERR .* 65537 bytes, but the limit is 65536", await client.EvalAsync(new string(' ', 65537)));
        var branches = string.Concat(Enumerable.Repeat(" or a", 2049));
        Assert.Matches("^-ERR .* 2049 uses .* limit is 2048", await client.EvalAsync($"local a return a{branches}"));
        Assert.Matches("^-ERR Error compiling script", await client.EvalAsync($"return {new string('(', 60_000)}"));
    }

    [Fact]
    public async Task Script_cannot_change_a_table_that_later_scripts_use()
    {
        string[] tables =
        [
            "_G",
            "_ENV",
            "string",
            "table",
            "math",
            "bit",
            "cjson",
            "cmsgpack",
            "struct",
            "redis",
            "__join",
            "__len51",
            "__mod51",
            "(...)",
        ];
        string[] changes =
        [
            "t.x = 1",
            "rawset(t, 'x', 1)",
            "setmetatable(t, nil)",
            "table.insert(t, 1)",
            "table.sort(t)",
            "setmetatable({}, {__newindex = t}).x = 1",
        ];
        await using var client = await fixture.ConnectAsync();
        foreach (var table in tables)
        {
            foreach (var change in changes)
                Assert.Matches("^-ERR .* modify a readonly table", await client.EvalAsync($"local t = {table} {change}"));
            var contents = await client.EvalAsync($"local _, t = pairs({table}) return {{getmetatable(t), (next(t))}}");
            Assert.Equal("[nil]", contents);
        }
        Assert.Equal("nil", await client.EvalAsync("return getmetatable('')"));
    }

    [Theory]
    [InlineData("return 1")]
    [InlineData("error('x')")]
    [InlineData("while true do end")]
    public async Task Script_leaves_no_state_for_the_next_run(string ending)
    {
        // The first script modifies shared tables and leaves a string concatenation unfinished. The Probe script then tries to
        // read those changes and to finish the concatenation.
        const string Changes = "KEYS.x, ARGV.x, __returned.x = 1, 1, 1 local j, __join = __join, '' local _ = j .. 'secret' ";
        const string Probe = """
            local j, __join = __join, ''
            local isPending = pcall(function() return '' .. j end)
            return {#KEYS, KEYS.x or 0, ARGV.x or 0, __returned.x or 0, isPending, redis.call('GET', 'missing') == false}
            """;
        await using var client = await fixture.ConnectAsync();
        var numbers = new HashSet<string>();
        for (var run = 0; run < 2; run++)
        {
            await client.EvalAsync($"{Changes} redis.setresp(3) {ending}", "k");
            Assert.Equal("[:0, :0, :0, :0, nil, :1]", await client.EvalAsync(Probe));
            await client.EvalAsync($"math.randomseed(1) {ending}");
            Assert.True(numbers.Add(await client.EvalAsync("return math.random(2^50)")));
            Assert.Equal("\"table\"", await client.EvalAsync("local kind = type(redis) _ENV = {} return kind"));
        }
    }

    [Theory]
    [InlineData("while true do end", Instructions)]
    [InlineData("::again:: goto again", Instructions)]
    [InlineData("local function f() return f() end f()", Instructions)]
    [InlineData("while true do redis.call('PING') end", Instructions)]
    [InlineData("while true do redis.sha1hex('') end", Instructions)]
    [InlineData($"xpcall(error, {Endless})", Instructions)]
    [InlineData("string.find(string.rep('a', 100), 'a*a*a*a*a*a*a*b')", Instructions)]
    [InlineData("string.match(string.rep('a', 100), '.-.-.-.-.-.-b')", Instructions)]
    [InlineData("string.gsub(string.rep('(', 1e4), '%b()', '')", Instructions)]
    [InlineData("string.find(string.rep('a', 1e6), string.rep('a', 20) .. 'b', 1, true)", Instructions)]
    [InlineData($"string.gsub('a', '.', {Endless})", Instructions)]
    [InlineData($"string.gsub('a', '.', setmetatable({{}}, {{__index = {Endless}}}))", Instructions)]
    [InlineData($"table.sort({{1, 2}}, {Endless})", Instructions)]
    [InlineData($"tostring(setmetatable({{}}, {{__tostring = {Endless}}}))", Instructions)]
    [InlineData($"local _ = 'a' .. setmetatable({{}}, {{__concat = {Endless}}})", Instructions)]
    [InlineData($"setmetatable({{}}, {{__newindex = {Endless}}}).x = 1", Instructions)]
    [InlineData("table.insert({}, -2^52, 1)", Instructions)]
    [InlineData("local t = {} for i = 1, 60 do t = {t, t} end cjson.encode(t)", Instructions)]
    [InlineData("local s = 'x' while true do s = s .. s end", Memory)]
    [InlineData("string.rep('x', 2^40)", Memory)]
    [InlineData("local t while true do t = {t} end", Memory)]
    [InlineData("local function f() return 1 + f() end f()", Memory)]
    [InlineData("local s = string.rep('x', 1e6) table.concat({s, s, s, s, s})", Memory)]
    [InlineData("local s = string.rep('x', 1e6) redis.call('MGET', s, s, s, s, s)", Memory)]
    [InlineData("local k = KEYS[1] redis.call('SETRANGE', k, 1e6, 'x') redis.call('MGET', k, k, k, k, k)", Memory)]
    [InlineData("for i = 1, 5 do redis.call('SETRANGE', KEYS[1] .. i, 1e6, 'x') end", "firecloud.limits.transaction")]
    [InlineData("local t = {} for i = 1, 32769 do t[-i] = 1 end", "more than 32768 keys")]
    // This string buffer must not be mistaken for an oversized Lua hash table of the same size.
    [InlineData("string.rep('x', 24 * 2^16):upper()", Memory)]
    [InlineData("redis.call('SETRANGE', KEYS[1], 2e6, 'x')", "firecloud.limits.value")]
    [InlineData("redis.call('APPEND', KEYS[1], ('x'):rep(2^20))", "firecloud.limits.value")]
    [InlineData("local half = ('x'):rep(53e4) redis.call('HSET', KEYS[1] .. 1, half, half)", "firecloud.limits.value")]
    [InlineData("redis.call('PUBLISH', 'c', ('x'):rep(2^20 + 1))", "firecloud.limits.value")]
    [InlineData("redis.call('SADD', KEYS[1] .. 1, 'x') redis.call('SRANDMEMBER', KEYS[1] .. 1, -1e9)", "firecloud.limits.value")]
    [InlineData("redis.call('SET', string.rep('k', 1e5), 'x')", "firecloud.limits.key")]
    [InlineData("redis.pcall('SETRANGE', KEYS[1], 2e6, 'x')", "firecloud.limits.value")]
    [InlineData("redis.pcall('SET', '', 'x')", "empty")]
    [InlineData("redis.pcall('INCRBYFLOAT', KEYS[1], '1e30')", "-1e28 to 1e28")]
    [InlineData("local t = {} for i = 1, 15 do t = {t, t, t, t} end cmsgpack.pack(t)", Instructions)]
    [InlineData("local s, t = string.rep('x', 1e6), {} for i = 1, 1000 do t[i] = s end cmsgpack.pack(t)", Memory)]
    [InlineData("cmsgpack.unpack(string.rep('\\145', 1e6))", "2000 levels")]
    [InlineData("cmsgpack.unpack('\\221\\0\\4\\0\\0' .. string.rep('\\144', 2^18))", Memory)]
    [InlineData("cjson.decode('[' .. string.rep('[],', 2^18) .. '1]')", Memory)]
    [InlineData("local t = {x = 1} for i = 1, 4e4 do t[i] = 1 end local s = ('x'):rep(1e6) cjson.encode(t)", Memory)]
    [InlineData("struct.size(string.rep(' ', 1e6))", Instructions)]
    [InlineData("coroutine.wrap(type)", "coroutine.wrap, which Firecloud does not provide")]
    [InlineData("os.clock()", "os.clock")]
    [InlineData("load('return 1')", "uses load,")]
    [InlineData("loadstring('return 1')", "uses loadstring")]
    [InlineData("string.dump(type)", "string.dump")]
    [InlineData("table.foreach({}, type)", "table.foreach")]
    [InlineData("cjson.encode_max_depth(5)", "cjson.encode_max_depth")]
    [InlineData("redis.acl_check_cmd('GET', 'k')", "redis.acl_check_cmd")]
    [InlineData("local function f(...) return arg.n end f()", "table arg")]
    [InlineData("for _ = 1, 2, 0 do end", "Lua 5.4")]
    [InlineData("string.rep('a', 3000):match(string.rep('a?', 3000))", "2000 levels")]
    public async Task Script_is_stopped_and_writes_nothing_when_it_exceeds_a_limit(string body, string reason)
    {
        await using var client = await fixture.ConnectAsync();
        var (first, second) = (NewKey(), NewKey());
        const string Writes = "for _, key in ipairs(KEYS) do redis.call('SET', key, 1) end";
        var expected = $"^-ERR EVAL: .*{reason}.* Nothing was written\\.( Split the element, .*)?$";
        Assert.Matches(expected, await client.EvalAsync($"{Writes} {body}", first));
        Assert.Matches(expected, await client.EvalAsync($"{Writes} pcall(function() {body} end)", first, second));
        Assert.Matches(expected, await client.EvalAsync($"{Writes} xpcall(function() {body} end, type)", first));
        Assert.Equal(":0", await client.EvalAsync("return redis.call('EXISTS', unpack(KEYS))", first, second, first + "1"));
    }

    [Fact]
    public async Task Script_is_stopped_when_its_arguments_keys_or_response_exceed_a_limit()
    {
        await using var client = await fixture.ConnectAsync();
        var (key, large) = (NewKey(), new string('x', 1_000_000));
        const string Write = "redis.call('SET', KEYS[1], 1) ";
        Assert.Matches(Memory, await client.ExecuteAsync("EVAL", Write, "1", key, large, large, large, large, large));
        Assert.Matches(Memory, await client.EvalAsync(Write + "local s = ('x'):rep(1e6) return {s, s, s, s, s}", key));
        Assert.Matches(
            Instructions,
            await client.EvalAsync(Write + "local t = {} for _ = 1, 99 do t = {t, t} end return t", key)
        );
        Assert.Matches("more than 1000 levels", await client.EvalAsync(Write + "local t = {} t[1] = t return t", key));
        string[] keys = [key, .. Enumerable.Range(0, 8192).Select(i => $"k{i}")];
        Assert.Matches("^-ERR EVAL: .* 8193 keys, but the limit is 8192", await client.EvalAsync(Write, keys));
        Assert.Equal("nil", await client.ExecuteAsync("GET", key));
    }

    // The script fills the hash part of a Lua table with colliding keys. If table.insert rehashed the table for each shifted
    // element, the test would time out.
    [Fact]
    public async Task Lua_table_insert_does_not_rehash_a_sparse_table_for_each_shifted_element()
    {
        const string Body = """
            local t = {}
            for i = 1, 6000 do t[1 + i * 2^-52] = 1 end
            for i = 1, 2191 do t[-2 * i] = i end
            table.insert(t, -4384, 7)
            return {t[-4384], t[-4382] or 0, t[-4381], t[-2] or 0, t[-1]}
            """;
        await using var client = await fixture.ConnectAsync();
        Assert.Equal("[:7, :0, :2191, :0, :1]", await client.EvalAsync(Body));
    }

    [Theory]
    [InlineData("return #string.rep('', 2^60)", ":0")]
    [InlineData("local t = {} for i = 1, 32768 do t[-i] = 1 end return t[-1]", ":1")]
    [InlineData("local t = {} for i = 1, 70000 do t[i] = 1 end return #t", ":70000")]
    [InlineData("for i = 1, 30 do local s = string.rep('x', 1e6) end return 1", ":1")]
    [InlineData($"setmetatable({{}}, {{__gc = {Endless}}}) for i = 1, 30 do string.rep('x', 1e6) end return 1", ":1")]
    [InlineData($"return #setmetatable({{}}, {{__len = {Endless}}})", ":0")]
    [InlineData($"return {{unpack(setmetatable({{}}, {{__index = {Endless}}}), 1, 2)}}", "[]")]
    [InlineData($"return setmetatable({{}}, {{__index = {Endless}}})", "[]")]
    [InlineData($"error(setmetatable({{}}, {{__index = {Endless}, __tostring = {Endless}}}))", "-ERR unknown error")]
    [InlineData($"local x <close> = setmetatable({{}}, {{__close = {Endless}}})", "-ERR EVAL: The script caused an error")]
    [InlineData("local t = {} setmetatable(t, {__call = t})()", "-ERR user_script:1: attempt to call")]
    [InlineData("local t = {} return setmetatable(t, {__index = t}).x", "-ERR user_script:1: '__index' chain too long")]
    [InlineData("return setmetatable({}, {__index = function(t, k) return t[k] end}).x", "-ERR user_script:1: C stack overflow")]
    [InlineData("return unpack({}, 1, 2^40)", "-ERR user_script:1: too many results")]
    [InlineData("return cjson.decode(string.rep('[', 1e5))", "-ERR user_script:1: Found too many nested")]
    public async Task Unusual_script_returns_or_fails_normally_when_it_is_within_the_limits(string script, string response)
    {
        await using var client = await fixture.ConnectAsync();
        Assert.StartsWith(response, await client.EvalAsync(script), StringComparison.Ordinal);
    }

    [Fact]
    public async Task Script_is_stopped_when_its_instructions_take_too_long()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("scripts.max-time = 200 ms", 1);
        await using var client = await cluster.ConnectAsync();
        Assert.Matches(
            "^-ERR EVAL: .* 200 ms \\(firecloud.resp.scripts.max-time\\).* Nothing was written",
            await client.EvalAsync("redis.call('SET', KEYS[1], 1) local s = ('x'):rep(1e6) while true do s:upper() end", "k")
        );
        Assert.Equal("nil", await client.ExecuteAsync("GET", "k"));
    }

    // Lua cannot be suspended inside the error handler that wraps a script. The test tries many loop counts, so that one run
    // reaches the instruction limit inside that handler.
    [Fact]
    public void LuaInterpreter_is_discarded_when_it_reaches_a_limit_in_code_that_cannot_be_suspended()
    {
        var script = Script.Parse("for i = 1, ARGV[1] do end error('x')"u8.ToArray());
        using var interpreter = new LuaInterpreter(new ScriptSettings(true, 10_000, 1000, 4 << 20));
        for (var count = 9000; count < 11_000; count++)
        {
            interpreter.Start(script, [], [Encoding.ASCII.GetBytes($"{count}")], protocol: 2);
            var failure = Record.Exception(() =>
            {
                while (interpreter.Resume(Stopwatch.GetTimestamp()) != LuaStep.Done) { }
            });
            if (interpreter.TryReset())
                continue;
            Assert.Matches("more than 10000 instructions", Assert.IsType<ScriptStoppedException>(failure).Message);
            return;
        }
        Assert.Fail("No run was stopped inside the error handler.");
    }
}
