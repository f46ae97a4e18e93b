using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Model;
using Firecloud.Server.Kv739;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Kv739;

public sealed class ClaimTests
{
    [Fact]
    public async Task Kv739Server_applies_the_first_put_after_a_restart_to_a_key_that_was_written_often()
    {
        await using var cluster = await InProcessCluster.StartAsync([1], onDisk: true);
        for (var i = 0; i < 10; i++)
            Assert.Equal(ResultKind.Done, (await cluster.PutAsync(0, "k", $"{i}")).Kind);
        await cluster.CrashAsync(0);
        cluster.StartNode(0);
        await cluster.UntilAsync(0, status => status.Serving);
        await using var server = await Kv739Server.StartAsync(cluster.System(0), cluster.Node(0));
        using var client = new TextProtocolClient();

        Assert.Equal("OK [1] [9]", await client.RequestAsync(cluster.Ports[0], "PUT [k] [new] [1]"));
    }

    [Fact]
    public async Task Kv739Server_records_a_request_ID_with_a_ten_minute_expiration()
    {
        await using var cluster = await InProcessCluster.StartAsync([2, 1]);
        await using var server = await Kv739Server.StartAsync(cluster.System(1), cluster.Node(1));
        using var client = new TextProtocolClient();
        var startedAt = DateTimeOffset.UtcNow;
        for (var i = 0; i < 2; i++)
        {
            // The first request records its ID in a reserved key. The second request is a duplicate and finds that key.
            Assert.Equal("OK [17] []", await client.RequestAsync(cluster.Ports[1], "PUT [k] [v] [17]"));
        }
        var claim = new PendingCall(
            ReservedKeys.CreateInHashSlot(
                new Key("k").HashSlot,
                System.Text.Encoding.ASCII.GetBytes($"kv739 {client.Address} 17")
            ),
            Operation.Get with
            {
                ReturnsExpiry = true,
            },
            5000
        );
        cluster.Node(0).Submit(claim);
        var storedClaim = await claim.Task;
        Assert.NotNull(storedClaim.Value);
        Assert.InRange(
            storedClaim.ExpiresAt,
            startedAt.AddMinutes(10).ToUnixTimeMilliseconds(),
            DateTimeOffset.UtcNow.AddMinutes(10).ToUnixTimeMilliseconds()
        );
    }
}
