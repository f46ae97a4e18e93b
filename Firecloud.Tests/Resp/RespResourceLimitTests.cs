// Tests the limits on how much memory and log output an unprivileged client can make a node consume.
using Akka.Actor;
using Akka.Event;
using Firecloud.Server.Access;
using Firecloud.Server.Resp.Execution;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Resp;

public sealed class RespResourceLimitTests
{
    [Fact]
    public async Task Pipeline_stops_buffering_values_at_the_output_limit_of_the_client()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("max-output = 1 MiB", 1);
        await using var client = await cluster.ConnectAsync();
        // The value is created in the pipeline, so the node cannot know its size in advance.
        string[] get = ["GET", "k"];
        var responses = await client.PipelineAsync([
            ["SETRANGE", "k", "399999", "v"],
            get,
            get,
            get,
            ["PING"],
        ]);
        Assert.Equal(2, responses.Count(response => response.StartsWith('"')));
        Assert.Matches("^-ERR GET: .*firecloud.advanced.resp.max-output", responses[^2]);
        Assert.Equal("+PONG", responses[^1]);
    }

    // Regression test: DEL used to fetch the values that it deleted. Large values then exceeded the output limit, so the server
    // closed the connection without reporting the deletion.
    [Fact]
    public async Task Responses_to_DEL_and_COMMAND_stay_within_the_client_output_buffer_limit()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("max-output = 1 MiB", 2, 1);
        await using var client = await cluster.ConnectAsync();
        var keys = Enumerable.Range(0, 4).Select(i => $"k{i}").ToArray();
        foreach (var key in keys)
            Assert.Equal("+OK", await client.ExecuteAsync("SET", key, new string('v', 400_000)));
        Assert.Equal(":4", await client.ExecuteAsync(["DEL", .. keys, "absent"]));
        Assert.Equal(":0", await client.ExecuteAsync(["EXISTS", .. keys]));
        foreach (var subcommand in new[] { "DOCS", "INFO" })
        {
            Assert.StartsWith(
                "-ERR COMMAND accepts at most 1024 command names",
                await client.ExecuteAsync(["COMMAND", subcommand, .. Enumerable.Repeat("get", 1025)]),
                StringComparison.Ordinal
            );
        }
    }

    [Fact]
    public async Task Log_messages_sanitize_text_from_unauthenticated_clients()
    {
        using var system = ActorSystem.Create("log", "akka.loglevel = INFO\nakka.stdout-loglevel = OFF\nakka.loggers = []");
        using var inbox = Inbox.Create(system);
        system.EventStream.Subscribe(inbox.Receiver, typeof(LogEvent));
        var log = Logging.GetLogger(system, "resp");
        // Simulate a client certificate whose subject name contains a line break.
        var warning = new ClientWarnings(log, TimeProvider.System);
        warning.LogWarning(306, $"CN=\"x\n[INFO] Audit: default ran FLUSHALL\" is refused {new string('x', 100_000)}");
        var audit = new AuditLog(Firecloud.Actors.Settings.AuditKind.Admin, log, TimeProvider.System);
        audit.LogLogin(
            new RespSession(TimeProvider.System)
            {
                Id = 1,
                RemoteEndPoint = null,
                LocalEndPoint = null,
            },
            new string('n', 100_000),
            new LoginResult(null, "", WasVerified: true)
        );
        for (var i = 0; i < 2; i++)
        {
            var line = $"{((LogEvent)await inbox.ReceiveAsync(TimeSpan.FromSeconds(20))).Message}";
            Assert.DoesNotContain('\n', line);
            Assert.InRange(line.Length, 10, 3000);
        }
        await system.Terminate();
    }
}
