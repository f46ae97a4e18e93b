using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Cluster;

/// <summary>
/// Tests the number of messages between nodes that a single operation needs, using the nodes' own counters (see reads and writes
/// in docs/internals/protocol.md).
/// </summary>
[Collection("Exclusive")]
public sealed class RoundTripCountTests
{
    // The number of requests that a node sends in one round trip: one to each of the three other members.
    private const int OneRoundTrip = 3;

    // These settings postpone retransmissions and send hedged requests and Accepts without delay, so that message counts do not
    // depend on response times.
    private const string Settings =
        "firecloud { shards = 1, advanced.coordinator { retransmit-after = 60 s, hedge-after = 0 s, accept-delay = 0 s } }";

    [Fact]
    public async Task Each_operation_takes_the_number_of_round_trips_that_the_protocol_specifies()
    {
        await using var cluster = await InProcessCluster.StartAsync(settings: Settings);

        // The shard has no owner yet.
        Assert.Equal(Cost(at: 2, OneRoundTrip), await CountAsync(cluster, () => cluster.GetAsync(2, "a")));
        Assert.Equal(Cost(at: 0, OneRoundTrip), await CountAsync(cluster, () => cluster.GetAsync(0, "b")));

        // A takeover reads the commit log and confirms the log ballot before the first write.
        Assert.Equal(Cost(at: 0, 3 * OneRoundTrip), await CountAsync(cluster, () => cluster.PutAsync(0, "c", "v")));

        // Node 0 now owns the shard. A plain put on node 0 and a read on any node each take one round trip to the replicas.
        Assert.Equal(Cost(at: 0, OneRoundTrip), await CountAsync(cluster, () => cluster.PutAsync(0, "d", "v")));
        Assert.Equal(Cost(at: 0, OneRoundTrip), await CountAsync(cluster, () => cluster.GetAsync(0, "d")));
        Assert.Equal(
            Cost(at: 0, OneRoundTrip),
            await CountAsync(cluster, () => cluster.RunAsync(0, "d", Operation.CompareAndSet("v"u8.ToArray(), "w"u8.ToArray())))
        );
        for (var reader = 1; reader < 4; reader++)
        {
            Assert.Equal(Cost(reader, OneRoundTrip), await CountAsync(cluster, () => cluster.GetAsync(reader, $"f{reader}")));
            Assert.Equal(Cost(reader, OneRoundTrip), await CountAsync(cluster, () => cluster.GetAsync(reader, "d")));
        }

        // Reading a key that the shard owner has not cached also takes one round trip, because a single Prepare both fetches the
        // value and confirms the ballot.
        Assert.Equal(Cost(at: 0, OneRoundTrip), await CountAsync(cluster, () => cluster.GetAsync(0, "x")));

        // A read-modify-write of an uncached key needs a Prepare request before the Accept request.
        Assert.Equal(
            Cost(at: 0, 2 * OneRoundTrip),
            await CountAsync(cluster, () => cluster.RunAsync(0, "g", Operation.Increment(1)))
        );
        Assert.Equal(
            Cost(at: 0, OneRoundTrip),
            await CountAsync(cluster, () => cluster.RunAsync(0, "g", Operation.Increment(1)))
        );

        // A non-owner forwards a write to the shard owner, and the owner then needs one round trip to the replicas.
        await cluster.PutAsync(3, "h", "v");
        Assert.Equal(Cost(at: 0, OneRoundTrip), await CountAsync(cluster, () => cluster.PutAsync(3, "i", "v"), forwarded: 1));

        // The delete is tested last because its tombstone is purged at an unpredictable time, and the purge messages would
        // distort later counts.
        var delete = await CountAsync(cluster, () => cluster.RunAsync(0, "e", Operation.Delete()));
        Assert.Contains(delete, new[] { Cost(at: 0, OneRoundTrip), Cost(at: 0, 2 * OneRoundTrip) });
    }

    private static (long, long, long, long) Cost(int at, int messages) =>
        (at == 0 ? messages : 0, at == 1 ? messages : 0, at == 2 ? messages : 0, at == 3 ? messages : 0);

    private static async Task<(long, long, long, long)> CountAsync(
        InProcessCluster cluster,
        Func<Task<OperationResult>> run,
        int forwarded = 0
    )
    {
        var before = Enumerable.Range(0, 4).Select(i => GetSentRequestCount(cluster, i)).ToArray();
        var forwardedBefore = Enumerable.Range(0, 4).Sum(i => cluster.Node(i).Counters.RequestsForwarded);
        var result = await run();
        Assert.True(result.Kind == ResultKind.Done, result.Message);
        Assert.Equal(forwarded, Enumerable.Range(0, 4).Sum(i => cluster.Node(i).Counters.RequestsForwarded) - forwardedBefore);
        var sent = Enumerable.Range(0, 4).Select(i => GetSentRequestCount(cluster, i) - before[i]).ToArray();
        return (sent[0], sent[1], sent[2], sent[3]);
    }

    private static long GetSentRequestCount(InProcessCluster cluster, int node) =>
        cluster.Node(node).Counters.ReplicaRequestsSent;
}
