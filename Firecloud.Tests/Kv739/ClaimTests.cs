using Firecloud.Host.Kv739;
using Firecloud.Protocol;
using Xunit;

namespace Firecloud.Tests.Kv739;

public sealed class ClaimTests
{
    [Fact]
    public async Task A_claim_goes_by_itself_whatever_becomes_of_the_node_that_wrote_it()
    {
        await using var cluster = await InProcessCluster.StartAsync([2, 1]);
        await using var server = await Kv739Server.StartAsync(cluster.System(1), cluster.Node(1));
        using var asker = new TextAsker();
        var began = DateTimeOffset.UtcNow;
        for (var i = 0; i < 2; i++)
        {
            // The second request finds the claim (the reserved key that records the request ID) that the first request wrote.
            Assert.Equal("OK [17] []", await asker.AskAsync(cluster.Ports[1], "PUT [k] [v] [17]"));
        }
        var claim = new PendingCall(
            ReservedKeys.Create($"kv739 {asker.Address} 17"),
            Operation.Get with
            {
                ReturnsExpiry = true,
            },
            5000
        );
        cluster.Node(0).Submit(claim);
        var kept = await claim.Task;
        Assert.NotNull(kept.Value);
        Assert.InRange(
            kept.ExpiresAt,
            began.AddMinutes(10).ToUnixTimeMilliseconds(),
            DateTimeOffset.UtcNow.AddMinutes(10).ToUnixTimeMilliseconds()
        );
    }
}
