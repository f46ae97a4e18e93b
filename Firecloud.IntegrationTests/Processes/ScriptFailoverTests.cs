using System.Net.Sockets;
using Firecloud.TestSupport.Clients;
using Xunit;

namespace Firecloud.IntegrationTests.Processes;

/// <summary>Checks that every successful Lua script is applied exactly once, even when nodes are killed.</summary>
[Collection(nameof(SharedCluster))]
[Trait("Category", "Extended")]
public sealed class ScriptFailoverTests(SharedCluster shared)
{
    private const int ClientsPerNode = 2;

    private const string Script = """
        local value
        for _, key in ipairs(KEYS) do
            value = tonumber(redis.call('GET', key) or 0) + 1
            redis.call('SET', key, value)
        end
        return value
        """;

    private static readonly string[] Refusals = ["NOQUORUM", "BUSY", "TIMEDOUT", "NOTREADY", "LOADING"];

    [Fact]
    public async Task Script_increments_are_applied_once_when_all_nodes_run_them_and_nodes_are_killed()
    {
        var cluster = await shared.HealthyAsync();
        var prefix = shared.NewKeyPrefix();
        // Cover both commit paths: a single-key script uses a compare-and-set, and a two-key script uses a transaction.
        string[][] keySets =
        [
            [$"{prefix}single"],
            [$"{prefix}left", $"{prefix}right"],
        ];
        var counters = keySets.Select(_ => new CounterHistory()).ToArray();
        using var stop = new CancellationTokenSource();
        Task[] clients =
        [
            .. from port in shared.RespPorts
            from set in Enumerable.Range(0, keySets.Length)
            from _ in Enumerable.Range(0, ClientsPerNode)
            select Task.Run(() => IncrementAsync(port, keySets[set], counters[set], stop.Token)),
        ];
        var firstToEnd = Task.WhenAny(clients).Unwrap();
        try
        {
            // Node 0 is the master, which owns the keys. Node 2 only runs scripts and votes.
            foreach (var node in new[] { 0, 2 })
            {
                await shared.HealthyAsync();
                await CounterHistory.UntilAcknowledgedAsync(counters, 50, firstToEnd);
                await cluster.Node(node).KillAsync();
                await CounterHistory.UntilAcknowledgedAsync(counters, 50, firstToEnd);
            }
        }
        finally
        {
            await stop.CancelAsync();
            await Task.WhenAll(clients);
        }

        foreach (var (keys, counter) in keySets.Zip(counters))
        {
            var values = await RespClient.ExecuteOnceAsync(shared.RespPorts[1], ["MGET", .. keys]);
            counter.AssertConsistentWith(Assert.Single(values.Items.Select(value => value.Number).Distinct()));
        }
    }

    private static async Task IncrementAsync(int port, string[] keys, CounterHistory counter, CancellationToken stop)
    {
        while (!stop.IsCancellationRequested)
        {
            try
            {
                await using var client = await RespClient.ConnectAsync("127.0.0.1", port, null, CancellationToken.None);
                while (!stop.IsCancellationRequested)
                {
                    using var timeout = new CancellationTokenSource(TimeSpan.FromMinutes(1));
                    Record(await client.ExecuteAsync(["EVAL", Script, $"{keys.Length}", .. keys], timeout.Token), counter);
                }
            }
            catch (SocketException)
            {
                // The node is down, so the client has sent nothing.
                await Task.Delay(50, CancellationToken.None);
            }
            catch (IOException)
            {
                counter.AddUnknown();
            }
        }
    }

    private static void Record(RespReply reply, CounterHistory counter)
    {
        if (!reply.IsError)
            counter.AddAcknowledged(reply.Number);
        else if (reply.Text.StartsWith("UNKNOWN", StringComparison.Ordinal))
            counter.AddUnknown();
        else
            Assert.True(Refusals.Contains(reply.Text.Split(' ')[0]), reply.Text);
    }
}
