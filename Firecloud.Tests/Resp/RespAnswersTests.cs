// Tests behavior of the Redis protocol server that single commands on a healthy cluster do not exercise: the UNKNOWN, PARTIAL and
// BUSY errors, locks, and the audit log.
using System.IO.Pipelines;
using System.Net;
using System.Text;
using Akka.Actor;
using Akka.Event;
using Firecloud.Actors.Settings;
using Firecloud.Host.Logs;
using Firecloud.Protocol;
using Firecloud.Transport;
using Microsoft.AspNetCore.Connections;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.Resp;

public sealed class RespAnswersTests(ITestOutputHelper output)
{
    [Fact]
    public async Task A_write_that_nobody_can_know_of_is_unknown()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync();
        await using var client = await cluster.ConnectAsync(3);
        for (var round = 0; ; round++)
        {
            Assert.Equal("+OK", await client.AskAsync("SET", "k", "v"));
            // Drop all traffic to node 3 but not the traffic from it, so that its write is applied but never acknowledged. If
            // node 3 detects the failure before it sends the write, the write is refused and the test tries again.
            await Task.WhenAll(new[] { 0, 1, 2 }.Select(other => cluster.FaultAsync(other, 3, LinkFault.Cut)));
            var answer = await client.AskAsync("SET", "k", $"{round}");
            output.WriteLine(answer);
            await Task.WhenAll(new[] { 0, 1, 2 }.Select(other => cluster.FaultAsync(other, 3, null)));
            await cluster.UntilAsync(3, s => s.Serving);
            if (answer.StartsWith("-UNKNOWN SET may have been applied: ", StringComparison.Ordinal))
            {
                Assert.Contains(await client.AskAsync("GET", "k"), new[] { "\"v\"", $"\"{round}\"" });
                return;
            }
            Assert.True(round < 20, "SET did not return an UNKNOWN error in any attempt.");
            Assert.Matches("^-(NOQUORUM|TIMEDOUT) SET: ", answer);
            Assert.Equal("\"v\"", await client.AskAsync("GET", "k"));
        }
    }

    [Fact]
    public async Task What_is_done_in_part_says_so()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", "firecloud.gateway.max-pending = 8", [2, 1]);
        await using var client = await cluster.ConnectAsync();
        Assert.Equal("+OK", await client.AskAsync("SET", "k", "v"));
        var pairs = Enumerable.Range(0, 20).SelectMany(i => new[] { $"k{i}", "v" }).ToArray();
        var answer = await client.AskAsync(["MSET", .. pairs]);
        Assert.Matches("^-PARTIAL MSET completed for only 8 of 20 keys\\. First error: BUSY MSET: ", answer);
        Assert.Equal(":1", await client.AskAsync("EXISTS", "k0"));
        var keys = Enumerable.Range(0, 20).Select(i => $"k{i}").ToArray();
        Assert.Matches(
            "^-PARTIAL DEL completed for only 8 of 20 keys\\. First error: BUSY DEL: ",
            await client.AskAsync(["DEL", .. keys])
        );
        // Reads have no side effects, so the error for a single key becomes the result of the entire command.
        Assert.StartsWith("-BUSY MGET: ", await client.AskAsync(["MGET", .. keys]), StringComparison.Ordinal);
        Assert.StartsWith("-BUSY EXISTS: ", await client.AskAsync(["EXISTS", .. keys]), StringComparison.Ordinal);
        // Pipelined single-key commands that exceed the limit on pending requests are rejected individually with BUSY.
        var answers = await client.PipelineAsync([.. keys.Select(k => new[] { "INCR", k })]);
        Assert.InRange(answers.Count(a => a == ":1"), 8, 19);
        Assert.All(answers.Where(a => a != ":1"), a => Assert.StartsWith("-BUSY INCR: ", a, StringComparison.Ordinal));
    }

    [Fact]
    public async Task Commands_that_copy_or_modify_a_value_keep_its_sliding_expiration()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", 1, 1, 1);
        await using var client = await cluster.ConnectAsync();
        var sliding = Operation.Put("1"u8.ToArray()) with { ExpiresAt = 600_000, ExpiresFromNow = true, IsLease = true };
        var renew = Operation.Of(new Update { Change = UpdateChange.Keep, Expiry = ExpiryRule.Renew });
        (string Commands, string Key)[] cases =
        [
            ("COPY k new", "new"),
            ("SET old 1, COPY k old REPLACE", "old"),
            ("SET k 2 KEEPTTL", "k"),
            ("APPEND k 0, SETRANGE k 0 2, SETBIT k 7 1", "k"),
            ("INCR k, INCRBYFLOAT k 0.5", "k"),
            ("GETEX k, RENAME k k", "k"),
            ("MULTI, INCR k, SET k 5 KEEPTTL, EXEC", "k"),
        ];
        var dropped = new List<string>();
        foreach (var (commands, key) in cases)
        {
            Assert.Equal(ResultKind.Done, (await cluster.RunAsync(0, "k", sliding)).Kind);
            foreach (var command in commands.Split(", "))
                Assert.DoesNotMatch("^-", await client.AskAsync(command.Split(' ')));
            // Check that the command kept the sliding expiration by renewing the key. A renewal is applied only to a value that
            // has a sliding expiration.
            if ((await cluster.RunAsync(0, key, renew)).Outcome != Outcome.Applied)
                dropped.Add(commands);
        }
        Assert.Empty(dropped);
    }

    [Fact]
    public async Task Tokens_of_a_lock_only_grow_whoever_takes_it_and_however_it_ends()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync();
        var last = "";
        for (var round = 0; round < 12; round++)
        {
            await using var client = await cluster.ConnectAsync(round % 3, protocol: 2 + (round % 2));
            var (holder, life) = ($"h{round}", round % 3 == 0 ? "40" : "60000");
            var token = await client.AskAsync("FIRECLOUD.LOCK", "lock", holder, life);
            while (token == "nil")
                // The lease of the previous lock holder may still have up to 40 ms left.
                token = await client.AskAsync("FIRECLOUD.LOCK", "lock", holder, life);
            Check(token);
            if (round % 3 == 1)
            {
                Check(await client.AskAsync("FIRECLOUD.RENEW", "lock", holder, "60000"));
                Assert.Equal("nil", await client.AskAsync("FIRECLOUD.RENEW", "lock", "another", "60000"));
                Assert.Equal(":0", await client.AskAsync("FIRECLOUD.UNLOCK", "lock", "another"));
                Assert.Equal(":1", await client.AskAsync("FIRECLOUD.UNLOCK", "lock", holder));
            }
            if (round % 3 == 2)
                Assert.Equal(":1", await client.AskAsync("DEL", "lock"));
            // Crash a node to verify that fencing tokens also increase when the shard owner changes.
            if (round == 7)
                await cluster.CrashAsync(3);
        }

        void Check(string answer)
        {
            var token = answer[1..^1];
            Assert.Equal(58, token.Length);
            Assert.True(string.CompareOrdinal(last, token) < 0, $"The fencing token {token} is not greater than the previous token {last}.");
            last = token;
        }
    }

    [Fact]
    public void A_token_is_as_long_as_all_others_and_in_the_order_of_versions()
    {
        var random = new Random(1);
        var versions = Enumerable
            .Range(0, 2000)
            .Select(_ => new Firecloud.Protocol.EntryVersion(
                new Firecloud.Protocol.Ballot(
                    Next(random, uint.MaxValue),
                    (ulong)random.NextInt64() >> random.Next(64),
                    random.Next(8),
                    (ulong)random.NextInt64() >> random.Next(64)
                ),
                (ulong)random.NextInt64() >> random.Next(64)
            ))
            .Order()
            .ToList();
        var tokens = versions.Select(v => v.ToToken()).ToList();
        Assert.All(tokens, t => Assert.Equal(58, t.Length));
        Assert.Equal(tokens.Order(StringComparer.Ordinal), tokens);

        static uint Next(Random random, uint most) => (uint)(random.NextInt64(1, most) >> random.Next(32)) + 1;
    }

    [Fact]
    public async Task Of_many_that_want_a_lock_one_has_it_at_a_time()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync();
        var (inside, taken) = (0, 0);
        await Task.WhenAll(
            Enumerable
                .Range(0, 8)
                .Select(async i =>
                {
                    await using var client = await cluster.ConnectAsync(i % 4);
                    for (var times = 0; times < 5; )
                    {
                        if (await client.AskAsync("FIRECLOUD.LOCK", "lock", $"{i}", "60000") == "nil")
                            continue;
                        Assert.Equal(1, Interlocked.Increment(ref inside));
                        taken++;
                        Assert.Equal(0, Interlocked.Decrement(ref inside));
                        Assert.Equal(":1", await client.AskAsync("FIRECLOUD.UNLOCK", "lock", $"{i}"));
                        times++;
                    }
                })
        );
        Assert.Equal(40, taken);
    }

    [Theory]
    [InlineData("writes")]
    [InlineData("admin")]
    [InlineData("off")]
    public async Task The_audit_says_who_did_what_to_which_keys_and_never_what_is_in_them(string audit)
    {
        var hash = PasswordHash.Create("open sesame"u8.ToArray(), 1000).ToString();
        var users = $"audit = {audit}, users = [\"default {hash} admin\", \"reader {hash} read\"]";
        await using var cluster = await InProcessCluster.StartWithRespAsync(
            users,
            "akka.loglevel = INFO\nakka.stdout-loglevel = OFF\nakka.loggers = []",
            [2, 1]
        );
        using var inbox = Inbox.Create(cluster.System(0));
        cluster.System(0).EventStream.Subscribe(inbox.Receiver, typeof(Info));
        await using var client = await cluster.ConnectAsync();
        await client.AskAsync("AUTH", "wrong secret");
        await client.AskAsync("AUTH", "reader", "open sesame");
        Assert.StartsWith("-NOPERM ", await client.AskAsync("SET", "denied", "hidden"), StringComparison.Ordinal);
        await client.AskAsync("AUTH", "open sesame");
        Assert.Equal("+OK", await client.AskAsync("SET", "k\n x", "hidden"));
        Assert.Equal("\"hidden\"", await client.AskAsync("GET", "k\n x"));
        Assert.Equal(
            "+OK",
            await client.AskAsync(["MSET", .. Enumerable.Range(0, 10).SelectMany(i => new[] { $"m{i}", "hidden" })])
        );
        Assert.Equal("+OK", await client.AskAsync("FLUSHALL"));
        Assert.Equal("-ERR syntax error", await client.AskAsync("FLUSHALL", "NOW"));
        Assert.Equal(":0", await client.AskAsync("CLIENT", "KILL", "ID", "999999"));
        Assert.Contains("cmd=client", await client.AskAsync("client", "list"), StringComparison.Ordinal);
        await client.AskAsync("CLIENT", "SETNAME", "one");
        cluster.Resp(0).Log.Info("the end");

        var lines = new List<string>();
        while (inbox.Receive(TimeSpan.FromSeconds(20)) is Info line && $"{line.Message}" is var text && text != "the end")
        {
            if (NodeLog.Parts(text).Text is var words && words.StartsWith("Audit: ", StringComparison.Ordinal))
                lines.Add(words);
        }
        var from = $"127.0.0.1:{((IPEndPoint)client.Socket.LocalEndPoint!).Port}";
        string[] admin =
        [
            $"Audit: {from} failed to log in as user default",
            $"Audit: {from} logged in as user reader",
            $"Audit: {from} logged in as user default",
            $"Audit: default at {from} ran FLUSHALL",
            $"Audit: default at {from} was refused FLUSHALL",
            $"Audit: default at {from} ran CLIENT KILL ID 999999",
            $"Audit: default at {from} ran CLIENT list",
        ];
        string[] writes =
        [
            $"Audit: reader at {from} was refused SET denied",
            $"Audit: default at {from} ran SET k\\n\\x20x",
            $"Audit: default at {from} ran MSET m0 m1 m2 m3 m4 m5 m6 m7 and 2 more",
        ];
        Assert.Equal(
            audit switch
            {
                "off" => [],
                "admin" => admin,
                _ => [admin[0], admin[1], writes[0], admin[2], writes[1], writes[2], .. admin[3..]],
            },
            lines
        );
    }

    [Fact]
    public async Task Strangers_are_sent_away_with_what_to_set()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", 2, 1);
        var (toServer, toClient) = (new Pipe(), new Pipe());
        await using var stranger = new DefaultConnectionContext
        {
            RemoteEndPoint = new IPEndPoint(IPAddress.Parse("192.0.2.1"), 1234),
            Transport = new Ends(toServer.Reader, toClient.Writer),
        };
        await toServer.Writer.WriteAsync("PING\r\n"u8.ToArray());
        await cluster.Resp(0).EnterAsync(stranger, cluster.Resp(0).ServeAsync);
        var answer = await toClient.Reader.ReadAsync();
        var text = Encoding.UTF8.GetString(answer.Buffer.FirstSpan);
        Assert.StartsWith("-DENIED Firecloud is running in protected mode", text, StringComparison.Ordinal);
        Assert.Contains("firecloud.resp.users", text, StringComparison.Ordinal);
        Assert.EndsWith("\r\n", text, StringComparison.Ordinal);
        Assert.Equal(1, cluster.Resp(0).Counters.Rejected);
        Assert.Equal(0, cluster.Resp(0).ClientCount);
    }

    private sealed record Ends(PipeReader Input, PipeWriter Output) : IDuplexPipe;
}
