using Firecloud.Client;
using Xunit;

namespace Firecloud.IntegrationTests.Processes;

/// <summary>What is answered done has happened once, whoever dies.</summary>
public sealed class CountingTests
{
    private const int Clients = 16;

    // 100,000 take more than a minute: FIRECLOUD_INCREMENTS=100000 scripts/test.sh.
    private static readonly int Increments = int.Parse(
        Environment.GetEnvironmentVariable("FIRECLOUD_INCREMENTS") ?? "8000",
        System.Globalization.CultureInfo.InvariantCulture
    );
    private static readonly TimeSpan Deadline = TimeSpan.FromSeconds(1);

    [Fact]
    public async Task Sixteen_clients_count_while_one_owner_after_the_other_is_killed()
    {
        await using var cluster = await ProcessCluster.StartAsync(onDisk: true);
        var (left, done, refused, unknown) = (Increments, 0, 0, 0);
        var clients = await Task.WhenAll(Enumerable.Range(0, 4).Select(_ => FirecloudClient.ConnectAsync(cluster.Addresses)));
        var counting = Task.WhenAll(
            Enumerable.Range(0, Clients).Select(i => Task.Run(() => CountAsync(clients[i / 4], $"counter {i % 4}")))
        );
        for (var node = 0; !counting.IsCompleted; node = (node + 1) % 4)
        {
            await Task.WhenAny(counting, Task.Delay(1500));
            if (counting.IsCompleted)
                break;
            await cluster.Node(node).KillAsync();
            await Task.Delay(500);
            cluster.Start(node);
            for (var each = 0; each < 4; each++)
                await cluster.UntilAsync(each, s => s.Members.All(m => m is { Reachable: true, Voting: true }));
        }
        await counting;
        foreach (var client in clients)
            await client.DisposeAsync();
        var counted = 0L;
        for (var i = 0; i < 4; i++)
            counted += long.Parse(
                (await cluster.Client.GetAsync($"counter {i}")).Result!.Text,
                System.Globalization.CultureInfo.InvariantCulture
            );
        Assert.InRange(counted, done, done + unknown);
        Assert.True(refused == 0 && unknown < 100, $"{done} done, {refused} refused, {unknown} unknown");

        async Task CountAsync(FirecloudClient client, string key)
        {
            while (Interlocked.Decrement(ref left) >= 0)
            {
                switch (await client.IncrementAsync(key, timeout: Deadline))
                {
                    case Done<long>:
                        Interlocked.Increment(ref done);
                        break;
                    case Refused<long>:
                        Interlocked.Increment(ref refused);
                        break;
                    default:
                        Interlocked.Increment(ref unknown);
                        break;
                }
            }
        }
    }
}
