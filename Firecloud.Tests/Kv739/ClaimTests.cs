using System.Net;
using System.Net.Sockets;
using System.Text;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Model;
using Firecloud.Server.Kv739;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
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
            ClaimBucket
                .Locate(IPEndPoint.Parse($"{client.Address}"), 17, new Key("k"), cluster.Node(0).Configuration.Shards)
                .Bucket,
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

    [Fact]
    public async Task Kv739Server_applies_no_late_copy_of_concurrent_puts_that_share_a_bucket()
    {
        await using var cluster = await InProcessCluster.StartAsync([2, 1]);
        await using var first = await Kv739Server.StartAsync(cluster.System(0), cluster.Node(0));
        await using var second = await Kv739Server.StartAsync(cluster.System(1), cluster.Node(1));
        using var socket = new UdpClient(new IPEndPoint(IPAddress.Loopback, 0));
        using var stop = new CancellationTokenSource(Polling.Timeout);
        var ids = Enumerable.Range(0, int.MaxValue).Where(id => GetBucket(id).Equals(GetBucket(0))).Take(6).ToList();
        Assert.All(await PutAllAsync(node: 0), response => Assert.StartsWith("OK", response, StringComparison.Ordinal));
        // These writes evict the puts from the deduplication list of the key, so that only their claims identify the copies.
        for (var i = 0; i < 300; i++)
            await cluster.PutAsync(0, "k", "newest");

        await PutAllAsync(node: 1);

        using var reader = new TextProtocolClient();
        Assert.Equal("OK [1] [newest]", await reader.RequestAsync(cluster.Ports[0], "GET [k] [1]"));

        Key GetBucket(int id) =>
            ClaimBucket
                .Locate((IPEndPoint)socket.Client.LocalEndPoint!, (ulong)id, new Key("k"), cluster.Node(0).Configuration.Shards)
                .Bucket;

        async Task<List<string>> PutAllAsync(int node)
        {
            foreach (var id in ids)
                await socket.SendAsync(
                    Make.Bytes($"PUT [k] [old] [{id}]"),
                    new IPEndPoint(IPAddress.Loopback, cluster.Ports[node])
                );
            List<string> responses = [];
            while (responses.Count < ids.Count)
                responses.Add(Encoding.ASCII.GetString((await socket.ReceiveAsync(stop.Token)).Buffer));
            return responses;
        }
    }

    [Fact, Trait("Category", "Extended")]
    public async Task Kv739Server_serves_a_client_that_writes_more_than_100000_times_in_ten_minutes()
    {
        await using var cluster = await InProcessCluster.StartAsync([1]);
        await using var server = await Kv739Server.StartAsync(cluster.System(0), cluster.Node(0));
        await Task.WhenAll(Enumerable.Range(0, 32).Select(WriteAsync));

        async Task WriteAsync(int key)
        {
            using var client = new TextProtocolClient();
            for (var id = 0; id < 3200; id++)
            {
                var old = id == 0 ? "" : $"{id - 1}";
                Assert.Equal($"OK [{id}] [{old}]", await client.RequestAsync(cluster.Ports[0], $"PUT [{key}] [{id}] [{id}]"));
            }
        }
    }

    [Fact]
    public void ClaimBucket_keeps_a_floor_for_thirty_seconds_and_a_claim_for_ten_minutes()
    {
        const long claimedMs = 1_700_000_000_500;
        var floor = Make.Version(1, 7);
        var bucket = new ClaimBucket(null);
        bucket.Add(fingerprint: 1, floor, claimedMs);
        Assert.Null(bucket.FindFloor(2));
        Assert.Equal(floor, FindAfter(29_999));
        Assert.Equal(RecordVersion.None, FindAfter(31_000));
        Assert.Equal(RecordVersion.None, FindAfter(599_999));
        Assert.Null(FindAfter(601_000));

        RecordVersion? FindAfter(long ms)
        {
            bucket = new ClaimBucket(bucket.Encode());
            bucket.Expire(claimedMs + ms);
            return bucket.FindFloor(1);
        }
    }

    [Fact]
    public void ClaimBucket_stores_the_puts_of_a_key_in_a_fixed_number_of_keys_of_its_shard_with_ten_bytes_each()
    {
        var key = new Key("k");
        var bucket = new ClaimBucket(null);
        HashSet<Key> keys = [];
        for (var id = 0; id < 20_000; id++)
        {
            var (bucketKey, fingerprint) = ClaimBucket.Locate(new IPEndPoint(IPAddress.Loopback, 1), (ulong)id, key, shards: 256);
            keys.Add(bucketKey);
            bucket.Add(fingerprint, Make.Version(1, 7), nowMs: id);
        }
        bucket.Expire(60_000);
        Assert.Equal(512, keys.Count);
        Assert.All(keys, each => Assert.Equal(key.Shard(256), each.Shard(256)));
        Assert.Equal(10 * 20_000, bucket.Encode().Length);
    }
}
