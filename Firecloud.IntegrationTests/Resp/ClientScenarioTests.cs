// Runs the steps in Clients/calls.json with redis-py, node-redis and StackExchange.Redis.
using System.Globalization;
using System.Text.Json;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;
using StackExchange.Redis;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.IntegrationTests.Resp;

[Trait("Category", "Extended")]
public sealed class ClientScenarioTests(ITestOutputHelper output)
{
    private static string ClientsDirectory => Prerequisites.ClientsDirectory;

    [ConditionalFact(Needs.PythonRedis)]
    public async Task Redis_py_gets_the_expected_responses_for_the_client_scenario() =>
        await RunClientScriptAsync(Prerequisites.SystemPython, "calls.py");

    [ConditionalTheory(Needs.NpmPackages)]
    [InlineData("2")]
    [InlineData("3")]
    public async Task NodeJs_redis_client_gets_the_expected_responses_to_the_scripted_commands(string protocol) =>
        await RunClientScriptAsync("node", "calls.mjs", protocol);

    [Fact]
    public async Task StackExchange_Redis_gets_the_expected_responses_for_the_client_scenario()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync();
        var options = new ConfigurationOptions
        {
            AbortOnConnectFail = false,
            SyncTimeout = 20_000,
            AsyncTimeout = 20_000,
        };
        for (var node = 0; node < 4; node++)
            options.EndPoints.Add("127.0.0.1", cluster.RespPort(node));
        await using var redis = await ConnectionMultiplexer.ConnectAsync(options);
        var database = redis.GetDatabase();
        using var steps = JsonDocument.Parse(await File.ReadAllBytesAsync(Path.Combine(ClientsDirectory, "calls.json")));
        foreach (var step in steps.RootElement.EnumerateArray())
        {
            try
            {
                Assert.True(GetExpectedResponse(step) == await RunAsync(redis, database, step), $"{step}");
            }
            catch (RedisServerException e)
            {
                Assert.True(
                    step.TryGetProperty("error", out var error)
                        && e.Message.StartsWith(error.GetString()!, StringComparison.Ordinal),
                    $"{step}: {e.Message}"
                );
            }
        }
    }

    // Runs the client script against node 2, then crashes node 0 and runs the script against node 3.
    private async Task RunClientScriptAsync(string program, string script, params string[] extraArguments)
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync();
        foreach (var node in new[] { 2, 3 })
        {
            var port = cluster.RespPort(node).ToString(CultureInfo.InvariantCulture);
            var run = await Command.RunAsync(
                Command.Program(program, [Path.Combine(ClientsDirectory, script), port, .. extraArguments])
            );
            Assert.True(run.ExitCode == 0 && run.Output.Contains(" steps played ", StringComparison.Ordinal), $"{run}");
            output.WriteLine(run.Output.Trim());
            if (node == 3)
                break;
            await cluster.CrashAsync(0);
            // Wait until the other nodes detect the crash. Otherwise, a write could be forwarded to the crashed node and end with
            // an unknown outcome.
            await cluster.UntilUnreachableAsync(0);
        }
    }

    private static string GetExpectedResponse(JsonElement step)
    {
        foreach (var name in new[] { "responses", "keys", "response" })
        {
            if (step.TryGetProperty(name, out var expected))
                return ToText(expected);
        }
        return "an error";
    }

    private static async Task<string> RunAsync(ConnectionMultiplexer redis, IDatabase database, JsonElement step)
    {
        if (step.TryGetProperty("pipeline", out var pipeline))
        {
            var responses = pipeline
                .EnumerateArray()
                .Select(words => ExecuteAsync(database, [.. words.EnumerateArray().Select(ToText)]))
                .ToArray();
            return string.Join(' ', (await Task.WhenAll(responses)).Select(ToText));
        }
        var words = (step.TryGetProperty("raw", out var raw) ? raw : step.GetProperty("call"))
            .EnumerateArray()
            .SelectMany(ToArguments)
            .ToList();
        if (words[0] != "scan")
        {
            if (step.TryGetProperty("options", out var options))
                words.AddRange(options.EnumerateObject().SelectMany(ToOptionArguments));
            return ToText(await ExecuteAsync(database, [.. words]));
        }
        var keys = new List<string>();
        await foreach (var key in redis.GetServers()[1].KeysAsync(pattern: "c:*", pageSize: 3))
            keys.Add(key!);
        return string.Join(' ', keys.Order(StringComparer.Ordinal));
    }

    private static Task<RedisResult> ExecuteAsync(IDatabase database, string[] words) =>
        database.ExecuteAsync(words[0], [.. words[1..]]);

    private static IEnumerable<string> ToArguments(JsonElement argument) =>
        argument.ValueKind switch
        {
            JsonValueKind.Array => argument.EnumerateArray().Select(ToText),
            JsonValueKind.Object => argument.EnumerateObject().SelectMany(p => new[] { p.Name, ToText(p.Value) }),
            _ => [ToText(argument)],
        };

    private static string[] ToOptionArguments(JsonProperty option) =>
        option.Value.ValueKind == JsonValueKind.True ? [option.Name] : [option.Name, ToText(option.Value)];

    private static string ToText(JsonElement value) =>
        value.ValueKind switch
        {
            JsonValueKind.Null => "nil",
            JsonValueKind.Array => string.Join(' ', value.EnumerateArray().Select(ToText)),
            _ => value.ToString(),
        };

    private static string ToText(RedisResult result) =>
        result.IsNull ? "nil"
        : result.Length >= 0 ? string.Join(' ', ((RedisResult[])result!).Select(ToText))
        : (string)result!;
}
