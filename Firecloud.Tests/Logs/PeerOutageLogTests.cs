using System.Collections.Concurrent;
using Akka.Event;
using Firecloud.Client;
using Firecloud.Common.Logs;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Logs;

public sealed class PeerOutageLogTests
{
    // The long timeout prevents a pause of the test process from making the client unreachable.
    private const string LongTimeout = "akka.remote.firecloud-udp.advanced.unreachable-after = 30 s";

    [Fact]
    public async Task Node_logs_a_peer_outage_once_despite_repeated_connection_attempts()
    {
        await using var cluster = await StartClusterAsync();
        var peer = cluster.GetEndpoint(3);

        // Close the sessions gracefully, because Akka.Remote reconnects only after its association has ended.
        await cluster.System(3).Terminate();
        await cluster.CrashAsync(3);
        // A node that starts during the outage has never had a session with the peer.
        await cluster.CrashAsync(2);
        cluster.StartNode(2);

        foreach (var node in cluster.RunningNodes)
        {
            var log = Assert.IsType<RecordingLog>(cluster.System(node).Settings.StdoutLogger);
            var attempts = log.CountFailedAttempts(peer);
            await Polling.UntilAsync(() => log.CountFailedAttempts(peer) > attempts, "another connection attempt has failed");
            var lines = log.GetLinesSinceReachable(peer);
            Assert.Single(lines, line => line.StartsWith("F106", StringComparison.Ordinal));
            Assert.All(lines, line => Assert.Matches(@"^F\d{3} ", line));
        }
    }

    [Fact]
    public async Task Node_logs_a_closed_client_as_disconnected()
    {
        await using var cluster = await StartClusterAsync([1], LongTimeout);
        var log = Assert.IsType<RecordingLog>(cluster.System(0).Settings.StdoutLogger);
        var client = await FirecloudClient.ConnectAsync(cluster.GetEndpoint(0));

        await client.DisposeAsync();

        await Polling.UntilAsync(() => HasLogged("F128"));
        Assert.False(HasLogged("F106"));

        bool HasLogged(string id) =>
            log.GetLinesSinceReachable("firecloud-client").Exists(line => line.StartsWith(id, StringComparison.Ordinal));
    }

    [Fact]
    public async Task Node_that_shuts_down_does_not_log_its_peers_as_unreachable()
    {
        await using var cluster = await StartClusterAsync([1], LongTimeout);
        var log = Assert.IsType<RecordingLog>(cluster.System(0).Settings.StdoutLogger);
        await using var client = await FirecloudClient.ConnectAsync(cluster.GetEndpoint(0));

        await cluster.System(0).Terminate();

        var lines = log.GetLinesSinceReachable("firecloud-client");
        Assert.DoesNotContain(lines, line => line.StartsWith("F106", StringComparison.Ordinal));
    }

    private static Task<InProcessCluster> StartClusterAsync(int[]? votes = null, string settings = "")
    {
        var logger = $"{typeof(RecordingLog).FullName}, {typeof(RecordingLog).Assembly.GetName().Name}";
        return InProcessCluster.StartAsync(
            votes,
            $$"""
            akka { loglevel = INFO, stdout-loglevel = INFO, stdout-logger-class = "{{logger}}", loggers = ["{{logger}}"] }
            {{settings}}
            """
        );
    }

    private sealed class RecordingLog : AkkaLog
    {
        private readonly ConcurrentQueue<string> _received = new();
        private readonly ConcurrentQueue<string> _written = new();

        public int CountFailedAttempts(string peer) =>
            _received.Count(line =>
                line.Contains("Tried to associate", StringComparison.Ordinal) && line.Contains(peer, StringComparison.Ordinal)
            );

        public List<string> GetLinesSinceReachable(string peer) =>
            [
                .. _written
                    .Where(line => line.Contains(peer, StringComparison.Ordinal))
                    .Reverse()
                    .TakeWhile(line => !line.StartsWith("F104", StringComparison.Ordinal)),
            ];

        protected override void Log(object message)
        {
            base.Log(message);
            _received.Enqueue($"{message}");
        }

        protected override void Write(LogEvent logEvent, string suffix) => _written.Enqueue($"{logEvent.Message}");
    }
}
