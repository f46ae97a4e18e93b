// Tests the limits on how much memory and log output an unprivileged client can make a node consume.
using Akka.Actor;
using Akka.Event;
using Firecloud.Host.Resp;
using Firecloud.Protocol;
using Xunit;

namespace Firecloud.Tests.Resp;

public sealed class RespBoundsTests
{
    // Regression test: a pipeline of 1,000 GET commands used to buffer all 1,000 values before the output limit closed the
    // connection.
    [Fact]
    public void No_more_answers_are_held_than_one_client_may_have()
    {
        var batch = new RespBatch(
            null!,
            mostBytes: 2500,
            RespMemoryTests.Holder(new RespMemory(1 << 20), "a", System.Net.IPAddress.Loopback)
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

    // Regression test: DEL used to fetch the deleted values, which exceeded the output limit and closed the connection after the
    // keys were already deleted.
    [Fact]
    public async Task To_delete_large_values_brings_none_of_them_and_commands_are_described_some_at_a_time()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("max-output = 1 MiB", 2, 1);
        await using var client = await cluster.ConnectAsync();
        var keys = Enumerable.Range(0, 4).Select(i => $"k{i}").ToArray();
        foreach (var key in keys)
            Assert.Equal("+OK", await client.AskAsync("SET", key, new string('v', 400_000)));
        Assert.Equal(":4", await client.AskAsync(["DEL", .. keys, "absent"]));
        Assert.Equal(":0", await client.AskAsync(["EXISTS", .. keys]));
        foreach (var part in new[] { "DOCS", "INFO" })
        {
            Assert.StartsWith(
                "-ERR COMMAND accepts at most 1024 command names",
                await client.AskAsync(["COMMAND", part, .. Enumerable.Repeat("get", 1025)]),
                StringComparison.Ordinal
            );
        }
    }

    [Fact]
    public async Task What_strangers_say_begins_no_line_of_the_log_and_fills_none()
    {
        using var system = ActorSystem.Create("log", "akka.loglevel = INFO\nakka.stdout-loglevel = OFF\nakka.loggers = []");
        using var inbox = Inbox.Create(system);
        system.EventStream.Subscribe(inbox.Receiver, typeof(LogEvent));
        var log = Logging.GetLogger(system, "resp");
        // Simulate a client certificate whose subject name contains a line break.
        var warning = new SeldomWarning(log, 306, TimeProvider.System);
        warning.Say($"CN=\"x\n[INFO] Audit: default ran FLUSHALL\" is refused {new string('x', 100_000)}");
        var audit = new RespAudit(Firecloud.Actors.Settings.AuditKind.Admin, log, TimeProvider.System);
        audit.NoteLogin(
            new RespSession(TimeProvider.System)
            {
                Id = 1,
                From = null,
                At = null,
            },
            new string('n', 100_000),
            new Login(null, "", IsChecked: true)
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
