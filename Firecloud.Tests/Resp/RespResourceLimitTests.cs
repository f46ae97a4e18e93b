// Tests the limits on how much memory and log output an unprivileged client can make a node consume.
using Akka.Actor;
using Akka.Event;
using Firecloud.Protocol.Model;
using Firecloud.Server.Access;
using Firecloud.Server.Resp.Commands;
using Firecloud.Server.Resp.Connections;
using Firecloud.Server.Shared;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Resp;

public sealed class RespResourceLimitTests
{
    // Regression test: a pipeline of 1,000 GET commands used to buffer all 1,000 values before the output limit closed the
    // connection.
    [Fact]
    public void RespBatch_stops_buffering_values_at_the_output_limit_of_the_client()
    {
        var batch = new RespBatch(
            null!,
            maxBytes: 2500,
            RespMemoryTests.CreateAccount(new RespMemory(1 << 20), "a", System.Net.IPAddress.Loopback)
        );
        var gets = Enumerable
            .Range(0, 10)
            .Select(i => new RespRequest(batch, CommandTable.Find("GET"u8)!, new Key($"k{i}"), Operation.Get, 1000))
            .ToList();
        gets.ForEach(batch.Add);
        foreach (var get in gets)
            get.Complete(new OperationResult(ResultKind.Done) { Value = new byte[1000], ValueKnown = true });
        Assert.Equal(2, gets.Count(g => g.Result.Value is not null));
        Assert.Equal(10_000, batch.Bytes);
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
        var warning = new RateLimitedWarning(log, 306, TimeProvider.System);
        warning.Log($"CN=\"x\n[INFO] Audit: default ran FLUSHALL\" is refused {new string('x', 100_000)}");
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
