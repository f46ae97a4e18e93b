using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.IntegrationTests.Resp;

/// <summary>Runs the commands in scenario.txt against Firecloud and against Redis.</summary>
/// <remarks>
/// These tests must run alone. The scenario expects exact TTL values, so a half-second pause between two commands causes a
/// failure.
/// </remarks>
[Collection("Exclusive")]
public sealed class ScenarioTests
{
    [Theory]
    [InlineData(2)]
    [InlineData(3)]
    public async Task Firecloud_returns_the_responses_in_the_scenario_file(int protocol)
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", 2, 1);
        AssertNoMismatches(await Scenario.RunAsync(cluster.RespPort(), protocol, isRedis: false));
    }

    [ConditionalTheory(Needs.Redis)]
    [InlineData(2)]
    [InlineData(3)]
    public async Task Real_Redis_server_returns_the_responses_that_the_compatibility_scenario_expects(int protocol)
    {
        await using var redis = await RealRedis.StartAsync();
        AssertNoMismatches(await Scenario.RunAsync(redis.Port, protocol, isRedis: true));
    }

    // The scenario file uses a single connection, so it cannot describe the messages that another client receives.
    [ConditionalTheory(Needs.Redis)]
    [InlineData(2)]
    [InlineData(3)]
    public async Task Firecloud_delivers_the_same_published_messages_as_Redis(int protocol)
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", 1);
        await using var redis = await RealRedis.StartAsync();
        Assert.Equal(await ExchangeAsync(redis.Port), await ExchangeAsync(cluster.RespPort()));

        async Task<List<string?>> ExchangeAsync(int port)
        {
            await using RespTestClient publisher = await RespTestClient.ConnectAsync(port, protocol),
                subscriber = await RespTestClient.ConnectAsync(port, protocol);
            List<string?> responses =
            [
                .. await subscriber.PipelineAsync(["SUBSCRIBE", "news"], ["SUBSCRIBE", ""], ["PSUBSCRIBE", @"n[a-e]\w*"]),
                .. await publisher.PipelineAsync(
                    ["PUBLISH", "news", "line\r\n\0"],
                    ["PUBLISH", "", ""],
                    ["PUBLISH", "now", "unmatched"],
                    ["MULTI"],
                    ["PUBLISH", "newt", "committed"],
                    ["EXEC"]
                ),
            ];
            for (var i = 0; i < 4; i++)
                responses.Add(await subscriber.ReadAsync());
            return [.. responses, await subscriber.ExecuteAsync("PING")];
        }
    }

    private static void AssertNoMismatches(IReadOnlyList<string> mismatches) =>
        Assert.True(mismatches.Count == 0, string.Join("\n", mismatches));
}
