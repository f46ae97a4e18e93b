// Tests watches through the client. Even if nodes fail, a watcher must receive every change or be notified that it missed some.
using System.Collections.Concurrent;
using System.Net;
using System.Net.Sockets;
using Akka.Actor;
using Firecloud.Client;
using Firecloud.Client.Watches;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Wire;
using Firecloud.TestSupport.Clusters;
using Firecloud.Transport;
using Firecloud.Transport.Management;
using Xunit;

namespace Firecloud.Tests.Client;

public sealed class WatchTests
{
    [Fact]
    public async Task Watch_reports_the_existing_keys_and_then_each_change()
    {
        await using var cluster = await InProcessCluster.StartAsync();
        await using var client = await FirecloudClient.ConnectAsync(cluster.GetEndpoint(1));
        await client.PutAsync("a/1", "one");
        await client.PutAsync("b/1", "other");
        await using var watch = client.WatchAsync("a/").GetAsyncEnumerator();
        Assert.Equal("Set a/1 one", await ReadNextEventAsync(watch));
        Assert.Equal("CaughtUp", await ReadNextEventAsync(watch));
        await client.PutAsync("a/2", "two");
        Assert.Equal("Set a/2 two", await ReadNextEventAsync(watch));
        await client.PutAsync("b/1", "not watched");
        await client.DeleteAsync("a/1");
        Assert.Equal("Deleted a/1", await ReadNextEventAsync(watch));
        var large = new string('x', 100_000);
        await client.PutAsync("a/3", large);
        Assert.Equal($"Set a/3 {large}", await ReadNextEventAsync(watch));
        await client.PutAsync("a/2", "brief", Expiry.After(TimeSpan.FromMilliseconds(300)));
        Assert.Equal("Set a/2 brief", await ReadNextEventAsync(watch));
        Assert.Equal("Deleted a/2", await ReadNextEventAsync(watch));
    }

    [Fact]
    public async Task WatchKey_continues_when_another_watch_of_the_same_key_is_cancelled()
    {
        await using var cluster = await InProcessCluster.StartAsync();
        await using var client = await FirecloudClient.ConnectAsync(cluster.GetEndpoint(1));
        await client.PutAsync("a", "one");
        await client.PutAsync("ab", "longer");
        using var stop = new CancellationTokenSource();
        await using var cancelledWatch = client.WatchKeyAsync("a").GetAsyncEnumerator(stop.Token);
        await using var remainingWatch = client.WatchKeyAsync("a").GetAsyncEnumerator();
        foreach (var watch in new[] { cancelledWatch, remainingWatch })
            Assert.Equal(("Set a one", "CaughtUp"), (await ReadNextEventAsync(watch), await ReadNextEventAsync(watch)));
        // Both watches wait for the response to one shared request.
        var (cancelledRead, next) = (ReadNextEventAsync(cancelledWatch), ReadNextEventAsync(remainingWatch));
        await stop.CancelAsync();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => cancelledRead);
        await client.PutAsync("ab", "again");
        await client.DeleteAsync("a");
        Assert.Equal("Deleted a", await next);
        Assert.Throws<ArgumentException>(() => client.WatchKeyAsync(""));
        await Assert.ThrowsAsync<ArgumentException>(() => client.WatchKeyAsync(new byte[1025]).FirstAsync().AsTask());
        var local = FirecloudClient.For(cluster.System(0));
        await using var closed = local.WatchKeyAsync("a").GetAsyncEnumerator();
        Assert.Equal("CaughtUp", await ReadNextEventAsync(closed));
        await local.DisposeAsync();
        await Assert.ThrowsAsync<FirecloudRefusedException>(() => ReadNextEventAsync(closed));
    }

    [Fact]
    public async Task Watch_resumes_from_a_token_on_any_node_without_missing_changes()
    {
        await using var cluster = await InProcessCluster.StartAsync();
        await using var client = await FirecloudClient.ConnectAsync(cluster.GetEndpoint(1));
        await client.PutAsync("k/before", "1");
        string token;
        await using (var watch = client.WatchAsync("k/", new WatchOptions { OnlyChanges = true }).GetAsyncEnumerator())
        {
            Assert.True(await watch.MoveNextAsync());
            token = watch.Current.ResumeToken!;
        }
        await client.PutAsync("k/x", "1");
        await client.PutAsync("k/y", "1");
        await client.DeleteAsync("k/y");
        await cluster.CrashAsync(0);
        for (var node = 1; node < 4; node++)
        {
            await using var other = FirecloudClient.For(cluster.System(node));
            await using var watch = other.WatchAsync("k/", new WatchOptions { ResumeAfter = token }).GetAsyncEnumerator();
            var events = new[] { await ReadNextEventAsync(watch), await ReadNextEventAsync(watch) };
            Assert.Equal(["Deleted k/y", "Set k/x 1"], events.Order(StringComparer.Ordinal));
        }
    }

    [Fact]
    public async Task Watch_asks_another_node_before_a_lost_request_times_out()
    {
        await using var cluster = await InProcessCluster.StartAsync();
        await using var client = await FirecloudClient.ConnectAsync(cluster.GetEndpoint(1));
        await cluster.CrashAsync(3);
        client.Nodes.PreferredNode = cluster.GetEndpoint(3);
        Assert.Contains(client.Nodes.PreferredNode, client.Nodes.GetContacts(cell: 0));
        var failover = new NodeFailover(client.Operations, cell: 0, attemptTimeout: TimeSpan.FromHours(1));
        using var stop = new CancellationTokenSource(TimeSpan.FromSeconds(30));
        var response = await failover.RequestAsync(new WatchRequest([], Channel: 0, After: 0, Token: null), stop.Token);
        Assert.True(response.IsNewChannel);
    }

    [Theory, Trait("Category", "Extended")]
    [InlineData(1, false), InlineData(1, true), InlineData(3, true)]
    public async Task Watch_retries_a_lost_request_as_soon_as_any_node_is_reachable(int members, bool hasStarted)
    {
        await using var cluster = await InProcessCluster.StartAsync([.. Enumerable.Repeat(1, members)]);
        await using var client = await FirecloudClient.ConnectAsync(cluster.GetEndpoint(0));
        var system = await client.Operations.Connection.SystemTask;
        var failover = new NodeFailover(client.Operations, cell: 0, attemptTimeout: TimeSpan.FromHours(1));
        using var stop = new CancellationTokenSource(Polling.Timeout);
        var request = new WatchRequest([], Channel: 0, After: 0, Token: null);
        if (hasStarted)
        {
            var start = await failover.RequestAsync(request, stop.Token);
            request = request with { Channel = start.Channel, After = start.UpTo, Token = start.Token };
        }
        var node = new Address(
            "akka.udp",
            "firecloud",
            "127.0.0.1",
            GetPort(client.Nodes.PreferredNode ?? cluster.GetEndpoint(0))
        );
        await UdpTransport.Manage(system, new SetLinkFault(node, LinkFault.Partition));
        await Polling.UntilAsync(() => !PeerDirectory.For(system).IsReachable(node));

        var response = failover.RequestAsync(request, stop.Token);
        await cluster.PutAsync(0, "key", "value");
        await Polling.UntilIncreasedAsync(CountDropped, 3);
        if (members == 1)
            await UdpTransport.Manage(system, new SetLinkFault(node, null));

        Assert.NotEqual(0UL, (await response).Channel);

        static int GetPort(string address) => IPEndPoint.Parse(address).Port;

        long CountDropped() => UdpTransport.GetStatisticsAsync(system).Result!.Peers.Sum(peer => peer.MessagesDropped);
    }

    [Fact]
    public async Task ReadClusterId_tries_the_next_node_without_waiting_for_a_timeout()
    {
        await using var cluster = await InProcessCluster.StartAsync([1]);
        using var silent = new UdpClient(new IPEndPoint(IPAddress.Loopback, 0));
        await using var client = FirecloudClient.Create([$"{silent.Client.LocalEndPoint}", cluster.GetEndpoint(0)]);
        using var stop = new CancellationTokenSource(Polling.Timeout);
        Assert.NotEqual(0UL, await WatchReads.ReadClusterIdAsync(client.Operations, TimeSpan.FromHours(1), stop.Token));
    }

    [Fact, Trait("Category", "Extended")]
    public async Task Node_repeats_a_watch_response_that_it_dropped_while_the_client_was_unreachable()
    {
        await using var cluster = await InProcessCluster.StartAsync([1]);
        var endpoint = cluster.GetEndpoint(0);
        await using var client = await FirecloudClient.ConnectAsync(endpoint);
        var system = (ExtendedActorSystem)await client.Operations.Connection.SystemTask;
        var request = new WatchRequest([], Channel: 0, After: 0, Token: null);
        var start = (WatchResponse)await RequestOnceAsync();
        request = request with { Channel = start.Channel, After = start.UpTo, Token = start.Token };
        var response = RequestOnceAsync();
        await client.Nodes.StatusAsync(endpoint, Polling.Timeout); // The node has now received the long poll too.

        var node = new Address("akka.udp", "firecloud", "127.0.0.1", cluster.Ports[0]);
        await UdpTransport.Manage(system, new SetLinkFault(node, LinkFault.Partition));
        await Polling.UntilAsync(() => !PeerDirectory.For(cluster.System(0)).IsReachable(system.Provider.DefaultAddress));
        var dropped = CountDropped();
        await cluster.PutAsync(0, "key", "value");
        await Polling.UntilAsync(() => CountDropped() > dropped);
        await UdpTransport.Manage(system, new SetLinkFault(node, null));

        Assert.Equal("key"u8.ToArray(), Assert.Single(((WatchResponse)await response).States).Key.Bytes);

        // An idle client does not notice the failure, and therefore does not repeat its request either.
        Task<object> RequestOnceAsync() => client.Nodes.RequestAsync(endpoint, ActorNames.Clients, request, Polling.Timeout);

        long CountDropped() => UdpTransport.GetStatisticsAsync(cluster.System(0)).Result!.Peers.Sum(peer => peer.MessagesDropped);
    }

    [Fact, Trait("Category", "Extended")]
    public async Task Watchers_eventually_receive_the_latest_value_of_every_key_despite_node_crashes()
    {
        await using var cluster = await InProcessCluster.StartAsync();
        var clients = Enumerable
            .Range(0, 4)
            .Select(i => FirecloudClient.Create([.. Enumerable.Range(0, 4).Select(cluster.GetEndpoint)]))
            .ToArray();
        using var stop = new CancellationTokenSource();
        var watchers = clients.Select(c => new WatchMirror(c, "n/", stop.Token)).ToArray();
        await Task.WhenAll(watchers.Select(w => w.CaughtUp));
        var written = new ConcurrentDictionary<string, string>();
        for (var round = 0; round < 4; round++)
        {
            var writing = Enumerable
                .Range(0, 8)
                .Select(async writer =>
                {
                    for (var i = 0; i < 100; i++)
                    {
                        var (key, value) = ($"n/{writer}/{i % 10}", $"{round}.{i}");
                        if (await clients[writer % 4].PutAsync(key, value).AsResult() is Done<EntryVersion>)
                            written[key] = value;
                    }
                })
                .ToArray();
            if (round is 1 or 2)
                await cluster.CrashAsync(round == 1 ? 0 : 3);
            await Task.WhenAll(writing);
            if (round != 1)
                continue;
            cluster.StartNode(0);
            // The restarted node has lost its state. It must finish recovering before the test can crash the next node.
            await cluster.UntilAsync(0, s => s.State == "voting" && Settling.AllVote(s));
        }
        foreach (var watcher in watchers)
            await watcher.WaitForValuesAsync(written);
        await stop.CancelAsync();
        foreach (var client in clients)
            await client.DisposeAsync();
    }

    private static async Task<string> ReadNextEventAsync(IAsyncEnumerator<WatchEvent> watch)
    {
        Assert.True(await watch.MoveNextAsync().AsTask().WaitAsync(TimeSpan.FromSeconds(30)));
        var watchEvent = watch.Current;
        return $"{watchEvent.Kind} {watchEvent.Key} {watchEvent.Entry?.Text}".TrimEnd();
    }

    /// <summary>Maintains a local copy of the watched keys from the events of one watch.</summary>
    private sealed class WatchMirror
    {
        private readonly ConcurrentDictionary<string, Entry> _entries = new();
        private readonly TaskCompletionSource _caughtUp = new();
        private readonly Task _watching;

        public WatchMirror(FirecloudClient client, string prefix, CancellationToken stop) =>
            _watching = WatchAsync(client, prefix, stop);

        public Task CaughtUp => _caughtUp.Task;

        public async Task WaitForValuesAsync(IReadOnlyDictionary<string, string> written)
        {
            await Polling.UntilAsync(
                () => _watching.IsFaulted || !GetMissing().Any(),
                () => $"The watcher is missing {GetMissing().Count()} writes, such as {GetMissing().FirstOrDefault()}."
            );
            Assert.False(_watching.IsFaulted, $"{_watching.Exception}");

            IEnumerable<string> GetMissing() =>
                from write in written
                let seen = _entries.GetValueOrDefault(write.Key)?.Text
                where seen != write.Value
                select $"{write}, for which it has '{seen}'";
        }

        private async Task WatchAsync(FirecloudClient client, string prefix, CancellationToken stop)
        {
            await foreach (var watchEvent in client.WatchAsync(prefix, cancellationToken: stop))
            {
                switch (watchEvent.Kind)
                {
                    case WatchEventKind.Set:
                        if (_entries.TryGetValue(watchEvent.Key.Text, out var previous))
                            Assert.True(
                                previous.Version <= watchEvent.Entry!.Version,
                                $"The watch reported an older version of {watchEvent.Key} after a newer version."
                            );
                        _entries[watchEvent.Key.Text] = watchEvent.Entry!;
                        break;
                    case WatchEventKind.Deleted:
                        _entries.TryRemove(watchEvent.Key.Text, out _);
                        break;
                    case WatchEventKind.Gap:
                        _entries.Clear();
                        break;
                    default:
                        _caughtUp.TrySetResult();
                        break;
                }
            }
        }
    }
}
