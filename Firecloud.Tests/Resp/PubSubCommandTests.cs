using Firecloud.Protocol.Messages;
using Firecloud.Protocol.PubSub;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Resp;

public sealed class PubSubCommandTests(PublishFixture fixture) : IClassFixture<PublishFixture>
{
    [Fact]
    public async Task PUBSUB_merges_the_channels_of_all_nodes_when_they_need_several_pages()
    {
        string[] names = [.. Enumerable.Range(0, 300).Select(i => $"many:{i:000}{new string('x', 900)}")];
        await using RespTestClient client = await ConnectAsync("app", 0),
            first = await ConnectAsync("app", 1, "SUBSCRIBE", names[..200]),
            second = await ConnectAsync("reader", 2, "SUBSCRIBE", names[100..]);

        var listed = (await client.ExecuteAsync("PUBSUB", "CHANNELS", "many:*")).Trim('[', ']').Split(", ");
        var counts = await client.ExecuteAsync(["PUBSUB", "NUMSUB", .. names]);

        Assert.Equal(names.Select(name => $"\"{name}\""), listed.Order(StringComparer.Ordinal));
        Assert.Equal($"[{string.Join(", ", names.Select((name, i) => $"\"{name}\", :{(i / 100 == 1 ? 2 : 1)}"))}]", counts);
    }

    [Fact]
    public async Task NUMPAT_counts_the_distinct_patterns_of_all_nodes_that_the_user_may_see()
    {
        await using RespTestClient app = await ConnectAsync("app", 0),
            ann = await ConnectAsync("ann", 0),
            first = await ConnectAsync("ann", 1, "PSUBSCRIBE", "ann:1*", "ann:2*"),
            second = await ConnectAsync("ann", 2, "PSUBSCRIBE", "ann:2*"),
            other = await ConnectAsync("reader", 2, "PSUBSCRIBE", "ann:3*");
        Assert.Equal(":3", await app.ExecuteAsync("PUBSUB", "NUMPAT"));
        Assert.Equal(":2", await ann.ExecuteAsync("PUBSUB", "NUMPAT"));
    }

    [Fact]
    public async Task NUMSUB_counts_no_subscribers_for_a_node_that_has_crashed()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", 1, 1, 1);
        await using RespTestClient client = await cluster.ConnectAsync(0),
            local = await cluster.ConnectAsync(0),
            remote = await cluster.ConnectAsync(2);
        await local.ExecuteAsync("SUBSCRIBE", "c");
        await remote.ExecuteAsync("SUBSCRIBE", "c");
        await cluster.CrashAsync(2);
        Assert.Equal("[\"c\", :1]", await client.ExecuteAsync("PUBSUB", "NUMSUB", "c"));
    }

    [Fact]
    public void Subscription_query_is_retransmitted_and_waits_only_once_for_an_unresponsive_member()
    {
        var router = new PublishRouter(0, 1, 1024, maxRetainedBytes: 16 << 20, (_, _, _) => Task.FromResult<int[]>([]));
        router.Home.Outbox.SetReceivers([1, 2, 3, 4]);
        router.Home.Outbox.SetView(reachable: [0, 1, 2, 3], suspected: [3], nowMs: 0);
        var surveys = new SubscriptionSurveys(router, 0);
        var survey = new SubscriptionSurvey(new SubscriptionQuery(0, SubscriptionQueryKind.Channels), []);

        surveys.Start(survey, 0);
        Assert.Equal([1, 2, 3], TakeRecipients());
        surveys.OnReport(router.Home, new SubscriptionReport(1, survey.Query.Nonce, SubscriptionResult.Empty));
        surveys.OnReport(router.Home, new SubscriptionReport(1, survey.Query.Nonce, SubscriptionResult.Empty));
        surveys.OnTick(SubscriptionSurveys.RetryMs);
        Assert.Equal([2], TakeRecipients());
        surveys.OnTick(SubscriptionSurveys.TimeoutMs);

        Assert.True(survey.Completion.Task.IsCompleted);
        Assert.Single(survey.Pages);
        surveys.Start(new SubscriptionSurvey(survey.Query, survey.Unresponsive), SubscriptionSurveys.TimeoutMs);
        Assert.Equal([1], TakeRecipients());

        List<int> TakeRecipients()
        {
            var members = surveys.Output.ConvertAll(output => output.Member);
            surveys.Output.Clear();
            return members;
        }
    }

    private async Task<RespTestClient> ConnectAsync(string user, int node, string command = "", params string[] names)
    {
        var client = await fixture.Cluster.ConnectAsync(node);
        Assert.Equal("+OK", await client.ExecuteAsync("AUTH", user, "sesame"));
        Assert.All(await client.PipelineAsync([.. names.Select(name => new[] { command, name })]), r =>
            Assert.Matches("subscribe", r)
        );
        return client;
    }
}
