using System.Threading.Channels;
using Firecloud.Client;
using Firecloud.Tests.Client;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Docs;

[Collection(nameof(SharedTestCluster))]
public sealed class CoordinationGuideTests(TestClusterFixture fixture)
{
    private readonly IFirecloudClient _client = fixture.Cluster.Client.WithPrefix($"{Guid.NewGuid():N}/");

    [Fact]
    public async Task Log_sample_continues_after_its_saved_position()
    {
        for (var id = 1; id <= 2; id++)
        {
            using var stop = new CancellationTokenSource(Polling.Timeout);
            var handled = Channel.CreateUnbounded<CoordinationGuide.OrderChanged>();
            var events = await CoordinationGuide.PayAsync(_client, id);
            var reading = CoordinationGuide.ReadAsync(_client, events, change => handled.Writer.WriteAsync(change), stop.Token);
            Assert.Equal(new(id, null, "paid"), await handled.Reader.ReadAsync(stop.Token));
            var end = await events.GetEndAsync();
            await Polling.UntilAsync(async () => (await _client.GetAsync("orders:position"))?.Text == end);
            await stop.CancelAsync();
            // The response to the put may still have been on its way.
            Assert.True(
                await Record.ExceptionAsync(() => reading) is OperationCanceledException or FirecloudOutcomeUnknownException
            );
        }
    }

    [Fact]
    public async Task Queue_sample_sends_its_job_and_sets_an_invalid_one_aside()
    {
        using var stop = new CancellationTokenSource(Polling.Timeout);
        var sent = Channel.CreateUnbounded<CoordinationGuide.Mail>();
        var errors = Channel.CreateUnbounded<string>();
        await _client.GetQueue("mail").EnqueueAsync("not JSON");
        var working = CoordinationGuide.WorkAsync(
            _client,
            mail => sent.Writer.WriteAsync(mail),
            line => errors.Writer.TryWrite(line),
            stop.Token
        );
        Assert.Equal("Welcome", (await sent.Reader.ReadAsync(stop.Token)).Subject);
        await Polling.UntilAsync(async () => await _client.GetQueue("mail").CountAsync() == 1);
        for (var delivery = 1; delivery <= 5; delivery++)
        {
            await errors.Reader.ReadAsync(stop.Token);
            fixture.Cluster.Clock.Advance(TimeSpan.FromMinutes(1));
        }
        await Polling.UntilAsync(async () => await _client.GetQueue("mail").CountAsync() == 0);
        Assert.Equal("not JSON", (await _client.GetQueue("mail:failed").TryReceiveAsync())?.Value.Text);
        await stop.CancelAsync();
        Assert.True(await Record.ExceptionAsync(() => working) is OperationCanceledException or FirecloudOutcomeUnknownException);
    }

    [Fact]
    public async Task Lease_sample_registers_a_service_only_while_it_serves()
    {
        await HowTo.RegisterAsync(_client, "10.0.0.7:80", async lost =>
            Assert.NotNull(await _client.GetAsync("services/api/10.0.0.7:80", lost))
        );
        Assert.Equal(0, await _client.CountAsync(KeyRange.All));
    }
}
