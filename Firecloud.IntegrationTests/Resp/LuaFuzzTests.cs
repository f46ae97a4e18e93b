// A differential fuzzer for the Lua libraries. A driver script calls library functions with random and often invalid arguments,
// and returns the results and errors as text. Firecloud and redis-server must return the same text.
using System.Text;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.IntegrationTests.Resp;

public sealed class LuaFuzzTests
{
    private const int CallsPerScript = 200;

    // The Lua script that runs the calls in ARGV and returns each result as text. Each call is a function name followed by its
    // arguments, which are prefixed with a type letter. The script removes implementation-specific details from error messages,
    // such as function names and argument positions, so that the output of both servers can be compared.
    private const string Driver = """
        local function show(value, depth)
          if type(value) == 'number' then return value ~= value and 'nan' or string.format('%.17g', value) end
          if type(value) == 'string' then return '<' .. value:gsub('[^%w ]', function(c) return '/' .. c:byte() .. ';' end) .. '>' end
          if type(value) ~= 'table' then return type(value) == 'boolean' and tostring(value) or type(value) end
          local parts = {}
          for key, item in pairs(value) do parts[#parts + 1] = show(key) .. '=' .. show(item) end
          table.sort(parts, function(a, b) return redis.sha1hex(a) < redis.sha1hex(b) end)
          return '{' .. table.concat(parts, ',') .. '}'
        end
        local function describe(library, failure)
          if library == 'operators' or library == 'cmsgpack' then return 'error' end
          return (failure:gsub('^.-:%d+: ', ''):gsub("#%d+ to '[%w_?]*'", ''):gsub('expected, got [%a ]*', 'expected'))
        end
        local function pack(...) return { n = select('#', ...), ... } end
        local combined = {
          gmatch = function(text, pattern)
            local matches = {}
            for a, b in string.gmatch(text, pattern) do matches[#matches + 1] = { a, b } end
            return matches
          end,
          callback = function(text, pattern, limit) return string.gsub(text, pattern, function(a, b) return b or a ~= 'a' and #tostring(a) end, limit) end,
          json = function(value) local text = cjson.encode(value) return #text, cjson.decode(text) end,
          msgpack = function(value) local text = cmsgpack.pack(value) return #text, cmsgpack.unpack(text) end,
          struct = function(layout, ...) return struct.unpack(layout, (struct.pack(layout, ...))) end,
          insert = function(list, ...) table.insert(list, ...) return list end,
          remove = function(list, ...) return table.remove(list, ...), list end,
          operators = function(a, b) return a .. b, a % b, a + b, #tostring(a) / -#{} end,
          -- Firecloud formats a number as Redis 8 does, whereas the server may be older. Both texts must have the same value.
          echo = function(...)
            local response = redis.pcall('ECHO', ...)
            return response.err or type((...)) == 'number' and tonumber(response) + 0 or response
          end,
          tostring = function(value) return type(value) == 'table' or tostring(value) end,
        }
        local results, i = {}, 1
        while ARGV[i] do
          local library, name = ARGV[i]:match('(%w*)%.?([%w_]*)')
          local call, arguments, count = name == '' and (combined[library] or _G[library]) or _G[library][name], {}, 0
          i = i + 1
          while ARGV[i] ~= ';' do
            local kind, text = ARGV[i]:sub(1, 1), ARGV[i]:sub(2)
            count, i = count + 1, i + 1
            if kind == 's' then arguments[count] = text
            elseif kind == 'n' then arguments[count] = tonumber(text)
            elseif kind == 't' then arguments[count] = cjson.decode(text)
            elseif kind == 'm' then arguments[count] = cmsgpack.unpack(text) end
          end
          local succeeded, result = pcall(function() return pack(call(unpack(arguments, 1, count))) end)
          results[#results + 1], i = show(succeeded and result or describe(library, result)), i + 1
        end
        return results
        """;

    [ConditionalFact(Needs.Redis), Trait("Category", "Extended")]
    public Task Lua_libraries_return_the_same_results_as_Redis() => CompareAsync(seed: 1, calls: 20_000);

    [ConditionalFact(Needs.Redis), Trait("Category", "Soak")]
    public Task Lua_libraries_match_Redis_for_a_million_random_calls() => CompareAsync(Random.Shared.Next(), calls: 1_000_000);

    private static async Task CompareAsync(int seed, int calls)
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("scripts.max-time = 60 s", 1);
        await using var server = await RealRedis.StartAsync();
        await using var firecloud = await cluster.ConnectAsync();
        await using var redis = await RespTestClient.ConnectAsync(server.Port);
        var generator = new LuaCallGenerator(new Random(seed));
        Dictionary<string, List<string>> differences = [];
        for (var count = 0; count < calls; count += CallsPerScript)
        {
            string[][] batch = [.. Enumerable.Range(0, CallsPerScript).Select(_ => generator.CreateCall())];
            string[] words = ["EVAL", Driver, "0", .. batch.SelectMany(call => call.Append(";"))];
            byte[][] command = [.. words.Select(Encoding.Latin1.GetBytes)];
            var responses = await Task.WhenAll(redis.ExecuteAsync(command), firecloud.ExecuteAsync(command));
            var (expected, actual) = (responses[0].Split("\", \""), responses[1].Split("\", \""));
            Assert.True(
                expected.Length == CallsPerScript && actual.Length == CallsPerScript,
                $"Seed {seed}: {string.Join('\n', responses)}"
            );
            foreach (var i in Enumerable.Range(0, CallsPerScript).Where(i => expected[i] != actual[i]))
            {
                differences.TryAdd(batch[i][0], []);
                differences[batch[i][0]]
                    .Add($"{string.Join(" | ", batch[i].Select(Escape))}: Redis {expected[i]}, Firecloud {actual[i]}");
            }
        }
        var examples = differences.Values.SelectMany(lines => lines.OrderBy(line => line.Length).Take(4));
        Assert.True(
            differences.Count == 0,
            $"Seed {seed}, {differences.Values.Sum(lines => lines.Count)} differences:\n{string.Join('\n', examples)}"
        );
    }

    private static string Escape(string text) =>
        string.Concat(text.Select(c => c is >= ' ' and <= '~' ? $"{c}" : $"\\{(int)c};"));
}
