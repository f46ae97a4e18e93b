using System.Collections.Concurrent;
using Akka.Actor;
using Firecloud.Client;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Wire;
using Firecloud.Tests.Transport;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Firecloud.Transport.Remoting;
using Xunit;

namespace Firecloud.Tests.Client;

/// <summary>Tests how scans handle refusals, lost responses and failed nodes.</summary>
public sealed class RangeFailureTests
{
    private static readonly RangeResponse OneKey = new([new(new Key([1]), Make.Version(1, 1), default, [2], 0, 0)], null);
    private static readonly RangeResponse OnlyTombstones = new([], new KeyInterval([1], null));

    [Fact]
    public async Task Scan_fails_over_when_its_node_crashes_and_reports_the_votes_when_the_quorum_is_lost()
    {
        await using var cluster = await InProcessCluster.StartAsync([1, 1, 1]);
        await using var client = await FirecloudClient.ConnectAsync($"{cluster.GetEndpoint(0)},quorumGrace=10ms");
        await client.WithTimeout(TimeSpan.FromSeconds(20)).PutAsync("k", "v");
        await Polling.UntilAsync(() => Task.FromResult(client.Nodes.Membership.Unreachable.Count == 0));
        Assert.Equal(1, await client.CountAsync(KeyRange.All));

        await cluster.CrashAsync(cluster.RunningNodes.Single(n => cluster.GetEndpoint(n) == client.Nodes.Contacts[0]));
        Assert.Equal(1, await client.CountAsync(KeyRange.All));

        await cluster.CrashAsync(cluster.RunningNodes.First());
        var patient = client.WithTimeout(TimeSpan.FromSeconds(20));
        var refusal = await Assert.ThrowsAsync<FirecloudRefusedException>(() => patient.CountAsync(KeyRange.All));
        Assert.Equal((RefusalReason.NoQuorum, 1, 2), (refusal.Reason, refusal.VotesReachable, refusal.VotesNeeded));
    }

    [Fact]
    public async Task Scan_times_out_and_is_then_refused_immediately_when_no_node_responds()
    {
        await using var client = FirecloudClient.Create("127.0.0.1:1,operationTimeout=50ms,connectTimeout=10ms");
        Assert.Equal(RefusalReason.TimedOut, await GetReasonAsync(client));
        await Polling.UntilAsync(async () => await GetReasonAsync(client) == RefusalReason.Unavailable);
    }

    [Fact]
    public async Task Scan_retries_a_busy_node_until_its_timeout_and_does_not_retry_an_invalid_request()
    {
        await using var node = new RangeNode();
        node.Script(Refuse(RefusalCode.Busy), OneKey, Refuse(RefusalCode.BadRequest), OneKey);
        Assert.Equal(1, await node.Client.CountAsync(KeyRange.All));
        Assert.Equal(RefusalReason.InvalidRequest, await GetReasonAsync(node.Client));
        Assert.Equal(1, await node.Client.CountAsync(KeyRange.All));
        node.Script(Refuse(RefusalCode.Busy));
        Assert.Equal(RefusalReason.Busy, await GetReasonAsync(node.Client.WithTimeout(TimeSpan.FromMilliseconds(500))));
    }

    [Fact]
    public async Task GetPageAsync_returns_an_empty_page_with_a_cursor_only_when_its_timeout_expires()
    {
        await using var node = new RangeNode();
        node.Script(OnlyTombstones, OnlyTombstones, OneKey, OnlyTombstones);
        Assert.Single((await node.Client.GetPageAsync(KeyRange.All, 1)).Entries);
        var page = await node.Client.WithTimeout(TimeSpan.FromMilliseconds(500)).GetPageAsync(KeyRange.All, 1);
        Assert.Empty(page.Entries);
        Assert.Equal(OnlyTombstones.Remaining, (KeyRange.All with { After = page.Cursor }).Remaining);
    }

    [Fact]
    public async Task Scan_ignores_the_late_response_to_a_cancelled_scan_and_is_refused_when_the_client_closes()
    {
        await using var node = new RangeNode();
        using var cancellation = new CancellationTokenSource();
        var cancelled = node.Client.CountAsync(KeyRange.All, cancellation.Token);
        var abandoned = await node.NextPendingAsync();
        await cancellation.CancelAsync();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => cancelled);

        var next = node.Client.CountAsync(KeyRange.All);
        var current = await node.NextPendingAsync();
        abandoned.Tell(Encode(OneKey), node.Sender);
        current.Tell(Encode(OneKey), node.Gateway.System.DeadLetters); // The sender belongs to another actor system.
        current.Tell(Encode(new RangeResponse([], null)), node.Sender);
        Assert.Equal(0, await next);

        var closed = GetReasonAsync(node.Client);
        await node.Client.DisposeAsync();
        Assert.Equal(RefusalReason.Unavailable, await closed);
    }

    [Fact]
    public async Task DeletePrefixAsync_is_refused_only_when_it_has_deleted_nothing()
    {
        await using var node = new RangeNode();
        var notice = Refuse(RefusalCode.BadRequest);
        node.Script(notice, OneKey, notice, OneKey with { Remaining = KeyInterval.All }, Refuse(RefusalCode.BadRequest));
        var refused = node.Client.DeletePrefixAsync("k");
        await node.Gateway.RespondAsync(ScriptedNode.NoQuorum);
        Assert.Equal(RefusalReason.NoQuorum, (await Assert.ThrowsAsync<FirecloudRefusedException>(() => refused)).Reason);

        var partial = node.Client.DeletePrefixAsync("k");
        Assert.Equal(Operation.Delete() with { IsBulk = true }, await node.Gateway.RespondAsync(ScriptedNode.Applied()));
        var error = await Assert.ThrowsAsync<FirecloudOutcomeUnknownException>(() => partial);
        Assert.Contains("after 1 keys were deleted", error.Message, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Quorum_grace_period_restarts_when_the_last_refusal_is_old()
    {
        await using var client = FirecloudClient.Create("127.0.0.1:1,quorumGrace=300ms");
        long[] timesMs = [1000, 1299, 1300, 2200, 3_600_000, 3_600_300];
        Assert.Equal([false, false, true, true, false, true], timesMs.Select(client.Ranges.OnNoQuorum));
    }

    private static RangeResponse Refuse(RefusalCode code) => RangeResponse.Refused(OperationResult.Refused(code, $"{code}"));

    private static Frame Encode(RangeResponse response) => new(Codec.AnyCluster.Encode(response));

    private static async Task<RefusalReason> GetReasonAsync(FirecloudClient client) =>
        (await Assert.ThrowsAsync<FirecloudRefusedException>(() => client.CountAsync(KeyRange.All))).Reason;

    // An embedded node that sends scripted responses to range requests, and stays silent when the script has ended.
    private sealed class RangeNode : IAsyncDisposable
    {
        private readonly ConcurrentQueue<RangeResponse> _script = [];
        private readonly ConcurrentQueue<IActorRef> _pendingRequests = [];
        private readonly ManualResetEventSlim _started = new();
        private readonly UdpSystem _udp = UdpSystem.Start();

        public RangeNode()
        {
            Gateway = new ScriptedNode { Address = new Member(_udp.Address.Host!, _udp.Address.Port!.Value) };
            Gateway.Register(_udp.System);
            _udp.System.ActorOf(Props.Create(() => new Responder(this)), ActorNames.Node);
            Assert.True(_started.Wait(ScriptedNode.Timeout));
            Client = FirecloudClient.For(_udp.System);
        }

        public ScriptedNode Gateway { get; }

        public FirecloudClient Client { get; }

        public IActorRef Sender => _udp.System.DeadLetters;

        public void Script(params RangeResponse[] responses) => Array.ForEach(responses, _script.Enqueue);

        public async Task<IActorRef> NextPendingAsync()
        {
            IActorRef? sender = null;
            await Polling.UntilAsync(() => Task.FromResult(_pendingRequests.TryDequeue(out sender)));
            return sender!;
        }

        public async ValueTask DisposeAsync()
        {
            _started.Dispose();
            await Gateway.DisposeAsync();
            await _udp.DisposeAsync();
        }

        private sealed class Responder(RangeNode node) : UntypedActor
        {
            protected override void PreStart()
            {
                if (Self.Path.Name == ActorNames.Clients)
                    node._started.Set();
                else
                    Context.ActorOf(Props.Create(() => new Responder(node)), ActorNames.Clients);
            }

            protected override void OnReceive(object message)
            {
                if (node._script.TryDequeue(out var response))
                    Sender.Tell(Encode(response));
                else
                    node._pendingRequests.Enqueue(Sender);
            }
        }
    }
}
